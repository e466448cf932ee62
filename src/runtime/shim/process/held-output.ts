import type { Readable } from 'node:stream'
import { OUTPUT_BYTES_MIN } from '../protocol.ts'

/** Beyond these limits, the shim stops reading a stream, so that its program waits and no line is lost. */
const STREAM_BYTES_MAX = 1_024 * 1_024
const ALL_BYTES_MAX = 2 * 1_024 * 1_024
/** Output within this time and size is stored as one chunk, because many short lines would take more memory than their text. */
const CHUNK = { ms: 250, bytes: 16 * 1_024 }

interface Chunk {
  text: string
  firstMs: number
  atMs: number
}

/** One output stream of a run, from the first byte that the node has not stored. */
export class HeldOutput {
  static #allBytes = 0
  readonly #send: (text: string, atMs: number) => void
  readonly #chunks: Chunk[] = []
  #acknowledgements: { offset: number; position: number }[] = []
  #source: Readable | undefined
  /** Offsets in the stream: of the first byte held, after the last one, and of the first one sent to the current node. */
  #start = 0
  #end = 0
  #base = 0

  constructor(send: (text: string, atMs: number) => void) {
    this.#send = send
  }

  get isEmpty(): boolean {
    return this.#start === this.#end
  }

  read(source: Readable): void {
    this.#source = source
    source.on('error', () => {})
    source.on('data', (bytes: Buffer) => {
      this.#add(bytes.toString('latin1'), Date.now())
      if (this.#isFull) source.pause()
    })
  }

  /** Sends everything to a new node. The acknowledgements of its predecessor that are not committed by now refer to lost lines. */
  replay(): void {
    this.#acknowledgements = []
    this.#base = this.#start
    for (const { text, atMs } of this.#chunks) this.#send(text, atMs)
  }

  acknowledge(bytes: number, position: number): void {
    this.#acknowledgements.push({ offset: Math.min(this.#base + bytes, this.#end), position })
  }

  commit(stored: number): void {
    const last = this.#acknowledgements.findLastIndex(({ position }) => position <= stored)
    this.#deleteUpTo(this.#acknowledgements.splice(0, last + 1).at(-1)?.offset ?? this.#start)
    if (!this.#isFull) this.#source?.resume()
  }

  clear(): void {
    this.#deleteUpTo(this.#end)
  }

  get #isFull(): boolean {
    const bytes = this.#end - this.#start
    return bytes >= STREAM_BYTES_MAX || (bytes >= OUTPUT_BYTES_MIN && HeldOutput.#allBytes >= ALL_BYTES_MAX)
  }

  #add(text: string, atMs: number): void {
    const last = this.#chunks.at(-1)
    if (last && atMs - last.firstMs < CHUNK.ms && last.text.length < CHUNK.bytes) {
      last.text += text
      last.atMs = atMs
    } else this.#chunks.push({ text, firstMs: atMs, atMs })
    this.#end += text.length
    HeldOutput.#allBytes += text.length
    this.#send(text, atMs)
  }

  #deleteUpTo(offset: number): void {
    while (this.#start < offset) {
      const first = this.#chunks[0] as Chunk
      const bytes = Math.min(first.text.length, offset - this.#start)
      first.text = first.text.slice(bytes)
      if (first.text === '') this.#chunks.shift()
      this.#start += bytes
      HeldOutput.#allBytes -= bytes
    }
  }
}
