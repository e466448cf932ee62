import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { ROWS_MAX } from '../../base/services/bounds.ts'
import { isNodeId } from '../../base/cluster/identity.ts'
import {
  EVENT_KINDS,
  EVENT_SEVERITIES,
  type EventKind,
  type TimelineEvent,
  type TimelineFilter,
  type TimelinePosition,
} from './timeline.ts'

const KINDS = z
  .string()
  .transform((text) => text.split(','))
  .pipe(z.array(z.enum(EVENT_KINDS)).min(1))

/** Filter for timeline events. */
export const EVENT_CRITERIA = z.strictObject({
  node_id: describe(z.string().refine(isNodeId, 'is not a valid node ID').optional(), 'Only events for this node'),
  service: describe(z.string().min(1).max(63).optional(), 'Only events for this service'),
  kind: describe(KINDS.optional(), `Comma-separated list of: ${EVENT_KINDS.join(', ')}`),
  since: describe(z.iso.datetime({ offset: true }).optional(), 'Earliest time, in ISO 8601 format'),
  until: describe(z.iso.datetime({ offset: true }).optional(), 'Latest time, in ISO 8601 format'),
})

export const EVENT_FILTER = EVENT_CRITERIA.extend({
  limit: z.coerce.number().int().min(1).max(ROWS_MAX).default(100),
  cursor: describe(
    z
      .string()
      .regex(/^\d{1,16}-\d{1,16}$/, 'is not a valid cursor')
      .optional(),
    'The `cursor` value from the previous page. The page does not shift when new events arrive',
  ),
})

export const TIMELINE_EVENT = z
  .object({
    id: z.string(),
    time: z.iso.datetime(),
    kind: z.enum(EVENT_KINDS),
    severity: z.enum(EVENT_SEVERITIES),
    title: z.string(),
    detail: z.string().optional(),
    node_id: z.string().optional(),
    service: z.string().optional(),
    trace_id: z.string().optional(),
  })
  .register(SCHEMA_DOCS, { id: 'TimelineEvent' })
export type TimelineEventWire = z.infer<typeof TIMELINE_EVENT>

export const EVENT_PAGE = z.object({
  events: describe(z.array(TIMELINE_EVENT), 'Newest first'),
  cursor: describe(z.string().nullable(), 'Cursor for the next page; null on the last page'),
  latest: describe(
    z.string(),
    'ID of the event that was newest when the query ran. To follow the timeline, resume after this ID',
  ),
})

export function eventFilterOf({
  node_id: nodeId,
  service,
  kind,
  since,
  until,
}: z.output<typeof EVENT_CRITERIA>): TimelineFilter {
  return {
    nodeId,
    service,
    kinds: kind as EventKind[] | undefined,
    sinceMs: since === undefined ? undefined : Date.parse(since),
    untilMs: until === undefined ? undefined : Date.parse(until),
  }
}

export function positionOf(cursor: string | undefined): TimelinePosition | undefined {
  const [timeMs, id] = cursor?.split('-') ?? []
  return timeMs === undefined ? undefined : { timeMs: Number(timeMs), id: Number(id) }
}

export function cursorText(position: TimelinePosition | undefined): string | null {
  return position ? `${position.timeMs}-${position.id}` : null
}

/** Converts an event to its wire format. */
export function timelineEventWire(event: TimelineEvent): TimelineEventWire {
  const { id, timeMs, kind, severity, title, detail, nodeId, service, traceId } = event
  return {
    id: String(id),
    time: new Date(timeMs).toISOString(),
    kind,
    severity,
    title,
    ...(detail !== undefined && { detail }),
    ...(nodeId !== undefined && { node_id: nodeId }),
    ...(service !== undefined && { service }),
    ...(traceId !== undefined && { trace_id: traceId }),
  }
}
