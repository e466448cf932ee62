import type { LogLine } from '../contract/log-line.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { type FailureCause, knownCause } from '../../base/services/failure-cause.ts'
import { EVENT_CAUSES, type NewTimelineEvent } from '../contract/timeline.ts'
import type { ServiceExitFields } from '../../runtime/index.ts'
import type { EventRecorder } from './event-store.ts'

/** Names of the loggers that a node uses to report on its services. Services themselves cannot log under these names. */
const SUPERVISION = new Set(['Services', 'DeployAgent'])
const EXIT_EVENTS: Record<
  ServiceExitFields['outcome'],
  Pick<NewTimelineEvent, 'type' | 'severity'> & { text: string }
> = {
  restarting: { type: 'service-ended', severity: 'warning', text: 'exited and is restarting' },
  'given-up': { type: 'service-given-up', severity: 'error', text: 'failed and will not be restarted' },
  stopping: { type: 'service-ending', severity: 'warning', text: 'is being terminated' },
  'memory-shortage': { type: 'service-failing', severity: 'warning', text: 'lost a process' },
}
const OUTCOMES = new Map<unknown, (typeof EXIT_EVENTS)[keyof typeof EXIT_EVENTS]>(Object.entries(EXIT_EVENTS))

export interface ServiceExit {
  service: string
  /** False if the instance has not exited yet. Another log line follows when it exits. */
  hasEnded: boolean
  /** Whether the kernel killed one of its processes because the machine had no memory left. */
  isMemoryShortage: boolean
  event: Pick<NewTimelineEvent, 'type' | 'severity'> & { text: string }
  cause: FailureCause
  /** The reason that the node reported. */
  reason: string | undefined
  /** Whether it exited with code 0. */
  isClean?: boolean
  /** Set if the program itself has failed. */
  crash?: {
    /** Unique in the cluster. */
    instance: string
    ranMs: number
    /** Whether it will not be restarted. */
    isFinal: boolean
  }
}

/** Parses a service exit from a node's log line. */
export function serviceExitOf(line: LogLine): ServiceExit | undefined {
  if (!SUPERVISION.has(line.logger)) return undefined
  const fields = JSON.parse(line.fieldsJson) as Partial<Record<keyof ServiceExitFields, unknown>>
  const { outcome, instance, reason, cause, ran_ms: ranMs, is_crash: isCrash } = fields
  const event = fields.event === 'service-ended' && OUTCOMES.get(outcome)
  if (!event || typeof instance !== 'string') return undefined

  const isClean = isCrash !== true && String(reason).includes('exited with code 0')
  return {
    service: instance.split('#')[0] as string,
    hasEnded: outcome !== 'stopping' && outcome !== 'memory-shortage',
    isMemoryShortage: outcome === 'memory-shortage',
    event,
    cause: knownCause(cause) ?? 'exit',
    reason: typeof reason === 'string' ? reason : undefined,
    ...(isClean && { isClean }),
    ...(isCrash === true && {
      crash: {
        instance: `${line.nodeId}/${instance}`,
        ranMs: typeof ranMs === 'number' ? ranMs : 0,
        isFinal: outcome === 'given-up',
      },
    }),
  }
}

/** Records a service exit with the reported reason. @returns whether the line reported an exit */
export function recordServiceExit(recorder: EventRecorder, line: LogLine): boolean {
  const end = serviceExitOf(line)
  if (!end) return false
  const { service, reason } = end
  const { text, ...event } = end.event
  const { timeMs, nodeId } = line
  recorder.record({
    ...event,
    ...(end.cause === 'lease'
      ? { type: 'lease-lost' }
      : { cause: EVENT_CAUSES.find((cause) => cause === end.cause) ?? 'exit' }),
    timeMs,
    kind: 'health',
    title: `${service} ${end.cause === 'lease' ? 'was interrupted' : text} on ${nodeId}`,
    detail: reason,
    nodeId,
    service,
  })
  return true
}

/** Delay before the first error summary is recorded. The delay then doubles for as long as errors continue. */
const COUNT_MS_MIN = 10_000
const COUNT_MS_MAX = 3_600_000
const NODES_MAX = 4_096

interface Count {
  lines: number
  first: LogLine
  last: LogLine
  spanMs: number
  timer: Timer
}

/** Counts the errors that each node logs, and records one summary event instead of one event per error. */
export class ErrorCounter {
  readonly #clock: Clock
  readonly #recorder: EventRecorder
  readonly #counts = new Map<string, Count>()

  constructor(clock: Clock, recorder: EventRecorder) {
    this.#clock = clock
    this.#recorder = recorder
  }

  add(line: LogLine): void {
    const count = this.#counts.get(line.nodeId)
    if (count) {
      if (count.lines++ === 0) count.first = line
      count.last = line
    } else if (this.#counts.size < NODES_MAX)
      this.#begin(line.nodeId, { lines: 1, first: line, last: line, spanMs: COUNT_MS_MIN })
  }

  stop(): void {
    for (const [nodeId, count] of this.#counts) {
      count.timer.cancel()
      this.#record(nodeId, count)
    }
    this.#counts.clear()
  }

  #begin(nodeId: string, count: Omit<Count, 'timer'>): void {
    this.#counts.set(nodeId, { ...count, timer: this.#clock.after(count.spanMs, () => this.#end(nodeId)) })
  }

  #end(nodeId: string): void {
    const count = this.#counts.get(nodeId)
    if (!count) return
    this.#record(nodeId, count)
    if (count.lines === 0) this.#counts.delete(nodeId)
    else this.#begin(nodeId, { ...count, lines: 0, spanMs: Math.min(2 * count.spanMs, COUNT_MS_MAX) })
  }

  #record(nodeId: string, { lines, first, last }: Count): void {
    if (lines === 0) return
    this.#recorder.record({
      timeMs: last.timeMs,
      kind: 'log',
      type: 'errors-logged',
      severity: 'error',
      title: lines === 1 ? `${nodeId} logged an error` : `${nodeId} logged ${lines} errors`,
      detail: lines === 1 ? `${first.logger}: ${first.message}` : `First error: ${first.logger}: ${first.message}`,
      nodeId,
      traceId: lines === 1 && first.traceId !== '' ? first.traceId : undefined,
    })
  }
}
