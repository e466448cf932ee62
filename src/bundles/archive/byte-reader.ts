import { damagedError } from './bundle-error.ts'

/** Reads pieces of known length from a stream of chunks, buffering only one chunk or piece at a time. */
export class ByteStreamReader {
  readonly #source: AsyncIterator<Uint8Array>
  #chunk: Uint8Array = new Uint8Array(0)

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]()
  }

  /**
   * Reads exactly `length` bytes into one buffer.
   * @param entry the entry being read, used in the error message
   * @throws {DeployError} P2P_BUNDLE_DAMAGED if the stream ends early
   */
  async take(length: number, entry: string | undefined): Promise<Uint8Array> {
    const piece = new Uint8Array(length)
    let filled = 0
    for await (const part of this.stream(length, entry)) {
      piece.set(part, filled)
      filled += part.byteLength
    }
    return piece
  }

  /** Returns the next `length` bytes without copying or waiting, or undefined if they are not all buffered. */
  takeBuffered(length: number): Uint8Array | undefined {
    if (length > this.#chunk.byteLength) return undefined
    const piece = this.#chunk.subarray(0, length)
    this.#chunk = this.#chunk.subarray(length)
    return piece
  }

  /** Returns the next `length` bytes without consuming them; fewer at the end of the stream. */
  async peek(length: number): Promise<Uint8Array> {
    while (this.#chunk.byteLength < length) {
      const next = await this.#source.next()
      if (next.done) break
      this.#chunk = this.#chunk.byteLength === 0 ? next.value : Buffer.concat([this.#chunk, next.value])
    }
    return this.#chunk.subarray(0, length)
  }

  /** Streams everything that is left. */
  async *rest(): AsyncGenerator<Uint8Array, void, undefined> {
    while (!(await this.isAtEnd())) yield* this.stream(this.#chunk.byteLength, undefined)
  }

  /** Streams the next `length` bytes. The caller must consume all of them. */
  async *stream(length: number, entry: string | undefined): AsyncGenerator<Uint8Array, void, undefined> {
    let left = length
    while (left > 0) {
      if (await this.isAtEnd()) throw damagedError('truncated', entry, 'is truncated.')
      const part = this.#chunk.subarray(0, left)
      this.#chunk = this.#chunk.subarray(part.byteLength)
      left -= part.byteLength
      yield part
    }
  }

  async isAtEnd(): Promise<boolean> {
    while (this.#chunk.byteLength === 0) {
      const next = await this.#source.next()
      if (next.done) return true
      this.#chunk = next.value
    }
    return false
  }

  /** Closes the stream early. */
  async close(): Promise<void> {
    await this.#source.return?.()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}
