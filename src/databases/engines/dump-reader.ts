import { setImmediate } from 'node:timers/promises'

/** Patterns may match this many characters, and look this far behind. */
const AHEAD = 256
const BEHIND = 4
/** This much is scanned before the event loop gets a turn. */
const SLICE_BYTES = 32 * 1_024
const STATEMENT_MB_MAX = 400

/** A part of an SQL file. Its text has one character for each byte, so that any encoding passes through unchanged. */
export interface DumpPiece {
  /** A `command` is for the client. `rows` are a part of the data of a COPY. The file ends within an `unfinished` piece. */
  kind: 'comment' | 'statement' | 'command' | 'rows' | 'unfinished'
  text: string
  line: number
}

/** Scans a stream with regular expressions, which must have the flag `g`. */
export class DumpReader {
  readonly #slices: AsyncGenerator<string>
  #text = ''
  #hasEnded = false
  /** The position in `#text`, and where the current piece begins or continues there. */
  #at = 0
  #start = 0
  #piece = ''
  #line = 1
  #newlines = 0

  constructor(bytes: AsyncIterable<Uint8Array>) {
    this.#slices = slicesOf(bytes)
  }

  /** Returns the next characters, or nothing at the end. */
  async peek(): Promise<string> {
    while (!this.#hasEnded && this.#text.length - this.#at < AHEAD) await this.#fill()
    return this.#text.slice(this.#at, this.#at + AHEAD)
  }

  skip(characters: number): void {
    this.#at += characters
  }

  /** Advances past the next match. @param isPartial stops at the end of what has been read. @returns undefined if there is none */
  async past(pattern: RegExp, isPartial = false): Promise<string | undefined> {
    for (;;) {
      pattern.lastIndex = this.#at
      const match = pattern.exec(this.#text)
      const limit = this.#text.length - (this.#hasEnded ? 0 : AHEAD)
      if (match && match.index < limit) {
        this.#at = pattern.lastIndex
        return match[0]
      }
      this.#at = Math.max(this.#at, limit)
      if (this.#hasEnded) return undefined
      await this.#fill()
      if (isPartial) return undefined
    }
  }

  /** Advances past the end of a quoted text. @param pattern finds that, and whatever could be mistaken for it */
  async pastQuote(quote: string, pattern: RegExp): Promise<void> {
    while (((await this.past(pattern)) ?? quote) !== quote);
  }

  /** Returns what has been passed since the last piece. */
  take(kind: DumpPiece['kind']): DumpPiece {
    this.#collect()
    const piece = { kind, text: this.#piece, line: this.#line }
    this.#piece = ''
    this.#line = this.#newlines + 1
    return piece
  }

  /** Like `take`. The last statement needs no delimiter, but a file that was cut off seldom ends with a line. */
  takeStatement(hasDelimiter: boolean): DumpPiece {
    return this.take(hasDelimiter || this.#text.endsWith('\n') ? 'statement' : 'unfinished')
  }

  async close(): Promise<void> {
    await this.#slices.return(undefined)
  }

  #collect(): void {
    const passed = this.#text.slice(this.#start, this.#at)
    for (let at = passed.indexOf('\n'); at >= 0; at = passed.indexOf('\n', at + 1)) this.#newlines++
    this.#piece += passed
    this.#start = this.#at
    if (this.#piece.length > STATEMENT_MB_MAX * 2 ** 20)
      throw new Error(`The statement in line ${this.#line} of the dump is larger than ${STATEMENT_MB_MAX} MB. Split it`)
  }

  async #fill(): Promise<void> {
    this.#collect()
    const next = await this.#slices.next()
    const dropped = Math.max(0, this.#at - BEHIND)
    this.#text = this.#text.slice(dropped) + (next.done ? '' : next.value)
    this.#start = this.#at -= dropped
    this.#hasEnded = next.done === true
  }
}

async function* slicesOf(bytes: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  for await (const { buffer, byteOffset, length } of bytes) {
    for (let done = 0; done < length; done += SLICE_BYTES) {
      yield Buffer.from(buffer, byteOffset, length).toString('latin1', done, done + SLICE_BYTES)
      await setImmediate()
    }
  }
}
