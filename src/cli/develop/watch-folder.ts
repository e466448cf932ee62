import { type FSWatcher, readdirSync, statSync, watch } from 'node:fs'
import { join, sep } from 'node:path'
import { systemCode } from '../../base/system/system-errors.ts'

/** Maximum depth of watched folders. */
const DEPTH_MAX = 32
/** Maximum number of watched folders. */
const DIRECTORIES_MAX = 1_024
/** Ignored files: editor temporary files, dotfiles and tests. */
const UNIMPORTANT = /^\.|~$|\.sw[a-z]$|\.tmp$|\.(test|spec)\.[^.]+$/
const PACKAGES = new Set(['node_modules', 'venv', '__pycache__'])

/**
 * Watches a service's own files, ignoring packages, tests and dotfiles. A change may be reported more than once.
 * @param onChange called with the changed path
 * @param isIgnored whether to skip a file, or a directory with all that it holds
 * @returns a function that stops watching
 */
export function watchFolder(
  folder: string,
  onChange: (path: string) => void,
  isIgnored = (_path: string): boolean => false,
): () => void {
  const watchers = new Map<string, FSWatcher>()
  const watchDirectory = (directory: string, depth: number): void => {
    if (depth > DEPTH_MAX || watchers.size >= DIRECTORIES_MAX || watchers.has(directory)) return
    const watcher = watch(directory, (event, name) => {
      if (name === null || isUnimportant(name)) return
      const path = join(directory, name)
      if (isIgnored(path)) return
      // A new directory may reuse the name of a deleted one.
      if (event === 'rename') unwatch(path)
      if (isDirectory(path)) watchIfExists(path, depth + 1)
      onChange(path)
    })
    watchers.set(directory, watcher)
    // The directory was deleted or can no longer be watched. Keep watching the others.
    watcher.on('error', () => unwatch(directory))
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      const path = join(directory, entry.name)
      if (entry.isDirectory() && !isUnimportant(entry.name) && !isIgnored(path)) watchIfExists(path, depth + 1)
    }
  }
  const watchIfExists = (directory: string, depth: number): void => {
    try {
      watchDirectory(directory, depth)
    } catch (error) {
      // The directory may have been deleted in the meantime, or be a container's data that belongs to another user.
      if (systemCode(error) !== 'EACCES' && isDirectory(directory)) throw error
    }
  }
  const unwatch = (directory: string): void => {
    for (const [path, watcher] of watchers) {
      if (path !== directory && !path.startsWith(directory + sep)) continue
      watcher.close()
      watchers.delete(path)
    }
  }
  watchDirectory(folder, 0)
  return () => {
    for (const watcher of watchers.values()) watcher.close()
    watchers.clear()
  }
}

function isUnimportant(name: string): boolean {
  return PACKAGES.has(name) || UNIMPORTANT.test(name)
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
}
