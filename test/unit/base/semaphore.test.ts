import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Semaphore } from '../../../src/base/async/semaphore.ts'

test('limits concurrency and starts waiting tasks in FIFO order', async () => {
  const semaphore = new Semaphore(2)
  const begun: number[] = []
  const ends = [0, 1, 2, 3].map(() => Promise.withResolvers<void>())
  const runs = ends.map(({ promise }, i) =>
    semaphore.run(() => {
      begun.push(i)
      return promise
    }),
  )
  assert.deepEqual(begun, [0, 1])
  ends[1]?.resolve()
  await runs[1]
  await new Promise(setImmediate)
  assert.deepEqual(begun, [0, 1, 2])
  for (const { resolve } of ends) resolve()
  await Promise.all(runs)
  assert.deepEqual(begun, [0, 1, 2, 3])
})

test('passes a free slot to another task if the next task is aborted', async () => {
  const semaphore = new Semaphore(1)
  const first = Promise.withResolvers<void>()
  const running = semaphore.run(() => first.promise)
  const impatient = new AbortController()
  const waiting = semaphore.run(async () => assert.fail('it was given up'), impatient.signal)
  first.resolve()
  impatient.abort(new Error('enough'))
  await running
  await assert.rejects(waiting, /enough/)
  let hasRun = false
  void semaphore.run(async () => void (hasRun = true))
  await new Promise(setImmediate)
  assert.ok(hasRun)
})

test('frees the slot when a task fails', async () => {
  const semaphore = new Semaphore(1)
  await assert.rejects(
    semaphore.run(() => Promise.reject(new Error('broken'))),
    /broken/,
  )
  assert.equal(await semaphore.run(async () => 7), 7)
})

test('rejects a task when the queue is full', async () => {
  const semaphore = new Semaphore(1, { waitingMax: 1, full: () => new Error('too busy') })
  const first = Promise.withResolvers<void>()
  const running = semaphore.run(() => first.promise)
  const waiting = semaphore.run(async () => 'second')
  await assert.rejects(
    semaphore.run(async () => 'third'),
    /too busy/,
  )
  first.resolve()
  await running
  assert.equal(await waiting, 'second')
})
