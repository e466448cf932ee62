import { type FSWatcher, watch } from 'node:fs'
import { opendir } from 'node:fs/promises'
import type { Files } from '../../base/files.ts'

/** A service's writable data directory. The service counts as having data once the directory is not empty. */
export class DataFolder {
  readonly #files: Pick<Files, 'makeDirectory'>
  readonly #path: string
  readonly #onChange: () => void
  #watcher: FSWatcher | undefined
  #isUsed = false

  /** @param onChange called when the watcher detects a change of {@link isUsed} */
  constructor(files: Pick<Files, 'makeDirectory'>, path: string, onChange: () => void) {
    this.#files = files
    this.#path = path
    this.#onChange = onChange
  }

  /** Whether the directory was non-empty at the last check, or has received files since. */
  get isUsed(): boolean {
    return this.#isUsed
  }

  /**
   * Checks the directory now, and watches it for as long as it is empty. Never rejects, because any problem with the directory produces a
   * clearer error when the service starts.
   */
  async check(): Promise<boolean> {
    try {
      await this.#files.makeDirectory(this.#path)
      // Start watching first, so that no file is missed in between.
      this.#watcher ??= this.#watch()
      this.#isUsed = await hasEntry(this.#path)
    } catch {
      // Keep the previous result.
    }
    if (this.#isUsed) this.close()
    return this.#isUsed
  }

  close(): void {
    this.#watcher?.close()
    this.#watcher = undefined
  }

  #watch(): FSWatcher | undefined {
    try {
      const watcher = watch(this.#path, { persistent: false }, () => void this.#recheck())
      // The directory was removed. It is recreated at the next start.
      watcher.on('error', () => this.close())
      return watcher
    } catch {
      // The system's limit on file watchers has been reached. The directory is checked again when the service is started or replaced.
      return undefined
    }
  }

  async #recheck(): Promise<void> {
    const wasUsed = this.#isUsed
    if ((await this.check()) && !wasUsed) this.#onChange()
  }
}

async function hasEntry(path: string): Promise<boolean> {
  // Node.js 24.0 cannot close a directory with `await using`.
  const directory = await opendir(path)
  try {
    return (await directory.read()) !== null
  } finally {
    await directory.close()
  }
}
