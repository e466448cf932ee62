import { codeOf, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { cutText } from '../../base/text/cut-text.ts'
import type { Clock } from '../../base/time.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import {
  type ProjectTrials,
  TRIAL_MS,
  type TrialFailure,
  type TrialOutlooks,
  type TrialRevision,
} from '../../deploy/contract/trial.ts'
import type { Finding } from '../contract/problem.ts'
import { remedyOf } from './causes.ts'
import type { Crash } from './crash-loops.ts'
import { judgeCrashes, mayBeProvoked } from './crash-verdict.ts'
import { neededBy } from './recent-changes.ts'
import type { TrialEvidence } from './regression.ts'
import { ServiceRegressions, type ServiceRegressionsNeeds, type WatchedProject } from './service-regressions.ts'
import type { FailingRevision, SiteWatch } from './site-watch.ts'
import { type OutlookNeeds, outlookOf } from './suspicion.ts'
import { alternativeText, sentence } from './wording.ts'

const TEXT_CHARACTERS_MAX = 1_000
/** Longer than the interval at which a locked database is read. */
const EXCUSE_MS = 10_000
const ONE_CLIENT = 'one client may have caused the failures'

export interface TrialsNeeds extends OutlookNeeds, Pick<ServiceRegressionsNeeds, 'logs'> {
  clock: Pick<Clock, 'wallMs'>
  log: Logger
  sites: Pick<SiteWatch, 'changes' | 'regressions' | 'failingRevisions' | 'hostsOf' | 'failingRoutesOf'>
  trials: ProjectTrials
  /** Starts the revision that undoes another. @throws {DeployError} P2P_DEPLOY_BUSY, or why it cannot */
  undo(project: string, revision: number): Promise<void>
}

interface Evidence extends Omit<TrialEvidence, 'change' | 'sinceMs' | 'behind' | 'strength'> {
  revision: TrialRevision
  mayBeOneClient: boolean
}

/**
 * Marks the revisions that new crashes or failures are blamed on, and undoes them if their project wants that.
 * Every decision is stored with the revision, so that the next leader continues. See docs/adr/0075-trials.md.
 */
export class Trials implements TrialOutlooks {
  readonly #needs: TrialsNeeds
  readonly #services: ServiceRegressions
  #statuses: ReadonlyMap<string, DeploymentStatus> = new Map()
  /** The services of each project. */
  #projects = new Map<string, DeploymentStatus[]>()
  /** By service: failures that began before this time have a cause outside the project. */
  readonly #excusedUntilMs = new Map<string, number>()

  constructor(needs: TrialsNeeds) {
    this.#needs = needs
    this.#services = new ServiceRegressions({ ...needs, changes: needs.sites.changes })
  }

  /** Keeps the present failures of some services from being blamed on a revision. */
  excuse(services: readonly string[]): void {
    for (const service of services) this.#excusedUntilMs.set(service, this.#needs.clock.wallMs() + EXCUSE_MS)
  }

