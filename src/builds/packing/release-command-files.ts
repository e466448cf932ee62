import { join } from 'node:path'
import { isModule } from '../../service/index.ts'
import { expandScript } from '../detect/procfile.ts'
import { has, statsOf } from '../detect/project.ts'
import { wordsOf } from './ignored-files.ts'
import { commandsOf, findPackage, readPackageJson } from './installed-packages.ts'
import { usedPackages } from './source-imports.ts'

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

/** Returns the packages that are imported by the scripts which a release command names. */
export function releaseCommandImports(folder: string, command: string): ReturnType<typeof usedPackages> {
  const scripts = wordsOf([expandScript(folder, command)]).filter(
    (word) => isModule(word) && !word.includes('node_modules/') && statsOf(folder, word)?.isFile(),
  )
  return new Map(scripts.flatMap((script) => [...usedPackages(join(folder, script))]))
}
