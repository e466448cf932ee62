/* A write is confirmed only after a sync that began once the server had stored it. Power cuts are in test/e2e/buckets/. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, createServer, type IncomingMessage, request, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { duplexPair } from 'node:stream'
import { text } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { groupCommit } from '../../../src/base/async/group-commit.ts'
import { CopySyncs } from '../../../src/buckets/agent/durability/copy-syncs.ts'
import { RequestReader } from '../../../src/buckets/agent/durability/request-reader.ts'
import { WriteDetector } from '../../../src/buckets/agent/durability/write-detector.ts'
import { WriteRelay } from '../../../src/buckets/agent/durability/write-relay.ts'
import { systemClock, systemRandom } from '../../../src/platform/index.ts'
import { fc } from '../../support/fast-check.ts'

const READ = 'GET /s3.app/a HTTP/1.1\r\nhost: a\r\n\r\n'

function split(message: string, cuts: readonly number[]): Buffer[] {
  const ends = [...new Set([...cuts.filter((at) => at < message.length), message.length])].sort((a, b) => a - b)
  return ends.map((end, index) => Buffer.from(message.slice(ends[index - 1] ?? 0, end)))
}

test('the status of a successful write is held, wherever the chunks end and whatever the body contains', () => {
  const cuts = fc.array(fc.integer({ min: 1, max: 70 }), { maxLength: 3 })
  const exchange = fc.record({
    method: fc.constantFrom('GET', 'HEAD', 'PUT', 'POST', 'DELETE'),
    body: fc.constantFrom('', 'photo', READ, 'HTTP/1.1 404 Not Found\r\n\r\n'),
    awaitsContinue: fc.boolean(),
    status: fc.constantFrom(200, 204, 303, 403, 503),
    requestCuts: cuts,
    responseCuts: cuts,
  })

  fc.assert(
    fc.property(fc.array(exchange, { maxLength: 8 }), (exchanges) => {
      const detector = new WriteDetector()
      for (const { method, body, awaitsContinue, status, requestCuts, responseCuts } of exchanges) {
        const isWrite = method !== 'GET' && method !== 'HEAD'
        for (const chunk of split(READ.replace('GET', method), requestCuts)) detector.noteRequest(chunk)
        if (isWrite && awaitsContinue) detector.confirmsWrite(Buffer.from('HTTP/1.1 100 Continue\r\n\r\n'))
        if (isWrite && body) detector.noteRequest(Buffer.from(body))

        let passed = ''
        let isHeld = false
        for (const chunk of split(`HTTP/1.1 ${status} OK\r\n\r\n${isWrite ? '' : body}`, responseCuts)) {
          isHeld = detector.confirmsWrite(chunk) || isHeld
          if (!isHeld) passed += chunk.toString()
        }
        if (isWrite && status < 400) assert.doesNotMatch(passed, /^HTTP\/1\.1 \d/)
      }
    }),
    { numRuns: 2_000 },
  )
})

async function startRelay(t: TestContext, listener: RequestListener, sync: () => Promise<void>) {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const failures: unknown[] = []
  const serverPort = (): number => (server.address() as AddressInfo).port
  const completed: string[] = []
  const relay = new WriteRelay({
    serverPort,
    sync,
    onCompleted: async (key) => void completed.push(key),
    onFailure: (error) => failures.push(error),
  })
  await relay.start()

  const agent = new Agent({ keepAlive: true })
  t.after(() => {
    agent.destroy()
    relay.stop()
    server.close().closeAllConnections()
  })
  const send = async (method: string, body?: Buffer, headers = {}, path = '/'): Promise<string> => {
    const outgoing = request({ host: '127.0.0.1', port: relay.port, method, headers, path, agent }).on(
      'error',
      () => {},
    )
    const [response] = (await once(outgoing.end(body), 'response')) as [IncomingMessage]
    return `${response.statusCode} ${await text(response)}`
  }
  return { send, failures, completed }
}

test('reads need no sync, and a write waits for its own even if the server has closed the connection', async (t) => {
  const events: string[] = []
  let closed: Promise<unknown> | undefined
  const listener: RequestListener = ({ method, socket }, response) => {
    if (method === 'DELETE') {
      response.setHeader('connection', 'close')
      closed = once(socket, 'close')
    }
    response.end(method)
  }
  const { send } = await startRelay(t, listener, async () => {
    await (closed ?? nextTurn())
    events.push('sync')
  })

  for (const method of ['GET', 'PUT', 'GET', 'GET', 'DELETE']) events.push(await send(method))
  assert.deepEqual(events, ['200 GET', 'sync', '200 PUT', '200 GET', '200 GET', 'sync', '200 DELETE'])
})

test('a write whose sync fails is not confirmed', async (t) => {
  const failure = new Error('the disk has failed')
  const { send, failures } = await startRelay(
    t,
    (_, response) => response.end(),
    () => Promise.reject(failure),
  )
  await assert.rejects(send('PUT'), { code: 'ECONNRESET' })
  assert.deepEqual(failures, [failure])
})

test('a client that is still uploading gets the refusal', async (t) => {
  const refuse: RequestListener = (_, response) => response.writeHead(403, { connection: 'close' }).end('over quota')
  const { send } = await startRelay(t, refuse, () => assert.fail('nothing was stored'))
  assert.equal(await send('PUT', Buffer.alloc(32 * 2 ** 20)), '403 over quota')
})

test('a conditional write is refused and never reaches the server, but a conditional read does', async (t) => {
  const seen: unknown[] = []
  const listener: RequestListener = (incoming, response) => {
    seen.push(incoming.method)
    incoming.resume().on('end', () => response.end('done'))
  }
  const { send } = await startRelay(t, listener, async () => {})

  for (const headers of [{ 'If-None-Match': '*' }, { 'if-match': '"a"' }]) {
    assert.equal(await send('GET', undefined, headers), '200 done')
    for (const body of [undefined, Buffer.alloc(32 * 2 ** 20)])
      assert.match(await send('PUT', body, headers), /^501 .*<Code>NotImplemented</)
    for (const method of ['POST', 'DELETE']) assert.match(await send(method, undefined, headers), /^501 /)
  }
  assert.equal(await send('PUT', Buffer.from('PUT /a HTTP/1.1\r\nif-none-match: *\r\n\r\n')), '200 done')
  assert.deepEqual(seen, ['GET', 'GET', 'PUT'])
})

test('the relay reports the key of a multipart upload once the server has completed it', async (t) => {
  const listener: RequestListener = ({ url }, response) =>
    response.writeHead(url?.includes('refused') ? 400 : 200).end()
  const { send, completed } = await startRelay(t, listener, async () => {})

  await send('POST', undefined, {}, '/s3.app/a?uploads')
  await send('PUT', undefined, {}, '/s3.app/a?partNumber=1&uploadId=1')
  await send('POST', undefined, {}, '/s3.app/refused?uploadId=2')
  await send('DELETE', undefined, {}, '/s3.app/refused-and-aborted?uploadId=2')
  await send('POST', undefined, {}, '/s3.app/films/%C3%BC%20a+b?x-id=CompleteMultipartUpload&uploadId=1')
  await send('PUT', undefined, {}, '/s3.app/b')
  assert.deepEqual(completed, ['films/ü a+b'])
})

test("the relay finds the same requests as Node.js's parser, wherever the connection's bytes are split", async () => {
  const piece = fc.constantFrom('\r\n', '\r\n\r\n', '0\r\n\r\n', 'PUT /b HTTP/1.1\r\n', 'if-none-match: *\r\n', 'text')
  const message = fc
    .record({
      method: fc.constantFrom('GET', 'PUT', 'POST'),
      condition: fc.constantFrom('', 'If-None-Match: *\r\n', 'x-amz-copy-source-if-none-match: a\r\n'),
      pieces: fc.array(piece, { maxLength: 4 }),
      trailer: fc.constantFrom(undefined, '', 'x-checksum: a\r\n'),
    })
    .map(({ method, condition, pieces, trailer }) => {
      const start = `${method} /a?${pieces.length} HTTP/1.1\r\nhost: a\r\n${condition}`
      if (trailer === undefined) return `${start}Content-Length: ${pieces.join('').length}\r\n\r\n${pieces.join('')}`

      const chunks = pieces.map((each) => `${each.length.toString(16)};a=b\r\n${each}\r\n`).join('')
      return `${start}Transfer-Encoding: chunked\r\n\r\n${chunks}0\r\n${trailer}\r\n`
    })

  const property = fc.asyncProperty(
    fc.array(message, { minLength: 1, maxLength: 5 }),
    fc.integer({ min: 1, max: 200 }),
    async (messages, size) => {
      const bytes = Buffer.from(messages.join(''))
      const expected: unknown[] = []
      const { promise: parsed, resolve } = Promise.withResolvers<void>()
      const [client, socket] = duplexPair()
      createServer((incoming) => {
        expected.push([incoming.method, incoming.url, 'if-none-match' in incoming.headers])
        if (expected.length === messages.length) resolve()
      }).emit('connection', socket)
      client.write(bytes)
      await parsed

      const reader = new RequestReader()
      const found: unknown[] = []
      for (let at = 0; at < bytes.length; at += size)
        for (const { method, target, headers } of reader.read(bytes.subarray(at, at + size)))
          found.push([method, target, headers.has('if-none-match')])
      assert.deepEqual(found, expected)
    },
  )
  await fc.assert(property, { numRuns: 300 })
})

test('callers share a run only if it begins after their call', async () => {
  const runs: PromiseWithResolvers<void>[] = []
  const sync = groupCommit(() => {
    const run = Promise.withResolvers<void>()
    runs.push(run)
    return run.promise
  })

  const first = sync()
  await nextTurn()
  const later = Promise.all([sync(), sync()])
  runs[0]?.reject(new Error('it failed'))
  await assert.rejects(first, /it failed/)

  assert.equal(await Promise.race([later, nextTurn('waiting')]), 'waiting')
  runs[1]?.resolve()
  await later
  assert.equal(runs.length, 2)
})

const OUTCOMES = {
  syncs: () => Promise.resolve(),
  hangs: () => new Promise<void>(() => {}),
  fails: () => Promise.reject(new Error('the disk has failed')),
}
type Outcome = keyof typeof OUTCOMES

test('a write to three copies waits for its own node, and for a majority', async () => {
  const resultOf = (own: Outcome, b: Outcome, c: Outcome): Promise<string> => {
    const calls = { call: (...args: unknown[]) => OUTCOMES[args[3] === 'b' ? b : c]() }
    const identity = { cluster: 'test', nodeId: 'a', role: 'worker' } as const
    const syncs = new CopySyncs({ clock: systemClock, random: systemRandom, identity, calls }, 'files', OUTCOMES[own])
    const settled = syncs.sync(['b', 'c']).then(
      () => 'confirmed',
      () => 'refused',
    )
    return Promise.race([settled, nextTurn('waiting')])
  }

  const cases: [Outcome, Outcome, Outcome, string][] = [
    ['syncs', 'hangs', 'syncs', 'confirmed'],
    ['syncs', 'fails', 'hangs', 'waiting'],
    ['syncs', 'fails', 'fails', 'refused'],
    ['fails', 'syncs', 'syncs', 'confirmed'],
    ['fails', 'syncs', 'fails', 'refused'],
    ['hangs', 'syncs', 'syncs', 'waiting'],
  ]
  for (const [own, b, c, expected] of cases) assert.equal(await resultOf(own, b, c), expected, [own, b, c].join())
})
