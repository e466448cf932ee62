import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { jobsOf, slowTests } from '../scripts/slow-tests.ts'
import { type Job, printSummary, RETRIES_MAX, retryFailed, runJobs } from '../scripts/test-jobs.ts'
import { quickFiles, quickJobs, STATIC_CHECKS } from '../scripts/test-tiers.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

/** Records its start and its end in a file, and fails a given number of times. */
const SCRIPT = `
const fs = require('node:fs')
const [file, label, failures] = process.argv.slice(1)
fs.appendFileSync(file, label + ' starts\\n')
const attempt = fs.readFileSync(file, 'utf8').split('\\n').filter((line) => line === label + ' starts').length
console.log('output ' + attempt + ' of ' + label)
fs.appendFileSync(file, label + ' ends\\n')
process.exitCode = attempt > Number(failures) ? 0 : 1`

/** @param failures how often each job fails before it passes */
async function run(t: TestContext, failures: Record<string, number>, fields: Partial<Job> = {}) {
  const file = join(temporaryDirectory(t), 'events')
  writeFileSync(file, '')
  const log = t.mock.method(console, 'log', () => {})
  const jobs = Object.entries(failures).map(([label, count]) => ({
    label,
    args: ['-e', SCRIPT, file, label, `${count}`],
    mayRetry: true,
    ...fields,
  }))
  const attempts = await runJobs(jobs)
  log.mock.resetCalls()
  const results = await retryFailed(attempts.toSorted((a, b) => a.job.label.localeCompare(b.job.label)))
  printSummary(results)
  return {
    failed: results.filter(({ hasPassed }) => !hasPassed).map(({ job }) => job.label),
    retryEvents: readFileSync(file, 'utf8')
      .trim()
      .split('\n')
      .slice(2 * jobs.length),
    printed: log.mock.calls.map((call) => call.arguments.join(' ')).join('\n'),
  }
}

test('a process that passes alone is flaky, and its first failure is printed', async (t) => {
  const { failed, retryEvents, printed } = await run(t, { a: 1, b: 0, c: 1 })
  assert.deepEqual(failed, [])
  assert.deepEqual(retryEvents, ['a starts', 'a ends', 'c starts', 'c ends'])
  assert.match(printed, /output 1 of a/)
  assert.match(printed, /0 of 3 processes failed, 2 flaky\.\nFLAKY +[\d.]+ s {2}a\nFLAKY +[\d.]+ s {2}c$/)
})

test('a second failure fails the run and ends the retries', async (t) => {
  const { failed, retryEvents, printed } = await run(t, { a: 2, b: 1 })
  assert.deepEqual(failed, ['a', 'b'])
  assert.deepEqual(retryEvents, ['a starts', 'a ends'])
  assert.match(printed, /output 2 of a[^]*Not retried: b/)
})

test('the summary ends with the message of each failed test, without its stack', async (t) => {
  const script = `
    const { test } = require('node:test')
    test('long', () => assert.fail('first cause' + '\\ndetail'.repeat(200)))
    test('short', () => assert.fail('second cause'))`
  const args = ['--test-reporter=spec', '-e', script]
  const { printed } = await run(t, { a: 1 }, { args, env: {}, mayRetry: false })

  assert.match(printed, /FAIL .* a\n +✖ long .*\n.*first cause\n( +detail\n){18} +✖ short .*\n.*second cause$/)
})

test('the summary ends with the last output of a failed process that lists no tests', async (t) => {
  const { printed } = await run(t, { a: 2 })
  assert.match(printed, /0 flaky\.\nFAIL .* a\n +output 2 of a$/)
})

test('nothing is retried if too many processes failed', async (t) => {
  const failures = Object.fromEntries(Array.from({ length: RETRIES_MAX + 1 }, (_, index) => [`job${index}`, 1]))
  const { failed, retryEvents } = await run(t, failures)
  assert.deepEqual([failed.length, retryEvents], [RETRIES_MAX + 1, []])
})

test('the static checks, tests with real nodes and the unit tests of stored data are never retried', async (t) => {
  const { failed, retryEvents } = await run(t, { a: 1 }, { mayRetry: false })
  assert.deepEqual([failed, retryEvents], [['a'], []])

  const neverRetried =
    /scripts\/check|test\/e2e\/|test\/unit\/(backups|data|databases|deploy|machines|pushes|storage|upgrades)\//
  for (const { label, args, mayRetry } of [STATIC_CHECKS, ...quickJobs(quickFiles(), {})])
    assert.equal(mayRetry !== true, neverRetried.test(args.join()), label)

  // The repeats on the newest Node.js would download it.
  const slowJobs = slowTests().flatMap((each) => jobsOf({ ...each, platforms: [] }, {}, () => {}))
  assert.deepEqual(
    slowJobs.filter(({ mayRetry }) => mayRetry),
    [],
  )
})
