import type { Clock } from '../../../base/time.ts'

const UPLOADS_MAX = 10_000

/**
 * Remembers when the latest multipart uploads of a bucket were completed. Garage dates such an object from the start of its upload, so a restore
 * to a time in between would bring back an object that did not exist yet. The next backup stores these times.
 */
export class UploadTimes {
  readonly #clock: Clock
  /** By key, oldest first. */
  readonly #completedMs = new Map<string, number>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  noteCompleted(key: string): void {
    this.#completedMs.delete(key)
    this.#completedMs.set(key, this.#clock.wallMs())

    const [oldest = ''] = this.#completedMs.keys()
    if (this.#completedMs.size > UPLOADS_MAX) this.#completedMs.delete(oldest)
  }

  completedMsOf(key: string): number | undefined {
    return this.#completedMs.get(key)
  }
}
