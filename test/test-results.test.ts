import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { featuresChangedSince, readSource, RESULTS_FILE } from '../scripts/checkout.ts'
import { type Measurement, SlowRun, type TimeLimits } from '../scripts/slow-run.ts'
import type { SlowTest } from '../scripts/slow-tests.ts'
import { type Job, retryFailed, runJobs } from '../scripts/test-jobs.ts'
import { hasPassedOn, readResults, type TestResult, whyStale, writeResult } from '../scripts/test-results.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const PKI_TEST = { feature: 'pki', file: 'test/e2e/pki/a.test.ts' }
const PASSED: TestResult = { test: 'a', outcome: 'passed', seconds: 5, retries: 0, date: '2027-01-02T00:00:00.000Z' }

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
    git('commit', '--message', 'change')
    return git('rev-parse', 'HEAD')
  }

  git('init')
  for (const path of ['src/pki/a.ts', 'src/gateway/a.ts', PKI_TEST.file, RESULTS_FILE]) change(path)
  return { cwd, git, change, commit, first: commit() }
}

for (const { path, isResumed, isStale } of [
  { path: RESULTS_FILE, isResumed: false, isStale: false },
  { path: 'src/gateway/a.ts', isResumed: true, isStale: false },
  { path: 'test/unit/pki/other.test.ts', isResumed: true, isStale: false },
  { path: 'src/pki/a.ts', isResumed: true, isStale: true },
  { path: 'src/pki/new.ts', isResumed: true, isStale: true },
  { path: PKI_TEST.file, isResumed: true, isStale: true },
]) {
  test(`--resume and --stale treat a change of ${path} the same before and after its commit`, (t) => {
    const { cwd, change, commit } = createCheckout(t)
    const tested = readSource(cwd)
    const result = { ...PASSED, sourceDigest: tested?.digest, featureDigest: tested?.featureDigest(PKI_TEST) }

    change(path)
    const uncommitted = readSource(cwd)
    assert.equal(uncommitted?.commit.endsWith('-dirty'), isResumed)
    commit()

    for (const source of [uncommitted, readSource(cwd)]) {
      assert.equal(!hasPassedOn(source, result), isResumed)
      assert.equal(whyStale(result, source?.featureDigest(PKI_TEST)) !== undefined, isStale)
    }
  })
}

test('without git, no result counts as current', (t) => {
  const source = readSource(temporaryDirectory(t))
  assert.equal(hasPassedOn(source, PASSED), false)
  assert.ok(whyStale(PASSED, source?.featureDigest(PKI_TEST)))
})

test('a failed, skipped or retried test is stale although nothing has changed', () => {
  const current = { ...PASSED, commit: 'abc', featureDigest: 'same' }
  assert.equal(whyStale({ ...current, outcome: 'failed' }, 'same'), 'failed on abc, 2027-01-02')
  assert.equal(whyStale({ ...current, outcome: 'skipped' }, 'same'), 'skipped on abc, 2027-01-02')
  assert.equal(whyStale({ ...current, retries: 1 }, 'same'), 'passed on abc, 2027-01-02, but only after a retry')
})

test('the changed features include deleted files, and are unknown in a shallow clone', (t) => {
  const { cwd, git, change, commit, first } = createCheckout(t)
  rmSync(join(cwd, 'src/gateway/a.ts'))
  change('test/e2e/api/a.test.ts')
  change('docs/a.md')
  commit()
  assert.deepEqual(featuresChangedSince(first, cwd), new Set(['api', 'gateway']))

  git('clone', '--no-local', '--depth=1', '.', 'shallow')
  assert.equal(featuresChangedSince(first, join(cwd, 'shallow')), undefined)
})

test('the record keeps the latest result of each existing test, also after a merge', (t) => {
  const path = join(temporaryDirectory(t), 'results.jsonl')
  const later = { ...PASSED, outcome: 'failed', date: '2027-01-03T00:00:00.000Z' }
  const merged = [PASSED, later, PASSED, { ...PASSED, test: 'deleted' }]
  writeFileSync(path, merged.map((result) => JSON.stringify(result)).join('\r\n'))

  const added = { ...PASSED, test: 'b' }
  writeResult(added, ['b', 'a', 'never run'], path)
  assert.equal(readFileSync(path, 'utf8'), `${JSON.stringify(later)}\n${JSON.stringify(added)}\n`)

  appendFileSync(path, '<<<<<<< HEAD\n')
  assert.throws(() => readResults(path), /test-results\.jsonl:3 is not a test result\. Delete that line/)
})

/** Returns a run whose tests have one real process for each script. Its clock stands at 100 s. */
function createRun(t: TestContext, limits: Partial<TimeLimits> = {}) {
  t.mock.method(console, 'log', () => {})
  const clock = { seconds: 100 }
  const recorded: Record<string, string[]> = {}
  const record = ({ id }: SlowTest, { outcome, retries }: Measurement) => {
    recorded[id] = [...(recorded[id] ?? []), `${outcome}, ${retries} retries`]
  }
  const run = new SlowRun(
    { elapsedSeconds: () => clock.seconds, record },
    { endSeconds: Infinity, coreOnlySeconds: Infinity, ...limits },
  )
  const add = (id: string, scripts: string[], fields: Partial<SlowTest> = {}) => {
    const jobs = scripts.map((script): Job => ({ label: id, args: ['-e', `;${script}`], exclusiveKey: id }))
    run.add({ id, ...PKI_TEST, isCore: false, isData: false, seconds: 10, platforms: [], ...fields }, jobs, false)
  }
  const notStarted = () => [...run.notStarted].map(({ id }) => id)
  return { run, add, clock, recorded, notStarted }
}

test('a test is recorded when all its processes have ended, and again after a retry', async (t) => {
  const { run, add, recorded } = createRun(t)
  const marker = JSON.stringify(join(temporaryDirectory(t), 'marker'))
  add('repeated', ['', ''])
  add('flaky', ['', `if (!fs.existsSync(${marker})) process.exitCode = 1; fs.writeFileSync(${marker}, '')`])
  add('skipping', ['console.log("﹣ needs restic (0.1ms) # SKIP")'])
  add('partial', [''], { isPartial: true })

  await retryFailed(await runJobs(run.jobs, run), run)
  assert.deepEqual(recorded, {
    repeated: ['passed, 0 retries'],
    flaky: ['failed, 0 retries', 'passed, 1 retries'],
    skipping: ['skipped, 0 retries'],
  })
})

test('--minutes starts no test and no retry that would end too late, but finishes the repeats of a test', async (t) => {
  const { run, add, clock, recorded, notStarted } = createRun(t, { endSeconds: 120 })
  add('long', ['', ''], { seconds: 21, isCore: true })
  add('short', ['', 'process.exitCode = 1'])

  const attempts = runJobs(run.jobs, run)
  clock.seconds = 119
  await retryFailed(await attempts, run)
  assert.deepEqual(recorded, { short: ['failed, 0 retries'] })
  assert.deepEqual(notStarted(), ['long'])
})

test('after the time of --core-only-after, only the core starts', async (t) => {
  const { run, add, recorded, notStarted } = createRun(t, { coreOnlySeconds: 100 })
  add('other', [''])
  add('core', [''], { isCore: true })

  await runJobs(run.jobs, run)
  assert.deepEqual(recorded, { core: ['passed, 0 retries'] })
  assert.deepEqual(notStarted(), ['other'])
})
