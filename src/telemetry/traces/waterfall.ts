import { recordOf, tryParseJson } from '../../base/json/parse-json.ts'
import { plural } from '../../base/text/plural.ts'
import { roundTo } from '../../base/text/rounded.ts'
import { isoTime } from '../../base/time.ts'
import { type LogLine, serviceOfLogger } from '../contract/log-line.ts'
import { logLineWire } from '../contract/log-schemas.ts'
import type { Trace, TraceStep } from '../contract/trace-schemas.ts'
import { thrownErrorOf } from './step-errors.ts'
import {
  alignClocks,
  buildTree,
  endOf,
  flatten,
  mergeWrappers,
  type PlacedRequest,
  type PlacedSpan,
  type TreeStep,
  stepOfRequest,
  stepOfSpan,
} from './step-tree.ts'

/** Everything that a reader may see of one trace. */
export interface TraceParts {
  requests: readonly PlacedRequest[]
  spans: readonly PlacedSpan[]
  /** Oldest first. A line without a trace ID is a program's error from the time of a failed request. */
  lines: readonly LogLine[]
}

export type Waterfall = Omit<Trace, 'trace_id' | 'is_kept'>

/** A program's stack trace is held back until it is complete, so it is logged this much later at most. */
export const LOG_DELAY_MS = 500
const NAMES_SHOWN_MAX = 5

/** Puts a trace together. It needs at least one request, span or line. */
export function waterfallOf({ requests, spans, lines }: TraceParts): Waterfall {
  const steps = [...requests.map(stepOfRequest), ...spans.map(stepOfSpan)]
  const allRoots = buildTree(steps)
  const unplaced = placeLines(steps, lines)
  for (const step of steps) addThrownError(step)

  // Whoever learns a trace ID can send it again. That must not add to a trace that a gateway has started.
  const isOurs = allRoots.some(({ kind, isOfClient }) => kind === 'request' && !isOfClient)
  const genuine = allRoots.filter(({ isOfClient }) => !isOurs || !isOfClient)
  const roots = genuine.toSorted((a, b) => Number(isOrphan(a)) - Number(isOrphan(b)))
  for (const root of roots) {
    alignClocks(root)
    mergeWrappers(root)
  }

  const shown = roots.flatMap((root) => flatten(root))
  const startMs = shown.length > 0 ? Math.min(...roots.map((root) => root.startMs)) : (lines[0]?.timeMs ?? 0)
  const endMs = Math.max(startMs, ...shown.map(({ step }) => endOf(step)))
  const wire = shown.map(({ step, depth }) => stepWire(step, depth, startMs))
  const cause = causeOf(wire)
  return {
    timestamp: isoTime(startMs),
    duration_ms: roundTo(endMs - startMs, 2),
    steps: wire,
    ...(cause !== undefined && { cause }),
    logs: unplaced.filter(({ traceId }) => traceId !== '').map(logLineWire),
    notes: notesOn(spans, roots, allRoots.length - roots.length),
  }
}

/** Gives each line to the step that wrote it. @returns the others */
function placeLines(steps: readonly TreeStep[], lines: readonly LogLine[]): LogLine[] {
  const running = steps
    .filter(({ isWrapper, children }) => !isWrapper || children.length === 0)
    .sort((a, b) => a.startMs - b.startMs)
  const ofServices = Map.groupBy(running, ({ service }) => service)

  return lines.filter((line) => {
    const fields = recordOf(tryParseJson(line.fieldsJson))
    const candidates = ofServices.get(serviceOfLogger(line.logger) ?? namedService(fields)) ?? []
    const step = writerOf(line, fields['spanId'] ?? fields['span_id'], candidates)
    step?.lines.push(line)
    return step === undefined
  })
}

/** A node's own line about a service names it, or its method. */
function namedService({ service, method }: Record<string, unknown>): string {
  const name = service ?? method
  return typeof name === 'string' ? (name.split('/', 1)[0] as string) : ''
}

