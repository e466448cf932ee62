import { expandScript } from '../detect/procfile.ts'
import { has } from '../detect/project.ts'
import { wordsOf } from './ignored-files.ts'
import { commandsOf, findPackage, readPackageJson } from './installed-packages.ts'

/**
 * Returns the files to add for a release command if detection packs only build output, which lacks migration scripts. A Node.js script may
 * import anything, so it gets the whole folder.
 */
export function releaseCommandFiles(folder: string, command: string): string[] {
  if (has(folder, 'package.json')) return ['.']
  const named = wordsOf([command]).filter((word) => /^\w[\w./-]*$/.test(word) && !word.includes('..'))
  return [...new Set([...named, 'migrations', 'db/migrations'])].filter((path) => has(folder, path))
}

/** Returns the development packages whose commands a release command runs, such as `prisma`. */
export function releaseCommandPackages(folder: string, command: string): string[] {
  const words = wordsOf([expandScript(folder, command)])
  return Object.keys(readPackageJson(folder).devDependencies ?? {}).filter((name) => {
    const found = findPackage(folder, name)
    return found !== undefined && commandsOf(readPackageJson(found)).some(([command]) => words.includes(command))
  })
}
