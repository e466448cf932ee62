import { join } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import type { Files } from '../../base/files.ts'

/**
 * A file that records the sequence number of the last acknowledged line. After a failover, this prevents the node from sending the new
 * coordinator lines that the previous coordinator has already stored. A missing or stale file is harmless, because a coordinator ignores lines
 * that it already has.
 */
export class SpoolMark {
  readonly #files: Files
  readonly #path: string
  #written = 0

  constructor(files: Files, directory: string) {
    this.#files = files
    this.#path = join(directory, 'acknowledged')
  }

  /** @returns the number of the last acknowledged line, or 0 if none is recorded */
  async read(): Promise<number> {
    try {
      const text = Buffer.from(await this.#files.readFile(this.#path)).toString('latin1')
      this.#written = /^\d{16}\n$/.test(text) ? Number(text) : 0
    } catch {
      this.#written = 0
    }
    return this.#written
  }

  /** Never rejects. If the disk has failed, the spool reports the failure on its next write. */
  async write(acknowledged: number): Promise<void> {
    if (acknowledged === this.#written) return
    this.#written = acknowledged
    try {
      const file = await this.#files.open(this.#path, 'rw')
      await file.write(0, utf8(`${String(acknowledged).padStart(16, '0')}\n`))
      await file.close()
    } catch {}
  }
}
