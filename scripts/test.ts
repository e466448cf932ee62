/*
 * Installs the external programs that some tests need, and runs them. With CI=true, skipping a test is an error.
 *   npm test                  static checks, unit and simulation tests, and one end-to-end test
 *   npm test -- FEATURE…      the tests of these features, from every tier
 *   npm test -- FILE…         these files, from any tier
 *   npm run test:full [-- all]                the slow tests that scripts/choose-tests.ts chooses, or all of them
 *   npm run test:faults [-- all | NAME…]      only fault scenarios; by default, the chosen ones
 *   npm run test:platforms                    only the repeats on other platforms, and workers under Wine and QEMU
 *   npm run test:explore [-- --minutes N] [PATH…]    the generated tests with fresh seeds; by default, all of them for 10 minutes
 * --list prints the tests instead of running them. --record stores how long the slow tests took, as their new estimates.
 */
import { spawnSync } from 'node:child_process'
import { delimiter, relative, resolve, sep } from 'node:path'
import { parseArgs } from 'node:util'
import { FEATURES, featureOf } from './features.ts'
import { installedProgram, PROGRAM_VARIABLE } from './install-program.ts'
import { installMissing, MONGODB, PARTS } from './parts.ts'
import { chooseAndExplain, printEstimates } from './print-choice.ts'
import { jobsOf, partsOf, recordDurations, secondsOf, type SlowTest, slowTests } from './slow-tests.ts'
import { explore, generatedFiles } from './test-explore.ts'
import { CONCURRENCY, neverRun, printSummary, retryFailed, runJobs } from './test-jobs.ts'
import { UNDER_EMULATION } from './test-platforms.ts'
import { filesOf, guardsData, quickFiles, quickJobs, STATIC_CHECKS, TEST_FLAGS, withSandbox } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')
const isCi = process.env['CI'] === 'true'

function fail(message: string, code: number): never {
  console.error(message)
  process.exit(code)
}

/** Returns the generated tests among these files and directories, or all of them. */
function selectGenerated(paths: readonly string[]): string[] {
  const all = generatedFiles()
  const isIn = (file: string, path: string): boolean =>
    (resolve(root, file) + sep).startsWith(resolve(root, path) + sep)
  for (const path of paths) {
    if (!all.some((file) => isIn(file, path)))
      fail(`No generated test in ${path}. A generated test imports test/support/seed.ts or fast-check.ts.`, 2)
  }
  return all.filter((file) => paths.length === 0 || paths.some((path) => isIn(file, path)))
}

function selectScenarios(names: readonly string[]): SlowTest[] {
  const all = slowTests().filter(({ scenario }) => scenario)
  if (names.includes('all')) return all
  const available = all.map(({ id }) => id).join(', ')
  return names.map(
    (name) => all.find(({ id }) => id === name) ?? fail(`Unknown scenario "${name}". Available: all, ${available}`, 2),
  )
}

/** Returns the quick files and the slow tests that the command asks for. */
function select(): { quick: string[]; slow: SlowTest[] } {
  if (tier === 'quick' && names.length === 0) return { quick: quickFiles(), slow: [] }
  if (tier === 'quick') {
    const slow = slowTests().filter(({ feature }) => names.includes(feature))
    const isSlow = (file: string): boolean => slow.some((test) => test.file === file && !test.isOnlyRepeated)
    const quick = quickFiles().filter((file) => names.includes(featureOf(file) ?? '') && !isSlow(file))
    if (quick.length + slow.length === 0) fail(`No test is in test/*/${names.join(' or ')}.`, 2)
    return { quick, slow }
  }
  if (tier === 'platforms') {
    const repeated = slowTests().filter(({ platforms }) => platforms.length > 0)
    const emulated = slowTests().filter(({ file }) => UNDER_EMULATION.includes(file))
    return { quick: [], slow: [...repeated.map((test) => ({ ...test, isOnlyRepeated: true })), ...emulated] }
  }
  if (names.length > 0) return { quick: [], slow: tier === 'full' ? slowTests() : selectScenarios(names) }
  return { quick: [], slow: chooseAndExplain(slowTests(), ({ scenario }) => tier === 'full' || scenario !== undefined) }
}

/** What this machine cannot run. */
const skipped: string[] = []

