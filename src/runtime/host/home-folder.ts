import { type FSWatcher, watch } from 'node:fs'
import { lstat, opendir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Clock, Timer } from '../../base/time.ts'
import { keepsOwnHome } from '../../service/definition/program-folders.ts'
import type { ServiceSpec } from '../service-spec.ts'

/** Files and folders that tools recreate when they are missing. */
const DISPOSABLE =
  /cache|^(te?mp|logs?|telemetry|.*\.(log|pid|lock)|\..*(_history|hsts?|_tokens)|\.(npm|yarn|node-gyp|pnpm-store|bundle|m2|gradle|java|dotnet|pki|rnd|gunicorn|viminfo)|AppData|configstore)$/i
const ENTRIES_MAX = 2_000
const CHECK_MS = 60_000
/** A program that has just created a folder is about to fill it. */
const SETTLE_MS = 500

/** Notices when a program keeps more than caches in its home, which is neither moved nor backed up. */
export class HomeFolder {
  readonly #clock: Clock
  readonly #path: string
  readonly #onChange: (entry: string | undefined) => void
  #watcher: FSWatcher | undefined
  #timer: Timer | undefined
  #isFollowed = false
  #isClosed = false
  #isSettling = false
  /** The first entry of the home that holds such a file. */
  keptEntry: string | undefined

  constructor(clock: Clock, path: string, onChange: (entry: string | undefined) => void) {
    this.#clock = clock
    this.#path = path
    this.#onChange = onChange
  }

  /** Starts or stops checking, depending on whether the service uses this home. Call it after every change, until the home exists. */
  follow({ manifest, env, generation }: ServiceSpec): void {
    this.#isFollowed = !this.#isClosed && generation !== undefined && keepsOwnHome(manifest, env)
    if (this.#isFollowed) return void (this.#watcher ?? this.#settle())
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
    this.#watcher?.close()
    this.#watcher = undefined
  }

  #settle(): void {
    if (this.#isSettling) return
    this.#isSettling = true
    this.#checkAfter(SETTLE_MS)
  }

  /** Never rejects: the home may be unreadable or changing, and the next check tries again. */
  async #check(): Promise<void> {
    this.#isSettling = false
    const found = await this.#find().catch(() => this.keptEntry)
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
    this.#watcher ??= this.#watch()
    let left = ENTRIES_MAX
    const firstIn = async (directory: string): Promise<string | undefined> => {
      for await (const entry of await opendir(directory)) {
        if (--left < 0) return undefined
        if (DISPOSABLE.test(entry.name)) continue
        const path = join(directory, entry.name)
        if (entry.isDirectory() ? await firstIn(path) : entry.isFile() && (await lstat(path)).size > 0)
          return entry.name
      }
      return undefined
    }
    return firstIn(this.#path)
  }

  #watch(): FSWatcher | undefined {
    const onEvent = (): void => void (this.keptEntry ?? this.#settle())
    try {
      return watch(this.#path, { persistent: false }, onEvent).on('error', () => {})
    } catch {
      // The home does not exist yet, or the system's limit on file watchers has been reached.
      return undefined
    }
  }
}
