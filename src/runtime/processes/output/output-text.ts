import { isUtf8 } from 'node:buffer'

const NEWLINE = 0x0a
/** The first printable Latin-1 character above ASCII. */
const LATIN_MIN = 0xa0

/**
 * Decodes a program's output as UTF-8. A line that is not valid UTF-8 is decoded as Latin-1, which legacy programs use. If the output starts
 * in UTF-16, which some Windows programs use, all of it is decoded as UTF-16.
 */
export class OutputText {
  #utf16: TextDecoder | undefined
  #hasStarted = false
  /** Leading bytes of an incomplete character. */
  #rest: Buffer = Buffer.alloc(0)

  read(chunk: Buffer): string {
    if (!this.#hasStarted) this.#utf16 = utf16Of(chunk)
    this.#hasStarted = true
    if (this.#utf16) return this.#utf16.decode(chunk, { stream: true })
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk])
    const end = bytes.length - unfinishedBytes(bytes)
    this.#rest = bytes.subarray(end)
    return textOf(bytes.subarray(0, end))
  }

  /** Flushes the remaining bytes at the end of the stream. */
  end(): string {
    const text = textOf(this.#rest)
    this.#rest = Buffer.alloc(0)
    return text
  }
}

/** Detects UTF-16 by its byte order mark, or by the zero bytes in its first two characters. */
function utf16Of([first, second, third, fourth]: Buffer): TextDecoder | undefined {
  const isLittle = (first === 0xff && second === 0xfe) || (first && third && second === 0 && fourth === 0)
  if (isLittle) return new TextDecoder('utf-16le')
  const isBig = (first === 0xfe && second === 0xff) || (second && fourth && first === 0 && third === 0)
  return isBig ? new TextDecoder('utf-16be') : undefined
}

function textOf(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString('utf8')
  let text = ''
  for (let from = 0; from < bytes.length; ) {
    const to = bytes.indexOf(NEWLINE, from) + 1 || bytes.length
    const line = bytes.subarray(from, to)
    text += line.toString(!isUtf8(line) && isLatin(line) ? 'latin1' : 'utf8')
    from = to
  }
  return text
}

function isLatin(line: Buffer): boolean {
  return line.every((byte) => byte < 0x80 || byte >= LATIN_MIN)
}

/** Returns the number of trailing bytes that form an incomplete UTF-8 character. */
function unfinishedBytes(bytes: Buffer): number {
  for (let count = 1; count <= Math.min(3, bytes.length); count++) {
    const byte = bytes[bytes.length - count] as number
    if (byte < 0x80) return 0
    if (byte < 0xc0) continue
    const length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2
    return length > count ? count : 0
  }
  return 0
}
