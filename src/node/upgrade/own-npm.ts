import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'

/** Where an archive has npm. Builds find it through the links, because the directory of Node.js is on their PATH. */
export const NPM_FOLDER = 'lib/node_modules/npm'
export const NPM_LINKS = {
  'lib/npm': 'node_modules/npm/bin/npm-cli.js',
  'lib/npx': 'node_modules/npm/bin/npx-cli.js',
}
/** The rest is documentation, and settings for the machine on which npm was installed. */
export const NPM_CONTENTS = ['LICENSE', 'package.json', 'index.js', 'bin', 'lib', 'node_modules']

/** Returns the directory of an npm on this machine that can be copied to another. Debian's cannot, because its dependencies are elsewhere. */
export function ownNpm(node = process.execPath, path = process.env['PATH'] ?? ''): string | undefined {
  return [dirname(node), ...path.split(delimiter)]
    .map((directory) => join(directory, 'npm'))
    .filter((command) => existsSync(command))
    .map((command) => dirname(dirname(realpathSync(command))))
    .find(isSelfContained)
}

function isSelfContained(folder: string): boolean {
  if (!['bin/npm-cli.js', ...NPM_CONTENTS].every((name) => existsSync(join(folder, name)))) return false
  const { dependencies = {} } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
    dependencies?: Record<string, string>
  }
  return Object.keys(dependencies).every((name) => existsSync(join(folder, 'node_modules', name)))
}
