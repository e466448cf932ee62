import { existsSync, globSync, realpathSync } from 'node:fs'
import { delimiter, join, relative, resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { CliError, messageOf, usageError } from '../../../base/errors.ts'
import { isWithin } from '../../../base/system/is-within.ts'
import { hasPythonService } from '../../../builds/detect/detect-service.ts'
import { type Child, startChild } from '../../../platform/os/index.ts'
import { pythonDirectory } from '../../../platform/release-files.ts'
import { checkDeployable } from '../../../project-file/develop/check-deployable.ts'
import { LOCAL_ENVIRONMENT } from '../../../project-file/develop/local-file.ts'
import { findLocalProject, type LocalProject } from '../../../project-file/project/local-project.ts'
import { requireFolder } from '../../../project-file/service/service-folder.ts'
import { linkPackage } from '../../develop/link-package.ts'
import { withTestDatabases } from '../../test/test-databases.ts'
import { RESET_HOOK } from '../../test/test-listeners.ts'
import { refreshTypes } from '../../typescript/types-file.ts'
import type { CliContext } from '../../../client/context.ts'
import { withInterruption } from '../../../client/interruption.ts'
import { type ActionWrapper, type FlagsOf, inspectOption } from '../../../client/options.ts'

/** Exit code used when the test runner is killed by a signal. */
const KILLED_BY_SIGNAL = 1

const INSPECT_PORT = 9_229

const PACKAGES_ADVICE = `Tests do not install requirements.txt. If a module is missing, run this in the service's folder:
  python3 -m venv .venv && .venv/bin/pip install -r requirements.txt
`

/**
 * The default test file patterns of Node.js, extended to TypeScript files. Early versions of the test runner do not find TypeScript tests by
 * themselves.
 */
const TEST_FILES = ['*.test', '*-test', '*_test', 'test-*', 'test', 'test/**/*'].map((name) => `**/${name}.?(c|m)[jt]s`)

type Flags = FlagsOf<typeof testCommand>
type Variables = Readonly<Record<string, string>>

export function register(command: Command, wrap: ActionWrapper): void {
  testCommand(command).action(wrap(test))
}

const testCommand = (command: Command) =>
  command
    .argument('[directory]')
    .option('-w, --watch', 'rerun the tests on every save, until Ctrl-C')
    .option('--no-database', "do not give the tests the project's empty, migrated PostgreSQL")
    .addOption(inspectOption('wait for a debugger to attach (default port: 9229)'))
    .addHelpText('after', '\nExamples:\n  p2p test\n  p2p test ./shop --watch\n')

/** `p2p test [DIR]`: runs a service's tests with the Node.js test runner, or with Python's unittest. @returns the runner's exit code */
async function test(cli: CliContext, directory: string | undefined, flags: Flags): Promise<number> {
  const shown = directory ?? '.'
  requireFolder(cli, shown)
  const folder = realpathSync(resolve(cli.workingDirectory, shown))

  const isPython = hasPythonService(folder)
  const unsupported = (['watch', 'inspect'] as const).find((flag) => flags[flag] !== undefined)
  if (isPython && unsupported) throw usageError(`--${unsupported} applies only to tests in TypeScript. Remove it`)

  await checkDeployable(cli, folder)

  // In CI, an outdated file is for "p2p types --check" to find.
  if (!cli.environment['CI']) await updateTypes(cli, folder)

  const written = findLocalProject(cli, folder)
  const hasLocal = written?.environments.includes(LOCAL_ENVIRONMENT)
  const project = hasLocal ? findLocalProject(cli, folder, LOCAL_ENVIRONMENT) : written

  const others = testedPythonFolders(project, folder)
  const nameOf = (other: string): string => relative(cli.workingDirectory, other)
  if (unsupported && others.length > 0)
    cli.stderr.write(`--${unsupported} leaves out the Python tests in ${others.map(nameOf).join(', ')}\n`)

  // The test runner receives Ctrl-C too, so wait for the runner to exit before this process does.
  return withInterruption(cli, (signal) => {
    const runTests = async (variables: Variables): Promise<number> => {
      let code = await (isPython ? testPython(cli, folder, variables) : testTypeScript(cli, folder, flags, variables))
      for (const other of unsupported ? [] : others) {
        signal.throwIfAborted()
        cli.stderr.write(`\nPython tests in ${nameOf(other)}:\n`)
        code = (await testPython(cli, other, variables)) || code
      }
      return code
    }
    return project && flags.database ? withTestDatabases(cli, { project, folder, signal }, runTests) : runTests({})
  })
}

/** Returns the project's Python services below `folder` that have files which unittest would look for. */
function testedPythonFolders(project: LocalProject | undefined, folder: string): string[] {
  const below = (project?.services ?? []).flatMap(({ sdkFolder }) => sdkFolder ?? [])
  return [...new Set(below)].filter(
    (each) =>
      each !== folder &&
      isWithin(each, folder) &&
      hasPythonService(each) &&
      globSync('**/test*.py', { cwd: each, exclude: ['**/site-packages'] }).length > 0,
  )
}

/** A service that does not load must not keep the others from being tested. */
async function updateTypes(cli: CliContext, folder: string): Promise<void> {
  try {
    for (const file of await refreshTypes(cli, folder)) cli.stderr.write(`Updated ${file}\n`)
  } catch (error) {
    cli.stderr.write(`warning: the types were not updated. ${messageOf(error)}\n`)
  }
}

function testTypeScript(cli: CliContext, folder: string, flags: Flags, variables: Variables): Promise<number> {
  linkPackage(folder)
  // Remove this variable. Otherwise, the new test runner would behave as if it were a test file started by another runner.
  const { NODE_TEST_CONTEXT: _inherited, ...env } = { ...cli.environment, ...variables }
  const args = [
    // In a clone that has not been built, `p2p` runs from source, so the tests must import p2p-core from source too.
    ...process.execArgv.filter((argument) => argument === '--conditions=source'),
    '--import',
    'p2p-core/decorators',
    '--test',
    // The tests share the database, so their files take turns.
    ...('P2P_TEST_RESET' in variables ? ['--test-concurrency=1', ...importOf(RESET_HOOK)] : []),
    ...(flags.inspect ? inspectorArgs(flags.inspect === true ? INSPECT_PORT : flags.inspect) : []),
    ...(flags.watch === true ? ['--watch'] : []),
    ...TEST_FILES,
  ]
  return exitCodeOf(startChild(process.execPath, args, { cwd: folder, env, stdio: 'inherit' }))
}

async function testPython(cli: CliContext, folder: string, variables: Variables): Promise<number> {
  const PYTHONPATH = [pythonDirectory(), cli.environment['PYTHONPATH']].filter(Boolean).join(delimiter)
  const env = { ...cli.environment, ...variables, PYTHONPATH }
  const ownPython = join(folder, '.venv/bin/python3')
  const hasEnvironment = existsSync(ownPython)
  const python = hasEnvironment ? ownPython : 'python3'

  const child = startChild(python, ['-B', '-m', 'layers._unittest'], { cwd: folder, env, stdio: 'inherit' })
  const code = await exitCodeOf(child).catch((error: unknown) => {
    throw new CliError('P2P_CLI_TOOL_FAILED', 'Cannot run python3. Install Python 3.9 or later', {}, { cause: error })
  })

  if (code !== 0 && !hasEnvironment && existsSync(join(folder, 'requirements.txt'))) cli.stderr.write(PACKAGES_ADVICE)
  return code
}

async function exitCodeOf(child: Child): Promise<number> {
  const { code } = await child.exited
  return code ?? KILLED_BY_SIGNAL
}

/** Source code that the debugger shows when it first pauses. At that point the test files are loaded, so the user can set breakpoints. */
const PAUSE = `import { beforeEach } from 'node:test'

let isPaused = false
beforeEach(() => {
  if (isPaused) return
  isPaused = true
  // All tests are loaded. Set your breakpoints, then continue.
  debugger
})
`

/** Runs all tests in one process that waits for the debugger and pauses before the first test. */
function inspectorArgs(port: number): string[] {
  return [`--inspect-wait=127.0.0.1:${port}`, '--test-isolation=none', ...importOf(PAUSE)]
}

function importOf(source: string): string[] {
  return ['--import', `data:text/javascript,${encodeURIComponent(source)}`]
}
