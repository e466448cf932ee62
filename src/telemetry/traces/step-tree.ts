import type { LogLine } from '../contract/log-line.ts'
import type { StepError, TraceStep } from '../contract/trace-schemas.ts'
import type { LoggedRequest } from './request-line.ts'
import type { Span } from './span.ts'
import { stepErrorOf } from './step-errors.ts'

export type PlacedSpan = Span & { nodeId: string }
export type PlacedRequest = LoggedRequest & { nodeId: string; startMs: number }

/** A step while the trace is put together. Its times are on the clock of `clockOf`. */
export interface TreeStep extends Pick<TraceStep, 'kind' | 'name' | 'service' | 'host' | 'status'> {
  spanId: string
  parentId: string | undefined
  caller: string | undefined
  nodeId: string
  clockOf: string
  startMs: number
  durationMs: number
  error: StepError | undefined
  /** Set if it only leads to a call, with which it is shown as one step. */
  isWrapper: boolean
  isOfClient: boolean
  parent: TreeStep | undefined
  children: TreeStep[]
  lines: LogLine[]
}

const STEP_KINDS: Record<Span['kind'], TreeStep['kind']> = {
  call: 'call',
  sent: 'call',
  unrouted: 'call',
  event: 'event',
  task: 'task',
  'event-task': 'task',
}
/** How wrong a request's times may be when it is found to be a parent by them. */
const SKEW_MS = 200
/** Spans come from other nodes, and may form a chain of any length. Real calls nest at most 32 deep, with three spans each. */
const DEPTH_MAX = 128

export function stepOfSpan(span: PlacedSpan): TreeStep {
  const { kind, name, service, caller, nodeId, error } = span
  return {
    kind: STEP_KINDS[kind],
    name,
    service,
    spanId: span.span_id,
    parentId: span.parent_id,
    caller,
    nodeId: span.peer ?? nodeId,
    clockOf: nodeId,
    startMs: span.start_ms,
    durationMs: span.duration_ms,
    error: error && stepErrorOf(error),
    isWrapper: kind === 'sent' || STEP_KINDS[kind] === 'task',
    isOfClient: false,
    parent: undefined,
    children: [],
    lines: [],
  }
}

export function stepOfRequest(request: PlacedRequest): TreeStep {
  const { route, service, host, status, nodeId, startMs, error } = request
  return {
    kind: 'request',
    name: route,
    service,
    host,
    status,
    spanId: request.span_id ?? '',
    // A program that passes its `traceparent` on unchanged gives the next request the same span ID.
    parentId: request.trace_of_client ? request.span_id : undefined,
    caller: undefined,
    nodeId: request.node ?? nodeId,
    clockOf: nodeId,
    startMs,
    durationMs: request.ms,
    error: error === undefined ? undefined : { message: error },
    isWrapper: false,
    isOfClient: request.trace_of_client ?? false,
    parent: undefined,
    children: [],
    lines: [],
  }
}

export function endOf({ startMs, durationMs }: TreeStep): number {
  return startMs + durationMs
}

/** Links steps to their parents. @returns the roots, earliest first. Steps in a cycle are left out */
export function buildTree(unsorted: readonly TreeStep[]): TreeStep[] {
  const steps = unsorted.toSorted((a, b) => a.startMs - b.startMs || b.durationMs - a.durationMs)
  const byId = Map.groupBy(steps, ({ spanId }) => spanId)
  const requests = steps.filter(({ kind }) => kind === 'request')

  for (const step of steps) {
    const named = byId.get(step.parentId ?? 'none') ?? []
    step.parent = step.kind === 'request' ? enclosingRequest(step, named) : parentOf(step, named, requests)
    step.parent?.children.push(step)
  }
  return steps.filter(({ parent }) => parent === undefined)
}

/** A visitor can send any ID, so a request is part of another step only if that was running when it began. */
function enclosingRequest(request: TreeStep, named: readonly TreeStep[]): TreeStep | undefined {
  const earlier = named.includes(request) ? named.slice(0, named.indexOf(request)) : named
  return earlier.find((step) => !step.isOfClient && step.startMs <= request.startMs && request.startMs < endOf(step))
}

function parentOf(step: TreeStep, named: readonly TreeStep[], requests: readonly TreeStep[]): TreeStep | undefined {
  const parent = named.find((candidate) => candidate.kind !== 'request' && mayLeadTo(candidate, step))
  if (parent) return parent

  // A program with its own tracing names a span that is unknown here.
  const ofCaller = (candidates: readonly TreeStep[]): TreeStep[] =>
    candidates.filter(({ service }) => service === step.caller)
  const known = ofCaller(named)
  if (known.length === 1) return known[0]

  const isRunning = (request: TreeStep): boolean => step.startMs <= endOf(request) + SKEW_MS
  const candidates = known.length > 0 ? known : ofCaller(requests).filter(isRunning)
  return (
    candidates.findLast(({ startMs }) => startMs <= step.startMs + 1) ??
    candidates.find(({ startMs }) => startMs <= step.startMs + SKEW_MS)
  )
}

/** A service can name any span as its parent, but only its node says who made the call. */
function mayLeadTo(parent: TreeStep, step: TreeStep): boolean {
  return parent.isWrapper ? parent.name === step.name : parent.service === step.caller
}

/** Returns a step and its descendants, depth first. */
export function flatten(step: TreeStep, depth = 0): { step: TreeStep; depth: number }[] {
  const children = depth < DEPTH_MAX ? step.children : []
  return [{ step, depth }, ...children.flatMap((child) => flatten(child, depth + 1))]
}

/**
 * Moves steps into their parents where two nodes' clocks disagree, as Jaeger does. An event or a task may outlast its parent, but cannot begin
 * before it.
 */
export function alignClocks(root: TreeStep): void {
  const shifts = new Map([[root.clockOf, 0]])

  for (const { step } of flatten(root)) {
    const { parent, clockOf, kind } = step
    step.startMs += shifts.get(clockOf) ?? 0
    if (!parent) continue

    const slackMs = parent.durationMs - step.durationMs
    const isEarly = step.startMs < parent.startMs
    const isLate = parent.isWrapper && endOf(step) > endOf(parent)
    const isCentred = kind === 'call' && slackMs > 0 && !shifts.has(clockOf)
    const startMs = isEarly || isLate ? parent.startMs + (isCentred ? slackMs / 2 : 0) : step.startMs

    if (!shifts.has(clockOf)) shifts.set(clockOf, startMs - step.startMs)
    step.startMs = startMs
  }
}

/** Shows a task, its way to another node and its call as one step, with the time that the caller saw. */
export function mergeWrappers(root: TreeStep): void {
  for (const { step } of flatten(root).toReversed()) {
    const [inner, other] = step.children
    if (!step.isWrapper || !inner || other || inner.name !== step.name) continue

    step.spanId = inner.spanId
    step.nodeId = inner.nodeId
    step.error = inner.error ?? step.error
    step.lines = [...step.lines, ...inner.lines]
    step.children = inner.children
  }
}
