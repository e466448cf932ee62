import assert from 'node:assert/strict'
import { test } from 'node:test'
import { systemRandom } from '../../../../src/platform/index.ts'
import { newSpanId, newTraceId } from '../../../../src/rpc/index.ts'
import { type CallSpan, defineService, method } from '../../../../src/service/index.ts'
import { ServiceError, z } from '../../../../src/service/sdk/index.ts'
import type { TraceRecorder } from '../../../../src/telemetry/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { ADMIN, call, TRACE } from '../../service/support/node.ts'
import { startTracedCluster } from './traced-cluster.ts'

const FAILED = { code: 'P2P_RPC_SERVICE_FAILED', message: 'It broke' }
const DENIED = { code: 'P2P_RPC_ACCESS_DENIED', message: 'It may not' }
const LISTED = { limit: 200 }

const from = (service: string) => ({ kind: 'node', nodeId: 'n0', role: 'worker', service }) as const

async function startRecorder() {
  const cluster = await startTracedCluster([[]])
  const recorder = cluster.recorders[0] as TraceRecorder
  const record = (method: string, more: Partial<CallSpan> = {}): CallSpan => {
    const span: CallSpan = {
      kind: 'call',
      service: method.split('/')[0] as string,
      method,
      traceId: newTraceId(systemRandom),
      spanId: newSpanId(systemRandom),
      parentSpanId: undefined,
      caller: ADMIN,
      startedMs: cluster.clock.nowMs(),
      durationMs: 1,
      error: undefined,
      ...more,
    }
    recorder.ended(span)
    return span
  }
  return { ...cluster, recorder, record }
}

test('a trace with 100,000 spans keeps its root and its failure, and says that it was cut', async () => {
  const { record, settle, readerOf, logs } = await startRecorder()
  const neighbour = record('blog-web/read')
  const spanId = newSpanId(systemRandom)
  const child = { traceId: TRACE, parentSpanId: spanId, caller: from('shop-orders') }

  for (let count = 0; count < 100_000; count++) record('shop-stock/count', child)
  record('shop-stock/count', { ...child, error: FAILED })
  record('shop-orders/place', { traceId: TRACE, spanId, error: FAILED, durationMs: 900 })
  await settle()

  assert.equal(logs.lines.length, 104)
  for (const hasMemory of [true, false]) {
    const { steps, cause = -1, notes } = await readerOf({ hasMemory }).get(TRACE)
    assert.deepEqual([steps.length, steps[0]?.name, steps[cause]?.name], [102, 'shop-orders/place', 'shop-stock/count'])
    assert.match(notes.join(), /size limit.*shop-stock\/count/)
  }
  assert.equal((await readerOf().get(neighbour.traceId)).steps.length, 1, "another project's spans stay in memory")
})

test('a flood of failures leaves room for a rare one, for a slow call and for another project', async () => {
  const { record, settle, readerOf, logs, clock } = await startRecorder()
  for (let count = 0; count < 5_000; count++) record('shop-stock/count', { error: FAILED })
  const rare = record('shop-stock/reserve', { error: FAILED })
  for (let count = 0; count < 5_000; count++) record(`shop-stock/m${count}`, { error: FAILED })
  const others = [record('shop-stock/count', { durationMs: 1_000 }), record('blog-web/read', { error: FAILED })]
  await settle()

  const kept = new Set((await readerOf().list(LISTED)).traces.map(({ trace_id: id }) => id))
  assert.deepEqual([kept.size, logs.lines.length], [122, 244])
  assert.ok([rare, ...others].every(({ traceId }) => kept.has(traceId)))

  clock.advance(60_000)
  const later = record('shop-stock/count', { error: FAILED })
  assert.equal((await readerOf().list(LISTED)).traces[0]?.trace_id, later.traceId)
})

test("a caller's failures use its own budget, and refused strangers leave no trace", async () => {
  const { record, settle, readerOf, logs, leader } = await startRecorder()
  record('shop-stock/count', { isSampled: true })
  record('shop-stock/count', { caller: { kind: 'anonymous' }, error: DENIED })
  record('shop-stock/count', { error: { code: 'P2P_RPC_RATE_LIMITED', message: '' } })
  await assert.rejects(call(leader, 'invented/method'))
  await settle()
  assert.deepEqual(logs.lines, [])

  record('shop-stock/count', { caller: from('blog-web'), error: DENIED })
  assert.deepEqual((await readerOf({ visible: ['shop-stock'] }).list(LISTED)).traces, [])
  assert.equal((await readerOf({ visible: ['blog-web'] }).list(LISTED)).traces.length, 1)

  for (let count = 0; count < 500; count++) record('shop-stock/count', { caller: from('blog-web'), error: FAILED })
  const own = record('shop-stock/count', { caller: from('shop-orders'), error: FAILED })
  assert.ok((await readerOf().list(LISTED)).traces.some(({ trace_id: id }) => id === own.traceId))
})

