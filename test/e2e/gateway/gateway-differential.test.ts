import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { Agent, createServer, type IncomingMessage, request as httpRequest } from 'node:http'
import { type ClientHttp2Session, connect } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import { type TestGateway, startTestGateway } from '../support/gateway.ts'
import { type Exchange, generateExchange, type Header, responseBytes } from '../support/http-exchanges.ts'
import { eventually, freePort } from '../support/node-process.ts'
import { seeds } from '../../support/seed.ts'

/*
 * Sends generated exchanges to a backend directly, through the gateway and through nginx, over HTTP/1.1 and HTTP/2. The differences that are
 * ignored are listed in docs/reference/gateways.md under "What a gateway changes".
 * Set P2P_GATEWAY_SEEDS=2000 to run more seeds, or P2P_TEST_SEED=17 to start at that seed.
 */
const SEEDS = Number(process.env['P2P_GATEWAY_SEEDS'] ?? 100)
const HOST = 'shop.example'
const HEADER_BYTES_MAX = 64 * 1024
const HOP_BY_HOP = /^(?::.*|connection|keep-alive|proxy-connection|te|transfer-encoding|upgrade|http2-settings|expect)$/
/** Content-Length is checked through the body. */
const SET_BY_PROXIES = /^(?:x-forwarded-.*|traceparent|date|content-length)$/

/** What one side received. `body` is a digest, or "truncated". */
interface Message {
  line: string
  headers: Record<string, string>
  body: string
  trailers: Record<string, string>
}

type Send = (request: Exchange['request']) => Promise<Message>

/** Repeated headers are equivalent to one list, and a repeated value counts once. */
function fieldsOf(raw: readonly string[]): Record<string, string> {
  const values = new Map<string, Set<string>>()
  for (let at = 0; at < raw.length; at += 2) {
    const name = (raw[at] as string).toLowerCase()
    if (HOP_BY_HOP.test(name) || SET_BY_PROXIES.test(name)) continue
    values.set(name, (values.get(name) ?? new Set<string>()).add(raw[at + 1] as string))
  }
  return Object.fromEntries(
    [...values].map(([name, all]) => [name, [...all].join(name === 'set-cookie' ? '\n' : ', ')]),
  )
}

async function digestOf(body: Readable): Promise<string> {
  const chunks: Buffer[] = []
  const { promise, resolve } = Promise.withResolvers<boolean>()
  body.on('data', (chunk: Buffer) => chunks.push(chunk))
  body
    .on('end', () => resolve(true))
    .on('error', () => resolve(false))
    .on('close', () => resolve(false))
  return (await promise) ? hash('sha256', Buffer.concat(chunks)) : 'truncated'
}

/** Starts a backend that writes the bytes of the current exchange and records the request it received. */
async function startBackend(t: TestContext) {
  const backend = { port: 0, exchange: generateExchange(0), received: undefined as Message | undefined }
  const respond = async (request: IncomingMessage): Promise<void> => {
    const { socket, method, url, rawHeaders } = request
    if (request.headers['x-exchange'] === undefined) {
      socket.end('HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n')
      return
    }
    const { exchange } = backend
    const { pieces, isEarly, isTruncated, framing } = exchange.response
    const body = digestOf(request)
    backend.received = {
      line: `${method} ${url}`,
      headers: fieldsOf(rawHeaders),
      body: isEarly ? '' : await body,
      trailers: {},
    }
    const bytes = responseBytes(exchange)
    const size = Math.ceil(bytes.length / pieces)
    for (let at = 0; at < bytes.length && socket.writable; at += size) {
      socket.write(bytes.subarray(at, at + size))
      if (pieces > 1) await nextTurn()
    }
    if (isTruncated || framing === 'close') socket.end()
  }
  const server = createServer({ maxHeaderSize: HEADER_BYTES_MAX }, (request) => void respond(request))
  server.on('checkContinue', (request) => void respond(request))
  server.on('clientError', (_error, socket) => socket.destroy())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  backend.port = (server.address() as AddressInfo).port
  return backend
}

function sentHeaders({ headers, body, isChunked }: Exchange['request']): Header[] {
  const length: Header[] = body && !isChunked ? [['content-length', String(body.length)]] : []
  return [['x-exchange', '1'], ...headers, ...length]
}

/** @param agent reuses its connection, so that a badly framed response corrupts the next one */
function overHttp1(port: number, agent?: Agent): Send {
  return async (request) => {
    const { method, path, body, isChunked } = request
    const headers = [
      'host',
      HOST,
      ...sentHeaders(request).flat(),
      ...(isChunked ? ['transfer-encoding', 'chunked'] : []),
    ]
    if (!body && method.startsWith('P')) headers.push('content-length', '0')
    const used = agent ?? new Agent({ keepAlive: true })
    const sent = httpRequest({
      host: '127.0.0.1',
      port,
      method,
      path,
      headers,
      agent: used,
      maxHeaderSize: HEADER_BYTES_MAX,
    })
    sent.on('error', () => {}).end(body ?? Buffer.alloc(0))
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    const digest = await digestOf(response)
    if (!agent) used.destroy()
    return {
      line: String(response.statusCode),
      headers: fieldsOf(response.rawHeaders),
      body: digest,
      trailers: fieldsOf(response.rawTrailers),
    }
  }
}

