/*
 * Installs the external programs that a tier of tests needs, and runs it. With CI=true, skipping a test is an error.
 *   npm test                  static checks, unit and simulation tests, and one end-to-end test
 *   npm test -- FILE…         those files, from any tier
 *   npm run test:full [-- all | --sample N]    everything else; by default, the data tests and the current sample of the slow files, platforms and fault scenarios
 *   npm run test:platforms    repeats some tests in a sandbox, on other container engines and on other Node.js versions, and runs workers under Wine and QEMU
 *   npm run test:faults [-- all | NAME… | --sample N]    only fault scenarios; by default, the current sample
 *   npm run test:explore [-- --minutes N] [PATH…]           the generated tests with fresh seeds; by default, all of them for 10 minutes
 * With --list, test:full, test:platforms and test:faults print their jobs and estimated durations, and install and run no tests.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { delimiter, relative, resolve, sep } from 'node:path'
import { parseArgs } from 'node:util'
import { NEEDS } from '../bench/support/needs.ts'
import { chooseScenarios, needsOf, type Scenario, SCENARIOS } from './fault-scenarios.ts'
import { installedProgram, PROGRAM_VARIABLE } from './install-program.ts'
import { installNewestNodes } from './newest-nodes.ts'
import { ENGINES, installMissing, LINKED_NODE, MONGODB, OLDEST_NODE, PARTS } from './parts.ts'
import { inSample, sampleNumber, skippedSample } from './sample.ts'
import { explore, generatedFiles } from './test-explore.ts'
import { CONCURRENCY, type Job, neverRun, printEstimates, printSummary, retryFailed, runJobs } from './test-jobs.ts'
import {
  fileJobs,
  filesOf,
  fullFiles,
  guardsData,
  longestFirst,
  quickFiles,
  quickJobs,
  scenarioJobs,
  TEST_FLAGS,
  withSandbox,
} from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')
const isCi = process.env['CI'] === 'true'

/** Tests that start or sandbox services, or use `node:sqlite` or V8 flags. These features differ between Node.js versions. */
const ON_OLDEST_NODE = [
  'test/e2e/*/{deploy,logs,package,service-*,sites,transport-peers}.test.ts',
  'test/unit/transport/keep-reading.test.ts',
  'test/unit/platform/{file-lock,while-loading}.test.ts',
  'test/unit/telemetry/{logs/log-store,timeline/event-store}.test.ts',
]

/** The README's walkthroughs with the installed package, and the permission model, which changes in minor releases. */
const ON_NEWEST_NODES = ['test/e2e/*/{deploy,install-machine,package,service-process,sites}.test.ts']

/** Tests that copy Node.js to other machines or hide the machine's files from it. */
const ON_LINKED_NODE = ['test/e2e/*/{install-machine,service-process,service-exec}.test.ts']

/** Tests that run programs as other users with their own files and permissions, which works differently under bubblewrap. */
const IN_SANDBOX = [
  'test/e2e/*/{builds,programs,sandbox-markers,service-exec,service-permissions,service-process}.test.ts',
  'test/unit/machines/sandbox-check.test.ts',
  'test/unit/service/processes/process-group.test.ts',
]

/** Tests of the container driver, which otherwise run on a current Docker. */
const ON_OTHER_ENGINES = ['test/e2e/service/containers.test.ts', 'test/e2e/service/container-options.test.ts']

/** Workers for other platforms, in a cluster with a native coordinator. They install their emulators themselves. */
const UNDER_EMULATION = ['test/platforms/windows.ts', 'test/platforms/arm64.ts']

function fail(message: string, code: number): never {
  console.error(message)
  process.exit(code)
}

