/*
 * During a build, BuildKit fetches files and secrets from its client, with gRPC over a connection that the client has opened. The messages are
 * those of session/secrets/secrets.proto in BuildKit, and of types/wire.proto and types/stat.proto in fsutil.
 */
import { randomUUID } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { acceptStream } from '../../../base/net/accept-stream.ts'
import type { EngineClient } from '../../../runtime/index.ts'
import { contextEntries } from './engine-build.ts'
import { DecodedMessage, encodeMessage } from './protobuf.ts'

export interface SessionContent {
  context: string
  dockerfile: string
  secretOf(id: string): string | undefined
}

interface Call {
  content: SessionContent
  headers: IncomingHttpHeaders
  requests: AsyncIterable<DecodedMessage>
}

/** Yields the responses. @returns the status, unless it is OK */
type Method = (call: Call) => AsyncGenerator<Buffer, number | void>

const STATUS = { ok: 0, notFound: 5, unimplemented: 12 }
const PACKET = { stat: 0, request: 1, data: 2, end: 3 }
/** The type bits of a file's mode in Go. */
const TYPE_BITS = { file: 0, directory: 2 ** 31, symlink: 2 ** 27 }
/** A message follows a flag for compression and its length. */
const PREFIX_BYTES = 5

const METHODS: Readonly<Record<string, Method>> = {
  async *'/grpc.health.v1.Health/Check'() {
    yield encodeMessage({ 1: 1 })
  },
  async *'/moby.buildkit.secrets.v1.Secrets/GetSecret'({ content, requests }) {
    for await (const request of requests) {
      const value = content.secretOf(request.text(1))
      if (value === undefined) return STATUS.notFound
      yield encodeMessage({ 1: value })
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
  async function* responses(): AsyncGenerator<Buffer> {
    if (method) status = (yield* method({ content, headers, requests: requestsOf(stream) })) ?? STATUS.ok
    stream.resume()
  }
  stream.on('wantTrailers', () => {
    if (!stream.closed) stream.sendTrailers({ 'grpc-status': status })
  })
  stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
  await pipeline(responses(), framed, stream)
}

async function* framed(messages: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  for await (const message of messages) {
    const frame = Buffer.concat([Buffer.alloc(PREFIX_BYTES), message])
    frame.writeUInt32BE(message.length, 1)
    yield frame
  }
}

async function* requestsOf(stream: ServerHttp2Stream): AsyncGenerator<DecodedMessage> {
  let rest = Buffer.alloc(0)
  for await (const chunk of stream.iterator({ destroyOnReturn: false })) {
    rest = Buffer.concat([rest, chunk as Buffer])
    while (rest.length >= PREFIX_BYTES) {
      const end = PREFIX_BYTES + rest.readUInt32BE(1)
      if (rest.length < end) break
      yield new DecodedMessage(rest.subarray(PREFIX_BYTES, end))
      rest = rest.subarray(end)
    }
  }
}

/** Lists a directory's entries, and then sends those that BuildKit requests by their position. */
async function* sendFiles({ content: { context, dockerfile }, headers, requests }: Call): AsyncGenerator<Buffer> {
  const files: (() => AsyncIterable<Buffer> | string[])[] = []
  if (headers['dir-name'] === 'dockerfile') {
    files.push(() => [dockerfile])
    const stat = encodeMessage({ 1: 'Dockerfile', 2: 0o644, 5: Buffer.byteLength(dockerfile) })
    yield encodeMessage({ 1: PACKET.stat, 2: stat })
    // The context has been filtered already, so BuildKit gets no ignore file.
  } else if (headers['followpaths'] !== '.dockerignore') {
    for await (const { name, type, mode, size, mtime, linkname } of contextEntries(context)) {
      files.push(() => (type === 'file' ? createReadStream(join(context, name)) : []))
      const nanoseconds = BigInt(mtime.getTime()) * 1_000_000n
      const stat = encodeMessage({ 1: name, 2: TYPE_BITS[type] + mode, 5: size, 6: nanoseconds, 7: linkname })
      yield encodeMessage({ 1: PACKET.stat, 2: stat })
    }
  }
  yield encodeMessage({ 1: PACKET.stat })
  for await (const request of requests) {
    if (request.number(1) !== PACKET.request) break
    const id = request.number(3)
    for await (const chunk of files[id]?.() ?? []) yield encodeMessage({ 1: PACKET.data, 3: id, 4: chunk })
    yield encodeMessage({ 1: PACKET.data, 3: id })
  }
  yield encodeMessage({ 1: PACKET.end })
}
