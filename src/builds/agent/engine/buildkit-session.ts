/* During a build, BuildKit fetches files and secrets from its client, with gRPC over a connection that the client has opened. */
import { randomUUID } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { acceptStream } from '../../../base/net/accept-stream.ts'
import type { EngineClient } from '../../../runtime/index.ts'
import { decodeMessage, encodeMessage } from './buildkit-messages.ts'
import { contextEntries } from './engine-build.ts'

export interface SessionContent {
  context: string
  dockerfile: string
  secretOf(id: string): string | undefined
}

interface Call {
  content: SessionContent
  headers: IncomingHttpHeaders
  requests: AsyncIterable<Buffer>
}

/** Yields the responses. @returns the status, unless it is OK */
type Method = (call: Call) => AsyncGenerator<Uint8Array, number | void>

const STATUS = { ok: 0, notFound: 5, unimplemented: 12 }
const PACKET = { stat: 0, request: 1, data: 2, end: 3 }
/** The type bits of a file's mode in Go. */
const TYPE_BITS = { file: 0, directory: 2 ** 31, symlink: 2 ** 27 }
/** A message follows a flag for compression and its length. */
const PREFIX_BYTES = 5

const METHODS: Readonly<Record<string, Method>> = {
  async *'/grpc.health.v1.Health/Check'() {
    yield encodeMessage('HealthCheckResponse', { status: 1 })
  },
  async *'/moby.buildkit.secrets.v1.Secrets/GetSecret'({ content, requests }) {
    for await (const request of requests) {
      const value = content.secretOf(decodeMessage('GetSecretRequest', request).id)
      if (value === undefined) return STATUS.notFound
      yield encodeMessage('GetSecretResponse', { data: Buffer.from(value) })
    }
    return STATUS.ok
  },
  '/moby.filesync.v1.FileSync/DiffCopy': sendFiles,
}

/** Serves a build's content until it is closed. */
export async function openSession(
  client: EngineClient,
  content: SessionContent,
  signal: AbortSignal,
): Promise<{ id: string; close(): void }> {
  const id = randomUUID()
  const headers = {
    upgrade: 'h2c',
    'x-docker-expose-session-uuid': id,
    // With the key of an earlier session, BuildKit would keep that session's files if their sizes and times are equal.
    'x-docker-expose-session-sharedkey': id,
    'x-docker-expose-session-grpc-method': Object.keys(METHODS),
  }
  const socket = await client.attach('/session', { headers, signal })
  // BuildKit fails the build if a call breaks off.
  const server = createServer()
  server.on('stream', (stream, request) => {
    if (acceptStream(stream)) void respond(stream as ServerHttp2Stream, request, content).catch(() => stream.destroy())
  })
  server.emit('connection', socket)
  return { id, close: () => void socket.destroy() }
}

async function respond(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, content: SessionContent) {
  const method = METHODS[headers[':path'] ?? '']
  let status = STATUS.unimplemented
  async function* responses(): AsyncGenerator<Uint8Array> {
    if (method) status = (yield* method({ content, headers, requests: requestsOf(stream) })) ?? STATUS.ok
    stream.resume()
  }
  stream.on('wantTrailers', () => {
    if (!stream.closed) stream.sendTrailers({ 'grpc-status': status })
  })
  stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
  await pipeline(responses(), framed, stream)
}

async function* framed(messages: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  for await (const message of messages) {
    const frame = Buffer.concat([Buffer.alloc(PREFIX_BYTES), message])
    frame.writeUInt32BE(message.length, 1)
    yield frame
  }
}

async function* requestsOf(stream: ServerHttp2Stream): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0)
  for await (const chunk of stream.iterator({ destroyOnReturn: false })) {
    rest = Buffer.concat([rest, chunk as Buffer])
    while (rest.length >= PREFIX_BYTES) {
      const end = PREFIX_BYTES + rest.readUInt32BE(1)
      if (rest.length < end) break
      yield rest.subarray(PREFIX_BYTES, end)
      rest = rest.subarray(end)
    }
  }
}

/** Lists a directory's entries, and then sends those that BuildKit requests by their position. */
async function* sendFiles({ content: { context, dockerfile }, headers, requests }: Call): AsyncGenerator<Uint8Array> {
  const files: (() => AsyncIterable<Buffer> | Buffer[])[] = []
  if (headers['dir-name'] === 'dockerfile') {
    files.push(() => [Buffer.from(dockerfile)])
    const stat = { path: 'Dockerfile', mode: 0o644, size: Buffer.byteLength(dockerfile) }
    yield encodeMessage('Packet', { type: PACKET.stat, stat })
    // The context has been filtered already, so BuildKit gets no ignore file.
  } else if (headers['followpaths'] !== '.dockerignore') {
    for await (const { name, type, mode, size, mtime, linkname } of contextEntries(context)) {
      files.push(() => (type === 'file' ? createReadStream(join(context, name)) : []))
      const nanoseconds = String(BigInt(mtime.getTime()) * 1_000_000n)
      const stat = { path: name, mode: TYPE_BITS[type] + mode, size, modTime: nanoseconds, linkname }
      yield encodeMessage('Packet', { type: PACKET.stat, stat })
    }
  }
  yield encodeMessage('Packet', { type: PACKET.stat })
  for await (const request of requests) {
    const { type, id } = decodeMessage('Packet', request)
    if (type !== PACKET.request) break
    for await (const data of files[id]?.() ?? []) yield encodeMessage('Packet', { type: PACKET.data, id, data })
    yield encodeMessage('Packet', { type: PACKET.data, id })
  }
  yield encodeMessage('Packet', { type: PACKET.end })
}
