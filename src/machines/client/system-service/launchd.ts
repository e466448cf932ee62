import { existsSync, readFileSync } from 'node:fs'
import { CliError } from '../../../base/errors.ts'
import {
  configurationOfJob,
  LAUNCHD_EXIT_SECONDS,
  LAUNCHD_LABEL,
  LAUNCHD_LOG,
  LAUNCHD_LOG_DIRECTORY,
  launchdJob,
} from './launchd-job.ts'
import { tryTool, runTool, toolLines } from '../../../client/run-tool.ts'
import type { SystemServiceManager } from './service-manager.ts'

const FILE = `/Library/LaunchDaemons/${LAUNCHD_LABEL}.plist`
const TARGET = `system/${LAUNCHD_LABEL}`

/** The macOS service manager. Based on its manual; not tested on a Mac. */
export const launchd: SystemServiceManager = {
  name: 'launchd',
  file: FILE,
  lastLogLines: (count) => toolLines('tail', ['-n', String(count), LAUNCHD_LOG]),
  secretsFile: undefined,
  logCommand: `tail -f ${LAUNCHD_LOG}`,
  isHere: () => existsSync('/bin/launchctl'),
  define: launchdJob,

  state() {
    if (!existsSync(FILE)) return undefined
    const text = readFileSync(FILE, 'utf8')
    const { code, output } = tryTool('launchctl', ['print', TARGET])
    const pid = /^\s*pid = (\d+)/m.exec(output)?.[1]
    const state = /^\s*state = (.+)$/m.exec(output)?.[1] ?? 'not loaded'
    return {
      file: FILE,
      configurationFile: configurationOfJob(text),
      user: userOf(text),
      isEnabled: code === 0,
      state,
      isRunning: state === 'running',
      pid: pid === undefined ? undefined : Number(pid),
      restarts: undefined,
    }
  },

  start() {
    // A loaded job keeps its old definition until it is unloaded.
    unload()
    runTool('install', ['-d', '-m', '700', '-o', userOf(readFileSync(FILE, 'utf8')) ?? 'root', LAUNCHD_LOG_DIRECTORY])
    // After a change of user, the log still belongs to the previous one.
    tryTool('mv', ['-f', LAUNCHD_LOG, `${LAUNCHD_LOG}.1`])
    runTool('launchctl', ['enable', TARGET])
    runTool('launchctl', ['bootstrap', 'system', FILE])
  },

  stop: () => unload(),
  // Deleting the file is enough.
  disable: () => {},
  forget: () => {},
}

/**
 * Unloads the job, if it is loaded, and waits for the node to exit. `bootout` can return earlier, and `bootstrap` fails with an I/O error
 * until launchd has removed the job.
 * @throws {CliError} P2P_CLI_TOOL_FAILED if the job stays loaded
 */
export function unload(run = tryTool): void {
  run('launchctl', ['bootout', TARGET])
  for (let seconds = 0; run('launchctl', ['print', TARGET]).code === 0; seconds++) {
    if (seconds > LAUNCHD_EXIT_SECONDS) {
      throw new CliError(
        'P2P_CLI_TOOL_FAILED',
        `launchd did not stop the node. Check the job: sudo launchctl print ${TARGET}`,
      )
    }
    run('sleep', ['1'])
  }
}

function userOf(job: string): string | undefined {
  return /<key>UserName<\/key><string>([^<]*)/.exec(job)?.[1]
}
