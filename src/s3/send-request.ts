import http, { type IncomingMessage, type RequestOptions } from 'node:http'
import https from 'node:https'
import { pipeline } from 'node:stream/promises'
import { endInSlices } from '../base/async/end-in-slices.ts'

export type S3Content = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

interface Outgoing extends Pick<RequestOptions, 'method' | 'headers' | 'agent' | 'maxHeaderSize' | 'signal'> {
  origin: string
  /** Sent as it is. */
  path: string
  query: string
  /** The caller must set `content-length`. */
  body: Uint8Array | { content: S3Content } | undefined
  /** Limits only idle time, so a slow transfer may take as long as it needs. */
  idle: { timeoutMs: number; message: string }
  onProgress?: (() => void) | undefined
}

/** Sends one request, without redirects or retries. Once `receive` has returned, only the response reports errors. */
export async function sendRequest<T>(
  { origin, path, query, body, idle, onProgress, ...options }: Outgoing,
  receive: (response: IncomingMessage) => Promise<T>,
): Promise<T> {
  const { request } = origin.startsWith('https:') ? https : http
  const target = query === '' ? path : `${path}?${query}`
  const outgoing = request(origin, { ...options, path: target, timeout: idle.timeoutMs })
  outgoing.on('timeout', () => outgoing.destroy(Object.assign(new Error(idle.message), { code: 'ETIMEDOUT' })))

  const received = new Promise<T>((resolve, reject) => {
    outgoing.on('error', reject)
    outgoing.on('response', (response) => void receive(response).then(resolve, reject))
  })
  const sent = body && 'content' in body ? pipeline(body.content, outgoing) : endInSlices(outgoing, body, onProgress)
  const [result] = await Promise.all([received, sent])
  return result
}

export async function readBody(response: IncomingMessage, bytesMax: number, onProgress?: () => void): Promise<Buffer> {
  const chunks: Buffer[] = []
  let bytes = 0
  try {
    for await (const chunk of response) {
      onProgress?.()
      bytes += chunk.length
      if (bytes > bytesMax) break
      chunks.push(chunk)
    }
  } catch (cause) {
    const error = new Error('the connection closed in the middle of the response', { cause })
    throw Object.assign(error, { code: 'ECONNRESET' })
  }

  if (bytes > bytesMax) throw new Error(`the response is larger than ${bytesMax} bytes`)
  return Buffer.concat(chunks)
}