/** @returns the environment of the tests */
function prepare(slow: readonly SlowTest[], isQuick: boolean): NodeJS.ProcessEnv {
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

function reportSkipped(): void {
  for (const each of new Set(skipped)) console.error(`SKIPPED: ${each}`)
  if (isCi && skipped.length > 0) fail('Skipping tests is not allowed in CI.', 1)
}

function prepareFiles(files: readonly string[]): NodeJS.ProcessEnv {
  const quick = quickFiles()
  const slow = slowTests().filter(({ file }) => files.includes(file))
  return prepare(
    slow.map((test) => ({ ...test, platforms: [] })),
    files.every((file) => quick.includes(file)),
  )
}

/** Shows the tests' output as they run, and retries nothing. */
function runFiles(patterns: readonly string[]): boolean {
  const files = filesOf(patterns).map((file) => relative(root, resolve(root, file)).replaceAll('\\', '/'))
  const env = prepareFiles(files)
  const statuses = [...Map.groupBy(files, guardsData)].map(([isData, group]) => {
    const args = [...TEST_FLAGS, '--test', `--test-concurrency=${CONCURRENCY}`, ...group]
    return spawnSync(process.execPath, args, { cwd: root, stdio: 'inherit', env: isData ? withSandbox(env) : env })
      .status
  })
  return statuses.every((status) => status === 0)
}

async function runSelected(): Promise<boolean> {
  const { quick, slow } = select()
  // The longest jobs start first, so that no core is idle at the end.
  slow.sort((a, b) => secondsOf(b) - secondsOf(a))
  if (values.list) {
    printEstimates(quick, slow)
    return true
  }
  const env = prepare(slow, slow.length === 0)
  const slowJobs = new Map(slow.map((test) => [test, jobsOf(test, env, (what) => skipped.push(what))]))
  if (isCi) reportSkipped()
  const checks = tier === 'quick' && names.length === 0 ? [STATIC_CHECKS] : []
  const results = await retryFailed(
    await runJobs([...checks, ...[...slowJobs.values()].flat(), ...quickJobs(quick, env)]),
  )
  printSummary(results)
  // A repeat alone leaves out the tests that run only with, or only without, a sandbox.
  if (tier !== 'platforms') {
    const byFile = Map.groupBy(results, ({ job }) => job.exclusiveKey ?? job.label)
    skipped.push(...[...byFile].flatMap(([file, ofFile]) => neverRun(ofFile).map((title) => `${title} (${file})`)))
  }
  if (values.record && skipped.length > 0) console.error('Recorded no durations, because tests were skipped.')
  else if (values.record) recordDurations(slowJobs, results)
  return results.every(({ hasPassed }) => hasPassed)
}

const { values, positionals: names } = parseArgs({
  options: {
    tier: { type: 'string', default: 'quick' },
    list: { type: 'boolean' },
    record: { type: 'boolean' },
    minutes: { type: 'string' },
  },
  allowPositionals: true,
})
const { tier } = values
if (!['quick', 'full', 'platforms', 'faults', 'explore'].includes(tier)) fail(`Unknown tier "${tier}".`, 2)
if (names.length > 0 && (tier === 'platforms' || (tier === 'full' && names.join() !== 'all')))
  fail(`npm run test:${tier} takes no features or files. Use npm test -- FEATURE, or npm test -- FILE.`, 2)
const paths = tier === 'quick' ? names.filter((name) => !FEATURES.includes(name)) : []
for (const path of paths) {
  if (!filesOf([path]).some((file) => /\.[cm]?[jt]s$/.test(file)))
    fail(`"${path}" is neither a feature nor a test file. The features are: ${FEATURES.join(', ')}`, 2)
}
if (paths.length > 0 && paths.length < names.length) fail('Features and files cannot be mixed. Run them separately.', 2)
if ((values.list || values.record) && (paths.length > 0 || tier === 'explore'))
  fail('--list and --record do not apply to single files or to npm run test:explore.', 2)
if (values.record && (tier === 'platforms' || (tier === 'quick' && names.length === 0)))
  fail('--record applies only to npm run test:full, test:faults and npm test -- FEATURE.', 2)
if (values.minutes !== undefined && tier !== 'explore') fail('--minutes applies only to npm run test:explore.', 2)
const minutes = Number(values.minutes ?? 10)
if (!Number.isFinite(minutes) || minutes <= 0)
  fail(`Invalid --minutes "${values.minutes}": expected a positive number.`, 2)
if (tier === 'explore' && process.env['P2P_TEST_SEED'] !== undefined)
  fail('npm run test:explore chooses its own seeds. Unset P2P_TEST_SEED, or use npm test -- FILE.', 2)

let hasPassed: boolean
if (tier === 'explore') {
  const files = selectGenerated(names)
  hasPassed = await explore(files, { minutes, env: prepareFiles(files) })
} else hasPassed = paths.length > 0 ? runFiles(paths) : await runSelected()
reportSkipped()
process.exitCode = hasPassed ? 0 : 1
