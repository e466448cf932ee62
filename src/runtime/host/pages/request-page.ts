import { get, type IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { messageOf } from '../../../base/errors.ts'
import type { Page } from '../../../base/services/pages.ts'
import { type Clock, withDeadline } from '../../../base/time.ts'
import { visitorHeaders } from '../http-probe.ts'
import { firstOf } from '../../../platform/os/index.ts'

/** A page of ordinary size is read to its end, because many servers log an error if the client leaves early. */
const BODY = { bytesMax: 2 * 2 ** 20, msMax: 500, keptBytesMax: 64 * 1_024 }

export interface PageResponse {
  status?: number
  /** Why there was no response. */
  error?: string
  /** Set if waiting will not bring a response. */
  isNotHttp?: boolean
  location?: string | undefined
  contentType?: string | undefined
  /** The start of an error page. */
  body?: string
}

/**
 * Requests a page over a connection to one instance, so no response can send the request elsewhere.
 * @throws only the abort reason
 */
export async function requestPage(
  clock: Clock,
  open: () => Promise<Duplex>,
  { hostname, path }: Pick<Page, 'hostname' | 'path'>,
  { timeoutMs, signal }: { timeoutMs: number; signal: AbortSignal },
): Promise<PageResponse> {
  const opened = open()
  const send = async (): Promise<IncomingMessage> => {
    const connection = await opened
    const headers = { ...visitorHeaders(hostname), accept: 'text/html,*/*', 'user-agent': 'p2p-core page check' }
    const encoded = path.replace(/[^!-~]+/g, (text) => encodeURIComponent(text.toWellFormed()))
    const options = { path: encoded, headers, maxHeaderSize: 256 * 1_024, createConnection: () => connection }
    return new Promise((resolve, reject) => void get(options, resolve).on('error', reject))
  }
  try {
    const late = (): Error => new Error(`timed out after ${Math.round(timeoutMs / 1_000)} s`)
    const response = await withDeadline(clock, timeoutMs, { signal, late }, send)
    const { statusCode: status = 0, headers } = response
    const body = await readBody(clock, response)
    return { status, location: headers.location, contentType: headers['content-type'], ...(status >= 400 && { body }) }
  } catch (caught) {
    signal.throwIfAborted()
    const error = firstOf(caught as Error)
    const { code = '' } = error as NodeJS.ErrnoException
    if (code.startsWith('HPE_') || code === 'P2P_RPC_NO_INSTANCE')
      return { error: 'the service does not speak HTTP/1.1', isNotHttp: true }
    return { error: code === 'ECONNREFUSED' ? 'nothing listens on its port' : messageOf(error) }
  } finally {
    opened.then((connection) => connection.destroy()).catch(() => {})
  }
}

function readBody(clock: Clock, response: IncomingMessage): Promise<string> {
  return new Promise((resolve) => {
    const kept: Buffer[] = []
    let bytes = 0
    const finish = (): void => {
      limit.cancel()
      response.pause()
      resolve(Buffer.concat(kept).toString())
    }
    const limit = clock.after(BODY.msMax, finish)
    response.on('data', (chunk: Buffer) => {
      if (bytes < BODY.keptBytesMax) kept.push(chunk)
      bytes += chunk.length
      if (bytes > BODY.bytesMax) finish()
    })
    response.once('end', finish).on('error', finish)
  })
}
