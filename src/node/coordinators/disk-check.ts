import { join } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { isDiskFull } from '../../base/system/system-errors.ts'
import type { Clock } from '../../base/time.ts'
import { createFile } from '../../platform/os/index.ts'

/** A shorter stall is cheaper to wait for than a failover. */
const STALL_MS = 15_000
/** One block, and too large for a file system to keep in the inode. */
const PROBE_BYTES = 4_096

/**
 * Checks that the state directory accepts writes. Renewing a lease needs no disk on this machine. A leader with a full
 * disk could therefore keep its lease while it refuses every change, because it cannot write its audit log.
 */
export class DiskCheck {
  readonly #needs: { files: Files; clock: Clock }
  readonly #directory: string
  #running: { sinceMs: number; done: Promise<void> } | undefined
  #failure: string | undefined

  constructor(needs: { files: Files; clock: Clock }, directory: string) {
    this.#needs = needs
    this.#directory = directory
  }

  /** What is wrong with the disk, with the fix. */
  get problem(): string | undefined {
    const isStalled = this.#running && this.#needs.clock.nowMs() - this.#running.sinceMs > STALL_MS
    return isStalled ? `The disk of ${this.#directory} does not respond. Check the disk` : this.#failure
  }

  /** Starts a check, unless one is still running. Never rejects, but never resolves while the disk is stalled. */
  run(): Promise<void> {
    this.#running ??= { sinceMs: this.#needs.clock.nowMs(), done: this.#probe() }
    return this.#running.done
  }

  async #probe(): Promise<void> {
    const { files } = this.#needs
    const path = join(this.#directory, 'disk-check')
    try {
      await files.removeTree(path)
      await createFile(files, path, new Uint8Array(PROBE_BYTES))
      this.#failure = undefined
    } catch (error) {
      this.#failure = isDiskFull(error)
        ? `The disk of ${this.#directory} is full. Free some space`
        : `Cannot write to ${this.#directory}: ${messageOf(error)}. Check the disk`
    }
    // Keeping the file would reserve its block, and the next check would pass on a full disk.
    await files.remove(path).catch(() => {})
    this.#running = undefined
  }
}
