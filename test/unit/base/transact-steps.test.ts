import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { StoreWrite } from '../../../src/base/store/control-store.ts'
import { type TransactionStep, transactSteps } from '../../../src/base/store/transact-steps.ts'
import { killedAfter } from '../killed-after.ts'
import { MemoryStore } from '../../support/memory-store.ts'

const putOf = (key: string, bytes = 1): StoreWrite => ({ type: 'put', key, value: new Uint8Array(bytes) })
const puts = (count: number, callbacks: string[] = [], bytes?: number): TransactionStep[] =>
  Array.from({ length: count }, (_, i) => `k/${String(i).padStart(5, '0')}`).map((key) => ({
    operations: [putOf(key, bytes)],
    onDurable: () => callbacks.push(key),
  }))

test('commits a few steps together, and the last operation on each key wins', async () => {
  const store = new MemoryStore()
  const steps = [
    { operations: [putOf('mark')] },
    ...puts(126),
    { operations: [{ type: 'delete', key: 'mark' } as const] },
  ]
  assert.deepEqual(await transactSteps(store, steps), { succeeded: true, revision: 1 })
  assert.equal(store.keys('').length, 126)
})

test('a crash between commits keeps and reports the earlier steps, and the call can be repeated', async () => {
  const store = new MemoryStore()
  const callbacks: string[] = []
  await assert.rejects(transactSteps(killedAfter(2, store), puts(1_000, callbacks)), /killed/)
  assert.equal(callbacks.length, 256)
  assert.deepEqual(store.keys(''), callbacks)
  await transactSteps(store, puts(1_000))
  assert.equal(store.keys('').length, 1_000)
})

test('never splits the operations of one step', async () => {
  const store = new MemoryStore()
  const together = Array.from({ length: 100 }, (_, i) => putOf(`together/${i}`))
  await assert.rejects(transactSteps(killedAfter(1, store), [...puts(50), { operations: together }]))
  assert.deepEqual([store.keys('k/').length, store.keys('together/').length], [50, 0])
})

test('splits transactions by size as well', async () => {
  const store = new MemoryStore()
  await transactSteps(store, puts(10, [], 900_000))
  assert.equal(store.revision, 10)
})

test('skips the remaining steps once a compare fails', async () => {
  const store = new MemoryStore()
  await store.transact({ operations: [putOf('holder')] })
  const steps = puts(300)
  const meddling: TransactionStep = {
    operations: [],
    onDurable: () => void store.transact({ operations: [{ type: 'delete', key: 'holder' }] }),
  }
  const result = await transactSteps(store, [meddling, ...steps], [{ key: 'holder', revision: 1 }])
  assert.equal(result.succeeded, false)
  assert.equal(store.keys('k/').length, 127)
})
