import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { PINNED_NODE } from '../../base/pinned-node.ts'
import { installedNodejs } from '../../platform/os/index.ts'
import { releaseDirectory } from '../../platform/release-files.ts'

/** Where an archive has npm. Builds find it through the links, because the directory of Node.js is on their PATH. */
export const NPM_FOLDER = 'lib/node_modules/npm'
export const NPM_LINKS = {
  'lib/npm': 'node_modules/npm/bin/npm-cli.js',
  'lib/npx': 'node_modules/npm/bin/npx-cli.js',
}
/** The rest is documentation, and settings for the machine on which npm was installed. */
export const NPM_CONTENTS = ['LICENSE', 'package.json', 'index.js', 'bin', 'lib', 'node_modules']

/**
 * Returns the directory of an npm on this machine that can be copied to another, in the pinned version if possible. Debian's cannot be copied,
 * because its dependencies are elsewhere.
 */
export function ownNpm(node = installedNodejs().path, path = searchPath()): string | undefined {
  const found = [dirname(node), ...path.split(delimiter)]
    .map((directory) => join(directory, 'npm'))
    .filter((command) => existsSync(command))
    .map((command) => dirname(dirname(realpathSync(command))))
    .filter(isSelfContained)
  return found.find((folder) => npmPackage(folder).version === PINNED_NODE.npm) ?? found[0]
}

export function npmPackage(folder: string): { version?: string; dependencies?: Record<string, string> } {
  return JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as ReturnType<typeof npmPackage>
}

/** Returns the directory to which scripts/setup.mjs downloads the command of the pinned npm, in a clone. */
export function pinnedNpmDirectory(): string {
  return join(releaseDirectory(), 'node_modules', '.cache', `npm-${PINNED_NODE.npm}`, 'node_modules', '.bin')
}

function searchPath(): string {
  return [pinnedNpmDirectory(), process.env['PATH']].join(delimiter)
}

function isSelfContained(folder: string): boolean {
  if (!['bin/npm-cli.js', ...NPM_CONTENTS].every((name) => existsSync(join(folder, name)))) return false
  const { dependencies = {} } = npmPackage(folder)
  return Object.keys(dependencies).every((name) => existsSync(join(folder, 'node_modules', name)))
}
