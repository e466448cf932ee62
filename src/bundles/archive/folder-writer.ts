import { dirname, join } from 'node:path'
import type { Files } from '../../base/files.ts'
import type { FileContent } from './read-bundle.ts'

/** Maximum number of files that are synced to disk concurrently. Syncing many files takes about as long as syncing a single file. */
const SYNCS_MAX = 16

const MODE = 0o400
const EXECUTABLE_MODE = 0o500

interface WrittenFile {
  path: string
  mode: number
}

/** Writes new, read-only files into a directory, and creates their parent directories. */
export interface FolderWriter {
  write(path: string, content: FileContent, isExecutable: boolean): Promise<void>
  /** Resolves when all changes are durable. */
  finish(): Promise<void>
  /** Resolves when the writer no longer touches the directory. */
  close(): Promise<void>
}

/** A {@link FolderWriter} for a few files, which are not worth starting a thread for. */
export class DirectFolderWriter implements FolderWriter {
  readonly #files: Files
  readonly #folder: string
  readonly #directories = new Set<string>()
  readonly #written: WrittenFile[] = []

  constructor(files: Files, folder: string) {
    this.#files = files
    this.#folder = folder
  }

  async write(path: string, content: FileContent, isExecutable: boolean): Promise<void> {
    const absolute = join(this.#folder, path)
    if (!this.#directories.has(dirname(path))) await this.#files.makeDirectory(dirname(absolute))
    for (let at = dirname(path); !this.#directories.has(at); at = dirname(at)) this.#directories.add(at)
    const file = await this.#files.open(absolute, 'wx')
    try {
      let offset = 0
      for await (const part of content) {
        await file.write(offset, part)
        offset += part.byteLength
      }
    } finally {
      await file.close()
    }
    this.#written.push({ path: absolute, mode: isExecutable ? EXECUTABLE_MODE : MODE })
  }

  /** Syncing is deferred until now because the first sync usually flushes the other files too. */
  async finish(): Promise<void> {
    for (let i = 0; i < this.#written.length; i += SYNCS_MAX) {
      const sealed = this.#written.slice(i, i + SYNCS_MAX).map((file) => this.#seal(file))
      const failed = (await Promise.allSettled(sealed)).find((result) => result.status === 'rejected')
      if (failed) throw failed.reason
    }
    for (const directory of this.#directories) await this.#files.syncDirectory(join(this.#folder, directory))
  }

  async close(): Promise<void> {}

  async #seal({ path, mode }: WrittenFile): Promise<void> {
    const file = await this.#files.open(path, 'rw')
    try {
      await file.sync()
    } finally {
      await file.close()
    }
    await this.#files.setMode(path, mode)
  }
}
