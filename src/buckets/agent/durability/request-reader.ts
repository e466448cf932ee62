const NEWLINE = 0x0a
/** Only the start of a longer line is read. An object's key takes up to 3,072 characters of the first. */
const LINE_CHARACTERS_MAX = 8_192
/** The headers of a request that are kept. */
const HEADERS: ReadonlySet<string> = new Set(['content-length', 'transfer-encoding', 'if-match', 'if-none-match'])

export interface RequestHead {
  method: string
  /** The path and the query. */
  target: string
  headers: Map<string, string>
  /** Where it begins in the chunk in which it ends. That is 0 if it began in an earlier chunk. */
  offset: number
}

/** Finds the heads of the requests on an HTTP/1 connection, and skips their bodies. It rejects nothing, because the server does that. */
export class RequestReader {
  #expected: 'request' | 'header' | 'chunk size' | 'trailer' = 'request'
  #head: RequestHead | undefined
  #line = ''
  #skippedBytes = 0

  /** Call this with each chunk from the client. @returns the heads that end in it */
  read(chunk: Buffer): RequestHead[] {
    const heads: RequestHead[] = []
    if (this.#head) this.#head.offset = 0

    for (let at = this.#skip(chunk, 0); at < chunk.length; at = this.#skip(chunk, at)) {
      const newline = chunk.indexOf(NEWLINE, at)
      const end = newline === -1 ? chunk.length : newline
      this.#line += chunk.toString('latin1', at, Math.min(end, at + LINE_CHARACTERS_MAX - this.#line.length))
      if (newline === -1) break

      const head = this.#endLine(at)
      if (head) heads.push(head)
      at = newline + 1
    }
    return heads
  }

  /** @returns the first place in the chunk that is not part of a body */
  #skip(chunk: Buffer, at: number): number {
    const bytes = Math.min(this.#skippedBytes, chunk.length - at)
    this.#skippedBytes -= bytes
    return at + bytes
  }

  /** @returns the head that this line completes */
  #endLine(offset: number): RequestHead | undefined {
    const line = this.#line.trim()
    this.#line = ''

    if (this.#expected === 'header') return this.#readHeader(line)
    if (line === '') {
      if (this.#expected === 'trailer') this.#expected = 'request'
    } else if (this.#expected === 'request') {
      const [method = '', target = ''] = line.split(' ')
      this.#head = { method, target, headers: new Map(), offset }
      this.#expected = 'header'
    } else if (this.#expected === 'chunk size') {
      this.#skippedBytes = sizeOf(line, 16)
      if (this.#skippedBytes === 0) this.#expected = 'trailer'
    }
    return undefined
  }

  #readHeader(line: string): RequestHead | undefined {
    const head = this.#head as RequestHead
    if (line !== '') {
      const name = line.slice(0, line.indexOf(':')).toLowerCase()
      if (HEADERS.has(name)) head.headers.set(name, line.slice(name.length + 1))
      return undefined
    }

    const isChunked = /chunked$/i.test(head.headers.get('transfer-encoding') ?? '')
    this.#expected = isChunked ? 'chunk size' : 'request'
    this.#skippedBytes = isChunked ? 0 : sizeOf(head.headers.get('content-length') ?? '', 10)
    this.#head = undefined
    return head
  }
}

function sizeOf(text: string, radix: number): number {
  return Math.max(0, Number.parseInt(text, radix) || 0)
}
