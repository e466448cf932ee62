import { z } from 'zod'
import { addDuration, isDurationHistogram } from '../../base/duration-histogram.ts'
import { FLOW_KINDS } from '../contract/trace-schemas.ts'
import type { SpanChunk } from './span-chunk.ts'
import { RECENT_MS, type ServiceSpans } from './span-memory.ts'

export const NODE_FLOWS_MAX = 2_000
/** A rate over a shorter time would make a single call look like heavy traffic. */
const WINDOW_MS_MIN = 100

/** The recent calls or events from one service to another, on one node. */
export const NODE_FLOW = z.object({
  from: z.string().max(128).optional(),
  to: z.string().max(128),
  kind: z.enum(FLOW_KINDS),
  count: z.int().min(0),
  errors: z.int().min(0),
  seconds: z.number().positive(),
  durations: z.array(z.number()).refine(isDurationHistogram),
})
export type NodeFlow = z.infer<typeof NODE_FLOW>

/** Sums a service's spans of the last minutes, or as far back as they go. The calls themselves thus need no counters. */
export function flowsOf({ chunks, sinceMs }: ServiceSpans, nowMs: number): NodeFlow[] {
  const fromMs = Math.max(sinceMs, nowMs - RECENT_MS)
  const seconds = Math.max(WINDOW_MS_MIN, nowMs - fromMs) / 1_000
  const flows = new Map<string, NodeFlow>()
  let flow: NodeFlow | undefined

  for (const chunk of chunks) {
    for (let at = 0; at < chunk.length; at++) {
      const kind = flowKindAt(chunk, at)
      if (kind === undefined || chunk.endMsAt(at) < fromMs) continue

      const from = chunk.callers[at]
      const to = chunk.services[at] as string
      if (!flow || flow.from !== from || flow.to !== to || flow.kind !== kind) {
        const key = `${kind} ${to} ${from ?? ''}`
        flow = flows.get(key) ?? { from, to, kind, count: 0, errors: 0, seconds, durations: [] }
        flows.set(key, flow)
      }

      flow.count++
      if (chunk.errors[at]) flow.errors++
      addDuration(flow.durations, chunk.durationsMs[at] as number)
    }
  }
  return [...flows.values()]
}

/** @returns undefined for a span whose work another span also covers */
function flowKindAt(chunk: SpanChunk, at: number): NodeFlow['kind'] | undefined {
  const kind = chunk.kindAt(at)
  if (kind === 'event' || kind === 'event-task') return 'event'

  // An event's task is a call of the subscriber to itself.
  const isBetweenServices = chunk.callers[at] !== chunk.services[at]
  if (kind === 'sent') return chunk.errors[at]?.code.startsWith('P2P_TRANSPORT_') ? 'call' : undefined
  return kind !== 'task' && isBetweenServices ? 'call' : undefined
}
