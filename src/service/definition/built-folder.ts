import { join } from 'node:path'

/** Holds a runtime that a build has installed for the service, relative to its folder. */
export const RUNTIME_PROGRAMS = '.p2p/bin'
/** A virtual environment. In an old bundle, it is a plain folder of packages. */
export const PYTHON_PACKAGES = '.p2p/python'
/** The node sets this variable to 1 for a service that we build. A generated container asks for that by setting 0. */
export const PRODUCTION_DEFAULTS = 'P2P_PRODUCTION_DEFAULTS'
/** Tells the node how a generated container starts Java, because the node does not read the image's command. */
export const JAVA_COMMAND = 'P2P_JAVA_COMMAND'

/** Returns the directories that come first in the PATH of a build and of the program that it has built. */
export function builtPath(folder: string, root: string): string[] {
  const own = [RUNTIME_PROGRAMS, `${PYTHON_PACKAGES}/bin`, 'node_modules/.bin'].map((path) => join(folder, path))
  return [...new Set([...own, join(root, 'node_modules/.bin')])]
}
