import type { Component } from '../../base/component.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { adviceFor, pageFailure } from '../../base/services/pages.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import { type SiteFailure, TRIAL_MS, type TrialFailure, type TrialRevision } from '../../deploy/contract/trial.ts'
import type { MissSeries, RouteSlot } from '../../gateway/contract/route-traffic.ts'
import type { SlowRoute } from '../../gateway/contract/slow-routes.ts'
import type { LogReader } from '../contract/log-line.ts'
import type { Finding } from '../contract/problem.ts'
import { shareOf } from './comparison.ts'
import type { HostFacts } from './host-problems.ts'
import { findMisses, type Miss, missProblem } from './miss-problem.ts'
import { findNewError } from './new-error.ts'
import { neededBy, RecentChanges } from './recent-changes.ts'
import { countsText, failuresUnder, hasFailedEveryone, type TrialEvidence } from './regression.ts'
import { judgeRoute, type RouteVerdict } from './route-verdict.ts'
import { SlowHosts, type SlowHostsNeeds, type SlowSite, type SlowVerdict } from './slow-hosts.ts'
import { alternativeText, loggedText, sentence, TOO_WEAK } from './wording.ts'

const POLL_MS = 3_000
/** Hosts whose routes are examined in one round. The others get their turn in the next. */
const HOSTS_PER_ROUND = 10
const ROUTES_NAMED_MAX = 3
/** From this share of failures on, a regression is an error even if the evidence is weak. */
const SERIOUS_SHARE = 0.2
const WAITS_FADE_MS = 20_000

export interface SiteWatchNeeds extends SlowHostsNeeds {
  clock: Clock
  log: Logger
  logs: Pick<LogReader, 'query'>
  hosts(): readonly Pick<HostFacts, 'host' | 'service' | 'isPaused'>[]
  /** Whether any request to the host has failed in the last few minutes. */
  hasFailures(host: string): boolean
  failingRoutes(host: string): Promise<ReadonlyMap<string, readonly RouteSlot[]>>
  misses(host: string): Promise<readonly MissSeries[]>
  slowRoutes(): ReadonlyMap<string, readonly SlowRoute[]>
  deployments: { list(services?: readonly string[]): readonly DeploymentStatus[] }
  projects: Pick<Projects, 'get' | 'trials'>
  /** Whether a deployment is a TypeScript service with code of its own. */
  makesCalls: (deployment: DeploymentStatus['deployment']) => boolean
}

type Statuses = ReadonlyMap<string, DeploymentStatus>

interface FailingRoute {
  host: string
  route: string
  slots: readonly RouteSlot[]
}

/** A revision under which a route fails for nearly everyone. */
export interface FailingRevision extends Pick<TrialEvidence, 'sinceMs' | 'behind'> {
  revision: TrialRevision
  failure: Omit<SiteFailure, 'atMs'>
}

interface FailingHost {
  failingRevisions: FailingRevision[]
  verdicts: ReadonlyMap<string, RouteVerdict>
  regressions: TrialEvidence[]
  finding: Finding
}

/** Reports the sites that are slow or return errors although their instances are healthy: from the page checks, and from the gateways' counts by route. */
export class SiteWatch implements Component {
  readonly name = 'site watch'
  readonly changes: RecentChanges
  /** Is called after each round, with all services by name. The next round waits for it. */
  onRound: ((statuses: Statuses) => Promise<void>) | undefined
  readonly #needs: SiteWatchNeeds
  readonly #failing = new Map<string, FailingHost>()
  readonly #missProblems = new Map<string, { misses: Miss[]; finding: Finding }>()
  /** The failed trials whose route has worked again. Its later failures are not theirs. */
  readonly #recovered = new WeakSet<TrialFailure>()
  readonly #slow: SlowHosts
  #turn = 0
  #missTurn = 0
  #missRound: Promise<void> | undefined
  #timer: Timer | undefined
  #round: Promise<void> | undefined

  constructor(needs: SiteWatchNeeds) {
    this.#needs = needs
    this.changes = new RecentChanges(needs)
    this.#slow = new SlowHosts(needs, this.changes)
  }

