/* Garage syncs its blocks, but neither the commits of its index nor its other files. The node does that from outside. See ADR 93. */
import { constants, type FSWatcher, watch } from 'node:fs'
import { lstat, open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { groupCommit } from '../../../base/async/group-commit.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import { type Clock, HOUR_MS, type Timer } from '../../../base/time.ts'
import { syncFileSystem } from '../../../data/index.ts'
import { STORE_FILES } from '../../contract/garage.ts'

/** How long a change that nobody waits for stays unsynced. */
const SYNC_DELAY_MS = 100
/** The times of files lag behind the clock, and some file systems round them. */
const TIME_SLACK_MS = 2_000
/** The server can replace its files with links or pipes. */
const OPEN_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

/** Syncs the files of a bucket's server on this node. */
export class StoreDisk {
  readonly #clock: Clock
  readonly #directory: string
  /** The kernel has written anything older by itself. */
  #syncedUntilMs = Date.now() - HOUR_MS
  #watcher: FSWatcher | undefined
  #timer: Timer | undefined

  /** @param directory the bucket's data directory */
  constructor(clock: Clock, directory: string) {
    this.#clock = clock
    this.#directory = directory
  }

  /** Makes every commit so far durable. SQLite syncs the database itself before it reuses or deletes its log. */
  readonly syncIndex = groupCommit(() => this.#orEverything(this.#syncFile(STORE_FILES.indexLog)))

  /** Also syncs the server's identity, its layout and its other small files. */
  readonly syncAll = groupCommit(async () => {
    const beganMs = Date.now()
    await this.#orEverything(this.#syncSmallFiles())
    await this.syncIndex()
    this.#syncedUntilMs = beganMs - TIME_SLACK_MS
  })

  /** Makes a file's deletion durable. */
  async syncFolder(): Promise<void> {
    await this.#orEverything(this.#syncFile(STORE_FILES.meta))
  }

  /** Whether a file exists without its contents, as after a power cut in the server's first second. */
  async isEmpty(path: string): Promise<boolean> {
    const stats = await lstat(join(this.#directory, path)).catch(() => undefined)
    return stats?.size === 0
  }

  /**
   * Syncs each change shortly after it, such as what the other copies send, until {@link stop} is called. It may be called repeatedly.
   * @returns false if the system cannot watch the files
   */
  follow(): boolean {
    if (this.#watcher || this.#timer) return true

    try {
      const folder = join(this.#directory, STORE_FILES.meta)
      this.#watcher = watch(folder, { persistent: false }, () => this.#onChange())
      this.#watcher.on('error', () => this.stop())
      return true
    } catch {
      return false
    }
  }

  stop(): void {
    this.#watcher?.close()
    this.#timer?.cancel()
    this.#watcher = undefined
    this.#timer = undefined
  }

  /** An upload causes a hundred events, so it stops watching until the sync begins. */
  #onChange(): void {
    this.stop()
    this.#timer = this.#clock.after(SYNC_DELAY_MS, () => {
      this.#timer = undefined
      this.follow()
      // Whoever depends on a sync runs one, and reports its failure.
      this.syncAll().catch(() => {})
    })
  }

  /** A container's files belong to another user. Syncing the whole file system takes longer, but needs no permission. */
  async #orEverything(sync: Promise<void>): Promise<void> {
    try {
      await sync
    } catch (error) {
      if (systemCode(error) !== 'EACCES') throw error
      await syncFileSystem(this.#directory)
    }
  }

  async #syncSmallFiles(): Promise<void> {
    const names = await readdir(join(this.#directory, STORE_FILES.meta))
    const paths = names.filter((name) => !name.startsWith('db.')).map((name) => `${STORE_FILES.meta}/${name}`)
    for (const path of [STORE_FILES.marker, ...paths]) if (await this.#hasChanged(path)) await this.#syncFile(path)
  }

  async #hasChanged(path: string): Promise<boolean> {
    const stats = await lstat(join(this.#directory, path)).catch(() => undefined)
    return stats?.isFile() === true && stats.mtimeMs >= this.#syncedUntilMs
  }

  /** Opens it each time, because SQLite replaces its log whenever its last connection has closed. */
  async #syncFile(path: string): Promise<void> {
    try {
      await using file = await open(join(this.#directory, path), OPEN_FLAGS)
      await file.datasync()
    } catch (error) {
      if (systemCode(error) !== 'ENOENT') throw error
    }
  }
}