test("a project that knows another's trace ID can neither read nor displace its steps", async () => {
  const { record, settle, readerOf } = await startRecorder()
  const ids = { traceId: TRACE, spanId: newSpanId(systemRandom) }
  const forged = { traceId: TRACE, parentSpanId: ids.spanId, caller: from('blog-web'), error: FAILED }
  for (let count = 0; count < 3_000; count++) record(`blog-web/m${count}`, forged)
  await settle()
  record('shop-orders/place', { ...ids, error: FAILED })
  await settle()

  for (const hasMemory of [true, false]) {
    const servicesFor = async (service: string): Promise<string[]> => {
      const { steps } = await readerOf({ visible: [service], hasMemory }).get(TRACE)
      return [...new Set(steps.map((step) => step.service))]
    }
    assert.deepEqual(await servicesFor('shop-orders'), ['shop-orders'])
    assert.deepEqual(await servicesFor('blog-web'), ['blog-web'])

    const { steps, cause } = await readerOf({ hasMemory }).get(TRACE)
    assert.equal(steps[cause ?? -1]?.name, 'shop-orders/place', 'an admin is not misled')
  }
})

test('the later spans of a kept trace are stored for two minutes', async () => {
  const { record, settle, readerOf, clock } = await startRecorder()
  record('shop-orders/place', { traceId: TRACE, error: FAILED })
  for (const name of ['soon', 'late']) {
    clock.advance(70_000)
    record(`shop-stock/${name}`, { traceId: TRACE })
    await settle()
  }

  const { steps } = await readerOf({ hasMemory: false }).get(TRACE)
  assert.deepEqual(
    steps.map(({ name }) => name),
    ['shop-orders/place', 'shop-stock/soon'],
  )
})

test("only a coordinator may read or keep a node's spans", async () => {
  const { leader } = await startRecorder()
  const methods = { get_spans: { trace_id: TRACE }, get_flows: {}, keep_traces: { traces: [] } }
  for (const [name, params] of Object.entries(methods)) {
    for (const caller of [ADMIN, from('shop-web'), from('log_collector')])
      await assert.rejects(call(leader, `log_collector/${name}`, params, { caller }), { code: 'P2P_RPC_ACCESS_DENIED' })
  }
})

test('every ID comes back from memory as it went in', async () => {
  const { record, recorder } = await startRecorder()
  const hex = (length: number) => fc.stringMatching(new RegExp(`^[0-9a-f]{${length}}$`)).filter((id) => /[^0]/.test(id))

  fc.assert(
    fc.property(hex(32), hex(16), hex(16), (traceId, spanId, parentSpanId) => {
      record('shop-stock/count', { traceId, spanId, parentSpanId })
      const span = recorder.spansOf(traceId).at(-1)
      assert.deepEqual([span?.span_id, span?.parent_id], [spanId, parentSpanId])
    }),
  )
})

test('a stream that fails is kept with its error, and one that its reader leaves is not', async () => {
  const count = method({
    description: 'Counts',
    public: true,
    stream: true,
    params: z.object({ ending: z.string() }),
    item: z.int(),
    async *handler({ ending }) {
      yield 1
      if (ending === 'throw') throw new ServiceError('PLANNED', 'It was to fail')
      yield 1.5
    },
  })
  const service = defineService({ name: 'a', version: '1.0.0', description: 'Streams', methods: { count } })

  for (const [ending, expected] of Object.entries({ throw: /^It was to fail$/, invalid: /schema/, leave: /^$/ })) {
    const { leader, settle, readerOf } = await startTracedCluster([[service]])
    const items = ((await call(leader, 'a/count', { ending })) as AsyncIterable<unknown>)[Symbol.asyncIterator]()
    await items.next()
    if (ending === 'leave') await items.return?.()
    else await assert.rejects(items.next())
    await settle()

    const kept = (await readerOf().list(LISTED)).traces
    assert.match(kept.map(({ message }) => message).join(), expected)
  }
})

test('the list says what a method threw, which its caller was not told', async () => {
  const { record, settle, readerOf, logs, clock } = await startRecorder()
  const { traceId, method: name } = record('shop-stock/count', { error: FAILED })
  const error = { name: 'KeyError', message: '1', stack: ['at count (main.py:3)'] }
  const entry = { timeMs: clock.wallMs(), level: 'ERROR', logger: 'Service.shop-stock', message: 'Failed' } as const
  logs.add('n0', { ...entry, fields: { traceId, error: { ...error, message: 'handled' } } })
  logs.add('n0', { ...entry, fields: { traceId, method: name, error } })
  await settle()

  assert.equal((await readerOf().list(LISTED)).traces[0]?.message, 'KeyError: 1')
})

test('equal errors are listed once with their count, so they do not push out the others', async () => {
  const { record, settle, readerOf } = await startRecorder()
  const fail = (message: string) => record('shop-stock/count', { error: { ...FAILED, message } })
  fail('Order 1 was answered with 404')
  for (const order of ['7', '48213', 'a1b2']) fail(`Order ${order} was answered with 503`)
  await settle()

  const { traces, has_more: hasMore } = await readerOf().list({ limit: 2, group: 'true' })
  assert.deepEqual(traces.map(({ message, count }) => `${message?.slice(-3)}: ${count}`).sort(), ['404: 1', '503: 3'])
  assert.equal(hasMore, false)
  assert.equal((await readerOf().list({ limit: 2 })).has_more, true)
})
