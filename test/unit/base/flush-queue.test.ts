import assert from 'node:assert/strict'
import { test } from 'node:test'
import { flushSoon, gather } from '../../../src/base/flush-queue.ts'

test('flushes run when the outermost work has ended, also those that a flush asks for', () => {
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

test('outside of such work a flush runs in a microtask', async () => {
  let count = 0
  flushSoon(() => count++)
  assert.equal(count, 0)
  await Promise.resolve()
  assert.equal(count, 1)
})

test('neither work nor a flush that throws loses the flushes of others', async () => {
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
