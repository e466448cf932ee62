import { hash, randomBytes, randomUUID, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { codeOf } from '../../base/errors.ts'
import { type Clock, delay } from '../../base/time.ts'
import { RESUME_MS_MAX, STORE_REQUEST, type StoreItem, type StoreRequest } from '../contract/backup-task.ts'

/** restic retries a failed request, but only a few times. The bridge therefore delays the failure, so that the retries outlast an outage. */
const FAILURE_DELAY_MS = 10_000
/** The pause before the bridge repeats a `stat`, with which restic opens a repository, and which it does not retry itself. */
const STAT_RETRY_MS = 3_000
const LIST_TYPE = 'application/vnd.x.restic.rest.v2'

export interface RestBridgeNeeds {
  clock: Clock
  send(request: StoreRequest, signal: AbortSignal): Promise<AsyncIterable<StoreItem>>
  /** The request bodies that the other node may fetch, by ID. */
  uploads: Map<string, AsyncIterable<Uint8Array>>
  /** Called with an error that retrying will not fix. */
  onFailure(error: unknown): void
}

/** Offers a repository on another node to a local restic, through restic's REST protocol on a loopback port with a one-time password. */
export async function openRestBridge(
  needs: RestBridgeNeeds,
): Promise<{ url: string; password: string; close(): void }> {
  const password = randomBytes(24).toString('hex')
  const expected = hash('sha256', `Basic ${Buffer.from(`p2p:${password}`).toString('base64')}`, 'buffer')
  let failingSinceMs: number | undefined
  const server = createServer({ requestTimeout: 0 }, (request, response) => {
    if (!timingSafeEqual(hash('sha256', request.headers.authorization ?? '', 'buffer'), expected)) {
      response.writeHead(401).end()
      return
    }
    const closed = new AbortController()
    response.once('close', () => closed.abort())
    const attempt = async (): Promise<void> => {
      try {
        await forward(needs, request, response, closed.signal)
        failingSinceMs = undefined
      } catch (error) {
        if (closed.signal.aborted) return
        const { clock } = needs
        failingSinceMs ??= clock.nowMs()
        if (codeOf(error) === 'P2P_DEPLOY_REFUSED' || clock.nowMs() - failingSinceMs >= RESUME_MS_MAX)
          needs.onFailure(error)
        else if (request.method === 'HEAD' && !response.headersSent)
          return delay(clock, STAT_RETRY_MS, closed.signal).then(attempt, () => {})
        else await delay(clock, FAILURE_DELAY_MS, closed.signal).catch(() => {})
        response.destroy()
      }
    }
    void attempt()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `rest:http://p2p:${password}@127.0.0.1:${(server.address() as AddressInfo).port}/`,
    password,
    close: () => server.close().closeAllConnections(),
  }
}

async function forward(
  needs: RestBridgeNeeds,
  request: IncomingMessage,
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  const { data: asked } = STORE_REQUEST.safeParse(storeRequestOf(request))
  if (!asked) return void response.writeHead(400).end()
  const files: unknown[] = []
  if (asked.op === 'write') needs.uploads.set(asked.upload, request)
  try {
    for await (const item of await needs.send(asked, signal)) {
      if (item instanceof Uint8Array) {
        if (!response.write(item)) await once(response, 'drain', { signal })
      } else if (item.files) files.push(...item.files)
      else if (item.size !== undefined) writeFileHead(response, item.size, request.headers.range && asked)
    }
  } finally {
    if (asked.op === 'write') needs.uploads.delete(asked.upload)
  }
  if (asked.op === 'list') response.setHeader('content-type', LIST_TYPE).write(JSON.stringify(files))
  else if (!response.headersSent && (asked.op === 'read' || asked.op === 'stat')) response.statusCode = 404
  response.end()
}

function writeFileHead(response: ServerResponse, size: number, ranged: StoreRequest | '' | undefined): void {
  if (!ranged || ranged.op !== 'read') response.writeHead(200, { 'content-length': size })
  else if (ranged.start >= size) response.writeHead(416)
  else {
    const { start } = ranged
    const end = Math.min(ranged.end ?? size, size - 1)
    response.writeHead(206, { 'content-length': end - start + 1, 'content-range': `bytes ${start}-${end}/${size}` })
  }
}

function storeRequestOf({ method = '', url = '', headers }: IncomingMessage): object | undefined {
  const path = url.slice(1)
  const [, start = 0, end] = /^bytes=(\d+)-(\d+)?$/.exec(headers.range ?? '') ?? []
  switch (method) {
    case 'POST':
      return path === '?create=true' ? { op: 'create' } : { op: 'write', path, upload: randomUUID() }
    case 'HEAD':
      return { op: 'stat', path }
    case 'DELETE':
      return { op: 'delete', path }
    case 'GET':
      if (path.endsWith('/')) return { op: 'list', type: path.slice(0, -1) }
      return { op: 'read', path, start: Number(start), ...(end !== undefined && { end: Number(end) }) }
    default:
      return undefined
  }
}
