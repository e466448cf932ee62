import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CallCounter } from '../../../../src/runtime/drivers/call-counter.ts'
import { turn } from '../../service/support/node.ts'

async function allOf(stream: AsyncIterable<unknown>): Promise<unknown[]> {
  const items: unknown[] = []
  for await (const item of stream) items.push(item)
  return items
}

/** Counts a call that settles with this promise. */
function track(counter: CallCounter, work: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const reply = counter.begin({ resolve, reject })
    work.then(
      (value) => reply.resolve(value),
      (error: unknown) => reply.reject(error),
    )
  })
}

test('counts calls until they succeed or fail', async () => {
  const counter = new CallCounter()
  const good = Promise.withResolvers<number>()
  const bad = Promise.withResolvers<number>()
  const tracked = [track(counter, good.promise), track(counter, bad.promise)]
  let isIdle = false
  const idle = counter.idle().then(() => (isIdle = true))
  good.resolve(1)
  assert.equal(await tracked[0], 1)
  assert.deepEqual([counter.count, isIdle], [1, false])
  bad.reject(new Error('no'))
  await assert.rejects(tracked[1] as Promise<unknown>, /no/)
  await idle
  assert.equal(counter.count, 0)
})

test('counts a stream until it is read, cancelled or fails', async () => {
  const items = async function* (failure?: Error) {
    yield 1
    if (failure) throw failure
    yield 2
  }
  const streamed = async (counter: CallCounter, source: AsyncIterable<unknown>) =>
    (await track(counter, Promise.resolve(source))) as AsyncIterable<unknown>
  const counter = new CallCounter()
  const whole = await streamed(counter, items())
  assert.equal(counter.count, 1)
  assert.deepEqual(await allOf(whole), [1, 2])
  assert.equal(counter.count, 0)
  for await (const _ of await streamed(counter, items())) break
  await turn()
  assert.equal(counter.count, 0)
  await assert.rejects(allOf(await streamed(counter, items(new Error('torn')))), /torn/)
  assert.equal(counter.count, 0)
  await counter.idle()
})

test('follows the calls that are running now, and not later ones', async () => {
  const counter = new CallCounter()
  const early = Promise.withResolvers<number>()
  void track(counter, early.promise)
  const running = counter.running()
  void track(counter, new Promise(() => {}))

  early.resolve(1)
  await Promise.all(running.map(({ ended }) => ended))
  assert.deepEqual([running.map(({ count }) => count), counter.unanswered], [[0], 1])
})

test('ends a stream that is waiting for its next item', async () => {
  const counter = new CallCounter()
  let isClosed = false
  const items = { next: () => new Promise(() => {}), return: async () => ({ done: (isClosed = true) }) }
  const stream = await track(counter, Promise.resolve({ [Symbol.asyncIterator]: () => items }))
  const read = allOf(stream as AsyncIterable<unknown>)
  assert.deepEqual([counter.count, counter.unanswered], [1, 0])

  counter.endStreams(new Error('stopping'))
  await assert.rejects(read, /stopping/)
  assert.deepEqual([counter.count, isClosed], [0, true])
})
