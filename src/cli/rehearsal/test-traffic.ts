import type { SiteRequest } from './site-client.ts'

const READS_MAX = 200
const WORDS_MAX = 500_000
const FAILURES_MAX = 20
/** Escaping changes punctuation, but not letters and digits. Shorter words appear by chance. */
const WORD = /[\p{L}\p{N}]{4,}/gu
const SAFE_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS'])
/** Without them, a repeated request gets the whole response. */
const PARTIAL_HEADERS: ReadonlySet<string> = new Set(['if-none-match', 'if-modified-since', 'if-range', 'range'])

/** Remembers what a test has written, and the requests that may read it back. */
export class TestTraffic {
  requestCount = 0
  writeCount = 0
  /** The first responses with a status of 500 or above, such as `POST /orders: 500`. */
  readonly failures: string[] = []
  /** The latest ones, by what decides their response. */
  readonly #reads = new Map<string, SiteRequest>()
  /** The words that the site showed before the test sent them, such as options and tokens. They prove nothing. */
  readonly #shown = new Set<string>()
  readonly #written = new Set<string>()

  get reads(): SiteRequest[] {
    return [...this.#reads.values()]
  }

  /** @returns a function that takes the response's body */
  record(
    request: SiteRequest,
    body: Buffer,
    { status, type }: { status: number; type?: string | undefined },
  ): (received: Buffer) => void {
    this.requestCount++
    if (status >= 500 && this.failures.length < FAILURES_MAX) this.failures.push(`${requestText(request)}: ${status}`)

    const isEndless = type?.startsWith('text/event-stream') === true || request.headers.upgrade !== undefined
    if (status < 400 && !SAFE_METHODS.has(request.method)) this.#recordWrite(request, body)
    else if (status < 400 && request.method === 'GET' && !isEndless) this.#recordRead(request)
    return (received) => addWords(this.#shown, wordsOf(received.toString()))
  }

  /** Returns the words of a response that came from the test, except those that it may only repeat from this request. */
  writtenWordsIn({ url }: SiteRequest, body: Buffer): Set<string> {
    const echoed = wordsOf(formValues(url.replace('?', '&')))
    return wordsOf(body.toString()).intersection(this.#written).difference(echoed)
  }

  #recordWrite({ headers }: SiteRequest, body: Buffer): void {
    this.writeCount++
    const sent = wordsOf(valuesOf(body.toString(), headers['content-type'] ?? ''))
    addWords(this.#written, sent.difference(this.#shown))
  }

  #recordRead({ method, url, headers }: SiteRequest): void {
    const key = JSON.stringify([url, headers.host, headers.accept, headers.cookie, headers.authorization])
    const whole = Object.entries(headers).filter(([name]) => !PARTIAL_HEADERS.has(name) && name !== 'content-length')
    this.#reads.delete(key)
    this.#reads.set(key, { method, url, headers: Object.fromEntries(whole) })

    const [oldest = key] = this.#reads.keys()
    if (this.#reads.size > READS_MAX) this.#reads.delete(oldest)
  }
}

/** Leaves out the query, which may hold a token. */
export function requestText({ method, url, headers: { host = '' } }: SiteRequest): string {
  const name = host.replace(/:\d+$/, '')
  return `${method} ${name === 'localhost' ? '' : name}${url.replace(/\?.*/s, '')}`
}

function wordsOf(text: string): Set<string> {
  return new Set(text.match(WORD))
}

function addWords(known: Set<string>, words: ReadonlySet<string>): void {
  for (const word of words) if (known.size < WORDS_MAX) known.add(word)
}

/** Leaves out the names of fields, which a page may contain whatever was stored. */
function valuesOf(body: string, type: string): string {
  if (type.startsWith('multipart/')) return body.replaceAll(/^--.*\r\n(?:.+\r\n)*/gm, '')
  // curl sends JSON as a form unless it is told otherwise.
  return jsonValues(body) ?? (type.includes('urlencoded') && body.includes('=') ? formValues(body, 1) : body)
}

function jsonValues(body: string): string | undefined {
  const values: unknown[] = []
  try {
    JSON.parse(body, (_name, value: unknown) => {
      if (typeof value === 'string' || typeof value === 'number') values.push(value)
      return value
    })
  } catch {
    return undefined
  }
  return values.join(' ')
}

/** @param skipped 1 to leave out the names */
function formValues(form: string, skipped = 0): string {
  return [...new URLSearchParams(form)].flatMap((pair) => pair.slice(skipped)).join(' ')
}