  /** Runs after each round of the site watch. @param statuses of all services */
  async review(statuses: ReadonlyMap<string, DeploymentStatus>): Promise<void> {
    const { sites, trials, clock } = this.#needs
    this.#statuses = statuses
    this.#projects = Map.groupBy(statuses.values(), ({ deployment }) => deployment.project ?? '')
    this.#projects.delete('')
    for (const service of this.#excusedUntilMs.keys()) if (!statuses.has(service)) this.#excusedUntilMs.delete(service)
    this.#services.retainOnly(statuses)
    if (!sites.changes.knowsOutages) return

    for (const regression of sites.regressions()) await this.#record(this.#evidenceOf(regression))
    for (const failing of sites.failingRevisions()) await this.#recordSiteFailure(failing)

    for (const [project, services] of this.#projects) {
      // Crashes at the end of a trial are judged a little after it.
      const hasTrial = trials.revisions(project).some(({ endedAtMs }) => clock.wallMs() - endedAtMs < 2 * TRIAL_MS)
      if (hasTrial) for (const status of services) await this.#record(await this.#crashEvidence(project, status))

      if (hasTrial || trials.revisions(project).some(({ failure }) => failure)) await this.#examineServices(project)
      else for (const { deployment } of services) this.#services.forget(deployment.service)

      for (const revision of trials.revisions(project)) await this.#undoIfDue(revision)
    }
  }

  /** Lists the failed trials that still matter. The watches report a route, a method or a log for as long as it fails. */
  findings(): Finding[] {
    const ofRevisions = [...this.#projects.keys()].flatMap((project) =>
      this.#needs.trials.revisions(project).flatMap((revision) => this.#findingOf(revision) ?? []),
    )
    return [...ofRevisions, ...this.#services.findings()]
  }

  async outlook(project: string, number: number): ReturnType<TrialOutlooks['outlook']> {
    const revision = this.#needs.trials.revisions(project).find((each) => each.number === number)
    if (!revision?.hasSucceeded || revision.failure || revision.isWithdrawn) return { isUndecided: false }

    const running = (this.#projects.get(project) ?? []).filter(({ deployment }) => !deployment.isStopped)
    return outlookOf(
      this.#needs,
      revision,
      running.map(({ deployment }) => deployment.service),
    )
  }

  /** Returns the step that undoes the change which most likely makes a service crash, if it has had one lately. */
  remedyFor(service: string): string | undefined {
    const { trials, clock } = this.#needs
    const project = this.#statuses.get(service)?.deployment.project
    if (project === undefined) return undefined

    const own = trials.revisions(project).filter((each) => each.hasSucceeded && each.services.includes(service))
    const failed = own.find((each) => !each.isWithdrawn && this.#findingOf(each)?.service === service)
    if (failed) return failed.remedy

    const [latest] = own
    if (!latest || own.length === 1 || clock.wallMs() - latest.endedAtMs > TRIAL_MS) return undefined
    return `Read the latest logs: p2p logs ${service}. The last change was ${latest.label}. ${latest.remedy}`
  }

  async #examineServices(name: string): Promise<void> {
    const services = this.#projects.get(name) ?? []
    const hostsOf = (service: string): string[] => this.#needs.sites.hostsOf([service])
    const project: WatchedProject = { name, services, hostsOf, isReachable: () => this.#isReachable(name) }
    for (const status of services) {
      const found = await this.#services.examine(project, status)
      await this.#record(found && this.#evidenceOf(found))
    }
  }

  #evidenceOf({ change, sinceMs, behind, strength, ...facts }: TrialEvidence): Evidence | undefined {
    const { revision } = change
    if (!revision || strength === 'weak') return undefined
    if (this.#isExcused(behind, sinceMs)) return undefined

    // A client that crashes a service makes everyone's requests fail.
    const crashes = behind.flatMap((service) => this.#needs.crashesOf(service))
    const hasCrashed = crashes.some(({ timeMs }) => timeMs > change.endedAtMs)
    return {
      ...facts,
      revision,
      mayBeOneClient: strength !== 'confirmed' || (hasCrashed && this.#isReachable(revision.project)),
    }
  }

  #isExcused(services: readonly string[], sinceMs: number): boolean {
    return services.some((service) => sinceMs < (this.#excusedUntilMs.get(service) ?? 0))
  }

  async #recordSiteFailure({
    revision: { project, number },
    failure,
    behind,
    sinceMs,
  }: FailingRevision): Promise<void> {
    const { trials, clock } = this.#needs
    const revision = trials.revisions(project).find((each) => each.number === number)
    if (!revision || revision.failure || revision.hasSiteFailure || this.#isExcused(behind, sinceMs)) return

    await trials.recordSiteFailure(project, number, { ...failure, atMs: clock.wallMs() })
  }

  async #crashEvidence(project: string, status: DeploymentStatus): Promise<Evidence | undefined> {
    const { sites, trials, clock } = this.#needs
    const { service } = status.deployment
    const all = this.#needs.crashesOf(service)
    if (all.length === 0 || status.job) return undefined

    const deployments = (this.#projects.get(project) ?? []).map(({ deployment }) => deployment)
    const databases = deployments.flatMap((each) => (each.database && !each.isStopped ? each.service : []))
    const needed = [...neededBy(status), ...databases].filter((other) => other !== service)
    const verdict = judgeCrashes(all, {
      nowMs: clock.wallMs(),
      changes: sites.changes.of(project, [service]),
      attempts: trials.revisions(project).filter((each) => !each.hasSucceeded && each.services.includes(service)),
      outageMs: Math.max(sites.changes.outageMs(needed), this.#excusedUntilMs.get(service) ?? 0),
    })
    const revision = verdict?.change.revision
    if (!verdict || !revision || revision.failure) return undefined

    const { crashes, alternative } = verdict
    const routes = await sites.failingRoutesOf(this.#entrancesOf(project))
    const failedRequests = routes.flatMap(({ slots }) => slots)
    const { reason = 'unknown', isFinal } = crashes.at(-1) as Crash
    const times = crashes.length === 1 ? 'once' : `${crashes.length} times`
    const detail = [`Since ${revision.label}, it has crashed ${times}`, `Last reason: ${reason}`]
    return {
      revision,
      service,
      title: `${service} ${isFinal ? 'has crashed and stays down' : 'keeps crashing'}`,
      detail: [...detail, ...alternativeText(alternative)].map(sentence).join(' '),
      mayBeOneClient: this.#isReachable(project) && mayBeProvoked(crashes, failedRequests),
    }
  }

  #isReachable(project: string): boolean {
    const hasPort = this.#projects.get(project)?.some(({ deployment: { ports = [] } }) => ports.length > 0)
    return hasPort === true || this.#needs.sites.hostsOf(this.#entrancesOf(project)).length > 0
  }

  /** Returns the services whose visitors can affect a project: its own, and those that use them. */
  #entrancesOf(project: string): string[] {
    const own = (this.#projects.get(project) ?? []).map(({ deployment }) => deployment.service)
    const users = [...this.#statuses.values()].filter((each) => neededBy(each).some((name) => own.includes(name)))
    return [...own, ...users.map(({ deployment }) => deployment.service)]
  }

  async #record(evidence: Evidence | undefined): Promise<void> {
    if (!evidence) return
    const { trials, clock, log } = this.#needs
    const { revision: blamed, mayBeOneClient, detail, ...facts } = evidence
    const { project, number } = blamed
    const revision = trials.revisions(project).find((each) => each.number === number)
    if (!revision || revision.isWithdrawn) return

    // The first failure stands, unless further clients confirm it during the trial.
    const atMs = clock.wallMs()
    const isConfirmed = !mayBeOneClient && atMs <= revision.endedAtMs + TRIAL_MS
    if (revision.failure && !(revision.failure.autoUndo === 'doubted' && isConfirmed)) return

    const decision = undoDecision(revision, mayBeOneClient)
    const failure: TrialFailure = { ...facts, ...decision, atMs, detail: cutText(detail, TEXT_CHARACTERS_MAX) }
    await trials.record(project, number, failure)
    log.warning('A revision failed its trial', { project, revision: number, reason: facts.title })
  }

  async #undoIfDue(revision: TrialRevision): Promise<void> {
    const { trials, clock, log } = this.#needs
    const { project, number, failure, undoObstacle } = revision
    if (failure?.autoUndo !== 'due' || revision.hasUndoAttempt || revision.isWithdrawn) return

    const giveUp = (reason: string): Promise<void> =>
      trials.record(project, number, {
        ...failure,
        autoUndo: undefined,
        notUndone: cutText(reason, TEXT_CHARACTERS_MAX),
      })
    if (undoObstacle !== undefined) return giveUp(undoObstacle)
    if (clock.wallMs() - failure.atMs > TRIAL_MS) return giveUp('the project was busy for ten minutes')

    // The next change may be the fix, and must not be overtaken by an undo that nobody expects any more.
    const later = trials.revisions(project).find((each) => each.hasSucceeded && each.endedAtMs > failure.atMs)
    if (later) return giveUp(`revision ${later.number} has changed the project since`)

    try {
      await this.#needs.undo(project, number)
      log.warning('Undoing a revision that failed its trial', { project, revision: number })
    } catch (error) {
      if (codeOf(error) !== 'P2P_DEPLOY_BUSY') await giveUp(`that was refused: ${messageOf(error)}`)
    }
  }

  #findingOf(revision: TrialRevision): Finding | undefined {
    const { project, number, failure, remedy } = revision
    if (!failure) return undefined

    const { service, title, detail, atMs } = failure
    const about = { cause: 'trial-failed', service, remedy, sinceMs: atMs } as const
    if (this.#wasJustUndone(revision, failure))
      return {
        ...about,
        id: `trial/${service}/undone`,
        severity: 'warning',
        title: `Revision ${number} of ${project} failed its trial, and was undone automatically`,
        brief: 'had a change undone',
        detail: `${title}. ${detail}`,
      }

    const hasCrashed = failure.host === undefined && failure.method === undefined && !failure.isLogged
    if (revision.isWithdrawn || !hasCrashed || !this.#isStillCrashing(project, service)) return undefined
    return {
      ...about,
      id: `trial/${service}`,
      severity: 'error',
      title: `Revision ${number} of ${project} failed its trial: ${title}`,
      brief: `keeps crashing since revision ${number}`,
      detail,
      remedy: this.#crashRemedy(revision, service),
    }
  }

  /** A first revision cannot be undone, so it gets the remedy for its cause. A plain exit is left out, because its remedy is a rollback. */
  #crashRemedy({ isFirst, remedy }: TrialRevision, service: string): string {
    const { cause = 'exit', reason } = this.#needs.crashesOf(service).at(-1) ?? {}
    return isFirst && cause !== 'exit' ? remedyOf({ cause, reason, service }) : remedy
  }

  /** Nobody may be watching when the cluster undoes a change, so that stays a problem for a while, or until the next change. */
  #wasJustUndone({ project, hasUndoAttempt, withdrawnAtMs }: TrialRevision, { autoUndo }: TrialFailure): boolean {
    const { trials, clock } = this.#needs
    if (autoUndo !== 'due' || !hasUndoAttempt || withdrawnAtMs === undefined) return false

    return trials.revisions(project)[0]?.endedAtMs === withdrawnAtMs && clock.wallMs() - withdrawnAtMs < TRIAL_MS
  }

  #isStillCrashing(project: string, service: string): boolean {
    const { trials, clock } = this.#needs
    const status = this.#statuses.get(service)
    const last = this.#needs.crashesOf(service).at(-1)
    if (!status || status.deployment.isStopped || !last) return false

    const own = trials.revisions(project).filter((each) => each.hasSucceeded && each.services.includes(service))
    const isRecent = clock.wallMs() - last.timeMs < TRIAL_MS || status.healthy < status.wanted
    return isRecent && own.every(({ endedAtMs }) => endedAtMs < last.timeMs)
  }
}

function undoDecision(revision: TrialRevision, mayBeOneClient: boolean): Pick<TrialFailure, 'autoUndo' | 'notUndone'> {
  if (!revision.wantsAutoUndo) return {}
  if (revision.undoObstacle !== undefined) return { notUndone: revision.undoObstacle }
  return mayBeOneClient ? { autoUndo: 'doubted', notUndone: ONE_CLIENT } : { autoUndo: 'due' }
}
