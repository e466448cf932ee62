import type { NodeId } from '../../base/cluster/identity.ts'

/** Event categories. */
export const EVENT_KINDS = ['member', 'deploy', 'health', 'certificate', 'log', 'alert', 'person'] as const
export type EventKind = (typeof EVENT_KINDS)[number]

export const EVENT_SEVERITIES = ['info', 'warning', 'error'] as const
export type EventSeverity = (typeof EVENT_SEVERITIES)[number]

/** Machine-readable event types. */
export type EventType =
  | 'node-joined'
  | 'node-returned'
  | 'node-restarted'
  | 'node-dead'
  | 'node-left'
  | 'join-requested'
  | 'program-changed'
  | 'upgrade-started'
  | 'upgrade-succeeded'
  | 'upgrade-failed'
  | 'deploy-started'
  | 'deployed'
  | 'deploy-failed'
  | 'service-started'
  | 'service-stopped'
  | 'service-moved'
  | 'move-failed'
  | 'primary-changed'
  | 'run-left-out'
  | 'service-ending'
  | 'service-ended'
  | 'service-given-up'
  | 'service-failing'
  | 'lease-lost'
  | 'service-healthy'
  | 'backup-made'
  | 'certificate-issued'
  | 'certificate-renewed'
  | 'certificate-revoked'
  | 'ca-rotated'
  | 'errors-logged'
  | 'alert-fired'
  | 'alert-resolved'
  | 'alert-acknowledged'
  | 'person-acted'

/** Why a service exited. Events are copied to other coordinators, so only the causes that 3.20 can explain are stored. */
export const EVENT_CAUSES = ['out-of-memory', 'limit', 'health-check', 'hung', 'disk', 'certificate', 'exit'] as const
export type EventCause = (typeof EVENT_CAUSES)[number]

/** A human-readable record of something that happened in the cluster. All strings are length-limited. */
export interface NewTimelineEvent {
  type: EventType
  /** Unix milliseconds on the coordinator's clock. */
  timeMs: number
  kind: EventKind
  severity: EventSeverity
  title: string
  detail?: string | undefined
  nodeId?: NodeId | undefined
  service?: string | undefined
  traceId?: string | undefined
  cause?: EventCause | undefined
}

/** A stored event. */
export interface TimelineEvent extends NewTimelineEvent {
  /** Increases with each stored event. */
  id: number
}

/** Selects events. Omitted fields match everything. */
export interface TimelineFilter {
  nodeId?: NodeId | undefined
  service?: string | undefined
  /** Only the events of these services, and the arrivals and departures of nodes. */
  within?: readonly string[] | undefined
  /** Like `sinceMs`, for single services. */
  startsMs?: Readonly<Record<string, number>> | undefined
  kinds?: readonly EventKind[] | undefined
  /** Inclusive bounds, in Unix milliseconds. */
  sinceMs?: number | undefined
  untilMs?: number | undefined
}

/** An event's position in chronological order. */
export interface TimelinePosition {
  timeMs: number
  id: number
}

export interface TimelinePage {
  /** Newest first. */
  events: TimelineEvent[]
  /** Start of the next page; undefined on the last page. */
  next: TimelinePosition | undefined
  /** ID of the event that was newest when the query ran. To follow the timeline, pass this ID to `subscribe` as `after`. */
  latest: number
}

/**
 * The cluster's events, stored on a coordinator. An event is written to disk before it becomes readable. All methods throw StorageError on
 * disk failure.
 */
export interface Timeline {
  query(filter: TimelineFilter, page: { limit: number; before?: TimelinePosition | undefined }): Promise<TimelinePage>
  /**
   * Yields matching events as they are stored, in order and exactly once, until the signal aborts. Nothing is buffered per reader: a slow
   * reader catches up from disk.
   * @param after start after the event with this ID; defaults to the next new event
   */
  subscribe(
    filter: TimelineFilter,
    options: { after?: number | undefined; signal: AbortSignal },
  ): AsyncIterable<readonly TimelineEvent[]>
}
