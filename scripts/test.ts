/*
 * The test runner: selects tests, installs the programs that they need, runs them and records their results. With CI=true, skipping a test is
 * an error. `npm test -- --help` lists its commands and options.
 */
import { delimiter, resolve } from 'node:path'
import { readSource, type Source } from './checkout.ts'
import { installedProgram, PROGRAM_VARIABLE } from './install-program.ts'
import { installMissing, MONGODB, PARTS } from './parts.ts'
import { printFlaky, printList, printNotStarted } from './print-tests.ts'
import { selectFiles, selectGenerated, type Selection, selectTests } from './select-tests.ts'
import { jobsOf, partsOf, type SlowTest, slowTests } from './slow-tests.ts'
import { DURATIONS_FILE, saveDurations } from './test-durations.ts'
import { explore, inputSettings } from './test-explore.ts'
import { type Job, type JobResult, neverRun, printSummary, retryFailed, runJobs } from './test-jobs.ts'
import { readOptions, type TestOptions } from './test-options.ts'
import { appendResult, flakyTests, readResults, resultsOn, type TestResult } from './test-results.ts'
import { TestRun, type TestRunNeeds } from './test-run.ts'
import { fileJob, quickFiles, quickJobs, STATIC_CHECKS } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')
const isCi = process.env['CI'] === 'true'

const EXPLORE_MINUTES = 10

/** What this machine cannot run. */
const skipped: string[] = []

/** @returns whether every test that ran has passed */
async function main(options: TestOptions): Promise<boolean> {
  if (options.tier === 'explore') {
    const files = selectGenerated(options.names)
    return explore(files, { minutes: options.minutes ?? EXPLORE_MINUTES, env: prepare(selectFiles(files).slow) })
  }

  if (options.report === 'flaky') {
    printFlaky(flakyTests(readResults()))
    return true
  }

  const source = readSource()
  const results = resultsOn(source, readResults())
  if (options.report === 'save-durations') return saveForRelease(results)

  const { quick, slow } = selectTests(options, results)
  if (options.list) {
    printList(quick, slow, results)
    return true
  }
  if (quick.length + slow.length === 0) {
    console.log('No test is left to run.')
    return true
  }
  return runTests({ quick, slow }, options, source)
}

function saveForRelease(results: ReadonlyMap<string, TestResult>): boolean {
  const tests = slowTests().map(({ id }) => id)
  const notPassed = saveDurations(tests, results)
  if (notPassed.length > 0) {
    console.error(
      `${notPassed.length} of ${tests.length} slow tests have not passed on this source, such as ${notPassed[0]}.`,
    )
    console.error('Run npm run test:full -- --resume first.')
    return false
  }

  console.log(`All ${tests.length} slow tests have passed on this source. Commit ${DURATIONS_FILE}.`)
  printFlaky(flakyTests(readResults()))
  return true
}

async function runTests(
  { quick, slow }: Selection,
  options: TestOptions,
  source: Source | undefined,
): Promise<boolean> {
  const env = prepare(slow)
  const needs = { elapsedSeconds: () => process.uptime(), record: createRecorder(source) }
  const run = new TestRun(needs, 60 * (options.minutes ?? Infinity))
  for (const test of slow) {
    const unavailable: string[] = []
    const jobs = jobsOf(test, env, (what) => unavailable.push(what))
    run.add(test, jobs, unavailable.length > 0)
    skipped.push(...unavailable)
  }
  if (isCi) reportSkipped()

  let results: readonly JobResult[]
  if (options.files.length > 0) {
    results = await runWithOutput([...quick.map((file) => fileJob(file, env)), ...run.slowJobs], run)
  } else {
    const attempts = await runJobs([...staticChecks(options), ...quickJobs(quick, env), ...run.slowJobs], run)
    results = await retryFailed(attempts, run)
    // A repeat alone leaves out the tests that run only with, or only without, a sandbox.
    if (options.tier !== 'platforms') skipped.push(...skippedTitles(results))
  }

  printNotStarted([...run.notStarted])
  if (slow.some(({ isPartial }) => isPartial))
    console.log('A pass is recorded only if a file runs together with its repeats, as in npm test -- FEATURE.')

  // The summary comes last, because CI shows only the end of its log.
  printSummary(results)
  return results.every(({ hasPassed }) => hasPassed)
}

function runWithOutput(jobs: readonly Job[], run: TestRun): Promise<JobResult[]> {
  for (const job of jobs) job.showOutput = jobs.length === 1 ? 'live' : 'at the end'
  return runJobs(jobs, run)
}

function staticChecks({ tier, names, shard }: TestOptions): Job[] {
  const isFirstShard = shard === undefined || shard.index === 0
  return tier === 'quick' && names.length === 0 && isFirstShard ? [STATIC_CHECKS] : []
}

function createRecorder(source: Source | undefined): TestRunNeeds['record'] {
  const settings = inputSettings()
  if (settings.length > 0) {
    console.log(`Not recording results, because of ${settings.join(' ')}.`)
    return () => {}
  }

  return (measurement, output) => {
    const date = new Date().toISOString()
    appendResult({ ...measurement, date, commit: source?.commit, sourceDigest: source?.digest }, output)
  }
}

/** Installs the programs that the tests need. @returns the environment of the tests */
function prepare(slow: readonly SlowTest[]): NodeJS.ProcessEnv {
  // A simulation that `npm test` runs with a few seeds needs nothing more for all of them.
  const quick = new Set(quickFiles())
  const isQuick = slow.every(({ file, platforms }) => quick.has(file) && platforms.length === 0)
  const needed = new Set(slow.flatMap(partsOf))
  const leftOut = installMissing(
    PARTS.filter((part) => (part.tier ? part.tier === 'quick' || needed.has(part.name) : !isQuick)),
  )
  skipped.push(...leftOut.map(({ usedBy, name }) => `${usedBy} (${name} is not available here)`))
  reportSkipped()

  return {
    ...process.env,
    PATH: [process.env['PATH'], MONGODB].join(delimiter),
    // Recompiling the sources in each process accounts for a third of a small test's run time.
    NODE_COMPILE_CACHE: resolve(root, 'node_modules/.cache/compiled'),
    // The summary is read from the reporter's output.
    FORCE_COLOR: undefined,
    // Tests may skip themselves only if their dependency is listed here as missing.
    P2P_TEST_LEFT_OUT: leftOut.map(({ name }) => name).join(','),
    // The few quick tests that need the package install it while the others run.
    ...(isQuick ? {} : { [PROGRAM_VARIABLE]: installedProgram() }),
  }
}

function skippedTitles(results: readonly JobResult[]): string[] {
  const byFile = Map.groupBy(results, ({ job }) => job.exclusiveKey ?? job.label)
  return [...byFile].flatMap(([file, ofFile]) => neverRun(ofFile).map((title) => `${title} (${file})`))
}

function reportSkipped(): void {
  for (const each of new Set(skipped)) console.error(`SKIPPED: ${each}`)
  if (!isCi || skipped.length === 0) return

  console.error('Skipping tests is not allowed in CI.')
  process.exit(1)
}

const hasPassed = await main(readOptions())
reportSkipped()
process.exitCode = hasPassed ? 0 : 1
