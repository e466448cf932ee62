import { glob, realpath } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { runChild } from '../../platform/os/index.ts'
import { servicePath } from './service-path.ts'
import { findCommand } from './system-tools.ts'

const COMMANDS = { node: 'node', python: 'python3', php: 'php', ruby: 'ruby', go: 'go', java: 'java' }
const PIP = '{lib,lib64,local/lib,local/lib64}/python3{,.VERSION}/{site,dist}-packages/pip'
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

/** Whether python3 is known to have no pip, as on Debian without python3-pip. This cannot be seen for a shim, such as pyenv's, or on a Mac. */
export async function lacksPip(path = servicePath()): Promise<boolean> {
  const found = process.platform === 'linux' ? findCommand('python3', '/', path) : undefined
  if (found === undefined) return false

  const real = await realpath(found).catch(() => '')
  const [, minor] = /^python3\.(\d+)$/.exec(basename(real)) ?? []
  if (minor === undefined) return false

  // A virtual environment has packages of its own.
  for (const command of [found, real]) {
    for await (const _ of glob(PIP.replace('VERSION', minor), { cwd: dirname(dirname(command)) })) return false
  }
  return true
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
