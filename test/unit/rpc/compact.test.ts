import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { TransportError } from '../../../src/base/errors.ts'
import type { CallHeader } from '../../../src/rpc/call-header.ts'
import { BATCH_BYTES_MAX } from '../../../src/rpc/connection-limits.ts'
import { HEADING_BYTES_MAX, HEADINGS_MAX } from '../../../src/rpc/header-table.ts'
import { parseRpcMessage } from '../../../src/rpc/rpc-message.ts'
import { RawJson } from '../../../src/rpc/raw-json.ts'
import { fc } from '../../support/fast-check.ts'
import { turn } from '../service/support/node.ts'
import { contextFields, name } from './context-fields.ts'
import { CONTEXT, type LinkPair, linkPair, promised } from './link-pair.ts'

const GREETING = Buffer.from([9, 1])
const BATCH = 5

interface Served {
  method: string
  params: string | undefined
  context: CallHeader
}

/** Creates a link whose far end records requests and echoes their parameters. */
function echoing(): LinkPair & { served: Served[] } {
  const served: Served[] = []
  const serve = promised((method, params, context) => {
    served.push({ method, params: params?.text, context })
    return { result: Promise.resolve(params ?? null), cancel: () => {} }
  })
  return { ...linkPair(serve), served }
}

function call({ near, clock }: LinkPair, method: string, params: unknown, context: object = {}): Promise<unknown> {
  return near.call({ method, params, deadlineMs: clock.nowMs() + 1_000, context: { ...CONTEXT, ...context } })
}

/** Creates a link whose ends have exchanged greetings. */
async function greeted(): Promise<ReturnType<typeof echoing>> {
  const pair = echoing()
  await call(pair, 'x/first', {})
  pair.served.length = 0
  pair.nearChannel.sent.length = 0
  return pair
}

const context = fc.record(contextFields, { requiredKeys: ['traceId'] })

