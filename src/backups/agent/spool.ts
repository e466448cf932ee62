import { EventEmitter, once } from 'node:events'
import type { FileHandle } from 'node:fs/promises'
import { freeBytesOf, openTemporaryFile } from '../../data/directories/data-disks.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'

const READ_BYTES = 1_024 * 1_024
/** The file grows in steps of this size. */
const STEP_BYTES = 16 * 1_024 * 1_024

/** A ring buffer in a file without a name. It lets a stopped service start again as soon as its files are read, however slow the destination is. */
export class Spool {
  readonly #file: FileHandle
  readonly #mayGrow: (sizeBytes: number) => Promise<boolean>
  /** Whether the producer ever had to wait for the consumer. */
  wasFull = false

  constructor(file: FileHandle, mayGrow: (sizeBytes: number) => Promise<boolean>) {
    this.#file = file
    this.#mayGrow = mayGrow
  }

  /**
   * Uses the disk of the data directory. The file stops growing when half of that disk's free space is gone, whoever has used it.
   * @returns undefined if the disk is almost full
   */
  static async open(data: string): Promise<Spool | undefined> {
    const atStart = await freeBytesOf(data)
    if (atStart / 2 < STEP_BYTES) return undefined
    let allowedBytes = STEP_BYTES
    const mayGrow = async (sizeBytes: number): Promise<boolean> => {
      if (sizeBytes < allowedBytes) return true
      allowedBytes = sizeBytes + STEP_BYTES
      return (await freeBytesOf(data)) - STEP_BYTES > atStart / 2
    }
    return new Spool(await openTemporaryFile(data, 'wx+'), mayGrow)
  }

  /** Passes on all that `produce` writes, and closes the file. If either side fails, the other one fails too, and both have ended on return. */
  async pass(produce: (write: WriteChunk) => Promise<void>, consume: WriteChunk): Promise<void> {
    const file = this.#file
    const failed = new AbortController()
    const changes = new EventEmitter()
    const until = async (holds: () => boolean): Promise<void> => {
      while (!holds()) await once(changes, 'change', { signal: failed.signal })
    }
    let written = 0
    let read = 0
    let capacity = Infinity
    let isEnded = false
    const hasRoom = (): boolean => written - read < capacity
    const canRead = (): boolean => read < written || isEnded
    const write: WriteChunk = async (chunk) => {
      if (capacity === Infinity && written > 0 && !(await this.#mayGrow(written))) capacity = written
      for (let done = 0; done < chunk.length; ) {
        this.wasFull ||= !hasRoom()
        await until(hasRoom)
        failed.signal.throwIfAborted()
        const at = written % capacity
        const length = Math.min(chunk.length - done, capacity - (written - read), capacity - at)
        const { bytesWritten } = await file.write(chunk, done, length, at)
        done += bytesWritten
        written += bytesWritten
        changes.emit('change')
      }
    }
    const fill = async (): Promise<void> => {
      await produce(write)
      isEnded = true
      changes.emit('change')
    }
    const drain = async (): Promise<void> => {
      const buffer = Buffer.allocUnsafe(READ_BYTES)
      for (;;) {
        await until(canRead)
        if (read === written) return
        failed.signal.throwIfAborted()
        const at = read % capacity
        const { bytesRead } = await file.read(buffer, 0, Math.min(READ_BYTES, written - read, capacity - at), at)
        if (bytesRead === 0) throw new Error('The temporary file of the backup was truncated')
        read += bytesRead
        changes.emit('change')
        await consume(buffer.subarray(0, bytesRead))
      }
    }
    await Promise.all([fill(), drain()].map((side) => side.catch((error: unknown) => failed.abort(error))))
    await file.close()
    failed.signal.throwIfAborted()
  }
}
