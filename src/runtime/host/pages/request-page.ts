import { get, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http'
import type { Duplex, Readable, Transform } from 'node:stream'
import { createBrotliDecompress, createUnzip, createZstdDecompress } from 'node:zlib'
import { messageOf } from '../../../base/errors.ts'
import { encodePath, ownPath } from '../../../base/net/web-paths.ts'
import type { Page } from '../../../base/services/pages.ts'
import { isServedPath } from '../../../base/services/served-paths.ts'
import { type Clock, withDeadline } from '../../../base/time.ts'
import { visitorHeaders } from '../http-probe.ts'
import { firstOf } from '../../../platform/os/index.ts'

/** A body of ordinary size is read to its end, because many servers log an error if the client leaves early. */
const BODY_BYTES_MAX = 2 * 2 ** 20
/** A page may be streamed, and name its scripts last. Of anything else, only the start matters. */
const DOCUMENT = { msMax: 2_000, keptBytesMax: BODY_BYTES_MAX }
const OTHER = { msMax: 500, keptBytesMax: 64 * 1_024 }
const ACCEPT = { page: 'text/html,*/*', script: '*/*', stylesheet: 'text/css,*/*;q=0.1' }
const DECODERS = new Map<string, () => Transform>([
  ['gzip', createUnzip],
  ['deflate', createUnzip],
  ['br', createBrotliDecompress],
  ['zstd', createZstdDecompress],
])

export interface PageRequest extends Pick<Page, 'hostname' | 'path' | 'port'> {
  kind: keyof typeof ACCEPT
  cookie: string
  timeoutMs: number
}

export interface PageResponse {
  status?: number | undefined
  /** Why there was no response. */
  error?: string
  /** Set if waiting will not bring a response. */
  isNotHttp?: boolean
  location?: string | undefined
  /** In lower case, without parameters. */
  contentType?: string | undefined
  forbidsSniffing?: boolean
  cookies?: string[] | undefined
  /** The start of the body, decompressed. */
  body?: string
  /** Set if the response has ended, and gives a browser nothing to show or do. */
  isEmpty?: boolean
  /** Set for a 503 with `Retry-After`, by which an app says that it was paused on purpose. */
  isPaused?: boolean
}

export interface WebInstance {
  openWeb(output: undefined, portName?: string): Promise<Duplex>
  webPortOf(portName?: string): number | undefined
  servedPaths(): readonly string[]
  openFiles(): Promise<Duplex>
}

/**
 * Sends one request over a connection to an instance, so no response can send the check elsewhere.
 * @throws only the abort reason
 */
export async function requestPage(
  clock: Clock,
  instance: WebInstance,
  request: PageRequest,
  signal: AbortSignal,
): Promise<PageResponse> {
  const { path, port, kind, timeoutMs } = request
  const isFile = port === undefined && isServedPath(instance.servedPaths(), path)
  const opened = isFile ? instance.openFiles() : instance.openWeb(undefined, port)
  const send = async (): Promise<IncomingMessage> => {
    const connection = await opened
    const options = {
      path: encodePath(path),
      headers: headersOf(request),
      maxHeaderSize: 256 * 1_024,
      createConnection: () => connection,
    }
    return new Promise((resolve, reject) => void get(options, resolve).on('error', reject))
  }

  try {
    const late = (): Error => new Error(`timed out after ${Math.round(timeoutMs / 1_000)} s`)
    const response = await withDeadline(clock, timeoutMs, { signal, late }, send)
    const { statusCode: status = 0, headers } = response
    const contentType = headers['content-type']
      ?.replace(/[;,].*/, '')
      .trim()
      .toLowerCase()
    const mayBeDocument = kind === 'page' && status === 200 && (!contentType || contentType === 'text/html')
    const { body, isComplete, damage } = await readBody(clock, response, mayBeDocument ? DOCUMENT : OTHER)
    if (status === 200 && damage !== undefined) return { error: damage }

    return {
      status,
      contentType,
      body,
      location: headers.location && ownPath(headers.location, String(instance.webPortOf(port))),
      cookies: headers['set-cookie'],
      forbidsSniffing: /^nosniff/i.test(String(headers['x-content-type-options'])),
      isPaused: status === 503 && headers['retry-after'] !== undefined,
      isEmpty: isComplete && body.trim() === '' && headers['refresh'] === undefined,
    }
  } catch (error) {
    signal.throwIfAborted()
    return failureOf(firstOf(error as Error))
  } finally {
    opened.then((connection) => connection.destroy()).catch(() => {})
  }
}

function headersOf({ hostname, kind, cookie }: PageRequest): OutgoingHttpHeaders {
  return {
    ...visitorHeaders(hostname),
    accept: ACCEPT[kind],
    'accept-encoding': 'gzip',
    'user-agent': 'p2p-core page check',
    ...(cookie !== '' && { cookie }),
  }
}

function failureOf(error: unknown): PageResponse {
  const { code = '' } = error as NodeJS.ErrnoException
  if (code.startsWith('HPE_') || code === 'P2P_RPC_NO_INSTANCE')
    return { error: 'the service does not speak HTTP/1.1', isNotHttp: true }
  return { error: code === 'ECONNREFUSED' ? 'nothing listens on its port' : messageOf(error) }
}

interface ReadBody {
  body: string
  isComplete: boolean
  /** Why a browser would reject the body. */
  damage?: string | undefined
}

function readBody(
  clock: Clock,
  response: IncomingMessage,
  { msMax, keptBytesMax }: typeof DOCUMENT,
): Promise<ReadBody> {
  const encoding = response.headers['content-encoding']?.toLowerCase() ?? ''
  const decoder = DECODERS.get(encoding)?.()
  const source: Readable = decoder ? response.pipe(decoder) : response
  const text = new TextDecoder()
  let body = ''
  let bytes = 0

  return new Promise((resolve) => {
    const finish = (isComplete: boolean, damage?: string): void => {
      limit.cancel()
      response.pause()
      decoder?.destroy()
      resolve({ body, isComplete, damage })
    }
    const limit = clock.after(msMax, () => finish(false))

    source.on('data', (chunk: Buffer) => {
      if (bytes < keptBytesMax) body += text.decode(chunk, { stream: true })
      bytes += chunk.length
      if (bytes > BODY_BYTES_MAX) finish(false)
    })
    source.once('end', () => finish(true))
    response.on('error', () => finish(false, 'the connection closed in the middle of the body'))
    decoder?.on('error', ({ code }: NodeJS.ErrnoException) => {
      // Browsers accept compressed data that ends early or has trailing bytes, and deflate without its header.
      const isTolerated = bytes > 0 || code === 'Z_BUF_ERROR' || encoding === 'deflate'
      finish(false, isTolerated ? undefined : `its Content-Encoding is ${encoding}, but its body is not`)
    })
  })
}
