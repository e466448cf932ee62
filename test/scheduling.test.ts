import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { CONCURRENCY, CONCURRENCY_MAX, runJobs } from '../scripts/test-jobs.ts'

/** Starts jobs that run until the test finishes them. Each is labelled with its index. */
function start(t: TestContext, exclusiveKeys: (string | undefined)[]) {
  t.mock.method(console, 'log', () => {})
  const running = new Map<string, () => void>()
  const cpu = { reportIdle: () => {}, isWatched: true }
  const jobs = exclusiveKeys.map((exclusiveKey, index) => ({ label: `${index}`, args: [], exclusiveKey }))
  const results = runJobs(
    jobs,
    {},
    {
      runJob: (job) =>
        new Promise((resolve) =>
          running.set(job.label, () => resolve({ job, hasPassed: true, seconds: 0, output: '' })),
        ),
      watchIdleCpu(onIdle) {
        cpu.reportIdle = onIdle
        return () => (cpu.isWatched = false)
      },
    },
  )
  const finish = (label: string): Promise<void> => {
    running.get(label)?.()
    running.delete(label)
    return settle()
  }
  return { running, cpu, results, finish }
}

test('additional jobs start one at a time, and only while the CPU is idle', async (t) => {
  const { running, cpu, results, finish } = start(t, Array.from({ length: 10 }))
  for (let count = CONCURRENCY; count <= CONCURRENCY_MAX; count++) {
    assert.equal(running.size, count)
    cpu.reportIdle()
  }
  await finish('0')
  assert.equal(running.size, CONCURRENCY_MAX - 1)
  for (const label of running.keys()) await finish(label)
  assert.deepEqual([(await results).length, cpu.isWatched], [10, false])
})

test('repeats of a file run in turn, and do not hold up other jobs', async (t) => {
  const { running, cpu, finish } = start(t, ['a', 'a', 'a', 'b'])
  cpu.reportIdle()
  assert.deepEqual([...running.keys()], ['0', '3'])
  await finish('0')
  assert.deepEqual([...running.keys()], ['3', '1'])
})
