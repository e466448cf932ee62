import { cutText } from '../../base/text/cut-text.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import { MISSING_KEYS_MAX } from '../contract/bucket-schemas.ts'
import type { BucketReport } from '../contract/layout.ts'
import { KEY_BYTES_MAX } from '../contract/volume-import.ts'
import { retryBlocks } from './catch-up.ts'
import { FailedBlocks } from './failed-blocks.ts'
import type { GarageAdmin } from './garage-admin.ts'

/** Garage would wait up to an hour before it notices that an object has been uploaded again. */
const RETRIED_MAX = 100

/** Finds the objects that a bucket lists but cannot read. Garage notices them when they are read or copied, and in its monthly scrub. */
export class MissingObjects {
  readonly #admin: GarageAdmin
  readonly #clock: Clock
  readonly #failed: FailedBlocks
  #found: BucketReport['missing']
  #dueMs = 0

  constructor(admin: GarageAdmin, clock: Clock) {
    this.#admin = admin
    this.#clock = clock
    this.#failed = new FailedBlocks(admin)
  }

  /**
   * Looks once a minute, and otherwise returns its last finding. Never rejects, because a bucket works without this.
   * @param others the IDs of the other servers with complete copies
   */
  async find(others: readonly string[]): Promise<BucketReport['missing']> {
    const nowMs = this.#clock.nowMs()
    if (nowMs >= this.#dueMs) {
      this.#dueMs = nowMs + MINUTE_MS
      await this.#look(others).catch(() => {})
    }
    return this.#found
  }

  async #look(others: readonly string[]): Promise<void> {
    const { nowhere } = await this.#failed.compare(others)
    const owners = await this.#failed.ownersOf(nowhere)
    const keys = [...new Set([...owners.keys.values()].flat())].sort()
    const named = keys.slice(0, MISSING_KEYS_MAX).map((key) => cutText(key, KEY_BYTES_MAX))
    this.#found = keys.length > 0 ? { count: keys.length, keys: named } : undefined

    if (keys.length > 0) await retryBlocks(this.#admin, { blockHashes: [...owners.keys.keys()].slice(0, RETRIED_MAX) })
  }
}
