import type { ChangeEvent } from '../../base/store/control-store.ts'
import { StorageError } from '../../base/errors.ts'
import { HISTORY_BYTES_MAX, HISTORY_COMMITS_MAX } from './limits.ts'

interface PastState {
  revision: number
  events: ChangeEvent[]
  bytes: number
}

/**
 * Holds recent changes for watchers that are slow or that start at a past revision. All watchers read from this history at their own pace, so
 * they do not need individual queues. The history is limited by count and size, and the oldest changes are evicted first.
 */
export class ChangeHistory {
  #past: PastState[] = []
  #firstIndex = 0
  #bytes = 0
  #compactedRevision = 0

  /** Changes up to and including this revision have been evicted. */
  get forgottenRevision(): number {
    return this.#compactedRevision
  }

  /** @param revision the last revision before the history starts */
  constructor(revision: number) {
    this.#compactedRevision = revision
  }

  /** Revisions must be added consecutively. */
  add(revision: number, events: ChangeEvent[]): void {
    const bytes = events.reduce((sum, event) => sum + eventBytes(event), 0)
    this.#past.push({ revision, events, bytes })
    this.#bytes += bytes
    while (this.#past.length - this.#firstIndex > HISTORY_COMMITS_MAX || this.#bytes > HISTORY_BYTES_MAX)
      this.#evictOldest()
    // Compact the array only once half of it has been evicted, which keeps the amortised cost constant.
    if (this.#firstIndex > this.#past.length / 2) {
      this.#past = this.#past.slice(this.#firstIndex)
      this.#firstIndex = 0
    }
  }

  /** Returns the events of exactly this revision. The revision must already exist and be later than `forgottenRevision`. */
  at(revision: number): readonly ChangeEvent[] {
    return this.#past[this.#firstIndex + revision - this.#compactedRevision - 1]?.events ?? []
  }

  #evictOldest(): void {
    const oldest = this.#past[this.#firstIndex]
    if (!oldest) return
    this.#firstIndex++
    this.#bytes -= oldest.bytes
    this.#compactedRevision = oldest.revision
  }
}

function eventBytes(event: ChangeEvent): number {
  return event.type === 'put' ? event.entry.key.length + event.entry.value.byteLength : event.key.length
}

/** The error for a watch that starts before the retained history. */
export function compactedError(revision: number, oldestRevision: number): StorageError {
  const message = `Revision ${revision} has been compacted; the oldest available revision is ${oldestRevision}. Read the range of keys again, then watch from the revision that the read returns`
  return new StorageError('P2P_STORAGE_COMPACTED', message, { revision, oldestRevision })
}
