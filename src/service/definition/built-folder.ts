import { join } from 'node:path'

/** Holds a runtime that a build has installed for the service, relative to its folder. */
export const RUNTIME_PROGRAMS = '.p2p/bin'
export const PYTHON_PACKAGES = '.p2p/python'

/** Returns the directories that come first in the PATH of a build and of the program that it has built. */
export function builtPath(folder: string, root: string): string[] {
  const own = [RUNTIME_PROGRAMS, `${PYTHON_PACKAGES}/bin`, 'node_modules/.bin'].map((path) => join(folder, path))
  return [...new Set([...own, join(root, 'node_modules/.bin')])]
}
