/*
 * npm test: installs the external programs that the tests need, reports any tests that must be skipped, then runs the static checks and all
 * tests. With CI=true, skipping is an error. Pass test files as arguments to run only those.
 * npm run test:platforms (--platforms): repeats the tests that depend on their environment: in a sandbox, on Podman, and on other Node.js versions and builds.
 * It also runs a Windows worker under Wine and an arm64 worker under QEMU.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, globSync } from 'node:fs'
import { delimiter, resolve } from 'node:path'
import { installedProgram, PROGRAM_VARIABLE } from './install-program.ts'
import { installNewestNodes } from './newest-nodes.ts'
import { ENGINES, installMissing, LINKED_NODE, MONGODB, OLDEST_NODE, PARTS, SANDBOX } from './parts.ts'

const root = resolve(import.meta.dirname, '..')
const isCi = process.env['CI'] === 'true'

const isPlatforms = process.argv.includes('--platforms')

const missing = PARTS.filter((part) => (isPlatforms || !part.isForPlatforms) && !part.isThere())
if (missing.length > 0) {
  console.error(`Installing test dependencies: ${missing.map((part) => part.name).join(', ')}`)
  installMissing(missing)
}
const leftOut = missing.filter((part) => !part.isThere())
function reportSkipped(): void {
  for (const part of leftOut) console.error(`SKIPPED: ${part.usedBy} (${part.name} is not available here)`)
}
reportSkipped()
if (isCi && leftOut.some((part) => part.condaPackage === undefined)) {
  console.error('Skipping tests is not allowed in CI.')
  process.exit(1)
}

/** Tests that start or sandbox services, or use `node:sqlite` or V8 flags. These features differ between Node.js versions. */
const ON_OLDEST_NODE = [
  'test/e2e/{deploy,logs,package,service-*,sites,transport-peers}.test.ts',
  'test/unit/transport/keep-reading.test.ts',
  'test/unit/platform/{file-lock,while-loading}.test.ts',
  'test/unit/telemetry/{logs/log-store,timeline/event-store}.test.ts',
]

/** The README's walkthroughs with the installed package, and the permission model, which changes in minor releases. */
const ON_NEWEST_NODES = ['test/e2e/{deploy,install-machine,package,service-process,sites}.test.ts']

/** Tests that copy Node.js to other machines or hide the machine's files from it. */
const ON_LINKED_NODE = ['test/e2e/{install-machine,service-process,service-exec}.test.ts']

/** Tests that run programs as other users with their own files and permissions, which works differently under bubblewrap. */
const IN_SANDBOX = [
  'test/e2e/{programs,sandbox-markers,service-exec,service-permissions,service-process}.test.ts',
  'test/unit/cli/sandbox-check.test.ts',
]

/** Tests of the container driver, which `npm test` runs on Docker. */
const ON_PODMAN = ['test/e2e/containers.test.ts']

/** Workers for other platforms, in a cluster with a native coordinator. They install their emulators themselves. */
const UNDER_EMULATION = ['test/platforms/windows.ts', 'test/platforms/arm64.ts']

function run(label: string, args: string[], env: NodeJS.ProcessEnv = process.env, node = process.execPath): void {
  console.error(`\n== ${label}`)
  const result = spawnSync(node, args, { cwd: root, stdio: 'inherit', env })
  if (result.status !== 0) {
    reportSkipped()
    process.exit(result.status ?? 1)
  }
}

const chosen = process.argv.slice(2).filter((word) => word !== '--platforms')
if (isPlatforms && chosen.length > 0) {
  console.error('npm run test:platforms takes no arguments. To run selected files, use npm test -- FILE.')
  process.exit(2)
}
const newestNodes = isPlatforms ? installNewestNodes() : []
if (isPlatforms && newestNodes.length === 0) {
  console.error('SKIPPED: tests on the newest Node.js releases (download failed)')
  if (isCi) process.exit(1)
}
if (!isPlatforms && chosen.length === 0) run('types, lint, format', ['scripts/check.ts'])

const files = chosen.length > 0 ? chosen : globSync('test/**/*.test.ts', { cwd: root }).sort()
// Tests may skip themselves only if their dependency is listed here as missing.
const env = {
  ...process.env,
  PATH: [process.env['PATH'], MONGODB].join(delimiter),
  // Recompiling the sources in each process accounts for a third of a small test's run time.
  NODE_COMPILE_CACHE: resolve(root, 'node_modules/.cache/compiled'),
  P2P_TEST_LEFT_OUT: leftOut.map((part) => part.name).join(','),
  [PROGRAM_VARIABLE]: installedProgram(),
}
// The timeout identifies a hanging test while leaving enough time on a busy machine. Three files run at once because many tests wait, for
// example for failure detection or gateway shutdown. With two files, two cores are idle 40 % of the time.
const flags = ['--conditions=source', '--test', '--test-concurrency=3', `--test-timeout=${20 * 60_000}`]
if (!isPlatforms) run('tests', [...flags, ...files], env)
const sandboxed = { ...env, PATH: [env.PATH, SANDBOX].join(delimiter) }
const repeats = [
  ['tests in a sandbox', SANDBOX, IN_SANDBOX, sandboxed, process.execPath],
  ['container tests on Podman', ENGINES, ON_PODMAN, { ...env, P2P_TEST_ENGINE: 'podman' }, process.execPath],
  ['tests on the oldest supported Node.js', OLDEST_NODE, ON_OLDEST_NODE, env, OLDEST_NODE],
  ...newestNodes.map(({ version, path }) => [`tests on Node.js ${version}`, path, ON_NEWEST_NODES, env, path] as const),
  ['tests on a Node.js that needs shared libraries', LINKED_NODE, ON_LINKED_NODE, sandboxed, LINKED_NODE],
] as const
for (const [label, needed, patterns, environment, node] of isPlatforms ? repeats : []) {
  if (!existsSync(needed)) continue
  run(label, [...flags, ...globSync(patterns, { cwd: root }).sort()], environment, node)
}
if (isPlatforms) {
  const canEmulate = process.platform === 'linux' && process.arch === 'x64' && process.getuid?.() === 0
  if (canEmulate) run('tests under Wine and QEMU', [...flags, ...UNDER_EMULATION], env)
  else console.error('SKIPPED: Windows and arm64 workers (emulating them needs root on Debian for x64)')
}
reportSkipped()
