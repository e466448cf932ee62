import { plural } from '../../base/text/plural.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { LogLine } from '../contract/log-line.ts'
import type { Finding } from '../contract/problem.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'
import { remedyOfExit } from './causes.ts'
import { haveStopped, quoteError } from './logged-errors.ts'
import { exceptionOf } from './new-error.ts'

/** The errors of the recent minutes are compared with those of the hour before. */
const NOW_MINUTES = 5
const BEFORE_MINUTES = 60
const SPIKE_FACTOR = 4
const ERRORS_MIN = 20
/** A worker has no requests that could show its failures, so fewer errors count if they go on for a while. */
const OF_WORKER = { errorsMin: 10, spanMsMin: 30_000 }
const TIMES_MAX = 100
const SERVICES_MAX = 4_096
/** The errors of a service that is not deployed are kept for this long. */
const KEPT_MS = (NOW_MINUTES + BEFORE_MINUTES) * MINUTE_MS

interface Errors {
  /** Number of errors, by minute. */
  minutes: Map<number, number>
  /** The seconds in which the latest errors were logged, as Unix milliseconds, oldest first. */
  timesMs: number[]
  last: LogLine
  /** Set while they are a problem. `usual` is their number in {@link NOW_MINUTES} before it. */
  onset?: { sinceMs: number; usual: number } | undefined
}

export interface ErrorSubjects {
  deployed: ReadonlyMap<string, DeployedService>
  /** Whether the service listens on no port. */
  isWorker: (service: string) => boolean
}

/** Finds the services that keep logging errors, and the scheduled jobs that log one and still exit with code 0. */
export class ServiceErrors {
  readonly #services = new Map<string, Errors>()

  add(service: string, line: LogLine): void {
    let known = this.#services.get(service)
    if (!known) {
      if (this.#services.size >= SERVICES_MAX) return
      this.#services.set(service, (known = { minutes: new Map(), timesMs: [], last: line }))
    }

    const minute = Math.floor(line.timeMs / MINUTE_MS)
    known.minutes.set(minute, (known.minutes.get(minute) ?? 0) + 1)

    // A burst must not displace the times that show how often bursts come.
    const lastMs = known.timesMs.at(-1) ?? -Infinity
    if (line.timeMs - lastMs >= 1_000) known.timesMs = [...known.timesMs, line.timeMs].slice(-TIMES_MAX)
    if (line.timeMs >= known.last.timeMs) known.last = line
  }

  /** Errors from before this leader's term may be those of a failure that goes on, and must not make it look usual. */
  forgetBaseline(nowMs: number): void {
    const firstMinute = Math.floor(nowMs / MINUTE_MS) - NOW_MINUTES + 1
    for (const { minutes } of this.#services.values())
      for (const minute of minutes.keys()) if (minute < firstMinute) minutes.delete(minute)
  }

  /** Adds the latest exception of a service to a problem that only counts its failed requests, calls or tasks. */
  withException(finding: Finding, nowMs: number): Finding {
    const { cause, service = '', reason, evidence = [] } = finding
    const last = this.#services.get(service)?.last
    const isRecent = nowMs - (last?.timeMs ?? 0) < NOW_MINUTES * MINUTE_MS
    const isCurrent =
      cause === 'tasks-dead-lettered' || (isRecent && (cause === 'calls-failing' || cause === 'requests-failing'))
    if (!last || !isCurrent || reason !== undefined) return finding

    return {
      ...finding,
      evidence: [...evidence, `The latest error of ${service}: ${exceptionOf(last) ?? quoteError(last)}`],
    }
  }

  findings(nowMs: number, { deployed, isWorker }: ErrorSubjects): Finding[] {
    return [...this.#services].flatMap(([service, known]) => {
      const status = deployed.get(service)
      const counts = countRecent(known.minutes, nowMs)
      if (!status?.job && nowMs - known.last.timeMs > KEPT_MS) this.#services.delete(service)
      if (status?.deployment.isStopped) return []

      return status?.job ? jobProblem(status, known) : serviceProblem(service, known, counts, isWorker, nowMs)
    })
  }
}

interface Counts {
  recent: number
  usual: number
}

/** Also deletes the minutes that are too old. */
function countRecent(minutes: Errors['minutes'], nowMs: number): Counts {
  const counts = { recent: 0, usual: 0 }
  for (const [minute, errors] of minutes) {
    const age = Math.floor(nowMs / MINUTE_MS) - minute
    if (age >= NOW_MINUTES + BEFORE_MINUTES) minutes.delete(minute)
    else if (age < NOW_MINUTES) counts.recent += errors
    else counts.usual += (errors * NOW_MINUTES) / BEFORE_MINUTES
  }
  return counts
}

function serviceProblem(
  service: string,
  known: Errors,
  counts: Counts,
  isWorker: ErrorSubjects['isWorker'],
  nowMs: number,
): Finding[] {
  const { recent } = counts
  const timesMs = known.timesMs.filter((timeMs) => nowMs - timeMs < NOW_MINUTES * MINUTE_MS)
  const [firstMs = nowMs] = timesMs
  const isOfWorker = recent >= OF_WORKER.errorsMin && isWorker(service)

  // A worker's errors never become usual, because nothing else would show that it still fails.
  const usual = isOfWorker && known.onset ? known.onset.usual : counts.usual
  const areMany = recent >= ERRORS_MIN || (isOfWorker && known.last.timeMs - firstMs >= OF_WORKER.spanMsMin)
  if (!areMany || recent < SPIKE_FACTOR * usual || haveStopped(timesMs, nowMs)) {
    known.onset = undefined
    return []
  }

  known.onset ??= { sinceMs: firstMs, usual }
  const usualText = usual < 1 ? 'close to 0' : `about ${Math.round(usual)}`
  return [
    {
      id: `logs/service/${service}`,
      cause: 'log-errors',
      severity: 'warning',
      service,
      title: `Service ${service} keeps logging errors`,
      brief: 'keeps logging errors',
      detail: `It logged ${plural(recent, 'error')} in ${NOW_MINUTES} minutes; the usual number is ${usualText}.`,
      evidence: [`The latest, on ${known.last.nodeId}: ${quoteError(known.last)}`],
      remedy: remedyFor(service, known.last),
      sinceMs: known.onset.sinceMs,
    },
  ]
}

function jobProblem({ deployment: { service }, job }: DeployedService, { timesMs, last }: Errors): Finding[] {
  const { nextRunMs, runs = [] } = job ?? {}
  const finished = runs.find(({ state }) => state !== 'running')
  if (nextRunMs === undefined || finished?.state !== 'succeeded') return []

  const untilMs = runs.find(({ state }) => state === 'running')?.atMs ?? Infinity
  if (![...timesMs, last.timeMs].some((timeMs) => timeMs >= finished.atMs && timeMs < untilMs)) return []

  return [
    {
      id: `job/${service}/errors`,
      cause: 'log-errors',
      severity: 'warning',
      service,
      title: `Job ${service} logged an error in its last run`,
      brief: 'logged an error in its last run',
      detail: 'It exited with code 0, so the run counts as a success and is not retried.',
      evidence: [`The latest error, on ${last.nodeId}: ${quoteError(last)}`],
      remedy: `${remedyFor(service, last)}. If that is a failure, make the job exit with code 1. The problem ends with a run that logs no error.`,
      nodes: [finished.nodeId],
    },
  ]
}

function remedyFor(service: string, line: LogLine): string {
  const known = remedyOfExit({ cause: 'log-errors', reason: quoteError(line) })
  return known ?? `View the errors: p2p logs ${service} --level ${line.level === 'WARNING' ? line.level : 'ERROR'}`
}