function overHttp2(t: TestContext, port: number): Send {
  const options = { servername: HOST, rejectUnauthorized: false, maxHeaderListPairs: 1_000 }
  const session: ClientHttp2Session = connect(`https://127.0.0.1:${port}`, options).on('error', () => {})
  t.after(() => session.destroy())
  return async (request) => {
    const { method, path, body } = request
    const headers = sentHeaders(request).filter(([name]) => name !== 'connection' && name !== 'upgrade')
    const all = [':method', method, ':path', path, ':scheme', 'https', ':authority', HOST, ...headers.flat()]
    const stream = session.request(all, { endStream: !body })
    if (body) stream.end(body)
    const message: Message = { line: 'none', headers: {}, body: '', trailers: {} }
    stream.on('response', (head, _flags, raw: string[] = []) => {
      Object.assign(message, { line: String(head[':status']), headers: fieldsOf(raw) })
    })
    stream.on('trailers', (_trailers, _flags, raw: string[] = []) => (message.trailers = fieldsOf(raw)))
    const digest = await digestOf(stream)
    return { ...message, body: stream.rstCode ? 'truncated' : digest }
  }
}

async function startNginx(
  t: TestContext,
  door: TestGateway,
  backend: number,
): Promise<{ http: number; https: number }> {
  const folder = mkdtempSync(join(tmpdir(), 'p2p-differential-'))
  const http = await freePort()
  const https = await freePort()
  const { chainPem = '', keyPem = '' } = door.plan().certificates[0] ?? {}
  writeFileSync(join(folder, 'site.pem'), `${chainPem}\n${keyPem}`, { mode: 0o600 })
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`)
  writeFileSync(
    join(folder, 'nginx.conf'),
    `daemon off; master_process off; pid nginx.pid; error_log error.log; events {}
    http { access_log off; ${temporary.join(' ')} client_max_body_size 0; large_client_header_buffers 4 32k; keepalive_requests 1000000;
      server { listen 127.0.0.1:${http}; listen 127.0.0.1:${https} ssl http2; ssl_certificate site.pem; ssl_certificate_key site.pem;
        location / { proxy_pass http://127.0.0.1:${backend}; proxy_http_version 1.1; proxy_set_header Host $host;
          proxy_buffering off; proxy_buffer_size 32k; proxy_buffers 4 32k; } } }`,
  )
  const nginx = spawn('nginx', ['-p', folder, '-c', join(folder, 'nginx.conf')], { stdio: 'ignore' })
  const exited = once(nginx, 'exit')
  t.after(async () => {
    nginx.kill('SIGKILL')
    await exited
    rmSync(folder, { recursive: true, force: true })
  })
  await eventually(
    () =>
      fetch(`http://127.0.0.1:${http}`).then(
        ({ ok }) => ok,
        () => false,
      ),
    Boolean,
  )
  return { http, https }
}

test('a backend and its clients see the same messages directly, through the gateway and through nginx', {
  skip: findCommand('nginx', '/') === undefined && 'there is no nginx',
}, async (t) => {
  const backend = await startBackend(t)
  const door = await startTestGateway(t, { shop: backend.port })
  await door.lead(HOST, 'shop')
  const nginx = await startNginx(t, door, backend.port)
  const agent = new Agent({ keepAlive: true })
  t.after(() => agent.destroy())
  const routes = [
    ['HTTP/1.1', overHttp1(door.gateway.httpPort, agent), overHttp1(nginx.http)],
    ['HTTP/2', overHttp2(t, door.gateway.httpsPort), overHttp2(t, nginx.https)],
  ] as const
  const observe = async (send: Send) => {
    backend.received = undefined
    const response = await send(backend.exchange.request)
    return { request: backend.received as Message | undefined, response }
  }
  for (const seed of seeds(SEEDS)) {
    backend.exchange = generateExchange(seed)
    const { response: planned } = backend.exchange
    const direct = await observe(overHttp1(backend.port))
    for (const [protocol, gateway, peer] of routes) {
      const about = `P2P_TEST_SEED=${seed}, ${protocol}`
      const proxied = await observe(gateway)
      assert.deepEqual({ about, ...proxied }, { about, ...direct })
      // nginx 1.22 treats 102 and 103 as the final response, sends a length with 204, and forwards connection headers over HTTP/2.
      const isComparable =
        planned.interim.length === 0 && !planned.isTruncated && !planned.headers.some(([name]) => name === 'TE')
      if (!isComparable) continue
      const other = await observe(peer)
      const essence = ({ request, response }: typeof other) => ({
        about,
        request,
        status: response.line,
        body: response.body,
      })
      assert.deepEqual(essence(proxied), essence(other))
    }
  }
  assert.deepEqual(
    door.log.lines.filter(({ level }) => level === 'ERROR'),
    [],
  )
})
