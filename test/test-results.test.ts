import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { appendFileSync, copyFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { readSource } from '../scripts/checkout.ts'
import type { SlowTest } from '../scripts/slow-tests.ts'
import { readDurations, saveDurations } from '../scripts/test-durations.ts'
import { type Job, retryFailed, runJobs } from '../scripts/test-jobs.ts'
import {
  appendResult,
  flakyTests,
  RESULTS_DIRECTORY,
  readResults,
  resultsOn,
  type TestResult,
} from '../scripts/test-results.ts'
import { type Measurement, TestRun } from '../scripts/test-run.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

function resultOf(name: string, outcome: TestResult['outcome'], sourceDigest: string | undefined, day = 1): TestResult {
  return { test: name, outcome, seconds: 5, date: new Date(day * 86_400_000).toISOString(), sourceDigest }
}

function createCheckout(t: TestContext) {
  const cwd = temporaryDirectory(t)
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com']
  const options = { cwd, env: { PATH: process.env['PATH'] }, stdio: 'pipe', encoding: 'utf8' } as const
  const git = (...args: string[]) => execFileSync('git', [...identity, ...args], options).trim()
  const change = (path: string) => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    appendFileSync(join(cwd, path), '\n')
  }
  const commit = () => {
    git('add', '--all')
    git('commit', '--allow-empty', '--message', 'change')
  }

  git('init')
  copyFileSync(new URL('../.gitignore', import.meta.url), join(cwd, '.gitignore'))
  change('src/pki/a.ts')
  commit()
  return { cwd, change, commit }
}

for (const { path, isTestedAgain } of [
  { path: `${RESULTS_DIRECTORY}/results.jsonl`, isTestedAgain: false },
  { path: 'src/pki/a.ts', isTestedAgain: true },
  { path: 'docs/new.md', isTestedAgain: true },
]) {
  test(`--resume treats a change of ${path} the same before and after its commit`, (t) => {
    const { cwd, change, commit } = createCheckout(t)
    const results = [resultOf('a', 'passed', readSource(cwd)?.digest)]

    change(path)
    const uncommitted = readSource(cwd)
    assert.equal(uncommitted?.commit.endsWith('-dirty'), isTestedAgain)
    commit()

    for (const source of [uncommitted, readSource(cwd)])
      assert.equal(resultsOn(source, results).has('a'), !isTestedAgain)
  })
}

test('without git, no result counts as current', (t) => {
  const source = readSource(temporaryDirectory(t))
  assert.equal(resultsOn(source, [resultOf('a', 'passed', undefined)]).size, 0)
})

test('the history keeps every attempt and the output of failures, and the newest attempt counts', (t) => {
  const directory = join(temporaryDirectory(t), 'results')
  appendResult(resultOf('test/a.test.ts', 'failed', 'same', 2), 'the cause', directory)
  appendResult(resultOf('test/a.test.ts', 'passed', 'same', 1), '', directory)

  const results = readResults(directory)
  assert.deepEqual(
    results.map(({ outcome }) => outcome),
    ['passed', 'failed'],
  )
  const newest = resultsOn({ commit: 'abc', digest: 'same' }, results).get('test/a.test.ts')
  assert.equal(readFileSync(join(directory, newest?.outputFile ?? ''), 'utf8'), 'the cause')

  appendFileSync(join(directory, 'results.jsonl'), '{"test":')
  assert.throws(() => readResults(directory), /results\.jsonl:3 is not a test result\. Delete that line/)
})

test('a test is flaky if it failed and passed on one source, but not if a change broke or fixed it', () => {
  const failure = resultOf('flaky', 'failed', 'old')
  const results = [
    failure,
    resultOf('flaky', 'passed', 'old'),
    resultOf('flaky', 'passed', 'new'),
    resultOf('fixed', 'failed', 'old'),
    resultOf('fixed', 'passed', 'new'),
    resultOf('unknown source', 'failed', undefined),
    resultOf('unknown source', 'passed', undefined),
  ]
  assert.deepEqual(flakyTests(results), [{ test: 'flaky', runs: 3, failures: [failure] }])
})

test('the durations are saved only once every test has passed', (t) => {
  const path = join(temporaryDirectory(t), 'durations.json')
  const attempts = [resultOf('a', 'passed', 'same'), resultOf('b', 'skipped', 'same'), resultOf('c', 'passed', 'other')]
  const results = resultsOn({ commit: 'abc', digest: 'same' }, attempts)

  assert.deepEqual(saveDurations(['a', 'b', 'c'], results, path), ['b', 'c'])
  assert.equal(existsSync(path), false)

  assert.deepEqual(saveDurations(['a'], results, path), [])
  assert.deepEqual(readDurations(path), new Map([['a', 5]]))
})

/** Returns a run whose tests have one real process for each script. Its clock is at 100 s. */
function createRun(t: TestContext, endSeconds = Infinity) {
  t.mock.method(console, 'log', () => {})
  const clock = { seconds: 100 }
  const recorded: Record<string, string[]> = {}
  const record = ({ test: name, outcome }: Measurement) => {
    recorded[name] = [...(recorded[name] ?? []), outcome]
  }
  const run = new TestRun({ elapsedSeconds: () => clock.seconds, record }, endSeconds)
  const add = (id: string, scripts: string[], fields: Partial<SlowTest> = {}) => {
    const jobs = scripts.map((script): Job => ({ label: id, args: ['-e', `;${script}`], exclusiveKey: id }))
    run.add({ id, feature: 'pki', file: id, seconds: 10, isMeasured: true, platforms: [], ...fields }, jobs, false)
  }
  return { run, add, clock, recorded }
}

test('a slow test is recorded when all its processes have ended, and a quick one after each attempt', async (t) => {
  const { run, add, recorded } = createRun(t)
  add('repeated', ['', ''])
  add('failing once', ['process.exitCode = 1', ''])
  add('skipping', ['console.log("﹣ needs restic (0.1ms) # SKIP")'])
  add('partial', [''], { isPartial: true })
  add('failing part', ['process.exitCode = 1'], { isPartial: true })

  const marker = JSON.stringify(join(temporaryDirectory(t), 'marker'))
  const script = `if (!fs.existsSync(${marker})) process.exitCode = 1; fs.writeFileSync(${marker}, '')`
  const quick: Job = { label: 'flaky', args: ['-e', script], mayRetry: true }

  await retryFailed(await runJobs([quick, ...run.slowJobs], run), run)
  assert.deepEqual(recorded, {
    repeated: ['passed'],
    'failing once': ['failed'],
    skipping: ['skipped'],
    'failing part': ['failed'],
    'flaky (quick)': ['failed', 'passed'],
  })
})

test('--minutes starts no test that would end too late, but finishes the repeats of a test', async (t) => {
  const { run, add, clock, recorded } = createRun(t, 120)
  add('long', ['', ''], { seconds: 21 })
  add('short', ['', ''])

  const attempts = runJobs(run.slowJobs, run)
  clock.seconds = 119
  await attempts
  assert.deepEqual(recorded, { short: ['passed'] })
  assert.deepEqual(
    [...run.notStarted].map(({ id }) => id),
    ['long'],
  )
})
