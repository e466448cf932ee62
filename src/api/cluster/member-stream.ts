import { Readable } from 'node:stream'
import type { ApiMemberEvent } from '../types.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { MemberChange, MemberFeed } from './member-feed.ts'
import { clusterNode, clusterNodes, type RemarksNeeds, STATUS_NAMES } from './node-view.ts'
import { COMMENT, RETRY_FIELD, StreamLifetime } from '../server/stream-lifetime.ts'

export interface MemberEventsNeeds extends RemarksNeeds {
  clock: Clock
  random: Random
  feed: MemberFeed
  membership: Membership
}

/**
 * Streams the membership as server-sent events. The stream starts with a `snapshot` event, followed by one `member` event for each change. The
 * event IDs are indexes in the feed. The stream resumes after `lastIndex` if all later changes are still retained. {@link StreamLifetime}
 * limits how long the stream stays open.
 *
 * Nothing is buffered per client. Each client reads the feed at its own pace, and is disconnected if the next change that it needs has been
 * evicted.
 */
export function memberEvents(needs: MemberEventsNeeds, lastIndex: number | undefined): Readable {
  return new MemberEvents(needs, lastIndex)
}

class MemberEvents extends Readable {
  readonly #needs: MemberEventsNeeds
  readonly #lifetime: StreamLifetime
  readonly #unsubscribe: () => void
  /** Index of the last change sent. */
  #index: number
  #canPush = false

  constructor(needs: MemberEventsNeeds, lastIndex: number | undefined) {
    super()
    this.#needs = needs
    const { feed } = needs
    const isResumed = lastIndex !== undefined && feed.reachesBackTo(lastIndex)
    this.#index = isResumed ? lastIndex : feed.index
    this.push(RETRY_FIELD)
    if (!isResumed) this.push(this.#snapshot())
    this.#lifetime = new StreamLifetime(needs, { beat: () => this.#sendHeartbeat(), end: () => this.#end() })
    this.#unsubscribe = feed.onChange(() => this.#onChange())
    if (feed.stopped.aborted) this.#end()
  }

  override _read(): void {
    this.#canPush = true
    this.#flush()
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#release()
    done(error)
  }

  #onChange(): void {
    if (this.#needs.feed.reachesBackTo(this.#index)) this.#flush()
    else this.destroy()
  }

  #flush(): void {
    while (this.#canPush) {
      const change = this.#needs.feed.after(this.#index)
      if (!change) return
      this.#index = change.index
      this.#canPush = this.push(bytesOf(change))
    }
  }

  #snapshot(): string {
    const { feed, clock } = this.#needs
    return eventText('snapshot', feed.index, clusterNodes(this.#needs, clock.wallMs()))
  }

  #sendHeartbeat(): void {
    if (this.#canPush) this.#canPush = this.push(COMMENT)
  }

  #end(): void {
    this.#release()
    this.push(null)
  }

  #release(): void {
    this.#lifetime.release()
    this.#unsubscribe()
  }
}

/** Every client receives the same bytes for a change, so each change is serialised only once. */
const CHANGE_BYTES = new WeakMap<MemberChange, Buffer>()

function bytesOf(change: MemberChange): Buffer {
  const known = CHANGE_BYTES.get(change)
  if (known) return known
  const { index, member, previous, isRemoved, wallMs, remarks } = change
  const data: ApiMemberEvent = {
    node: clusterNode(member, wallMs, remarks),
    previous_status: previous ? STATUS_NAMES[previous] : null,
    ...(isRemoved && { is_removed: isRemoved }),
  }
  const bytes = Buffer.from(eventText('member', index, data))
  CHANGE_BYTES.set(change, bytes)
  return bytes
}

/** JSON has no line breaks, so one data line is enough. */
function eventText(event: 'snapshot' | 'member', index: number, data: object): string {
  return `event: ${event}\nid: ${index}\ndata: ${JSON.stringify(data)}\n\n`
}
