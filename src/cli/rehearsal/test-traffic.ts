import type { SiteRequest } from './site-client.ts'
import { bodyValues, countWords, type WordCounts, wordsOf } from './words.ts'

const READS_MAX = 200
const WRITES_MAX = 200
const WORDS_MAX = 500_000
const FAILURES_MAX = 20
const QUERY_BYTES_MAX = 64 * 1_024
const SAFE_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS'])
/** Without them, a repeated request gets the whole response. */
const PARTIAL_HEADERS: ReadonlySet<string> = new Set(['if-none-match', 'if-modified-since', 'if-range', 'range'])

/** Remembers what a test has written, and the requests that may read it back. */
export class TestTraffic {
  requestCount = 0
  /** The first responses with a status of 500 or above, such as `POST /orders: 500`. */
  readonly failures: string[] = []
  /** The latest ones, by what decides their response. */
  readonly #reads = new Map<string, SiteRequest>()
  /** The first ones, such as `POST /notes`. */
  readonly #writes = new Set<string>()
  /** The words that the site showed before the test sent them, such as options and tokens. They prove nothing. */
  readonly #shown = new Set<string>()
  /** Each word of the test's own, with the first write that sent it. */
  readonly #written = new Map<string, string>()

  get reads(): SiteRequest[] {
    return [...this.#reads.values()]
  }

  get hasWritten(): boolean {
    return this.#writes.size > 0
  }

  /** Counts again for the next run of the test. What the earlier runs wrote and read is kept. */
  beginRun(): void {
    this.requestCount = 0
    this.failures.length = 0
  }

  /** @returns a function that takes the response's body */
  record(
    request: SiteRequest,
    body: Buffer,
    { status, type }: { status: number; type?: string | undefined },
  ): (received: Buffer) => void {
    this.requestCount++
    if (status >= 500 && this.failures.length < FAILURES_MAX) this.failures.push(`${requestText(request)}: ${status}`)

    const sent = wordsOf(bodyValues(body.toString(), request.headers['content-type'] ?? ''))
    if (status < 400) this.#recordSuccess(request, body, sent, type)

    // A refused form and a search repeat the test's words, which it may still write afterwards.
    const echoed = sent.union(echoedWords(request))
    return (received) => this.recordShown(received, echoed)
  }

  recordShown(body: Buffer, except: ReadonlySet<string> = new Set()): void {
    const words = wordsOf(body.toString()).difference(except)
    for (const word of words) if (this.#shown.size < WORDS_MAX) this.#shown.add(word)
  }

  /** Counts the words of a response that came from the test, except those that it may only repeat from this request. */
  writtenWordsIn(request: SiteRequest, body: Buffer): WordCounts {
    const echoed = echoedWords(request)
    return new Map([...countWords(body.toString())].filter(([word]) => this.#written.has(word) && !echoed.has(word)))
  }

  writeOf(word: string): string | undefined {
    return this.#written.get(word)
  }

  /** Returns the writes that none of these words came from. */
  writesWithout(words: readonly string[]): string[] {
    return [...this.#writes.difference(new Set(words.map((word) => this.#written.get(word))))]
  }

  #recordSuccess(request: SiteRequest, body: Buffer, sent: Set<string>, type: string | undefined): void {
    if (type?.startsWith('text/event-stream') && request.method === 'GET') return

    // The messages of a WebSocket are not read, so it counts as a write that nothing proves.
    if (request.headers.upgrade !== undefined) this.#recordWrite(`WebSocket ${placeText(request)}`, sent)
    else if (request.method === 'GET') this.#recordRead(request)
    else if (isGraphqlQuery(request, body)) this.#recordRead({ ...request, body: body.toString() })
    else if (!SAFE_METHODS.has(request.method)) this.#recordWrite(requestText(request), sent)
  }

  #recordWrite(write: string, sent: Set<string>): void {
    if (this.#writes.size < WRITES_MAX) this.#writes.add(write)
    for (const word of sent.difference(this.#shown).difference(this.#written))
      if (this.#written.size < WORDS_MAX) this.#written.set(word, write)
  }

  #recordRead(request: SiteRequest): void {
    const { url, headers, body } = request
    const key = JSON.stringify([url, headers.host, headers.accept, headers.cookie, headers.authorization, body])
    const whole = Object.entries(headers).filter(([name]) => !PARTIAL_HEADERS.has(name) && name !== 'content-length')
    this.#reads.delete(key)
    this.#reads.set(key, { ...request, headers: Object.fromEntries(whole) })

    const [oldest = key] = this.#reads.keys()
    if (this.#reads.size > READS_MAX) this.#reads.delete(oldest)
  }
}

export function requestText(request: SiteRequest): string {
  return `${request.method} ${placeText(request)}`
}

/** Leaves out the query, which may hold a token. */
function placeText({ url, headers: { host = '' } }: SiteRequest): string {
  const name = host.replace(/:\d+$/, '')
  return `${name === 'localhost' ? '' : name}${url.replace(/\?.*/s, '')}`
}

/** Leaves out the path, which often names a stored item by its title. */
function echoedWords({ url, headers: { cookie = '' }, body = '' }: SiteRequest): Set<string> {
  return wordsOf(`${url.replace(/^[^?]*/, '')} ${cookie} ${body.toString()}`)
}

/** GraphQL reads with POST. A document that mentions another kind of operation is never repeated. */
function isGraphqlQuery({ method }: SiteRequest, body: Buffer): boolean {
  if (method !== 'POST' || body.length > QUERY_BYTES_MAX) return false

  try {
    const { query } = JSON.parse(body.toString()) as { query?: unknown }
    if (typeof query !== 'string' || /\b(?:mutation|subscription)\b/.test(query)) return false
    return /^\s*(?:\{|(?:query|fragment)\b[^{]*\{)/.test(query)
  } catch {
    return false
  }
}
