import type { FileHandle } from 'node:fs/promises'
import { finished, type Readable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'

export const BLOCK_BYTES = 1_024 * 1_024
/** A pipe holds so little that a program would otherwise wait whenever its reader does. */
const AHEAD_BYTES = 3 * BLOCK_BYTES
/** From this size, a write of its own costs less than copying. */
const DIRECT_BYTES = BLOCK_BYTES / 4

/**
 * Reads a program's output in large blocks, because each of a pipe's small chunks would cost more than its bytes do. It starts at once, since
 * Node.js discards the output of a process that exits before anything reads it. Nothing else may use the stream's chunks.
 * @param bytesMin how much to wait for, unless the output ends
 */
export function readInBlocks(output: Readable, bytesMin = BLOCK_BYTES): AsyncGenerator<Buffer> {
  const chunks: Buffer[] = []
  let bytes = 0
  let end: { error?: unknown } | undefined
  let wake: (() => void) | undefined
  output.on('data', (chunk: Buffer) => {
    chunks.push(chunk)
    bytes += chunk.length
    if (bytes >= AHEAD_BYTES) output.pause()
    if (bytes >= bytesMin) wake?.()
  })
  finished(output, { writable: false }, (error) => {
    end = { error }
    wake?.()
  })
  async function* blocks(): AsyncGenerator<Buffer> {
    for (;;) {
      // The rest of this turn of the event loop may bring more.
      if (bytes < bytesMin && !end) await new Promise<void>((resolve) => (wake = resolve)).then(() => nextTurn())
      wake = undefined
      if (bytes === 0 && end?.error) throw end.error
      if (bytes === 0) return
      const block = Buffer.concat(chunks, bytes)
      for (const chunk of chunks.splice(0)) free(chunk)
      bytes = 0
      output.resume()
      yield block
    }
  }
  return blocks()
}

/** Frees each chunk when the next is requested, so nothing else may refer to it. */
export async function* freeAfterUse(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    yield chunk
    free(chunk)
  }
}

/** Left to the garbage collector, a fast stream causes full collections and a page fault for every few kilobytes. Shared memory is left alone. */
function free({ buffer, length }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer && buffer.byteLength === length) buffer.transfer(0)
}

/** Collects small chunks in one buffer, and passes large ones on. Unlike `joinChunks`, it keeps no chunk and allocates nothing more. */
export class BlockWriter {
  readonly #block = Buffer.allocUnsafe(BLOCK_BYTES)
  readonly #write: (block: Uint8Array) => Promise<void>
  #filled = 0

  /** @param write resolves when it no longer needs the block's memory */
  constructor(write: (block: Uint8Array) => Promise<void>) {
    this.#write = write
  }

  async add(chunk: Uint8Array): Promise<void> {
    const isLarge = chunk.length >= DIRECT_BYTES
    if (isLarge || this.#filled + chunk.length > BLOCK_BYTES) await this.flush()
    if (isLarge) return this.#write(chunk)
    this.#block.set(chunk, this.#filled)
    this.#filled += chunk.length
  }

  async flush(): Promise<void> {
    const block = this.#block.subarray(0, this.#filled)
    this.#filled = 0
    if (block.length > 0) await this.#write(block)
  }
}

export async function writeInBlocks(
  chunks: AsyncIterable<Uint8Array>,
  write: (block: Uint8Array) => Promise<void>,
): Promise<void> {
  const writer = new BlockWriter(write)
  for await (const chunk of chunks) await writer.add(chunk)
  await writer.flush()
}

/** Unlike `writeFile`, which splits its data, this usually makes one system call. @param position by default, the file's current one */
export async function writeAll(file: FileHandle, bytes: Uint8Array, position?: number): Promise<void> {
  for (let done = 0; done < bytes.length; )
    done += (await file.write(bytes, done, bytes.length - done, position === undefined ? null : position + done))
      .bytesWritten
}
