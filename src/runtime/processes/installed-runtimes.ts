import { realpath } from 'node:fs/promises'
import { basename } from 'node:path'
import { runChild } from '../../platform/os/index.ts'
import { servicePath } from './service-path.ts'
import { findCommand } from './system-tools.ts'

const COMMANDS = { node: 'node', python: 'python3', php: 'php', ruby: 'ruby', go: 'go', java: 'java' }
const VERSION_TIMEOUT_MS = 2_000

/**
 * Returns the versions of the runtimes that programs find in their PATH, or `unknown` where it cannot tell. Most are links to a name such as
 * `python3.11`. They are not run, because that would delay the node's start, and opens an installation dialog on a Mac.
 */
export async function installedRuntimes(path = servicePath()): Promise<Record<string, string>> {
  const versions: Record<string, string> = {}
  for (const [runtime, command] of Object.entries(COMMANDS)) {
    const found = findCommand(command, '/', path)
    const version = found && (await versionOf(runtime, found).catch(() => undefined))
    if (found) versions[runtime] = version || 'unknown'
  }
  return versions
}

async function versionOf(runtime: string, command: string): Promise<string | undefined> {
  const file = await realpath(command)
  if (runtime !== 'node') return /\d{1,3}\.\d{1,3}$/.exec(basename(file))?.[0]
  if (file === process.execPath) return process.versions.node
  const { stdout } = await runChild(command, ['--version'], {
    timeout: VERSION_TIMEOUT_MS,
    windowsHide: true,
  })
  return /^v([\d.]{1,16})/.exec(stdout)?.[1]
}
