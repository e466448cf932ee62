import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { CallHeader } from '../../../src/rpc/call-header.ts'
import {
  bytesItemHeader,
  cancelMessage,
  confirmMessage,
  creditMessage,
  jsonItemMessage,
  type RpcMessage,
  parseRpcMessage,
  requestMessage,
  resultMessage,
  streamMessage,
} from '../../../src/rpc/rpc-message.ts'
import { RawJson } from '../../../src/rpc/raw-json.ts'
import { fc } from '../../support/fast-check.ts'
import { contextFields, name } from './context-fields.ts'

const id = fc.integer({ min: 0, max: 2 ** 48 - 1 })
const context: fc.Arbitrary<CallHeader> = fc.record(
  { timeoutMs: fc.integer({ min: 1, max: 86_400_000 }), ...contextFields },
  { requiredKeys: ['timeoutMs', 'traceId'] },
)

/** Strips undefined fields, so that they compare equal to absent ones. */
function plain(message: RpcMessage): unknown {
  const raw = (_key: string, value: unknown): unknown => (value instanceof RawJson ? { raw: value.text } : value)
  return JSON.parse(JSON.stringify(message, raw))
}

describe('a message', () => {
  test('round-trips a request without touching its parameters', () => {
    fc.assert(
      fc.property(id, fc.string(), fc.option(fc.json()), context, (number, method, params, given) => {
        const message = requestMessage(number, method, params ?? undefined, given.timeoutMs, given)
        assert.deepEqual(
          plain(parseRpcMessage(message)),
          plain({
            kind: 'request',
            id: number,
            method,
            params: params === null ? undefined : new RawJson(params),
            context: given,
          }),
        )
      }),
    )
  })

  test('parses a request identically however its header is formatted', () => {
    fc.assert(
      fc.property(id, name, fc.json(), context, (number, method, params, given) => {
        const written = requestMessage(number, `svc/${method}`, params, given.timeoutMs, given).toString()
        const feed = written.indexOf('\n')
        const { context: inner, ...outer } = JSON.parse(written.slice(0, feed)) as Record<string, object>
        // A different field order avoids the fast path.
        const header = JSON.stringify({ context: inner, ...outer })
        const other = `${header}\n${params}`
        assert.deepEqual(plain(parseRpcMessage(Buffer.from(other))), plain(parseRpcMessage(Buffer.from(written))))
      }),
    )
  })

  test('round-trips for every other kind', () => {
    fc.assert(
      fc.property(id, fc.json(), fc.uint8Array(), fc.nat(2 ** 32 - 1), (number, json, bytes, count) => {
        const read = (message: Buffer): RpcMessage => parseRpcMessage(message)
        assert.deepEqual(read(resultMessage(number, json)), { kind: 'result', id: number, result: new RawJson(json) })
        assert.deepEqual(read(cancelMessage(number)), { kind: 'cancel', id: number })
        assert.deepEqual(read(streamMessage(number)), { kind: 'stream', id: number })
        assert.deepEqual(read(creditMessage(number, count)), { kind: 'credit', id: number, bytes: count })
        assert.deepEqual(read(confirmMessage(count)), { kind: 'confirm', bytes: count })
        const item = read(Buffer.concat([bytesItemHeader(number), bytes]))
        assert.ok(item.kind === 'item' && item.item.content instanceof Uint8Array)
        assert.deepEqual([item.id, [...item.item.content], item.item.cost], [number, [...bytes], bytes.length + 64])
        const text = read(jsonItemMessage(number, json, Buffer.byteLength(json)))
        assert.ok(text.kind === 'item' && text.item.content instanceof RawJson)
        assert.deepEqual(
          [text.id, text.item.content.text, text.item.cost],
          [number, json, Buffer.byteLength(json) + 64],
        )
      }),
    )
  })

  test('may be a plain JSON-RPC object from another implementation', () => {
    const request = {
      jsonrpc: '2.0',
      id: 3,
      method: 'a/b',
      params: [1],
      context: { timeout_ms: 5, trace_id: '0'.repeat(32) },
    }
    const read = (value: object): RpcMessage =>
      parseRpcMessage(Buffer.from(JSON.stringify(value, null, 1).replaceAll('\n', ' ')))
    const message = read(request)
    assert.ok(message.kind === 'request')
    assert.equal(message.params?.text, '[1]')
    assert.deepEqual(read({ jsonrpc: '2.0', result: { a: 1 }, id: 3 }), {
      kind: 'result',
      id: 3,
      result: new RawJson('{"a":1}'),
    })
  })

  test('with arbitrary bytes is parsed without throwing', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
        assert.ok(parseRpcMessage(bytes).kind)
      }),
      { numRuns: 2_000 },
    )
  })

  test('with changed, truncated or duplicated bytes is parsed without throwing and never has an invalid ID', () => {
    const good = [
      requestMessage(17, 'library/lend', '{"id":7}', 29_871, {
        traceId: '0123456789abcdef0123456789abcdef',
        spanId: '0123456789abcdef',
        service: 'front_desk',
        caller: { kind: 'node', nodeId: 'n1', role: 'worker' },
      }),
      resultMessage(17, '{"a":1}'),
      Buffer.from('{"jsonrpc":"2.0","error":{"code":1,"message":"x","data":{"code":"P2P_RPC_INTERNAL"}},"id":17}'),
      cancelMessage(17),
      Buffer.concat([bytesItemHeader(17), Buffer.from('abc')]),
      creditMessage(17, 4),
    ]
    const change = fc.record({ at: fc.nat(400), to: fc.nat(255), cut: fc.boolean(), twice: fc.boolean() })
    fc.assert(
      fc.property(fc.constantFrom(...good), fc.array(change, { minLength: 1, maxLength: 6 }), (from, changes) => {
        let bytes = Buffer.from(from)
        for (const { at, to, cut, twice } of changes) {
          const place = at % (bytes.length + 1)
          if (cut) bytes = bytes.subarray(0, place)
          else if (twice) bytes = Buffer.concat([bytes.subarray(0, place), bytes])
          else if (place < bytes.length) bytes[place] = to
        }
        const message = parseRpcMessage(bytes)
        if ('id' in message) assert.ok(Number.isSafeInteger(message.id) && message.id >= 0)
        if (message.kind === 'request')
          assert.ok(message.context.timeoutMs > 0 && message.context.traceId.length === 32)
      }),
      { numRuns: 3_000 },
    )
  })
})
