import { existsSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { CliError, usageError } from '../../../base/errors.ts'
import { hasPythonService } from '../../../builds/detect/detect-service.ts'
import { type Child, startChild } from '../../../platform/os/index.ts'
import { pythonDirectory } from '../../../platform/release-files.ts'
import { requireFolder } from '../../../project-file/service/service-folder.ts'
import { linkPackage } from '../../develop/link-package.ts'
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

export function register(command: Command, wrap: ActionWrapper): void {
  testCommand(command).action(wrap(test))
}

const testCommand = (command: Command) =>
  command
    .argument('[directory]')
    .option('-w, --watch', 'rerun the tests on every save, until Ctrl-C')
    .addOption(inspectOption('wait for a debugger to attach (default port: 9229)'))
    .addHelpText('after', '\nExamples:\n  p2p test\n  p2p test ./shop --watch\n')

/** `p2p test [DIR]`: runs a service's tests with the Node.js test runner, or with Python's unittest. @returns the runner's exit code */
async function test(
  cli: CliContext,
  directory: string | undefined,
  flags: FlagsOf<typeof testCommand>,
): Promise<number> {
  const shown = directory ?? '.'
  requireFolder(cli, shown)
  const folder = resolve(cli.workingDirectory, shown)
  if (hasPythonService(folder)) return testPython(cli, folder, flags)

  linkPackage(folder)
  // Remove this variable. Otherwise, the new test runner would behave as if it were a test file started by another runner.
  const { NODE_TEST_CONTEXT: _inherited, ...env } = cli.environment
  const args = [
    // In a clone that has not been built, `p2p` runs from source, so the tests must import p2p-core from source too.
    ...process.execArgv.filter((argument) => argument === '--conditions=source'),
    '--import',
    'p2p-core/decorators',
    '--test',
    ...(flags.inspect ? inspectorArgs(flags.inspect === true ? INSPECT_PORT : flags.inspect) : []),
    ...(flags.watch === true ? ['--watch'] : []),
    ...TEST_FILES,
  ]
  return exitCodeOf(cli, startChild(process.execPath, args, { cwd: folder, env, stdio: 'inherit' }))
}

async function testPython(cli: CliContext, folder: string, flags: FlagsOf<typeof testCommand>): Promise<number> {
  const unsupported = (['watch', 'inspect'] as const).find((flag) => flags[flag] !== undefined)
  if (unsupported) throw usageError(`--${unsupported} applies only to tests in TypeScript. Remove it`)

  const PYTHONPATH = [pythonDirectory(), cli.environment['PYTHONPATH']].filter(Boolean).join(delimiter)
  const env = { ...cli.environment, PYTHONPATH }
  const ownPython = join(folder, '.venv/bin/python3')
  const hasEnvironment = existsSync(ownPython)
  const python = hasEnvironment ? ownPython : 'python3'

  const child = startChild(python, ['-B', '-m', 'unittest'], { cwd: folder, env, stdio: 'inherit' })
  const code = await exitCodeOf(cli, child).catch((error: unknown) => {
    throw new CliError('P2P_CLI_TOOL_FAILED', 'Cannot run python3. Install Python 3.9 or later', {}, { cause: error })
  })

  if (code !== 0 && !hasEnvironment && existsSync(join(folder, 'requirements.txt'))) cli.stderr.write(PACKAGES_ADVICE)
  return code
}

async function exitCodeOf(cli: CliContext, child: Child): Promise<number> {
  // The test runner receives Ctrl-C too, so wait for the runner to exit before this process does.
  const { code } = await withInterruption(cli, () => child.exited)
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
  const pause = `data:text/javascript,${encodeURIComponent(PAUSE)}`
  return [`--inspect-wait=127.0.0.1:${port}`, '--test-isolation=none', '--import', pause]
}
