/* Refuses a service that needs a file which is in its source folder or beside it, but which its nodes will not get. */
import { existsSync } from 'node:fs'
import { join, relative, resolve, sep } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { importedFile, isModule, isRelative, PYTHON_MAIN, sourceFilesOf } from '../../service/index.ts'
import { expandScript } from '../detect/procfile.ts'
import { has, matches, text } from '../detect/project.ts'
import { pathsInList } from '../python/local-files.ts'
import { wordsOf } from './ignored-files.ts'
import { dependenciesOf, findPackage, readPackageJson } from './installed-packages.ts'
import { liveImportsOf } from './source-imports.ts'

const MOVE_FIX = 'Move it into the folder, or into a package that the service depends on'
const REQUIREMENTS = 'requirements.txt'

/** @param path an absolute path @returns whether the nodes get that file */
type IsDeployed = (path: string) => boolean

const shownFrom = (folder: string, path: string): string => relative(folder, path).split(sep).join('/')

/**
 * @param commands the shell commands that run in the folder, by the key that sets each
 * @param top the folder that is deployed, which is larger if a build keeps the service's workspace
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID, with the key as its reason
 */
export function checkCommandPaths(
  folder: string,
  commands: Record<'release' | 'command', string | null | undefined>,
  top = folder,
): void {
  for (const [key, command] of Object.entries(commands)) {
    const words = command ? wordsOf([expandScript(folder, command)]) : []
    // After `cd`, the paths start at another folder.
    const known = words.includes('cd') ? words.slice(0, words.indexOf('cd') + 2) : words
    const outside = known.find((word) => isRelative(word) && !isWithin(resolve(folder, word), top) && has(folder, word))
    if (outside === undefined) continue

    const fix = fixThroughPackage(folder, resolve(folder, outside)) ?? MOVE_FIX
    throw invalidFolder(key, outside, `is named in "${key}", but is outside the folder that is deployed. ${fix}.`)
  }
}

function fixThroughPackage(folder: string, path: string): string | undefined {
  for (const name of dependenciesOf(readPackageJson(folder))) {
    const found = findPackage(folder, name)
    if (found === undefined || !isWithin(path, found)) continue

    const specifier = `${name}/${shownFrom(found, path)}`
    // npm installs a workspace's packages at its root, where only an import finds them.
    return has(folder, `node_modules/${specifier}`)
      ? `Write node_modules/${specifier} instead`
      : `Run a file in the folder instead, which imports "${specifier}"`
  }
  return undefined
}

/** Without a build, a node installs a Python service's packages from its folder alone. @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID */
export function checkRequirementPaths(folder: string): void {
  const outside = pathsInList(folder, REQUIREMENTS).find((path) => !isWithin(path, folder) && existsSync(path))
  if (outside === undefined) return

  const sentence = `lists ${shownFrom(folder, outside)}, which is outside the service's folder. Set "build: true" in p2p.yaml, so that it is packed too.`
  throw invalidFolder('requirements', REQUIREMENTS, sentence)
}

/**
 * @param main the name of the service's main file
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if the code imports a file of the folder that is left out
 */
export function checkImports(folder: string, main: string, isDeployed: IsDeployed): void {
  const imports = main === PYTHON_MAIN ? pythonImports(folder) : moduleImports(join(folder, main))
  const lost = imports.find(({ file }) => isWithin(file, folder) && !isDeployed(file))
  if (!lost) return

  const sentence = `imports ${shownFrom(folder, lost.file)}, which is not deployed: git ignores it, "files" leaves it out, or it is named like a test or a secret. Rename it, or commit it and remove the rule that excludes it.`
  throw invalidFolder('left-out', shownFrom(folder, lost.importer), sentence)
}

interface FileImport {
  importer: string
  file: string
}

/** Leaves out `import()` and `require()`, which may never run. */
function moduleImports(main: string): FileImport[] {
  const files = new Set([main])
  const found: FileImport[] = []
  // The loop also visits the files that it adds.
  for (const importer of files) {
    for (const { specifier, isCall } of liveImportsOf(importer)) {
      const file = !isCall && isRelative(specifier) ? importedFile(specifier, importer) : undefined
      if (file === undefined) continue
      found.push({ importer, file })
      if (isModule(file)) files.add(file)
    }
  }
  return found
}

/** Leaves out the indented imports, which may never run or may be allowed to fail. */
function pythonImports(folder: string): FileImport[] {
  const files = new Set([join(folder, PYTHON_MAIN)])
  const found: FileImport[] = []
  for (const importer of files) {
    for (const name of matches(text(importer, ''), /^(?:from|import) +(\.?\w[\w.]*)/gm)) {
      const path = join(name.startsWith('.') ? join(importer, '..') : folder, ...name.split('.'))
      const file = [`${path}.py`, join(path, '__init__.py')].find((each) => existsSync(each))
      if (file === undefined) continue
      found.push({ importer, file })
      files.add(file)
    }
  }
  return found
}

/** Returns main.py and the files of the folder that it imports. */
export function pythonSourceFiles(folder: string): Set<string> {
  return new Set([join(folder, PYTHON_MAIN), ...pythonImports(folder).map(({ file }) => file)])
}

/** Whether a module imports a file that does not exist, such as one that a build generates. */
export function lacksImportedFile(main: string): boolean {
  return [...sourceFilesOf(main, false)].some((importer) =>
    liveImportsOf(importer).some(
      ({ specifier, isCall }) => !isCall && isRelative(specifier) && importedFile(specifier, importer) === undefined,
    ),
  )
}
