import { type Clock, MINUTE_MS } from '../../base/time.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import { type ProjectTrials, TRIAL_MS, type TrialFailure, type TrialRevision } from '../../deploy/contract/trial.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { LOG_TOTAL_MAX, type LogReader } from '../contract/log-line.ts'
import type { Finding } from '../contract/problem.ts'
import { shareOf } from './comparison.ts'
import type { ErrorIntervals } from './error-intervals.ts'
import { findNewError } from './new-error.ts'
import { neededBy, type RecentChanges } from './recent-changes.ts'
import {
  type Circumstances,
  countsText,
  findRegression,
  hasStoppedSucceeding,
  isPartOfOutage,
  isStop,
  isTotal,
  lastingRegression,
  ODDS,
  PARTIAL_FAILURES_MIN,
  type Regression,
  type Strength,
  type TrialEvidence,
} from './regression.ts'
import { alternativeText, loggedText, sentence, TOO_WEAK } from './wording.ts'

/** Errors in fewer intervals may be the retries of a single job. */
const ERROR_INTERVALS_MIN = 8
/** A worker's ordinary output is compared with this much of its past. */
const OUTPUT_BEFORE_MS = 2 * MINUTE_MS
/** Each look at a service's log takes several queries. */
const LOG_QUERY_EVERY_MS = 10_000

export interface ServiceRegressionsNeeds {
  clock: Pick<Clock, 'wallMs'>
  changes: Pick<RecentChanges, 'of' | 'outageMs' | 'runningSinceMs'>
  trials: Pick<ProjectTrials, 'revisions'>
  logs: Pick<LogReader, 'query'>
  methodCalls: (service: string) => ReadonlyMap<string, readonly RouteSlot[]>
  errorIntervals: () => Pick<ErrorIntervals, 'slotsOf'>
}

export interface WatchedProject {
  name: string
  services: readonly DeploymentStatus[]
  /** Whether a stranger can send requests that reach it. */
  isReachable: () => boolean
  hostsOf(service: string): readonly string[]
}

interface Suspect extends Pick<TrialEvidence, 'method' | 'title' | 'strength'> {
  regression: Regression
  brief: string
  symptom: string
}

/** Compares the failures of each method and the logged errors of each service with those before the latest changes. */
export class ServiceRegressions {
  readonly #needs: ServiceRegressionsNeeds
  readonly #found = new Map<string, { finding: Finding; atMs: number }>()
  /** The failed trials whose failures have ended. Later ones are not theirs. */
  readonly #recovered = new WeakSet<TrialFailure>()

  constructor(needs: ServiceRegressionsNeeds) {
    this.#needs = needs
  }

