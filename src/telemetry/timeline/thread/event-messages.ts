import type {
  EventCause,
  EventKind,
  EventSeverity,
  EventType,
  NewTimelineEvent,
  TimelineEvent,
  TimelineFilter,
  TimelinePosition,
} from '../../contract/timeline.ts'

/** Requests and responses of the timeline thread. */
export type EventCalls = {
  open: { request: { path: string }; answer: { latest: number; states: [key: string, state: string][] } }
  /** Stores the events and states atomically. */
  commit: {
    /** `projects` has each service's project. */
    request: {
      events: NewTimelineEvent[]
      states: [key: string, state: string][]
      projects?: ReadonlyMap<string, string> | undefined
    }
    answer: { latest: number }
  }
  query: {
    request: { filter: TimelineFilter; limit: number; before: TimelinePosition | undefined }
    answer: { events: TimelineEvent[]; latest: number }
  }
  /**
   * Returns the events after an ID, in the order in which they were stored. `end` is the ID of the last event scanned, whether or not that
   * event matched the filter.
   */
  after: {
    request: { filter: TimelineFilter; after: number; limit: number }
    answer: { events: TimelineEvent[]; end: number }
  }
  close: { request: null; answer: null }
}

/** A row of the table. */
export interface EventRow {
  id: number
  time: number
  kind: EventKind
  severity: EventSeverity
  node: string
  service: string
  title: string
  detail: string
  trace: string
  type: EventType
  cause: EventCause | ''
}
