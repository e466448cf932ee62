import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SerialQueue } from '../../../src/base/async/serial-queue.ts'

test('starts each task after the previous one settles, even if it failed', async () => {
  const turns = new SerialQueue()
  const order: string[] = []
  const gate = Promise.withResolvers<void>()
  const first = turns.run(async () => {
    order.push('first')
    await gate.promise
    throw new Error('broken')
  })
  const second = turns.run(async () => order.push('second'))
  await new Promise(setImmediate)
  assert.deepEqual(order, ['first'])
  gate.resolve()
  await assert.rejects(first, /broken/)
  assert.equal(await second, 2)
  await turns.settled
  assert.deepEqual(order, ['first', 'second'])
})

test("passes a failure to the task's caller, and the queue still settles", async () => {
  const turns = new SerialQueue()
  const failed = assert.rejects(
    turns.run(() => Promise.reject(new Error('broken'))),
    /broken/,
  )
  await turns.settled
  await failed
})
