import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { tryChild } from '../../platform/os/index.ts'

const TIMEOUT_MS = 30_000
const OUTPUT_BYTES_MAX = 64 * 1_024 * 1_024

/** Whether a folder is inside a git checkout. Checked without git, which opens an installation dialog on a Mac that lacks it. */
export function isInCheckout(folder: string): boolean {
  return existsSync(join(folder, '.git')) || (dirname(folder) !== folder && isInCheckout(dirname(folder)))
}

/**
 * Runs a git command that only reads.
 * @returns its output, without the final newline
 * @throws {Error} with git's own explanation, if git is missing or fails
 */
export async function git(folder: string, ...args: string[]): Promise<string> {
  // Git sets these for its hooks, where they describe the hook's directory instead of `folder`.
  const { GIT_DIR: _directory, GIT_WORK_TREE: _tree, GIT_INDEX_FILE: _index, ...env } = process.env
  const options = { cwd: folder, env, timeout: TIMEOUT_MS, maxBuffer: OUTPUT_BYTES_MAX, windowsHide: true }
  const { error, stdout, stderr } = await tryChild(
    'git',
    ['--no-optional-locks', '-c', 'core.fsmonitor=', ...args],
    options,
  )
  if (!error) return stdout.replace(/\n$/, '')

  const reason = error.code === 'ENOENT' ? 'git is not installed' : stderr.split('\n')[0] || error.message
  throw new Error(reason, { cause: error })
}
