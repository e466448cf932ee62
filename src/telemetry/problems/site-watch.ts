import type { Component } from '../../base/component.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { adviceFor, pageFailure } from '../../base/services/pages.ts'
import { parseUse } from '../../base/services/uses.ts'
import { type Clock, HOUR_MS, type Timer } from '../../base/time.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import type { LogReader } from '../contract/log-line.ts'
import type { Finding } from '../contract/problem.ts'
import type { HostFacts } from './host-problems.ts'
import { findNewError } from './new-error.ts'
import { hasRecovered, judgeRoute, type RouteCircumstances, type RouteVerdict } from './route-verdict.ts'
import { sentence } from './wording.ts'

const POLL_MS = 3_000
/** Hosts whose routes are examined in one round. The others get their turn in the next. */
const HOSTS_PER_ROUND = 10
/** A gateway lets requests wait for a while before it fails them, and reports them later still. */
const OUTAGE_MARGIN_MS = 10_000
const ROUTES_NAMED_MAX = 3

export interface SiteWatchNeeds {
  clock: Clock
  log: Logger
  logs: Pick<LogReader, 'query'>
  hosts(): readonly Pick<HostFacts, 'host' | 'service' | 'isPaused'>[]
  /** Whether any request to the host has failed in the last few minutes. */
  hasFailures(host: string): boolean
  failingRoutes(host: string): Promise<ReadonlyMap<string, readonly RouteSlot[]>>
  deployments: { list(services?: readonly string[]): readonly DeploymentStatus[] }
  projects: Pick<Projects, 'get'>
}

type Change = NonNullable<RouteCircumstances['change']> & Pick<DeploymentStatus, 'deployment'>

interface FailingHost {
  changedMs: number | undefined
  verdicts: ReadonlyMap<string, RouteVerdict>
  finding: Finding
}

/** Reports the sites that return errors although their instances are healthy: from the page checks, and from the gateways' counts by route. */
export class SiteWatch implements Component {
  readonly name = 'site watch'
  readonly #needs: SiteWatchNeeds
  readonly #failing = new Map<string, FailingHost>()
  /** By service. A change is remembered, because scaling replaces the rollout in a service's status. */
  readonly #seen = new Map<string, { change?: Change; outageMs: number }>()
  #turn = 0
  #timer: Timer | undefined
  #round: Promise<void> | undefined

  constructor(needs: SiteWatchNeeds) {
    this.#needs = needs
  }

