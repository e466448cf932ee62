import { readFileSync, realpathSync, statSync } from 'node:fs'
import { findPackageJSON, isBuiltin } from 'node:module'
import { dirname, relative, resolve, sep } from 'node:path'
import { pathToFileURL } from 'node:url'
import { isWithin } from '../../base/system/is-within.ts'
import { tryOr } from '../../base/try-or.ts'
import { fileReferences, referencedFiles } from './file-references.ts'
import { aliasedPaths, configFilesOf } from './typescript-config.ts'

/* Finds the imports in a service's source files without running them. */

/** Extensions of source files, in the order in which they are tried for an import that has no extension. */
const EXTENSIONS = ['.ts', '.tsx', '.mts', '.js', '.jsx', '.mjs', '.cjs', '.json']
const TYPESCRIPT = /\.(m?ts|tsx|jsx)$/
const JAVASCRIPT = /\.([mc]?)jsx?$/
/** Matches an import or export statement, or a call to `import` or `require`. The first group is set for type-only statements. */
const IMPORT =
  /\b(?:import|export)\s+(type\s+[\w$*{])?[^'"();=]*?\bfrom\s*(?:'([^'\n]+)'|"([^"\n]+)")|\bimport\s*(?:'([^'\n]+)'|"([^"\n]+)")|\b(?:import|require)\s*\(\s*(?:'([^'\n]+)'|"([^"\n]+)")/g
const RELATIVE = /^\.\.?(\/|$)/

export function isRelative(specifier: string): boolean {
  return RELATIVE.test(specifier)
}

/** An import as it is written in a source file. */
export interface SourceImport {
  specifier: string
  /** Position of the specifier in the source. */
  index: number
  /** Whether this is an `import()` or `require()` call, which may never run or may fail harmlessly. */
  isCall: boolean
}

/** Whether a file of that name may need to be transpiled. */
export function isModule(path: string): boolean {
  return TYPESCRIPT.test(path) || /\.m?js$/.test(path)
}

/** Whether a tsconfig.json applies to a file of that name. */
export function isTypeScriptSource(path: string): boolean {
  return TYPESCRIPT.test(path)
}

/** Reads a source file and replaces tsconfig.json path aliases, which Node.js does not support, with relative paths. */
export function readSource(path: string): string {
  let source = readFileSync(path, 'utf8')
  if (!TYPESCRIPT.test(path)) return source
  for (const { specifier, index } of importsOf(source).reverse()) {
    const file = isRelative(specifier) || isBuiltin(specifier) ? undefined : aliasedFile(specifier, path)
    if (file === undefined) continue
    source = source.slice(0, index) + relativeImport(path, file) + source.slice(index + specifier.length)
  }
  return source
}

function aliasedFile(specifier: string, parent: string): string | undefined {
  const { aliased, belowBase } = aliasedPaths(specifier, parent)
  const file = firstFile(aliased) ?? firstFile(belowBase)
  // A file such as redis.ts may import the package of the same name.
  const isPackage = (): boolean => tryOr(() => findPackageJSON(specifier, pathToFileURL(parent)) !== undefined, false)
  return file !== undefined && firstFile(aliased) === undefined && isPackage() ? undefined : file
}

/** Returns the relative specifier for importing the file `to` from the file `from`. */
export function relativeImport(from: string, to: string): string {
  const path = relative(dirname(from), to).split(sep).join('/')
  return isRelative(path) ? path : `./${path}`
}

/** Lists a source file's runtime imports. */
export function importsOf(source: string): SourceImport[] {
  return [...source.matchAll(IMPORT)].flatMap((match) => {
    const [statement, type, ...specifiers] = match
    const specifier = specifiers.find((each) => each !== undefined)
    if (type !== undefined || specifier === undefined) return []
    const index = match.index + statement.length - specifier.length - 1
    return [{ specifier, index, isCall: (specifiers[4] ?? specifiers[5]) !== undefined }]
  })
}

/**
 * Returns `main` and all source files that it imports directly or indirectly. Follows only literal specifiers, and does not look inside
 * packages.
 * @param withScripts whether to include the modules that are named by their path, such as the scripts of workers
 */
export function sourceFilesOf(main: string, withScripts = true): Set<string> {
  const files = new Set([main])
  for (const file of files) {
    const source = readSource(file)
    const imported = importsOf(source).map(({ specifier }) =>
      isRelative(specifier) ? importedFile(specifier, file) : undefined,
    )
    const scripts = (withScripts ? fileReferences(file, source, dirname(main)) : [])
      .filter(({ path, pattern }) => isModule(pattern ?? path))
      .flatMap((reference) => referencedFiles(reference, dirname(main)))
    for (const found of [...imported, ...scripts])
      if (found !== undefined && isModule(found) && isFile(found)) files.add(found)
  }
  return files
}

/** Lists the files outside a service's folder that its modules import or read, and those that configure them. */
export function outsideFilesOf(main: string): string[] {
  const folder = dirname(main)
  const used = [...sourceFilesOf(main)].flatMap((file) => {
    const source = readSource(file)
    const configs = configFilesOf(file).map(({ path }) => path)
    return [...sharedImports(folder, file, source), ...sharedReads(folder, file, source), ...configs]
  })
  return [...new Set(used)].filter((file) => !isWithin(file, folder) && isFile(file))
}

/** Finds the files outside `folder` that a source file imports by relative paths. */
export function sharedImports(folder: string, path: string, source: string): string[] {
  const isOutside = (file: string): boolean => !file.startsWith(folder + sep)
  return importsOf(source)
    .map(({ specifier }) => specifier)
    .filter((specifier) => isRelative(specifier) && isOutside(resolve(dirname(path), specifier)))
    .map((specifier) => importedFile(specifier, path))
    .filter((file) => file !== undefined && isOutside(file)) as string[]
}

/** Finds the files and folders outside `folder` that a source file reads. A folder is followed by its modules. */
export function sharedReads(folder: string, path: string, source: string): string[] {
  return fileReferences(path, source, folder).flatMap((reference) => {
    const files = isWithin(reference.path, folder) ? [] : referencedFiles(reference, folder)
    const isFolder = files.some((file) => file.startsWith(reference.path + sep)) && !isWithin(folder, reference.path)
    return isFolder ? [reference.path, ...files.filter(isModule)] : files
  })
}

/** Resolves a relative import to a file. `./money` and `./money.js` resolve to `money.ts` if there is no exact match. */
export function importedFile(specifier: string, parent: string): string | undefined {
  return firstFile([resolve(dirname(parent), specifier)])
}

/**
 * Finds the imported packages that are written in TypeScript, such as workspace packages.
 * @returns the real paths of their directories
 */
export function typeScriptPackages(path: string, source: string): string[] {
  return importsOf(source).flatMap(({ specifier }) => {
    if (isRelative(specifier) || isBuiltin(specifier) || specifier.startsWith('p2p-core')) return []
    try {
      const found = findPackageJSON(specifier, pathToFileURL(path))
      return found !== undefined && isTypeScript(found) ? [dirname(realpathSync(found))] : []
    } catch {
      // The package is not installed. If the service needs it, the error is reported when the service is loaded.
      return []
    }
  })
}

/** Whether an import leads to code, and not only to type declarations. */
export function isRunnable(specifier: string, parent: string): boolean {
  if (isBuiltin(specifier) || specifier.startsWith('#')) return true
  if (isRelative(specifier)) return importedFile(specifier, parent) !== undefined

  return tryOr(() => {
    const found = findPackageJSON(specifier, pathToFileURL(parent)) as string
    const { exports, main } = JSON.parse(readFileSync(found, 'utf8')) as { exports?: unknown; main?: unknown }
    return entriesOf(exports ?? main).some((entry) => entry !== '') || isFile(resolve(found, '../index.js'))
  }, false)
}

function isTypeScript(packageJson: string): boolean {
  const { exports, main } = JSON.parse(readFileSync(packageJson, 'utf8')) as { exports?: unknown; main?: unknown }
  return entriesOf(exports ?? main).some((entry) => TYPESCRIPT.test(entry))
}

const CONDITIONS = new Set(['node', 'import', 'module-sync', 'default'])

/** Returns the files that `exports` in a package.json lists for Node.js. */
function entriesOf(exports: unknown): string[] {
  if (typeof exports === 'string') return [exports]
  if (typeof exports !== 'object' || exports === null) return []
  const names = Object.keys(exports)
  const chosen = names.some((name) => name.startsWith('.'))
    ? names
    : names.filter((name) => CONDITIONS.has(name)).slice(0, 1)
  return chosen.flatMap((name) => entriesOf((exports as Record<string, unknown>)[name]))
}

function firstFile(paths: readonly string[]): string | undefined {
  return paths.flatMap(spellingsOf).find(isFile)
}

function spellingsOf(path: string): string[] {
  const asTypeScript = [path.replace(JAVASCRIPT, '.$1ts'), path.replace(JAVASCRIPT, '.tsx')]
  const inFolder = EXTENSIONS.map((extension) => resolve(path, `index${extension}`))
  return [path, ...asTypeScript, ...EXTENSIONS.map((extension) => path + extension), ...inFolder]
}

function isFile(path: string): boolean {
  try {
    return statSync(path, { throwIfNoEntry: false })?.isFile() === true
  } catch {
    return false
  }
}
