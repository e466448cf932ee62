import assert from 'node:assert/strict'
import { test } from 'node:test'
import { flushSoon, gather } from '../../../src/base/async/flush-queue.ts'

test('runs flushes, including nested ones, after the outermost gather', () => {
  const done: string[] = []
  gather((last) => {
    gather(flushSoon, () => {
      flushSoon(() => done.push('frame'))
      done.push('batch')
    })
    done.push(last)
  }, 'work')
  assert.deepEqual(done, ['work', 'batch', 'frame'])
})

test('runs a flush in a microtask outside gather', async () => {
  let count = 0
  flushSoon(() => count++)
  assert.equal(count, 0)
  await Promise.resolve()
  assert.equal(count, 1)
})

test('runs the remaining flushes if the work or a flush throws', async () => {
  let count = 0
  const fail = (): void => assert.fail('a bug')
  const work = (): void => {
    flushSoon(fail)
    flushSoon(() => count++)
    fail()
  }
  assert.throws(() => gather(work, undefined), /a bug/)
  await Promise.resolve()
  gather(flushSoon, () => count++)
  assert.equal(count, 2)
})
