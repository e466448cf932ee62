import { join } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import type { Files } from '../../base/files.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'

/**
 * The last line that each of several coordinators has acknowledged, and the file that records these positions. A stale file is harmless,
 * because a coordinator ignores lines that it already has. With a single coordinator there are no cursors and no file.
 */
export class SpoolCursors {
  readonly positions = new Map<string, number>()
  readonly #files: Files
  readonly #path: string | undefined
  readonly #writes = new SerialQueue()
  #written = '[]'

  constructor(files: Files, directory: string | undefined) {
    this.#files = files
    this.#path = directory && join(directory, 'cursors')
  }

  /** A missing or corrupt file counts as empty. @param min the last line that every coordinator is known to have */
  async load(min: number): Promise<void> {
    if (this.#path === undefined) return
    try {
      const text = Buffer.from(await this.#files.readFile(this.#path)).toString()
      for (const [name, seq] of JSON.parse(text) as [string, number][]) {
        if (Number.isSafeInteger(seq)) this.positions.set(name, Math.max(min, seq))
      }
      this.#written = text
    } catch {}
  }

  /** Never rejects. If the disk has failed, the spool reports the failure on its next write. */
  save(): Promise<void> {
    const path = this.#path
    const text = JSON.stringify([...this.positions])
    if (path === undefined || text === this.#written) return this.#writes.settled
    this.#written = text
    return this.#writes.run(async () => {
      try {
        const file = await this.#files.open(`${path}.new`, 'rw')
        try {
          await file.truncate(0)
          await file.write(0, utf8(text))
        } finally {
          await file.close()
        }
        await this.#files.rename(`${path}.new`, path)
      } catch {}
    })
  }
}