  async start(): Promise<void> {
    const { clock, log } = this.#needs
    const poll = (): void => {
      this.#round ??= this.#poll()
        .catch((error: unknown) => log.warning('Failed to examine the routes', { reason: messageOf(error) }))
        .finally(() => (this.#round = undefined))
    }
    this.#timer = clock.every(POLL_MS, poll, { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#round
  }

  findings(): Finding[] {
    const hosts = this.#needs.hosts().filter(({ isPaused }) => !isPaused)
    const services = [...new Set(hosts.flatMap(({ service }) => service ?? []))]
    const statuses = new Map(this.#needs.deployments.list(services).map((each) => [each.deployment.service, each]))
    return hosts.flatMap(({ host, service = '' }) => {
      const status = statuses.get(service)
      return (status && pageProblem(host, status)) ?? this.#failing.get(host)?.finding ?? []
    })
  }

  /** Says how the last deploy of these services has left their site failing. It omits the errors of visitors' requests, which may hold their data. */
  failureOf(services: readonly string[]): string | undefined {
    const failed = this.#needs.deployments
      .list(services)
      .find((each) => pageFailure(each.rollout?.pages) && pageFailure(each.pages))
    const findings = this.#failing.values().map(({ finding }) => finding)
    const regression = findings.find(
      ({ cause, service = '' }) => cause === 'route-regressed' && services.includes(service),
    )
    return pageFailure(failed?.pages) ?? regression?.title
  }

  async #poll(): Promise<void> {
    const hosts = this.#needs.hosts().filter(({ service }) => service !== undefined)
    for (const host of this.#failing.keys()) if (!hosts.some((each) => each.host === host)) this.#failing.delete(host)
    if (hosts.length === 0) return
    const statuses = new Map(this.#needs.deployments.list().map((each) => [each.deployment.service, each]))
    for (const service of this.#seen.keys()) if (!statuses.has(service)) this.#seen.delete(service)
    for (const status of statuses.values()) this.#observe(status)
    const due = hosts.filter(({ host }) => this.#failing.has(host) || this.#needs.hasFailures(host))
    this.#turn = this.#turn + HOSTS_PER_ROUND < due.length ? this.#turn + HOSTS_PER_ROUND : 0
    const examine = async ({ host, service = '' }: (typeof due)[number]): Promise<void> => {
      const status = statuses.get(service)
      const found = status && (await this.#examine(host, status, statuses))
      if (found) this.#failing.set(host, found)
      else this.#failing.delete(host)
    }
    await Promise.all(due.slice(this.#turn, this.#turn + HOSTS_PER_ROUND).map(examine))
  }

  #observe({ deployment, rollout, healthy, wanted, job, hold, unreachableUses }: DeploymentStatus): void {
    const seen = this.#seen.get(deployment.service) ?? { outageMs: 0 }
    this.#seen.set(deployment.service, seen)
    if (job || !rollout) return
    const { state, generation, startedAtMs, endedAtMs = 0 } = rollout
    if (state === 'succeeded' && generation === deployment.processGeneration)
      seen.change = { deployment, startedAtMs, endedAtMs }
    const isDown = deployment.isStopped || hold !== undefined || (healthy === 0 && wanted > 0) || !!unreachableUses
    if (isDown && state !== 'running') seen.outageMs = this.#needs.clock.wallMs() + OUTAGE_MARGIN_MS
  }

  async #examine(
    host: string,
    status: DeploymentStatus,
    statuses: ReadonlyMap<string, DeploymentStatus>,
  ): Promise<FailingHost | undefined> {
    const { service, project } = status.deployment
    const routes = await this.#needs.failingRoutes(host)
    const nowMs = this.#needs.clock.wallMs()
    const behind = [service, ...neededBy(status)]
    // Members of this project must not read the log of another.
    const own = behind.filter((name) => statuses.get(name)?.deployment.project === project)
    const [change] = own.flatMap((name) => this.#seen.get(name)?.change ?? []).sort((a, b) => b.endedAtMs - a.endedAtMs)
    const outageMs = Math.max(...behind.map((name) => this.#seen.get(name)?.outageMs ?? 0))
    const earlier = this.#failing.get(host)
    const known = earlier?.changedMs === change?.endedAtMs ? earlier : undefined
    const isFresh = change !== undefined && nowMs - change.endedAtMs < HOUR_MS
    const verdicts = [...routes].flatMap(([route, slots]): [string, RouteVerdict][] => {
      const verdict = judgeRoute(route, slots, { nowMs, change: isFresh ? change : undefined, outageMs })
      // Older counts are too coarse to show again that the failures began with the deploy.
      const last = known?.verdicts.get(route)
      if (verdict?.kind !== 'regressed' && last?.kind === 'regressed')
        return hasRecovered(slots.filter(({ toMs }) => toMs > last.sinceMs)) ? [] : [[route, last]]
      return verdict && verdict.kind !== 'suspected' ? [[route, verdict]] : []
    })
    verdicts.sort(
      ([, a], [, b]) => Number(b.kind === 'regressed') - Number(a.kind === 'regressed') || b.failures - a.failures,
    )
    if (!verdicts[0]) return undefined
    const [route, { kind, sinceMs }] = verdicts[0]
    const blamed = kind === 'regressed' ? change : undefined
    const range = { sinceMs: sinceMs - POLL_MS, untilMs: blamed?.startedAtMs ?? sinceMs - POLL_MS }
    const apps = own.filter((name) => !statuses.get(name)?.deployment.database)
    const error = await findNewError(this.#needs.logs, apps, { ...range, path: route.replace(/^\S+ /, '') })
    const finding = routeProblem(host, status, verdicts, error, blamed && this.#describe(blamed))
    return { changedMs: change?.endedAtMs, verdicts: new Map(verdicts), finding }
  }

  #describe({ deployment: { service, project, generation, reason } }: Change): Blame {
    const revision = project === undefined ? undefined : this.#needs.projects.get(project)?.revision
    if (!revision || revision.differingServices.includes(service))
      return {
        change: `generation ${generation} of ${service} (${reason})`,
        remedy: `Undo it: p2p rollback ${service}`,
      }
    const remedy =
      revision.rollbackTo === undefined
        ? `Go back to the previous revision: p2p rollback ${project}`
        : `That was a rollback. To choose another revision: p2p history ${project}`
    return { change: `revision ${revision.number}`, remedy }
  }
}

interface Blame {
  change: string
  remedy: string
}

function neededBy({ deployment: { uses = {}, dependsOn } }: DeploymentStatus): string[] {
  return [...dependsOn, ...Object.values(uses).map(parseUse)].map(({ service }) => service)
}

function about(host: string, status: DeploymentStatus): Pick<Finding, 'host' | 'service' | 'brief' | 'causedBy'> {
  const { service } = status.deployment
  const causedBy = [service, ...neededBy(status), `${service}/ends`, `${service}/uses`].map((id) => `service/${id}`)
  return { host, service, brief: 'is returning errors', causedBy }
}

function pageProblem(host: string, status: DeploymentStatus): Finding | undefined {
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
    remedy: adviceFor(text, hints),
  }
}

/** Many apps do not log a failed write. Nothing proves one, so this only states what the service lacks. */
function silentWriteAdvice(route: string, { container, deployment }: DeploymentStatus): string | undefined {
  const { service, volumes = {}, usesDataDirectory } = deployment
  const canSave = container !== undefined || usesDataDirectory || Object.keys(volumes).length > 0
  if (canSave || !/^(POST|PUT|PATCH|DELETE) /.test(route)) return undefined
  return `One possible cause is that the app's folder is read-only, and ${service} has no volume. If this route saves files there, add "volumes: [data:FOLDER]" to p2p.yaml. Otherwise, read the log: p2p logs ${service}`
}

/** @param verdicts worst first */
function routeProblem(
  host: string,
  status: DeploymentStatus,
  verdicts: readonly [string, RouteVerdict][],
  error: string | undefined,
  blame: Blame | undefined,
): Finding {
  const [route, { requests, failures, shareBefore = 0, sinceMs }] = verdicts[0] as [string, RouteVerdict]
  const percent = (share: number): string => `${Math.round(100 * share)} %`
  const rate = `${route} fails ${percent(failures / requests)} of the time`
  const counts = `${failures} of ${requests} requests`
  const others = verdicts.slice(1, ROUTES_NAMED_MAX).map(([other]) => other)
  const isDown = verdicts.some(([each, verdict]) => each === 'GET /' && verdict.failures >= verdict.requests / 2)
  const advice = error === undefined ? silentWriteAdvice(route, status) : adviceFor(error, status.pages?.hints ?? [])
  const detail = [
    blame ? `Since ${blame.change}, ${rate} (${counts}; was ${percent(shareBefore)})` : `${rate} (${counts})`,
    others.length > 0 ? `Also failing: ${others.join(', ')}` : [],
    error === undefined ? 'The app logged no error' : `The app logged: ${error}`,
  ]
  return {
    ...about(host, status),
    id: `${blame ? 'regression' : 'route'}/${host}`,
    cause: blame ? 'route-regressed' : 'route-failing',
    severity: blame || isDown ? 'error' : 'warning',
    impact: isDown ? 'site-down' : 'site-degraded',
    title: `${route} is failing on ${host}`,
    detail: detail.flat().map(sentence).join(' '),
    remedy: [advice, blame?.remedy].filter(Boolean).join('. ') || undefined,
    sinceMs,
  }
}
