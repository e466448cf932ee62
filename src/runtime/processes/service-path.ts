import { existsSync, realpathSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'
import { nodejsDirectories } from '../../platform/os/index.ts'
import { programLibraries } from './program-libraries.ts'

/** The default search path of a shell when PATH is not set. */
const DEFAULT_PATH = ['/usr/local/bin', '/usr/bin', '/bin'].join(delimiter)

/**
 * Returns the PATH for services: the node's own PATH, followed by the directories of its Node.js and npm. They come last, so they are used only
 * if the machine has no other Node.js installed.
 */
export function servicePath(path = process.env['PATH'], ownFolders = nodejsDirectories()): string {
  const folders = (path || DEFAULT_PATH).split(delimiter)
  return [...folders, ...ownFolders.filter((folder) => !folders.includes(folder))].join(delimiter)
}

/**
 * Returns the files that a sandbox must expose so that `#!/usr/bin/env node` finds the running Node.js. That Node.js may be installed in a
 * home directory, and PATH may have a link to it in a folder that the sandbox hides.
 */
export function ownNodeFiles(node = process.execPath): string[] {
  if (!existsSync(node)) return []
  const links = servicePath()
    .split(delimiter)
    .map((folder) => join(folder, 'node'))
    .filter((path) => path !== node && isAbsolute(path) && existsSync(path) && realpathSync(path) === node)
  return [node, ...links, ...programLibraries(node)]
}

/** Returns advice for a missing package manager; undefined for other programs. */
export function packageManagerAdvice(command: string): string | undefined {
  if (!/^(npm|npx|yarn|pnpm)$/.test(command)) return undefined
  return 'install it, or use "node --run start" to run the "start" script of package.json (in manifest.json: "command": "node", "args": ["--run", "start"])'
}