describe('after both ends have exchanged greetings', () => {
  test('calls, their context and their responses arrive unchanged', async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(fc.tuple(name, fc.option(fc.json()), context), { maxLength: 8 }), async (calls) => {
        const pair = await greeted()
        const answers = await Promise.all(
          calls.map(([method, params, given]) =>
            call(pair, `x/${method}`, params === null ? undefined : new RawJson(params), given),
          ),
        )
        const expected = calls.map(([method, params, given]) => ({
          method: `x/${method}`,
          params: params ?? undefined,
          context: { ...given, timeoutMs: 1_000, deadlineMs: pair.clock.nowMs() + 1_000 },
        }))
        assert.deepEqual(JSON.parse(JSON.stringify(pair.served)), JSON.parse(JSON.stringify(expected)))
        assert.deepEqual(
          answers.map((answer) => (answer as RawJson).text),
          calls.map(([, params]) => params ?? 'null'),
        )
        assert.ok(pair.nearChannel.sent.length <= 1)
      }),
      { numRuns: 60 },
    )
  })

  test('calls and responses from one tick travel in order in one frame', async () => {
    const pair = await greeted()
    const before = pair.farChannel.sent.length
    await Promise.all(Array.from({ length: 50 }, (_, n) => call(pair, 'x/y', { n })))
    assert.equal(pair.nearChannel.sent.length, 1)
    assert.equal(pair.nearChannel.sent[0]?.[0], BATCH)
    assert.equal(pair.farChannel.sent.length - before, 1)
    assert.deepEqual(
      pair.served.map(({ params }) => params),
      Array.from({ length: 50 }, (_, n) => `{"n":${n}}`),
    )
  })

  test('a large message is sent alone, after earlier messages', async () => {
    const pair = await greeted()
    const long = 'ä'.repeat(100_000)
    const answers = await Promise.all([call(pair, 'x/a', [1]), call(pair, 'x/b', [long]), call(pair, 'x/c', [3])])
    assert.deepEqual(
      pair.served.map(({ method }) => method),
      ['x/a', 'x/b', 'x/c'],
    )
    assert.deepEqual(JSON.parse((answers[1] as RawJson).text), [long])
  })

  test('any number of distinct headings are kept apart', async () => {
    const pair = await greeted()
    const targets = Array.from({ length: HEADINGS_MAX + 100 }, (_, n) => `node-${n}`)
    for (const round of [1, 2]) {
      for (const [n, target] of targets.entries()) {
        await call(pair, `x/m${n % 200}`, {}, { target })
        const { method, context: arrived } = pair.served.at(-1) as Served
        assert.deepEqual([round, method, arrived.target], [round, `x/m${n % 200}`, target])
      }
    }
    for (const [n] of targets.entries()) {
      await call(pair, `y/m${n}`, {})
      assert.equal(pair.served.at(-1)?.method, `y/m${n}`)
    }
  })

  test('calls fail with the reason if their frame cannot be sent', async () => {
    const pair = await greeted()
    const calls = [call(pair, 'x/y', {}), call(pair, 'x/y', {})]
    pair.nearChannel.failure = new TransportError('P2P_TRANSPORT_OVERLOADED', 'full')
    for (const each of calls) await assert.rejects(each, { code: 'P2P_TRANSPORT_OVERLOADED' })
    assert.equal(pair.near.pending, 0)
    pair.nearChannel.failure = undefined
    assert.equal(((await call(pair, 'x/y', [1])) as RawJson).text, '[1]')
  })

  test('a call is not sent if its heading was not sent, even if the call alone would fit', async () => {
    const full = new TransportError('P2P_TRANSPORT_OVERLOADED', 'full')
    const method = `x/${'b'.repeat(500)}`
    for (const length of [1, 20_000]) {
      const pair = await greeted()
      const first = call(pair, 'x/a', ['a'.repeat(length === 1 ? 7_800 : 1)])
      pair.nearChannel.failure = full
      // Either the heading fills the batch, or the call itself is too large to be batched.
      const second = call(pair, method, ['b'.repeat(length)])
      pair.nearChannel.failure = undefined
      await assert.rejects(first, { code: 'P2P_TRANSPORT_OVERLOADED' })
      await assert.rejects(second, { code: 'P2P_TRANSPORT_OVERLOADED' })
      assert.deepEqual([pair.near.pending, pair.served], [0, []])
      assert.equal(((await call(pair, method, [2])) as RawJson).text, '[2]')
    }
  })

  test('a call with an unusually long method name still reaches the other end', async () => {
    const pair = await greeted()
    const method = `x/${'y'.repeat(70_000)}`
    await call(pair, method, {})
    assert.equal(pair.served[0]?.method, method)
  })
})

describe('a peer that has not sent a greeting', () => {
  test('receives the greeting with the next message if the first send failed', async () => {
    const pair = echoing()
    pair.nearChannel.failure = new TransportError('P2P_TRANSPORT_OVERLOADED', 'full')
    await assert.rejects(call(pair, 'x/y', {}), { code: 'P2P_TRANSPORT_OVERLOADED' })
    pair.nearChannel.failure = undefined
    await call(pair, 'x/y', {})
    assert.deepEqual(pair.nearChannel.sent[0], GREETING)
  })

  test('can safely send a greeting while this end cannot send', () => {
    const pair = echoing()
    pair.farChannel.failure = new TransportError('P2P_TRANSPORT_OVERLOADED', 'full')
    pair.farChannel.arrive(GREETING)
    assert.ok(pair.farChannel.closed.aborted, 'closed like any peer that does not read')
  })

  test('receives JSON and may respond in JSON', async () => {
    const pair = echoing()
    // Drop unknown messages and never send a greeting.
    pair.nearChannel.held = []
    const calls = [call(pair, 'x/y', { n: 1 }), call(pair, 'x/z', { n: 2 })]
    const [first, ...requests] = pair.nearChannel.sent
    assert.deepEqual(first, GREETING)
    assert.equal(parseRpcMessage(Buffer.from([...GREETING, 0])).kind, 'invalid')
    for (const request of requests) {
      const { id } = JSON.parse(request.toString().split('\n')[0] as string) as { id: number }
      pair.nearChannel.arrive(`{"jsonrpc":"2.0","id":${id}}\n[${id}]`)
    }
    assert.deepEqual(
      (await Promise.all(calls)).map((answer) => (answer as RawJson).text),
      ['[1]', '[2]'],
    )
  })
})

