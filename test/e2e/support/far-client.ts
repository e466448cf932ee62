/*
 * The client of far-cluster.ts.
 *   talk ROUTES SECONDS   opens conversations on every route, prints "open", and later prints how each of them ended, as JSON
 *   down|up ROUTE SECONDS prints the bytes per second of one connection, after a warm-up
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { type ClientRequest, type IncomingMessage, request } from 'node:http'
import type { Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import type { Route } from './far-cluster.ts'
import { blocks } from './far-server.ts'

const WARM_UP_MS = 4_000

function send({ host, port, site }: Route, method: string, path: string, headers: object = {}): ClientRequest {
  return request({ host, port, method, path, agent: false, headers: { host: site, ...headers } }).on('error', () => {})
}

async function responseTo(sent: ClientRequest): Promise<IncomingMessage> {
  return ((await once(sent, 'response')) as [IncomingMessage])[0]
}

async function upgrade(route: Route): Promise<Socket> {
  const sent = send(route, 'GET', '/', { connection: 'Upgrade', upgrade: 'websocket' }).end()
  return ((await once(sent, 'upgrade')) as [unknown, Socket])[1].on('error', () => {})
}

async function digestOf(source: AsyncIterable<Buffer>): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of source) hash.update(chunk)
  return hash.digest('hex')
}

/** Resolves once the conversations are established. Each results in the digest of the bytes that arrived, or in its error. */
async function talk(route: Route, count: number): Promise<Record<string, Promise<string>>> {
  while ((await responseTo(send(route, 'GET', '/').end()).catch(() => undefined))?.resume().statusCode !== 200)
    await setTimeout(250)
  // The response is due after the last pause has begun.
  const late = responseTo(send(route, 'GET', `/at/${Date.now() + count * 75}`).end())
    .then(text)
    .catch(String)
  const upload = send(route, 'POST', '/')
  const uploaded = responseTo(upload).then(text).catch(String)
  Readable.from(blocks(count)).pipe(upload)
  const busy = await upgrade(route)
  const idle = await upgrade(route)
  const download = await responseTo(send(route, 'GET', `/download/${count}`).end())
  Readable.from(blocks(count)).pipe(busy)
  const echoed = digestOf(busy).catch(String)
  void echoed.then(async () => idle.end(Buffer.concat(await Readable.from(blocks(1)).toArray())))
  return {
    late,
    upload: uploaded,
    download: digestOf(download).catch(String),
    echo: echoed,
    idle: digestOf(idle).catch(String),
  }
}

async function rateOf(route: Route, direction: string, seconds: number): Promise<number> {
  let bytes = 0
  if (direction === 'down') {
    const response = await responseTo(send(route, 'GET', '/flood').end())
    response.on('data', (chunk: Buffer) => (bytes += chunk.length))
  } else {
    const upload = send(route, 'POST', '/sink', { 'content-length': 1e12 })
    const block = Buffer.alloc(256 * 1024)
    new Readable({
      read() {
        this.push(block)
      },
    }).pipe(upload)
    createInterface({ input: await responseTo(upload) }).on('line', (line) => (bytes = Number(line)))
  }
  await setTimeout(WARM_UP_MS)
  const bytesBefore = bytes
  const startMs = performance.now()
  await setTimeout(seconds * 1_000)
  return ((bytes - bytesBefore) * 1_000) / (performance.now() - startMs)
}

const [mode = '', json = '', seconds] = process.argv.slice(2)
if (mode === 'talk') {
  const routes = JSON.parse(json) as Route[]
  const talks = await Promise.all(routes.map((route) => talk(route, Number(seconds) * 10)))
  console.log('open')
  const results: Record<string, Record<string, string>> = {}
  for (const [at, { name }] of routes.entries()) {
    for (const [kind, result] of Object.entries(talks[at] ?? {})) (results[name] ??= {})[kind] = await result
  }
  console.log(JSON.stringify(results))
} else console.log(await rateOf(JSON.parse(json) as Route, mode, Number(seconds)))
process.exit()
