import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeOf } from '../../../../src/base/errors.ts'
import { defineService, method } from '../../../../src/service/index.ts'
import { ServiceError } from '../../../../src/service/sdk/index.ts'
import { parseClientMessage } from '../../../../src/api/dashboard/client-message.ts'
import { badPart, badValue, FEW_RUNS, withBadPart } from '../../../support/bad-parts.ts'
import { MemoryNetwork } from '../support/memory-peers.ts'
import { ADMIN, call, introduce, startNode, TRACE } from '../support/node.ts'
import { fc } from '../../../support/fast-check.ts'

/** Starts two nodes. The service on the second throws, returns or yields `given`. */
async function startPair() {
  const given: { value?: unknown } = {}
  const PUBLIC = { description: 'x', public: true } as const
  const odd = defineService({
    name: 'odd',
    version: '1.0.0',
    description: 'Does what the test says',
    methods: {
      fine: method({ ...PUBLIC, handler: () => 'fine' }),
      answer: method({ ...PUBLIC, handler: () => given.value }),
      fail: method({ ...PUBLIC, handler: () => Promise.reject(given.value) }),
      refuse: method({
        ...PUBLIC,
        handler() {
          throw new ServiceError('DECLINED', 'The bank said no', given.value as Record<string, unknown>)
        },
      }),
      stream: method({
        ...PUBLIC,
        stream: true,
        async *handler() {
          yield 'first'
          yield given.value
        },
      }),
    },
  })
  const network = new MemoryNetwork()
  const near = await startNode({ nodeId: 'n1', network })
  const far = await startNode({ nodeId: 'n2', network, services: [odd] })
  introduce(near, far)
  return { given, near }
}

async function readAll(items: unknown): Promise<unknown[]> {
  const read: unknown[] = []
  for await (const item of items as AsyncIterable<unknown>) read.push(item)
  return read
}

test('responds to a call and the next one, whatever the method throws, returns or yields', async () => {
  const { given, near } = await startPair()
  await fc.assert(
    fc.asyncProperty(badValue, async (bad) => {
      given.value = bad()
      await call(near, 'odd/answer').catch((error: unknown) => assert.ok(codeOf(error)))
      await assert.rejects(call(near, 'odd/fail'), { code: 'P2P_RPC_SERVICE_FAILED' })
      await assert.rejects(call(near, 'odd/refuse'), { code: 'P2P_RPC_SERVICE_FAILED', message: 'The bank said no' })
      await readAll(await call(near, 'odd/stream')).catch((error: unknown) => assert.ok(codeOf(error)))
      assert.equal(await call(near, 'odd/fine'), 'fine')
    }),
    FEW_RUNS,
  )
})

test('responds with valid JSON-RPC to any request body, and keeps serving other calls', async () => {
  const { near } = await startPair()
  const body = { jsonrpc: '2.0', method: 'odd/fine', id: 1, params: { a: 1, b: ['x'] } }
  const send = async (message: unknown): Promise<string> => {
    const context = {
      caller: ADMIN,
      traceId: TRACE,
      signal: new AbortController().signal,
      deadlineMs: near.clock.nowMs() + 10_000,
    }
    return (await near.manager.handleRpc(Buffer.from(JSON.stringify(message)), context)).body ?? ''
  }
  await fc.assert(
    fc.asyncProperty(withBadPart(body), async ({ message }) => {
      const text = await send(message)
      if (text !== '') assert.equal(JSON.parse(text).jsonrpc ?? '2.0', '2.0')
      assert.equal(JSON.parse(await send(body)).result, 'fine')
    }),
    FEW_RUNS,
  )
})

test('parses any WebSocket input as a message or rejects it', () => {
  const logs = { level: 'ERROR', search: 'disk' }
  const message = { type: 'subscribe', nodes: ['w1'], logs, resume: '7', alerts: true, events: { kind: 'health' } }
  assert.equal(parseClientMessage(JSON.stringify(message))?.type, 'subscribe')
  fc.assert(
    fc.property(withBadPart(message, badPart), ({ message: sent }) => {
      const read = parseClientMessage(JSON.stringify(sent))
      assert.ok(read === undefined || read.type === 'subscribe')
    }),
    FEW_RUNS,
  )
})
