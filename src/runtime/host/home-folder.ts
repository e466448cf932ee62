import { type FSWatcher, watch } from 'node:fs'
import { lstat, opendir } from 'node:fs/promises'
import { join, relative, sep } from 'node:path'
import { isToolFile, isToolFolder } from '../../base/services/tool-files.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { keepsOwnHome } from '../../service/definition/program-folders.ts'
import type { ServiceSpec } from '../service-spec.ts'

const ENTRIES_MAX = 2_000
const CHECK_MS = 60_000
/** A program that has just created a folder is about to fill it. */
const SETTLE_MS = 500

const WATCHERS_MAX = 16

/** Resolves to whether the home is in the data directory. @param mayMove whether to move it there, if it is not */
type KeepHome = (mayMove: boolean) => Promise<boolean>

/** Notices when a program keeps more than caches in its home, and then has that home moved into the data directory. */
export class HomeFolder {
  readonly #clock: Clock
  readonly #path: string
  readonly #onChange: (entry: string | undefined) => void
  readonly #keep: KeepHome
  readonly #watchers: FSWatcher[] = []
  #timer: Timer | undefined
  #isFollowed = false
  #mayMove = false
  #isClosed = false
  #isSettling = false
  /** The first entry that holds such a file, if the home could not be moved. It is then neither moved with the service nor backed up. */
  keptEntry: string | undefined

  constructor(clock: Clock, path: string, keep: KeepHome, onChange: (entry: string | undefined) => void) {
    this.#clock = clock
    this.#path = path
    this.#keep = keep
    this.#onChange = onChange
  }

  /** Starts or stops checking, depending on whether the service uses this home. Call it after every change, until the home exists. */
  follow({ manifest, env, generation, nodeEnv }: ServiceSpec): void {
    // A kept home ends the service's failover, so it waits for the deploy that sets `nodeEnv`, whose plan says so.
    const isNewlyAllowed = !this.#mayMove && nodeEnv !== undefined
    this.#mayMove = nodeEnv !== undefined

    this.#isFollowed = !this.#isClosed && generation !== undefined && keepsOwnHome(manifest, env)
    // The cluster writes the data directory of such a server, and its home has nothing of value.
    if (manifest.managedDatabase ?? manifest.managedBucket) this.#isFollowed = false
    if (this.#isFollowed && isNewlyAllowed) return this.#settle()
    if (this.#isFollowed) return void (this.#watchers[0] ?? this.#settle())
    this.keptEntry = undefined
    this.#stop()
  }

  /** Checks the home now. Never rejects. */
  async hasFiles(): Promise<boolean> {
    if (this.#isFollowed) await this.#check()
    return this.keptEntry !== undefined
  }

  close(): void {
    this.#isClosed = true
    this.#isFollowed = false
    this.#stop()
  }

  #stop(): void {
    this.#isSettling = false
    this.#timer?.cancel()
    this.#unwatch()
  }

  #unwatch(): void {
    for (const watcher of this.#watchers.splice(0)) watcher.close()
  }

  #settle(): void {
    if (this.#isSettling) return
    this.#isSettling = true
    this.#checkAfter(SETTLE_MS)
  }

  /** Never rejects: the home may be unreadable or changing, and the next check tries again. */
  async #check(): Promise<void> {
    this.#isSettling = false
    const entry = await this.#find().catch(() => this.keptEntry)
    const found = entry !== undefined && this.#isFollowed && (await this.#keep(this.#mayMove)) ? undefined : entry
    if (entry !== found || !this.#isFollowed) this.#unwatch()
    if (!this.#isFollowed) return
    if (!this.#isSettling) this.#checkAfter(CHECK_MS)
    if (found === this.keptEntry) return
    this.keptEntry = found
    this.#onChange(found)
  }

  #checkAfter(delayMs: number): void {
    this.#timer?.cancel()
    this.#timer = this.#clock.after(delayMs, () => void this.#check())
  }

  async #find(): Promise<string | undefined> {
    this.#unwatch()
    let left = ENTRIES_MAX
    const firstIn = async (directory: string): Promise<string | undefined> => {
      // A file may appear in a folder that is still empty.
      if (this.#watchers.length < WATCHERS_MAX) this.#watch(directory)
      for await (const entry of await opendir(directory)) {
        const path = join(directory, entry.name)
        const inHome = relative(this.#path, path).replaceAll(sep, '/')
        if (entry.isDirectory() ? isToolFolder(inHome) : isToolFile(inHome)) continue
        // So many empty files and folders are the app's too, and may hide one with content.
        if (--left < 0) return entry.name
        if (entry.isDirectory() ? await firstIn(path) : entry.isFile() && (await lstat(path)).size > 0)
          return entry.name
      }
      return undefined
    }
    return firstIn(this.#path)
  }

  #watch(directory: string): void {
    const onEvent = (): void => void (this.keptEntry ?? this.#settle())
    try {
      this.#watchers.push(watch(directory, { persistent: false }, onEvent).on('error', () => {}))
    } catch {
      // The home does not exist yet, or the system's limit on file watchers has been reached.
    }
  }
}
