import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2'
import { type AddressInfo, connect as connectTcp } from 'node:net'
import { connect, type TLSSocket } from 'node:tls'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { startGatewayNode } from './gateway/gateway-node.ts'
import { residentBytes } from './real-cluster/process-usage.ts'
import { withCleanup } from '../test/support/cleanup.ts'

/*
 * Measures how much a gateway's memory grows during an upload to a slow service, and with slow clients. Only buffered data matters, so once
 * the upload is much larger than all buffers combined, its size does not affect the result.
 *   node --conditions=source bench/gateway-memory.ts [--upload-megabytes 512] [--clients 1000]
 */

export interface GatewayMemoryOptions {
  uploadMegabytes: number
  clients: number
}

/** Peak memory growth of the gateway process, in bytes. */
export interface GatewayMemory {
  upload: number
  http1Readers: number
  http2Readers: number
}

/** Path of a response that streams until the client disconnects. */
const ENDLESS = '/endless'
const CHUNK = Buffer.alloc(65_536, 'a')
const MIB = 1_048_576
/** The service reads this many bytes between pauses. */
const SLOW_BYTES = 4 * MIB
const SLOW_PAUSE_MS = 50
/** Stays below the limit of a thousand connections per address. */
const CLIENTS_PER_ADDRESS = 500
const STREAMS_PER_SESSION = 10
/** Large enough for all clients to connect at once. */
const BACKLOG = 4_096
const STEADY_MS = 3_000
const SAMPLE_MS = 50

export function benchGatewayMemory(options: GatewayMemoryOptions): Promise<GatewayMemory> {
  return withCleanup(async (t) => {
    const backend = createServer(answer).listen({ port: 0, host: '127.0.0.1', backlog: BACKLOG })
    await once(backend, 'listening')
    t.after(() => {
      backend.closeAllConnections()
      backend.close()
    })
    const { port, gatewayId } = await startGatewayNode(t, (backend.address() as AddressInfo).port)
    const growth = async (work: () => Promise<void>): Promise<number> => {
      const before = residentBytes(gatewayId)
      let highest = before
      const timer = setInterval(() => (highest = Math.max(highest, residentBytes(gatewayId))), SAMPLE_MS)
      await work()
      clearInterval(timer)
      return highest - before
    }
    // Warm up, so that one-off allocations are not attributed to the upload.
    await upload(port, 16)
    return {
      upload: await growth(() => upload(port, options.uploadMegabytes)),
      http1Readers: await growth(() => readByHttp1(port, options.clients)),
      http2Readers: await growth(() => readByHttp2(port, options.clients)),
    }
  })
}

/** The backend service. It reads slowly and writes as fast as backpressure allows. */
function answer(asked: IncomingMessage, response: ServerResponse): void {
  if (asked.method === 'POST') void readSlowly(asked).then((bytes) => response.end(String(bytes)))
  else if (asked.url !== ENDLESS) response.end('ready')
  else {
    const write = (): void => {
      while (response.write(CHUNK));
    }
    response.on('drain', write)
    write()
  }
}

async function readSlowly(asked: IncomingMessage): Promise<number> {
  let bytes = 0
  for await (const chunk of asked) {
    const before = bytes
    bytes += (chunk as Buffer).length
    if (Math.floor(bytes / SLOW_BYTES) > Math.floor(before / SLOW_BYTES)) await pause(SLOW_PAUSE_MS)
  }
  return bytes
}

async function upload(port: number, megabytes: number): Promise<void> {
  const session = connectHttp2(`https://127.0.0.1:${port}`, { servername: 'shop.example', rejectUnauthorized: false })
  const stream = session.request({ ':method': 'POST', ':path': '/', ':authority': 'shop.example' })
  for (let left = megabytes * 16; left > 0; left--) if (!stream.write(CHUNK)) await once(stream, 'drain')
  stream.end()
  let text = ''
  for await (const part of stream.setEncoding('utf8')) text += part
  session.close()
  if (Number(text) !== megabytes * MIB) throw new Error(`Received ${text} of ${megabytes * MIB} bytes`)
}

/** Runs clients that request an endless response and never read it. */
async function readByHttp1(port: number, clients: number): Promise<void> {
  const sockets = await Promise.all(
    Array.from({ length: clients }, async (_, at): Promise<TLSSocket> => {
      const localAddress = `127.0.0.${1 + Math.floor(at / CLIENTS_PER_ADDRESS)}`
      const names = { servername: 'shop.example', rejectUnauthorized: false }
      const raw = connectTcp({ host: '127.0.0.1', port, localAddress })
      const socket = connect({ socket: raw, ...names })
      await once(socket, 'secureConnect')
      socket.pause().write(`GET ${ENDLESS} HTTP/1.1\r\nhost: shop.example\r\n\r\n`)
      return socket
    }),
  )
  await pause(STEADY_MS)
  for (const socket of sockets) socket.destroy()
}

async function readByHttp2(port: number, clients: number): Promise<void> {
  const sessions = Array.from({ length: Math.ceil(clients / STREAMS_PER_SESSION) }, (): ClientHttp2Session => {
    const names = { servername: 'shop.example', rejectUnauthorized: false }
    return connectHttp2(`https://127.0.0.1:${port}`, names)
  })
  const streams = sessions.flatMap((session) =>
    Array.from({ length: STREAMS_PER_SESSION }, () =>
      session.request({ ':path': ENDLESS, ':authority': 'shop.example' }).pause(),
    ),
  )
  await Promise.all(streams.map((stream) => once(stream, 'response')))
  await pause(STEADY_MS)
  for (const session of sessions) session.destroy()
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: {
      'upload-megabytes': { type: 'string', default: '512' },
      clients: { type: 'string', default: '1000' },
    },
  })
  const options = { uploadMegabytes: Number(values['upload-megabytes']), clients: Number(values.clients) }
  const { upload: byUpload, http1Readers, http2Readers } = await benchGatewayMemory(options)
  const mib = (bytes: number): string => `${Math.round(bytes / MIB)} MiB`
  console.log(`an upload of ${options.uploadMegabytes} MB to a slow service: ${mib(byUpload)}`)
  console.log(
    `${options.clients} clients that read nothing: HTTP/1.1 ${mib(http1Readers)}, HTTP/2 ${mib(http2Readers)}`,
  )
}
