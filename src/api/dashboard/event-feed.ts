import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, isoTime } from '../../base/time.ts'
import type { Timeline, TimelineEvent, TimelineFilter } from '../../telemetry/contract/timeline.ts'
import { eventFilterOf, timelineEventWire } from '../../telemetry/contract/timeline-schemas.ts'
import type { DashboardSubscription } from './client-message.ts'
import type { DashboardSocket } from './dashboard-socket.ts'
import { type FeedMessage, SharedFeed } from './shared-feed.ts'
import { TextMessage } from './text-message.ts'

/** Maximum number of missed events to replay. A client that missed more events than this is notified, and must fetch them page by page instead. */
const RESUME_EVENTS_MAX = 1_000

interface EventFeedNeeds {
  timeline: Pick<Timeline, 'query' | 'subscribe'>
  clock: Clock
  log: Logger
}

/** Sends timeline events to subscribed dashboards. */
export class EventFeed {
  readonly #needs: EventFeedNeeds
  readonly #feed: SharedFeed<TimelineEvent, TimelineFilter>

  constructor(needs: EventFeedNeeds) {
    const { timeline, clock, log } = needs
    this.#needs = needs
    const source = {
      name: 'timeline',
      subscribe: (filter: TimelineFilter, options: { after: number; signal: AbortSignal }) =>
        timeline.subscribe(filter, options),
      cursorOf: ({ id }: TimelineEvent) => id,
      messagesOf: eventMessages,
    }
    this.#feed = new SharedFeed({ clock, log, source })
  }

  /** Replaces the socket's event subscription. Never rejects. */
  async subscribe(socket: DashboardSocket, requested: DashboardSubscription): Promise<void> {
    const { timeline, clock, log } = this.#needs
    socket.events?.abort()
    socket.events = undefined
    if (!requested.events) return
    try {
      const { latest } = await timeline.query({}, { limit: 1 })
      // The subscription may have changed in the meantime.
      if (socket.wanted !== requested || socket.events) return
      const resumed = Math.min(requested.resumeEvents ?? latest, latest)
      const isMissed = latest - resumed > RESUME_EVENTS_MAX
      const after = isMissed ? latest : resumed
      socket.update(eventMessage([], { cursor: after, timestamp: isoTime(clock.wallMs()), isMissed }))
      socket.events = new AbortController()
      // Track the position in case the subscription has to be retried.
      const target = socket.target((cursor) => (requested.resumeEvents = cursor))
      this.#feed.follow(eventFilterOf(requested.events), target, { after, signal: socket.events.signal })
    } catch (error) {
      log.warning('Failed to read the timeline for a dashboard', { error: messageOf(error) })
    }
  }

  /** Retries a subscription that failed because the timeline could not be read. */
  catchUp(socket: DashboardSocket): void {
    if (!socket.events && socket.wanted?.events) void this.subscribe(socket, socket.wanted)
  }
}

/** Builds the message for a group of events, oldest first. */
function eventMessages(group: readonly TimelineEvent[]): FeedMessage[] {
  const last = group.at(-1)
  if (!last) return []
  const timestamp = new Date(last.timeMs).toISOString()
  return [{ message: eventMessage(group, { cursor: last.id, timestamp }), count: group.length, cursor: last.id }]
}

/** @param isMissed whether events were skipped because there were too many since the client's cursor */
function eventMessage(
  group: readonly TimelineEvent[],
  { cursor, timestamp, isMissed }: { cursor: number; timestamp: string; isMissed?: boolean },
): TextMessage {
  const message = {
    type: 'new_events',
    timestamp,
    events: group.map(timelineEventWire),
    cursor: String(cursor),
    ...(isMissed && { missed: true }),
  }
  return new TextMessage(JSON.stringify(message))
}