/** @param sample chooses the scenarios if there are no names */
function selectScenarios(names: string[], sample: number | undefined): readonly Scenario[] {
  if (names.includes('all')) return SCENARIOS
  if (sample === undefined) {
    const available = SCENARIOS.map(({ name }) => name).join(', ')
    return names.map(
      (name) =>
        SCENARIOS.find((one) => one.name === name) ??
        fail(`Unknown scenario "${name}". Available: all, ${available}`, 2),
    )
  }
  const chosen = chooseScenarios(sample)
  console.log(`${chosen.length} of ${SCENARIOS.length} fault scenarios: ${chosen.map(({ name }) => name).join(', ')}`)
  console.log(`To repeat this choice: npm run test:${tier} -- --sample ${sample}`)
  return chosen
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

function repeat(where: string, patterns: readonly string[], env: NodeJS.ProcessEnv, node = process.execPath): Job[] {
  return fileJobs(filesOf(patterns), env).map((job) => ({ ...job, label: `${job.label} ${where}`, node }))
}

function onNewestNodes(env: NodeJS.ProcessEnv): Job[] {
  const nodes = installNewestNodes()
  if (nodes.length === 0) {
    console.error('SKIPPED: tests on the newest Node.js releases (download failed)')
    if (isCi) process.exit(1)
  }
  return nodes.flatMap(({ version, path }) => repeat(`on Node.js ${version}`, ON_NEWEST_NODES, env, path))
}

function underEmulation(env: NodeJS.ProcessEnv): Job[] {
  if (process.platform === 'linux' && process.arch === 'x64' && process.getuid?.() === 0)
    return fileJobs(UNDER_EMULATION, env)
  console.error('SKIPPED: Windows and arm64 workers (emulating them needs root on Debian for x64)')
  return []
}

interface Platform {
  label: string
  estimatedSeconds?: number
  jobs(env: NodeJS.ProcessEnv): Job[]
}

function onEngine(label: string, engine: string): Platform {
  return {
    label,
    jobs: (env) => (existsSync(ENGINES) ? repeat(label, ON_OTHER_ENGINES, { ...env, P2P_TEST_ENGINE: engine }) : []),
  }
}

function onNode(label: string, node: string, patterns: string[], adapt = (env: NodeJS.ProcessEnv) => env): Platform {
  return { label, jobs: (env) => (existsSync(node) ? repeat(label, patterns, adapt(env), node) : []) }
}

/** @param sample keeps only its shard. The sandbox is always included, because some tests run nowhere else. */
function selectPlatforms(sample: number | undefined): Platform[] {
  const sandbox: Platform = {
    label: 'in a sandbox',
    jobs: (env) =>
      leftOut.some(({ name }) => name === 'bubblewrap') ? [] : repeat(sandbox.label, IN_SANDBOX, withSandbox(env)),
  }
  const sampled = [
    { shard: 1, estimatedSeconds: 100, ...onEngine('on Podman', 'podman') },
    { shard: 4, estimatedSeconds: 135, ...onEngine('on Docker 20.10', 'docker-20') },
    { shard: 6, estimatedSeconds: 300, ...onNode('on the oldest supported Node.js', OLDEST_NODE, ON_OLDEST_NODE) },
    { shard: 3, estimatedSeconds: 190, label: 'on the newest Node.js releases', jobs: onNewestNodes },
    {
      shard: 5,
      estimatedSeconds: 90,
      ...onNode('on a Node.js that needs shared libraries', LINKED_NODE, ON_LINKED_NODE, withSandbox),
    },
    { shard: 2, estimatedSeconds: 250, label: 'with Windows and arm64 workers', jobs: underEmulation },
  ]
  return [sandbox, ...(sample === undefined ? sampled : inSample(sampled, sample))]
}

const { values, positionals } = parseArgs({
  options: {
    tier: { type: 'string', default: 'quick' },
    sample: { type: 'string' },
    list: { type: 'boolean' },
    minutes: { type: 'string' },
  },
  allowPositionals: true,
})
const { tier } = values
if (!['quick', 'full', 'platforms', 'faults', 'explore'].includes(tier)) fail(`Unknown tier "${tier}".`, 2)
if (positionals.length > 0 && (tier === 'platforms' || (tier === 'full' && positionals.join() !== 'all')))
  fail(`npm run test:${tier} takes no files. To run selected files, use npm test -- FILE.`, 2)
const hasScenarios = tier === 'full' || tier === 'faults'
const isSampled = hasScenarios && positionals.length === 0
if (values.sample !== undefined && !isSampled)
  fail('--sample chooses a sample of tests. Use it with npm run test:full or test:faults, and without names.', 2)
if (values.list && (tier === 'quick' || tier === 'explore'))
  fail('--list applies only to npm run test:full, test:platforms and test:faults.', 2)
if (values.minutes !== undefined && tier !== 'explore') fail('--minutes applies only to npm run test:explore.', 2)
const minutes = Number(values.minutes ?? 10)
if (!Number.isFinite(minutes) || minutes <= 0)
  fail(`Invalid --minutes "${values.minutes}": expected a positive number.`, 2)
if (tier === 'explore' && process.env['P2P_TEST_SEED'] !== undefined)
  fail('npm run test:explore chooses its own seeds. Unset P2P_TEST_SEED, or use npm test -- FILE.', 2)

const files = tier === 'explore' ? selectGenerated(positionals) : positionals
const sample = isSampled ? sampleNumber(values.sample) : undefined
if (isSampled && sample === undefined)
  fail(
    `Invalid ${values.sample === undefined ? 'number in .ci/sample' : `--sample "${values.sample}"`}: expected a positive integer.`,
    2,
  )
const skippedNumber = sample !== undefined && values.sample === undefined ? skippedSample(sample) : undefined
if (skippedNumber !== undefined)
  fail(`.ci/sample is ${sample}, which skips the tests of sample ${skippedNumber}. Set it to ${skippedNumber}.`, 2)
const scenarios = hasScenarios ? selectScenarios(positionals, sample) : []
const hasPlatforms = tier === 'full' || tier === 'platforms'
const platforms = hasPlatforms ? selectPlatforms(sample) : []
const slowJobs = (env: NodeJS.ProcessEnv): Job[] =>
  longestFirst([...scenarioJobs(scenarios, env), ...fileJobs(tier === 'full' ? fullFiles(sample) : [], env)])
if (values.list) {
  printEstimates([...slowJobs({}), ...platforms.map((each) => ({ ...each, label: `platform tests ${each.label}` }))])
  // Exiting discards the lines that a slow reader has not taken yet.
  await new Promise((flushed) => process.stdout.write('', flushed))
  process.exit(0)
}

const quick = quickFiles()
const isQuick = (tier === 'quick' || tier === 'explore') && files.every((file) => quick.includes(file))
const named = SCENARIOS.filter((each) => files.some((file) => resolve(root, file) === resolve(root, each.file)))
const needed = [...scenarios, ...named].flatMap(({ name }) => needsOf(name))
if (tier === 'full' || files.some((file) => file.includes('bench-starts'))) needed.push(...Object.values(NEEDS).flat())
const leftOut = installMissing(
  PARTS.filter((part) => {
    if (part.tier === 'scenarios') return needed.includes(part.name)
    return isQuick ? part.tier === 'quick' : hasPlatforms || part.tier !== 'platforms'
  }),
)
function reportLeftOut(): void {
  for (const part of leftOut) console.error(`SKIPPED: ${part.usedBy} (${part.name} is not available here)`)
}
reportLeftOut()
if (isCi && leftOut.some((part) => part.condaPackage === undefined)) fail('Skipping tests is not allowed in CI.', 1)

// Tests may skip themselves only if their dependency is listed here as missing.
const env = {
  ...process.env,
  PATH: [process.env['PATH'], MONGODB].join(delimiter),
  // Recompiling the sources in each process accounts for a third of a small test's run time.
  NODE_COMPILE_CACHE: resolve(root, 'node_modules/.cache/compiled'),
  // The summary is read from the reporter's output.
  FORCE_COLOR: undefined,
  P2P_TEST_LEFT_OUT: leftOut.map((part) => part.name).join(','),
  [PROGRAM_VARIABLE]: installedProgram(),
}

if (tier === 'explore') {
  const hasPassed = await explore(files, { minutes, env })
  reportLeftOut()
  process.exit(hasPassed ? 0 : 1)
}

if (tier === 'quick' && positionals.length > 0) {
  const groups = Map.groupBy(positionals, (file) => guardsData(relative(root, resolve(root, file))))
  const statuses = [...groups].map(([isData, group]) => {
    const args = [...TEST_FLAGS, '--test', `--test-concurrency=${CONCURRENCY}`, ...group]
    return spawnSync(process.execPath, args, { cwd: root, stdio: 'inherit', env: isData ? withSandbox(env) : env })
      .status
  })
  reportLeftOut()
  process.exit(statuses.every((status) => status === 0) ? 0 : 1)
}

const jobs =
  tier === 'quick'
    ? quickJobs(env)
    : longestFirst([...platforms.flatMap((platform) => platform.jobs(env)), ...slowJobs(env)])
const results = await retryFailed(await runJobs(jobs))
printSummary(results)
reportLeftOut()
// The platform tests alone leave out what runs only without a sandbox.
const skipped = tier === 'platforms' ? [] : neverRun(results)
for (const title of skipped) console.error(`SKIPPED: ${title}`)
if (isCi && leftOut.length === 0 && skipped.length > 0) fail('Skipping tests is not allowed in CI.', 1)
process.exitCode = results.every(({ hasPassed }) => hasPassed) ? 0 : 1