describe('oversized messages', () => {
  const headed = (method: string): Buffer =>
    Buffer.from(`\u0008\0\u0007{"method":"${method}","context":{"timeout_ms":1,"trace_id":"${'0'.repeat(32)}"}}`)

  test('drops a heading above the size limit', () => {
    const short = parseRpcMessage(headed('x/y'))
    assert.deepEqual([short.kind, short.kind === 'heading' && short.number], ['heading', 7])
    assert.equal(parseRpcMessage(headed('y'.repeat(HEADING_BYTES_MAX))).kind, 'invalid')
  })

  test('drops a batch above the size limit', async () => {
    const pair = await greeted()
    const batchOf = (calls: number): Buffer => {
      const messages = Array.from({ length: calls }, (_, n) => {
        const message = Buffer.from(
          `{"id":${n + 1},"method":"x/y","context":{"timeout_ms":9,"trace_id":"${'0'.repeat(32)}"}}`,
        )
        const length = Buffer.alloc(4)
        length.writeUInt32BE(message.length)
        return Buffer.concat([length, message])
      })
      return Buffer.concat([Buffer.from([BATCH]), ...messages])
    }
    const most = Math.floor((BATCH_BYTES_MAX - 1) / (batchOf(1_001).length - batchOf(1_000).length))
    pair.served.length = 0
    pair.farChannel.arrive(batchOf(most + 1_000))
    assert.equal(pair.served.length, 0)
    pair.farChannel.arrive(batchOf(100))
    assert.equal(pair.served.length, 100)
    await turn()
  })
})

describe('malformed compact messages', () => {
  const sized = (message: Buffer): Buffer => {
    const length = Buffer.alloc(4)
    length.writeUInt32BE(message.length)
    return Buffer.concat([length, message])
  }

  test('are dropped if they are truncated, use an unknown heading, have no deadline or nest batches', async () => {
    const pair = await greeted()
    await call(pair, 'x/y', { n: 1 })
    const batch = pair.nearChannel.sent[0] as Buffer
    pair.served.length = 0
    const request = batch.subarray(batch.indexOf('{"n":1}') - 31)
    assert.equal(request[0], 6)
    for (let length = 0; length < 31; length++) pair.farChannel.arrive(request.subarray(0, length))
    const stranger = Buffer.from(request)
    stranger.writeUInt16BE(777, 13)
    const impatient = Buffer.from(request)
    impatient.writeUInt32BE(0, 7)
    const nested = Buffer.concat([Buffer.from([BATCH]), sized(Buffer.concat([Buffer.from([BATCH]), sized(request)]))])
    for (const bad of [stranger, impatient, nested]) pair.farChannel.arrive(bad)
    assert.equal(pair.served.length, 0)
    pair.farChannel.arrive(Buffer.concat([Buffer.from([BATCH]), sized(stranger), sized(request), Buffer.alloc(3, 255)]))
    assert.deepEqual(
      pair.served.map(({ method, params }) => [method, params]),
      [['x/y', '{"n":1}']],
    )
    await turn()
  })

  test('are harmless whichever bytes are changed', async () => {
    const pair = await greeted()
    await Promise.all([call(pair, 'x/y', { n: 1 }, { spanId: '0123456789abcdef' }), call(pair, 'x/z', [2])])
    const batch = pair.nearChannel.sent[0] as Buffer
    const change = fc.record({ at: fc.nat(400), to: fc.nat(255), cut: fc.boolean() })
    fc.assert(
      fc.property(fc.array(change, { minLength: 1, maxLength: 6 }), (changes) => {
        let bytes = Buffer.from(batch)
        for (const { at, to, cut } of changes) {
          if (cut) bytes = bytes.subarray(0, at)
          else if (at < bytes.length) bytes[at] = to
        }
        pair.farChannel.arrive(bytes)
      }),
      { numRuns: 1_000 },
    )
    await turn()
    for (const { context: arrived } of pair.served) assert.match(arrived.traceId, /^[0-9a-f]{32}$/)
  })
})