/** Programs and inline services log no span ID. Their lines are placed by time. */
function writerOf(
  { nodeId, timeMs, traceId, level }: LogLine,
  spanId: unknown,
  steps: readonly TreeStep[],
): TreeStep | undefined {
  const named = steps.filter((step) => step.spanId === spanId)
  if (named.length === 1) return named[0]

  // A line that names a call which was not kept must not go to another call.
  const isCandidate = ({ kind, error }: TreeStep): boolean =>
    traceId === '' ? kind === 'request' && error !== undefined : spanId === undefined || kind === 'request'
  const begun = steps.filter((step) => step.nodeId === nodeId && step.startMs <= timeMs + 1 && isCandidate(step))
  const running = begun.filter((step) => timeMs <= endOf(step))
  const recent = running.length > 0 ? running : begun.filter((step) => timeMs <= endOf(step) + LOG_DELAY_MS)
  if (level === 'INFO' || level === 'DEBUG') return recent.at(-1)

  // An error may be logged after its step has ended, and while another one runs.
  return begun.findLast((step) => step.error && timeMs <= endOf(step) + LOG_DELAY_MS) ?? recent.at(-1)
}

/** A caller is told only that a method failed. What was thrown, and where, is in the step's log. */
function addThrownError(step: TreeStep): void {
  if (!step.error || step.error.stack) return

  const certain = step.lines.filter(({ traceId }) => traceId !== '').reverse()
  // A program logs a request's error as it responds. The other errors are those of earlier or later requests.
  const distanceOf = ({ timeMs }: LogLine): number => Math.abs(timeMs - endOf(step))
  const guesses = step.lines.filter(({ traceId }) => traceId === '').sort((a, b) => distanceOf(a) - distanceOf(b))

  for (const line of [...certain, ...guesses]) {
    const thrown = thrownErrorOf(line)
    if (!thrown) continue

    step.error = { ...step.error, ...thrown, ...(line.traceId === '' && { is_guess: true }) }
    return
  }
}

/** Follows the first failure inwards. Among the failed children of a step, the last to end is the one that it did not survive. */
function causeOf(steps: readonly TraceStep[]): number | undefined {
  let cause = steps.findIndex(({ error }) => error !== undefined)
  if (cause === -1) return undefined

  for (let inner = failedChildOf(steps, cause); inner !== undefined; inner = failedChildOf(steps, cause)) cause = inner
  return cause
}

function failedChildOf(steps: readonly TraceStep[], parentAt: number): number | undefined {
  const parent = steps[parentAt] as TraceStep
  const endMsOf = ({ offset_ms: offsetMs, duration_ms: durationMs }: TraceStep): number => offsetMs + durationMs
  let latest: { at: number; endMs: number } | undefined

  for (let at = parentAt + 1; (steps[at]?.depth ?? 0) > parent.depth; at++) {
    const step = steps[at] as TraceStep
    const isAwaited = step.depth === parent.depth + 1 && (step.kind === 'call' || step.kind === 'request')
    if (isAwaited && step.error && endMsOf(step) >= (latest?.endMs ?? 0)) latest = { at, endMs: endMsOf(step) }
  }
  return latest?.at
}

function stepWire(step: TreeStep, depth: number, traceStartMs: number): TraceStep {
  const { kind, name, service, host, status, error } = step
  return {
    span_id: step.spanId,
    depth,
    kind,
    name,
    service,
    node_id: step.nodeId,
    ...(host !== undefined && { host, status }),
    offset_ms: roundTo(step.startMs - traceStartMs, 2),
    duration_ms: step.durationMs,
    ...(error && { error }),
    logs: step.lines.map(logLineWire),
  }
}

function isOrphan({ caller, parentId }: TreeStep): boolean {
  return caller !== undefined && parentId !== undefined
}

function notesOn(spans: readonly PlacedSpan[], roots: readonly TreeStep[], replays: number): string[] {
  const notes: string[] = []

  const cut = [...new Set(spans.filter((span) => span.is_last).map(({ name }) => name))]
  if (cut.length > 0)
    notes.push(
      `The trace reached its size limit, so later steps may be missing: ${cut.slice(0, NAMES_SHOWN_MAX).join(', ')}.`,
    )

  const orphans = roots.filter(isOrphan)
  if (orphans.length > 0)
    notes.push(
      `The caller of ${plural(orphans.length, 'step')} is not shown. It is still running, was not recorded, or belongs to another project.`,
    )

  const clients = roots.filter(({ isOfClient }) => isOfClient)
  if (clients.length > 1) notes.push(`Clients chose this trace ID for ${clients.length} separate requests.`)
  if (replays > 0) notes.push(`Not shown: ${plural(replays, 'request')} whose client reused this trace ID.`)
  return notes
}
