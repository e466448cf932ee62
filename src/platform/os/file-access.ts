import { closeSync, constants, existsSync, openSync, readSync, statSync } from 'node:fs'
import { userInfo } from 'node:os'
import { platformOf } from '../../base/system/native-platform.ts'
import { runChild } from './child-process.ts'
import { systemProgram } from './commands.ts'

const HEADER_BYTES = 64
/** Well-known security identifiers: the file's owner, the system, and administrators. Their names depend on the system's language. */
const TRUSTED = ['*S-1-3-4', '*S-1-5-18', '*S-1-5-32-544']

/** Whether a file is executable. Windows has no executable bit, so there it is true for scripts with `#!` and for Linux and macOS binaries. */
export function isExecutableFile(path: string, mode: number, platform = process.platform): boolean {
  if (platform !== 'win32') return (mode & 0o111) !== 0
  const start = Buffer.alloc(HEADER_BYTES)
  try {
    const file = openSync(path, 'r')
    try {
      readSync(file, start)
    } finally {
      closeSync(file)
    }
  } catch {
    // The caller reports the error when it reads the file.
    return false
  }
  return start.toString('latin1', 0, 2) === '#!' || /^(linux|darwin)/.test(platformOf(start) ?? '')
}

/**
 * Returns the permission bits to give a file's duplicate on any system. Windows reports every file and directory as writable by all and not
 * executable, so on Linux a copied directory could not be entered. Such duplicates are private instead.
 * @param mode the `mode` of `stat`, including the file type
 */
export function portableMode(mode: number, platform = process.platform): number {
  if (platform !== 'win32') return mode & 0o7777
  return (mode & constants.S_IFMT) === constants.S_IFDIR ? 0o700 : mode & 0o600
}

/**
 * On Windows, removes the access that a file or directory inherits, which usually lets every local user read it. Explicit grants are kept.
 * Does nothing if the path does not exist, or on other systems, where files are created with a private mode.
 * @throws {Error} if the access control list cannot be changed
 */
export async function restrictToOwner(path: string): Promise<void> {
  if (process.platform !== 'win32' || !existsSync(path)) return
  const rights = statSync(path).isDirectory() ? '(OI)(CI)F' : 'F'
  const grant = (accounts: readonly string[]): Promise<unknown> => {
    const args = [path, '/inheritance:r', '/grant:r', ...accounts.map((account) => `${account}:${rights}`), '/q']
    return runChild(systemProgram('icacls.exe'), args, { windowsHide: true })
  }
  // The user is named because files created in an elevated terminal belong to the administrators. Some service accounts have no usable name.
  await grant([...TRUSTED, userInfo().username]).catch(() => grant(TRUSTED))
}
