import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RpcError } from '../../../../src/base/errors.ts'
import { errorText, toJsonValue } from '../../../../src/rpc/jsonrpc/index.ts'
import { badValue, FEW_RUNS, withBadPart } from '../../../support/bad-parts.ts'
import { fc } from '../../../support/fast-check.ts'

test('omits cycles, functions and unreadable values, and converts a bigint to a string', () => {
  const response: Record<string, unknown> = { status: 502, id: 5n, retry: () => 1, list: [1n, Symbol('x'), 'y'] }
  response.request = { response, path: '/a' }
  Object.defineProperty(response, 'body', { enumerable: true, get: () => assert.fail('read twice') })
  const told = { status: 502, id: '5', list: ['1', null, 'y'], request: { path: '/a' } }
  assert.deepEqual(toJsonValue(response, 1_000), told)
})

test('truncates a long field and keeps the short fields intact', () => {
  const told = toJsonValue({ page: 'x'.repeat(1_000_000), ids: Array.from({ length: 50_000 }, () => 7), id: 3 }, 9_000)
  const { page, ids, id } = told as { page: string; ids: number[]; id: number }
  assert.deepEqual([page.length < 3_001, page.endsWith('…'), ids.length < 400, id], [true, true, true, 3])
})

test('an error response fits the size limit and keeps the other details, whatever the details contain', () => {
  const details = { reason: 'DECLINED', order: { id: 7, lines: ['a', 'b'] }, bank: 'x' }
  fc.assert(
    fc.property(withBadPart(details, badValue), ({ path, message }) => {
      const text = errorText('2.0', 1, new RpcError('P2P_RPC_SERVICE_FAILED', 'The bank said no', message))
      assert.ok(Buffer.byteLength(text) < 8 * 1024 * 1024)
      const { error } = JSON.parse(text) as { error: { message: string; data: { details: typeof details } } }
      assert.equal(error.message, 'The bank said no')
      const told = error.data.details
      if (path[0] !== 'reason') assert.equal(told.reason, 'DECLINED')
      if (path[0] !== 'bank') assert.equal(told.bank, 'x')
      if (path[0] !== 'order') assert.deepEqual(told.order, details.order)
      else if (path[1] === 'lines') assert.equal(told.order.id, 7)
    }),
    FEW_RUNS,
  )
})
