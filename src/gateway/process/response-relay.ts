import type { IncomingHttpHeaders, ServerResponse } from 'node:http'
import type { Writable } from 'node:stream'
import { isGone, type Response } from './response-page.ts'
import { hasResponseBody, type ResponseHeaders, responseHeaders, setHeaders } from './response-headers.ts'

/** Maximum bytes buffered for a client before the instance is paused. */
const UNSENT_BYTES_MAX = 64 * 1024
/** Maximum bytes batched into one write. With many clients, the tunnel's window limits this further. */
const BATCH_BYTES_MAX = 512 * 1024

/** Status and headers of a response that have not been sent yet. */
export interface ResponseHead {
  status: number
  headers: ResponseHeaders
  /** Size of the body, if it is known. */
  length: number | undefined
}

/**
 * Adjusts the status and headers before they are sent. A filter that re-encodes the body returns a stream, and the body is then written to
 * that stream instead of to the response.
 */
export type ResponseFilter = (head: ResponseHead) => Writable | undefined

/** The instance's side of a response. */
interface Source {
  resume(): void
  /** Called if the response cannot be sent. */
  abort(error: Error): void
}

/**
 * Writes an instance's response to the client. Chunks that arrive in one turn of the event loop are written together: a tunnel delivers at
 * most 16 KiB at a time, and a system call per chunk would cost more than the encryption.
 */
export class ResponseRelay {
  readonly #response: Response
  readonly #source: Source
  readonly #filter: ResponseFilter | undefined
  #output: Writable
  #head: ResponseHead | undefined
  #hasBody = true
  #chunks: Buffer[] = []
  #chunkBytes = 0
  /** Bytes written but not yet flushed from this process. */
  #unsentBytes = 0
  #scheduled: NodeJS.Immediate | undefined

  constructor(response: Response, source: Source, filter?: ResponseFilter) {
    this.#response = response
    this.#output = response as ServerResponse
    this.#source = source
    this.#filter = filter
  }

  /**
   * Begins the response with the instance's status and headers.
   * @param port the instance's listening port
   */
  start(status: number, sent: IncomingHttpHeaders, port: string | undefined): void {
    const length = sent['content-length'] === undefined ? undefined : Number(sent['content-length'])
    this.#head = { status, headers: responseHeaders(this.#response, status, sent, port), length }
    this.#hasBody = hasResponseBody(this.#response, status)
    this.#schedule()
  }

  /** @returns false when the source should pause until it is resumed */
  write(chunk: Buffer): boolean {
    if (!this.#hasBody) return true
    this.#chunks.push(chunk)
    this.#chunkBytes += chunk.length
    this.#schedule()
    return this.#hasCapacity()
  }

  /** @throws {Error} if the client's protocol cannot carry the status or a header */
  end(trailers?: IncomingHttpHeaders): void {
    if (this.#head) this.#head.length ??= this.#chunkBytes
    this.#flush()
    if (trailers && Object.keys(trailers).length > 0) {
      // Send the headers first. Otherwise an empty body would get a Content-Length, which rules out trailers.
      this.#sendHead()
      this.#response.addTrailers(Object.fromEntries(responseHeaders(this.#response, 200, trailers, undefined)))
    }
    this.#output.end()
  }

  /**
   * Called when the instance fails. If only the headers have arrived, they are discarded, so that the gateway can still retry the request or
   * send an error page.
   */
  fail(): void {
    if (this.#chunks.length > 0) this.#flushOrAbort()
    clearImmediate(this.#scheduled)
    if (this.#output !== (this.#response as unknown)) this.#output.destroy()
  }

  #hasCapacity(): boolean {
    return this.#unsentBytes < UNSENT_BYTES_MAX && this.#chunkBytes < BATCH_BYTES_MAX
  }

  #schedule(): void {
    this.#scheduled ??= setImmediate(() => this.#flushOrAbort())
  }

  #flushOrAbort(): void {
    try {
      this.#flush()
      // Send the headers now, so that an event stream opens before its first event.
      this.#sendHead()
    } catch (error) {
      this.#source.abort(error as Error)
    }
  }

  #sendHead(): void {
    const response = this.#response as ServerResponse
    if (response.headersSent || isGone(response)) return
    // Over HTTP/1.1, `flushHeaders` would encode non-ASCII bytes a second time.
    if ('stream' in this.#response) response.flushHeaders()
    else response.write(Buffer.alloc(0))
  }

  #flush(): void {
    clearImmediate(this.#scheduled)
    this.#scheduled = undefined
    const head = this.#head
    const chunks = this.#chunks
    const bytes = this.#chunkBytes
    this.#head = undefined
    this.#chunks = []
    this.#chunkBytes = 0
    if (isGone(this.#response)) return
    if (head) {
      this.#output = this.#filter?.(head) ?? this.#output
      setHeaders(this.#response, head.status, head.headers)
    }
    const last = chunks.pop()
    if (!last) return
    const output = this.#output
    const isBatch = chunks.length > 0
    this.#unsentBytes += bytes
    if (isBatch) output.cork()
    for (const chunk of chunks) output.write(chunk)
    output.write(last, () => {
      this.#unsentBytes -= bytes
      if (this.#hasCapacity()) this.#source.resume()
    })
    if (isBatch) output.uncork()
  }
}
