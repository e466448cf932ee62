import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { RunningTask } from '../../../../src/backups/agent/running-task.ts'
import type { TaskEvent } from '../../../../src/backups/contract/backup-task.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

function start({ isResumable }: { isResumable: boolean }) {
  const clock = new ManualClock()
  const { promise, resolve } = Promise.withResolvers<TaskEvent>()
  const state = { isCancelled: false, isExpired: false }
  const task = new RunningTask(
    clock,
    () => ({ phase: 'storing', bytes: 7 }),
    (signal) => {
      signal.addEventListener('abort', () => (state.isCancelled = true))
      return promise
    },
  )
  if (isResumable) task.allowResume(() => (state.isExpired = true))
  /** @returns a function that ends the stream */
  const follow = async (): Promise<() => void> => {
    const gone = new AbortController()
    assert.deepEqual((await task.follow(gone.signal).next()).value, { phase: 'storing', bytes: 7 })
    return () => gone.abort()
  }
  return { clock, task, state, follow, finish: resolve }
}

test('a task that cannot be resumed is cancelled when its stream ends', async () => {
  const { state, follow } = start({ isResumable: false })
  ;(await follow())()
  assert.equal(state.isCancelled, true)
})

test('a resumable task is cancelled only after 90 s without any stream', async () => {
  const { clock, state, follow } = start({ isResumable: true })
  ;(await follow())()
  clock.advance(80_000)
  const endStale = await follow()
  const endCurrent = await follow()
  endStale()
  clock.advance(200_000)
  endCurrent()
  clock.advance(89_999)
  assert.deepEqual(state, { isCancelled: false, isExpired: false })
  clock.advance(1)
  assert.deepEqual(state, { isCancelled: true, isExpired: true })
})

test('a result that the leader has missed is sent again', async () => {
  const { task, follow, finish } = start({ isResumable: true })
  ;(await follow())()
  finish({ result: { notes: ['done'] } })
  await task.outcome
  for (let i = 0; i < 2; i++)
    assert.deepEqual(await Readable.from(task.follow(new AbortController().signal)).toArray(), [
      { result: { notes: ['done'] } },
    ])
})

test('another task does not wait for one that nobody follows, but does not interrupt one that is followed', async () => {
  const { task, state, follow } = start({ isResumable: true })
  const end = await follow()
  task.forbidResume()
  assert.deepEqual(state, { isCancelled: false, isExpired: true })
  end()
  assert.equal(state.isCancelled, true)
})