  findings(): Finding[] {
    return [...this.#found.values()].map(({ finding }) => finding)
  }

  retainOnly(services: ReadonlyMap<string, unknown>): void {
    for (const service of this.#found.keys()) if (!services.has(service)) this.#found.delete(service)
  }

  forget(service: string): void {
    this.#found.delete(service)
  }

  async examine(project: WatchedProject, status: DeploymentStatus): Promise<TrialEvidence | undefined> {
    const { service, isStopped } = status.deployment
    const nowMs = this.#needs.clock.wallMs()
    const known = this.#found.get(service)
    if (known && nowMs - known.atMs < LOG_QUERY_EVERY_MS) return undefined

    // TypeScript services call each other without declaring it, so any of them may be the cause.
    const all = project.services.map(({ deployment }) => deployment.service)
    const running = project.services.flatMap(({ deployment }) => (deployment.isStopped ? [] : deployment.service))
    const behind = [...new Set([service, ...running, ...neededBy(status)])]
    const { changes } = this.#needs
    const circumstances = { nowMs, changes: changes.of(project.name, all), outageMs: changes.outageMs(behind) }

    const isWatched = !isStopped && !status.job && !status.deployment.database
    const suspect = isWatched
      ? (this.#failingMethod(project, service, circumstances) ??
        (await this.#newErrors(project, service, circumstances)))
      : undefined
    if (!suspect) {
      this.#found.delete(service)
      return undefined
    }

    // The trial records strong evidence first, so that the next round reports the failed trial.
    const { regression, method, strength, title } = suspect
    const { change, alternative, sinceMs } = regression
    if (strength === 'weak' || change.revision?.failure || !change.revision)
      this.#found.set(service, { finding: await this.#findingOf(project, service, suspect), atMs: nowMs })

    const detail = [detailOf(suspect), ...alternativeText(alternative)].map(sentence).join(' ')
    const subject = method === undefined ? ({ isLogged: true } as const) : { method }
    return { ...subject, service, title, detail, change, sinceMs, behind, strength }
  }

  #failingMethod(project: WatchedProject, service: string, circumstances: Circumstances): Suspect | undefined {
    const methods = this.#needs.methodCalls(service)
    const suspects = [...methods].flatMap(([method, slots]): Suspect[] => {
      const found = lasted(findRegression(slots, circumstances))
      const isMany = found && (isTotal(found) || found.failures >= PARTIAL_FAILURES_MIN)
      const fresh = isMany && !isPartOfOutage(slots, found, methods.values()) ? found : undefined
      const regression = fresh ?? this.#lastingFailure(project.name, service, method, slots)
      if (!regression) return []

      const rate = `${method} fails ${Math.round(100 * shareOf(regression))} % of the time`
      return [
        {
          regression,
          method,
          strength: methodStrength(regression, project),
          title: `${service}/${method} is failing`,
          brief: `fails calls to ${method}`,
          symptom: `${rate} (${countsText(regression, 'calls and tasks')})`,
        },
      ]
    })
    const weightOf = ({ strength, regression }: Suspect): number => (strength === 'weak' ? 0 : 1) + shareOf(regression)
    return suspects.sort((a, b) => weightOf(b) - weightOf(a))[0]
  }

  async #newErrors(project: WatchedProject, service: string, all: Circumstances): Promise<Suspect | undefined> {
    const { changes, errorIntervals } = this.#needs
    const { nowMs } = all
    const slots = errorIntervals().slotsOf(service, changes.runningSinceMs(service), nowMs)
    const fresh = lasted(findRegression(slots, { ...all, changes: changes.of(project.name, [service]) }))
    const isReported = fresh && fresh.failures >= ERROR_INTERVALS_MIN && nowMs < fresh.change.endedAtMs + TRIAL_MS
    const regression = isReported ? fresh : this.#lastingFailure(project.name, service, undefined, slots)
    if (!regression) return undefined

    // A change may merely log more. A site's responses show that, and so does a worker that keeps writing its other lines.
    const isDecisive = regression.odds >= ODDS.strong && project.hostsOf(service).length === 0
    return {
      regression,
      strength: isDecisive && (await this.#hasStoppedWorking(service, regression)) ? 'confirmed' : 'weak',
      title: `${service} keeps logging errors`,
      brief: 'keeps logging errors',
      symptom: `it logs errors (in ${countsText(regression, 'intervals of 5 s')})`,
    }
  }

  async #hasStoppedWorking(service: string, { change, sinceMs, lastMs }: Regression): Promise<boolean> {
    const fromMs = Math.max(change.startedAtMs - OUTPUT_BEFORE_MS, this.#needs.changes.runningSinceMs(service))
    const before = await this.#ordinaryLines(service, fromMs, change.startedAtMs)
    const after = await this.#ordinaryLines(service, sinceMs, lastMs)
    if (before === undefined || after === undefined) return false

    return isStop((before * (lastMs - sinceMs)) / (change.startedAtMs - fromMs), after)
  }

  /** @returns undefined if there are too many lines to count, or the log cannot be read */
  async #ordinaryLines(service: string, sinceMs: number, untilMs: number): Promise<number | undefined> {
    const count = async (level?: 'WARNING'): Promise<number> => {
      const page = await this.#needs.logs.query({ service, level, sinceMs, untilMs }, { limit: 1 }).catch(() => {})
      return page?.total ?? LOG_TOTAL_MAX
    }
    const all = await count()
    const serious = await count('WARNING')
    return Math.max(all, serious) < LOG_TOTAL_MAX ? all - serious : undefined
  }

  #lastingFailure(
    project: string,
    service: string,
    method: string | undefined,
    slots: readonly RouteSlot[],
  ): Regression | undefined {
    const { trials, clock } = this.#needs
    const revision = trials.revisions(project).find((each) => hasFailedBy(each, service, method))
    if (!revision?.failure || this.#recovered.has(revision.failure)) return undefined

    const lasting = lastingRegression(slots, revision, clock.wallMs())
    if (!lasting && slots.at(-1)?.failures === 0) this.#recovered.add(revision.failure)
    return lasting
  }

  async #findingOf(project: WatchedProject, service: string, suspect: Suspect): Promise<Finding> {
    const { regression, method, title, brief } = suspect
    const { change, alternative, sinceMs } = regression
    const range = { sinceMs, untilMs: change.startedAtMs, path: method ?? '/' }
    const error = await findNewError(this.#needs.logs, [service], range).catch(() => undefined)
    const evidence = alternativeText(alternative)
    const common = {
      service,
      brief,
      detail: detailOf(suspect),
      reason: loggedText(error),
      remedy: change.remedy,
      sinceMs,
    }

    const { revision } = change
    if (revision && hasFailedBy(revision, service, method))
      return {
        ...common,
        id: `trial/${service}`,
        cause: 'trial-failed',
        severity: 'error',
        title: `Revision ${revision.number} of ${revision.project} failed its trial: ${title}`,
        evidence,
      }

    const ofHosts = project.hostsOf(service).flatMap((host) => [`regression/${host}`, `route/${host}`, `page/${host}`])
    return {
      ...common,
      id: `regression/service/${service}`,
      cause: method === undefined ? 'log-errors' : 'calls-failing',
      severity: 'warning',
      title,
      evidence: revision && !revision.failure ? [...evidence, TOO_WEAK] : evidence,
      causedBy: [`trial/${service}`, `service/${service}`, `service/${service}/ends`, ...ofHosts],
    }
  }
}

/** @param method undefined for the service's log */
function hasFailedBy({ failure }: TrialRevision, service: string, method: string | undefined): boolean {
  if (failure?.service !== service) return false
  return method === undefined ? failure.isLogged === true : failure.method === method
}

function detailOf({ regression, symptom }: Suspect): string {
  return `Since ${regression.change.label}, ${symptom}.`
}

function lasted(regression: Regression | undefined): Regression | undefined {
  return regression?.isPending ? undefined : regression
}

/** Calls have no client address, so a stranger is ruled out only if there is none, or if the usual calls fail too. */
function methodStrength(regression: Regression, { isReachable }: WatchedProject): Strength {
  if (regression.odds < ODDS.strong) return 'weak'
  if (hasStoppedSucceeding(regression)) return 'confirmed'
  return regression.failures >= PARTIAL_FAILURES_MIN && !isReachable() ? 'confirmed' : 'weak'
}