  async start(): Promise<void> {
    const { clock } = this.#needs
    const poll = (): void => {
      this.#round ??= this.#poll()
        .catch((error: unknown) => this.#logFailure(error))
        .finally(() => (this.#round = undefined))
    }
    this.#timer = clock.every(POLL_MS, poll, { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#round
    await this.#missRound
  }

  findings(): Finding[] {
    const hosts = this.#needs.hosts().filter(({ isPaused }) => !isPaused)
    const services = [...new Set(hosts.flatMap(({ service }) => service ?? []))]
    const statuses = new Map(this.#needs.deployments.list(services).map((each) => [each.deployment.service, each]))
    return hosts.flatMap(({ host, service = '' }) => {
      const status = statuses.get(service)
      const failing = this.#failing.get(host)
      const found = [
        status && pageProblem(host, status, this.#needs.projects),
        failing?.finding,
        this.#missProblems.get(host)?.finding,
      ]
      const failure = found.find((each) => each?.severity === 'error') ?? found.find(Boolean)
      const slow = this.#slow.verdictOf(host)
      if (!slow || !status) return failure ?? []

      const finding = { ...about(host, status), ...slow.finding }
      return failure ? relateToSlowness(failure, failing, { ...slow, finding }) : finding
    })
  }

  /** Says how the last deploy of these services has left their pages failing. */
  failureOf(services: readonly string[]): string | undefined {
    const failed = this.#needs.deployments
      .list(services)
      .find((each) => pageFailure(each.rollout?.pages) && pageFailure(each.pages))
    return pageFailure(failed?.pages)
  }

  regressions(): TrialEvidence[] {
    return [...this.#failing.values()].flatMap(({ regressions }) => regressions)
  }

  failingRevisions(): FailingRevision[] {
    return [...this.#failing.values()].flatMap(({ failingRevisions }) => failingRevisions)
  }

  hostsOf(services: readonly string[]): string[] {
    return this.#needs.hosts().flatMap(({ host, service = '' }) => (services.includes(service) ? host : []))
  }

  /** Returns the counts of all failing routes of these services. */
  async failingRoutesOf(services: readonly string[]): Promise<FailingRoute[]> {
    const routesOf = async (host: string): Promise<FailingRoute[]> => {
      const routes = await this.#needs.failingRoutes(host)
      return [...routes].map(([route, slots]) => ({ host, route, slots }))
    }
    const routes = await Promise.all(this.hostsOf(services).map(routesOf))
    return routes.flat()
  }

  async #poll(): Promise<void> {
    const statuses = new Map(this.#needs.deployments.list().map((each) => [each.deployment.service, each]))
    this.changes.observe(statuses)

    const hosts = this.#needs.hosts().filter(({ service }) => service !== undefined)
    for (const host of this.#failing.keys()) if (!hosts.some((each) => each.host === host)) this.#failing.delete(host)

    this.#slow.examine(this.#slowSites(hosts, statuses))

    // Trials do not depend on misses, so they do not wait for a gateway that is slow to report them.
    this.#missRound ??= this.#examineMisses(hosts, statuses)
      .catch((error: unknown) => this.#logFailure(error))
      .finally(() => (this.#missRound = undefined))

    const due = hosts.filter(({ host }) => this.#failing.has(host) || this.#needs.hasFailures(host))
    this.#turn = this.#turn + HOSTS_PER_ROUND < due.length ? this.#turn + HOSTS_PER_ROUND : 0
    const examine = async ({ host, service = '' }: (typeof due)[number]): Promise<void> => {
      const status = statuses.get(service)
      const found = status && (await this.#examine(host, status, statuses))
      if (found) this.#failing.set(host, found)
      else this.#failing.delete(host)
    }
    await Promise.all(due.slice(this.#turn, this.#turn + HOSTS_PER_ROUND).map(examine))

    await this.onRound?.(statuses)
  }

  #slowSites(hosts: ReturnType<SiteWatchNeeds['hosts']>, statuses: Statuses): SlowSite[] {
    const slow = this.#needs.slowRoutes()
    const nowMs = this.#needs.clock.wallMs()
    return hosts.flatMap(({ host, service = '' }) => {
      const routes = slow.get(host)
      const status = statuses.get(service)
      if (!routes || !status) return []

      // An outage is a problem of its own, and its waits take a while to fade.
      const { behind, own } = this.#servicesBehind(status, statuses)
      if (nowMs < this.changes.outageMs(behind) + WAITS_FADE_MS) return []
      return { host, status, routes, own }
    })
  }

  /** TypeScript services call their siblings without declaring it, so a site that is or uses one depends on all of them, and on what they need. */
  #servicesBehind(status: DeploymentStatus, statuses: Statuses): { behind: string[]; own: string[] } {
    const { project } = status.deployment
    const callsSiblings = ({ deployment, job }: DeploymentStatus): boolean =>
      deployment.project === project && !job && !deployment.isStopped && this.#needs.makesCalls(deployment)
    const used = neededBy(status).flatMap((service) => statuses.get(service) ?? [])
    const reachesSiblings = project !== undefined && [status, ...used].some(callsSiblings)
    const siblings = reachesSiblings ? statuses.values().filter(callsSiblings) : []
    const behind = [...new Set([status, ...siblings].flatMap((each) => [each.deployment.service, ...neededBy(each)]))]

    // Members of this project must not read the log of another.
    const own = behind.filter((name) => statuses.get(name)?.deployment.project === project)
    return { behind, own }
  }

  #logFailure(error: unknown): void {
    this.#needs.log.warning('Failed to examine the routes', { reason: messageOf(error) })
  }

  async #examineMisses(hosts: ReturnType<SiteWatchNeeds['hosts']>, statuses: Statuses): Promise<void> {
    if (!this.changes.knowsOutages) return

    const nowMs = this.#needs.clock.wallMs()
    const due = hosts.flatMap(({ host, service = '' }) => {
      const status = statuses.get(service)
      const project = status?.deployment.project
      if (!status || project === undefined) return []
      const hasTrial = this.#needs.projects.trials
        .revisions(project)
        .some(({ endedAtMs }) => nowMs - endedAtMs < TRIAL_MS)
      return hasTrial || this.#missProblems.has(host) ? { host, status } : []
    })
    for (const host of this.#missProblems.keys())
      if (!due.some((each) => each.host === host)) this.#missProblems.delete(host)

    const examine = async ({ host, status }: (typeof due)[number]): Promise<void> => {
      const series = await this.#needs.misses(host)
      const { behind, own } = this.#servicesBehind(status, statuses)
      const changes = this.changes.of(status.deployment.project, own)
      const circumstances = { nowMs, changes, outageMs: this.changes.outageMs(behind) }
      const misses = findMisses(series, circumstances, this.#missProblems.get(host)?.misses ?? [])
      const found = missProblem(host, misses)
      if (found) this.#missProblems.set(host, { misses, finding: { ...about(host, status), ...found } })
      else this.#missProblems.delete(host)
    }
    this.#missTurn = this.#missTurn + HOSTS_PER_ROUND < due.length ? this.#missTurn + HOSTS_PER_ROUND : 0
    await Promise.all(due.slice(this.#missTurn, this.#missTurn + HOSTS_PER_ROUND).map(examine))
  }

  async #examine(host: string, status: DeploymentStatus, statuses: Statuses): Promise<FailingHost | undefined> {
    const { service, project } = status.deployment
    const routes = await this.#needs.failingRoutes(host)
    const { behind, own } = this.#servicesBehind(status, statuses)
    const changes = this.changes.knowsOutages ? this.changes.of(project, own) : []
    const circumstances = { nowMs: this.#needs.clock.wallMs(), changes, outageMs: this.changes.outageMs(behind) }
    const revisions = project === undefined ? [] : this.#needs.projects.trials.revisions(project)

    const verdicts = [...routes].flatMap(([route, slots]): [string, RouteVerdict][] => {
      const failed = failedTrialOf(revisions, host, route)
      const suspected = this.#failing.get(host)?.verdicts.get(route)?.blame?.regression.change.revision
      const blamed = failed?.failure && !this.#recovered.has(failed.failure) ? failed : undefined
      const verdict = judgeRoute(route, slots, {
        ...circumstances,
        siblings: [...routes.values()],
        blamed: revisions.find(({ number }) => number === suspected?.number) ?? blamed,
      })

      if (failed?.failure && !verdict && slots.at(-1)?.failures === 0) this.#recovered.add(failed.failure)
      return verdict ? [[route, verdict]] : []
    })
    verdicts.sort(([, a], [, b]) => rankOf(b) - rankOf(a) || b.failures - a.failures)
    if (!verdicts[0]) return undefined

    const regressions = verdicts.flatMap(([route, verdict]): TrialEvidence[] => {
      if (!verdict.blame) return []
      const { regression, strength } = verdict.blame
      const { title, detail } = routeTexts(host, route, verdict)
      const paragraph = [detail, ...alternativeText(regression.alternative)].map(sentence).join(' ')
      const { change, sinceMs } = regression
      return [{ host, route, service, behind, title, detail: paragraph, change, sinceMs, strength }]
    })

    const latest = revisions.find(({ hasSucceeded }) => hasSucceeded)
    const isSettled = revisions.every(({ endedAtMs }) => endedAtMs < Infinity)
    const failingRevisions = verdicts.flatMap(([route, verdict]): FailingRevision[] => {
      const regression = verdict.blame?.regression
      const blamed = regression?.change.revision
      if (!regression || !blamed || !hasFailedEveryone(regression)) return []

      const failure = { service, host, route, ...routeTexts(host, route, verdict) }
      const common = { behind, sinceMs: regression.sinceMs }
      const own = { ...common, revision: blamed, failure: { ...failure, isNew: true as const } }
      if (!latest || latest.number === blamed.number || !isSettled) return [own]

      const counts = failuresUnder(routes.get(route) ?? [], latest, circumstances.outageMs)
      if (!counts) return [own]

      const detail = `It has been failing since ${blamed.label}, and ${counts.failures} of ${counts.requests} requests failed after this one.`
      return [own, { ...common, revision: latest, failure: { ...failure, detail } }]
    })

    const [route, { blame, sinceMs }] = verdicts[0]
    const range = { sinceMs: sinceMs - POLL_MS, untilMs: blame?.regression.change.startedAtMs ?? sinceMs - POLL_MS }
    const apps = own.filter((name) => !statuses.get(name)?.deployment.database)
    const error = await findNewError(this.#needs.logs, apps, { ...range, path: route.replace(/^\S+ /, '') })
    const finding = routeProblem(host, status, verdicts, error)
    return { verdicts: new Map(verdicts), regressions, failingRevisions, finding }
  }
}

function failedTrialOf(revisions: readonly TrialRevision[], host: string, route: string): TrialRevision | undefined {
  return revisions.find(({ failure }) => failure?.host === host && failure.route === route)
}

/** A route that fails a trial comes first, and then one that may have got worse with a change. */
function rankOf({ blame }: RouteVerdict): number {
  if (!blame) return 0
  return blame.strength !== 'weak' || blame.regression.change.revision?.failure ? 2 : 1
}

function about(host: string, status: DeploymentStatus): Pick<Finding, 'host' | 'service' | 'brief' | 'causedBy'> {
  const { service } = status.deployment
  const causedBy = [service, ...neededBy(status), `${service}/ends`, `${service}/uses`].map((id) => `service/${id}`)
  return { host, service, brief: 'is returning errors', causedBy }
}

/** Visitors who give up count as failures, so a slow route may also be failing. Returns the explanation first. */
function relateToSlowness(failure: Finding, failing: FailingHost | undefined, slow: SlowVerdict): Finding[] {
  // A slowdown is still reported for a while after its end, and must not hide an outage that begins then.
  const failingSinceMs = failing?.finding.sinceMs ?? Number.NEGATIVE_INFINITY
  if (failingSinceMs > slow.lastSlowMs) return [failure, slow.finding]

  const failingRoutes = [...(failing?.verdicts.keys() ?? [])]
  // The route that fails most may have no past, like one that only a crawler requests, and then never counts as slow.
  const compared = failure.cause === 'route-failing' ? failingRoutes : failingRoutes.slice(0, 1)
  const isSameRoute = failure.id.startsWith('hanging/') || compared.some((route) => slow.routes.includes(route))
  if (!isSameRoute) return [failure, slow.finding]

  const knowsMore = failure.cause === 'route-regressed' && !slow.hasCause
  const [cause, effect] = knowsMore ? [failure, slow.finding] : [slow.finding, failure]
  return [cause, { ...effect, causedBy: [...(effect.causedBy ?? []), cause.id] }]
}

function pageProblem(
  host: string,
  status: DeploymentStatus,
  projects: SiteWatchNeeds['projects'],
): Finding | undefined {
  const { results = [], hints = [] } = status.pages ?? {}
  const own = results.filter((result) => result.host === host)
  const failed = own.filter(({ verdict }) => verdict === 'fails')
  if (!failed[0]) return undefined
  const { url, text } = failed[0]
  return {
    ...about(host, status),
    id: `page/${host}`,
    cause: 'page-failing',
    severity: 'error',
    impact: failed.length === own.length ? 'site-down' : 'site-degraded',
    title: `${host} is returning errors`,
    detail: `${url} ${text}`,
    remedy: missingReleaseCommandAdvice(status, projects) ?? adviceFor(text, hints),
  }
}

function missingReleaseCommandAdvice(
  { deployment: { project } }: DeploymentStatus,
  projects: SiteWatchNeeds['projects'],
): string | undefined {
  if (project === undefined || !projects.get(project)?.missingReleases) return undefined
  return `Its data was replaced, and the release command has not run since. To run it: p2p migrate ${project}. To return to the earlier code instead: p2p rollback ${project}`
}

/** Many apps do not log a failed write. Nothing proves one, so this only states what the service lacks. */
function silentWriteAdvice(route: string, { container, deployment }: DeploymentStatus): string | undefined {
  const { service, volumes = {}, usesDataDirectory, hasProductionDefaults } = deployment
  const canSave =
    container !== undefined || usesDataDirectory || hasProductionDefaults || Object.keys(volumes).length > 0
  if (canSave || !/^(POST|PUT|PATCH|DELETE) /.test(route)) return undefined
  return `One possible cause is that the app's folder is read-only, and ${service} has no volume. If this route saves files there, add "volumes: [data:FOLDER]" to p2p.yaml. Otherwise, read the log: p2p logs ${service}`
}

function routeTexts(host: string, route: string, verdict: RouteVerdict): Pick<Finding, 'title' | 'detail'> {
  const { requests, failures, blame } = verdict
  const rate = `${route} fails ${Math.round(100 * shareOf(verdict))} % of the time`
  const detail = blame
    ? `Since ${blame.regression.change.label}, ${rate} (${countsText(blame.regression, 'requests')}).`
    : `${rate} (${failures} of ${requests} requests).`
  return { title: `${route} is failing on ${host}`, detail }
}

/** @param verdicts worst first */
function routeProblem(
  host: string,
  status: DeploymentStatus,
  verdicts: readonly [string, RouteVerdict][],
  error: string | undefined,
): Finding {
  const [route, worst] = verdicts[0] as [string, RouteVerdict]
  const { change, alternative } = worst.blame?.regression ?? {}
  const isWeak = rankOf(worst) === 1
  const others = verdicts.slice(1, ROUTES_NAMED_MAX).map(([other]) => other)
  const isDown = verdicts.some(([each, verdict]) => each === 'GET /' && verdict.failures >= verdict.requests / 2)
  const advice = error === undefined ? silentWriteAdvice(route, status) : adviceFor(error, status.pages?.hints ?? [])
  const evidence = [
    error === undefined ? 'The app logged no error' : [],
    others.length > 0 ? `Also failing: ${others.join(', ')}` : [],
    alternativeText(alternative),
    worst.isOneClient ? 'The failures of one client may explain that' : [],
    isWeak && change?.revision ? TOO_WEAK : [],
  ]
  return {
    ...about(host, status),
    ...routeTexts(host, route, worst),
    id: `${change ? 'regression' : 'route'}/${host}`,
    cause: change ? 'route-regressed' : 'route-failing',
    route,
    severity: isDown || (change && (!isWeak || shareOf(worst) >= SERIOUS_SHARE)) ? 'error' : 'warning',
    impact: isDown ? 'site-down' : 'site-degraded',
    reason: loggedText(error),
    evidence: evidence.flat(),
    remedy: [advice, change?.remedy].filter(Boolean).join('. ') || undefined,
    sinceMs: worst.sinceMs,
  }
}
