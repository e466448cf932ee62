const READ_REQUEST = /^(?:GET|HEAD|OPTIONS) /
const METHOD_BYTES_MAX = 'OPTIONS '.length
const END_OF_HEAD = Buffer.from('\r\n\r\n')
const STATUS_LINE = Buffer.from('HTTP/1.')
/** The place of the status code's first digit in `HTTP/1.1 200`. */
const STATUS_AT = 'HTTP/1.1 '.length

/**
 * Follows an HTTP/1 connection without parsing it, to find the responses that confirm a write. In doubt it takes a response for one, which
 * costs only a needless sync. It relies on clients that send no request between the responses to a pipelined batch.
 */
export class WriteDetector {
  /** Whether a write may still be awaiting its response. */
  #isWriting = false
  #isAnswered = true
  /** The end of the previous response chunk, in which a status line may have begun. */
  #tail: Buffer = Buffer.alloc(0)

  /** Call this with each chunk from the client. */
  noteRequest(chunk: Buffer): void {
    if (!isWholeRead(chunk)) this.#isWriting = true
    else if (this.#isAnswered) this.#isWriting = false
    this.#isAnswered = false
  }

  /** Call this with each chunk from the server. A form upload may be confirmed with a redirect. */
  confirmsWrite(chunk: Buffer): boolean {
    if (!this.#isWriting) return false

    const bytes = Buffer.concat([this.#tail, chunk])
    this.#tail = Buffer.from(bytes.subarray(-STATUS_AT))

    const classes = statusClassesIn(bytes)
    if (/[2-5]/.test(classes)) this.#isAnswered = true
    return /[23]/.test(classes)
  }
}

function isWholeRead(chunk: Buffer): boolean {
  if (!READ_REQUEST.test(chunk.toString('latin1', 0, METHOD_BYTES_MAX))) return false
  return chunk.indexOf(END_OF_HEAD) + END_OF_HEAD.length === chunk.length
}

/** Returns the first digit of each status line. */
function statusClassesIn(bytes: Buffer): string {
  let classes = ''
  for (let at = bytes.indexOf(STATUS_LINE); at >= 0; at = bytes.indexOf(STATUS_LINE, at + 1))
    classes += bytes.toString('latin1', at + STATUS_AT, at + STATUS_AT + 1)
  return classes
}
