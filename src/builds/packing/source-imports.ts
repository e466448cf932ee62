import { readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { dirname, join, relative, sep } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import { isWithin } from '../../base/system/is-within.ts'
import {
  importedFile,
  importsOf,
  isModule,
  isRelative,
  readSource,
  relativeImport,
  sourceFilesOf,
} from '../../service/index.ts'
import { SDK_PACKAGE } from './installed-packages.ts'
import { generatedFile, type PackedFile } from '../../bundles/archive/packed-file.ts'

/** Bundle directory for files that a service imports from outside its own folder. */
const SHARED_FOLDER = '_shared'

/** A package import in a service's source. */
export interface PackageUse {
  /** The importing file. */
  file: string
  /** Whether the service can run without the package. */
  isOptional: boolean
}

/** Finds the packages that a service's main file imports, directly or indirectly. */
export function usedPackages(main: string): Map<string, PackageUse> {
  const used = new Map<string, PackageUse>()
  for (const file of sourceFilesOf(main)) {
    for (const { specifier, isCall } of importsOf(readSource(file))) {
      const name = /^(@[^/]+\/)?[^./#:][^/:]*(?=\/|$)/.exec(specifier)?.[0]
      if (name === undefined || isBuiltin(specifier) || name === SDK_PACKAGE) continue
      if (used.get(name)?.isOptional !== false) used.set(name, { file, isOptional: isCall })
    }
  }
  return used
}

/**
 * Adds source files imported from outside the folder, such as `../shared/money.ts`. They get their own directory in the bundle, and imports in
 * both directions are rewritten to match.
 * @param folder real path
 */
export function addShared(folder: string, files: Map<string, PackedFile>): void {
  const own = [...files.keys()].filter((path) => isModule(path) && !path.includes('node_modules/'))
  const sources = new Map(own.map((path) => [join(folder, path), importsFrom(join(folder, path))]))
  for (const imports of sources.values()) {
    for (const { file } of imports)
      if (!isWithin(file, folder) && !sources.has(file)) sources.set(file, importsFrom(file))
  }
  const shared = [...sources.keys()].filter((file) => !isWithin(file, folder))
  const top = commonFolder([folder, ...shared])
  const placeOf = (file: string): string =>
    (isWithin(file, folder) ? relative(folder, file) : join(SHARED_FOLDER, relative(top, file))).split(sep).join('/')
  for (const [file, imports] of sources) {
    const isMoved = !isWithin(file, folder)
    const changed = imports.filter((each) => isMoved !== !isWithin(each.file, folder))
    let text = readSource(file)
    // `readSource` rewrites path aliases, because the tsconfig.json that defines them may not be packed. If the source was rewritten, pack the
    // rewritten text.
    if (!isMoved && changed.length === 0 && text === readFileSync(file, 'utf8')) continue
    for (const { specifier, index, file: target } of changed.reverse()) {
      text =
        text.slice(0, index) + relativeImport(placeOf(file), placeOf(target)) + text.slice(index + specifier.length)
    }
    files.set(placeOf(file), generatedFile(placeOf(file), utf8(text)))
  }
}

/** Returns a source file's relative imports, each with the file it resolves to. */
function importsFrom(path: string): { specifier: string; index: number; file: string }[] {
  if (!isModule(path)) return []
  return importsOf(readSource(path)).flatMap(({ specifier, index }) => {
    const file = isRelative(specifier) ? importedFile(specifier, path) : undefined
    return file === undefined ? [] : [{ specifier, index, file }]
  })
}

function commonFolder(paths: readonly string[]): string {
  let common = dirname(paths[0] as string)
  while (!paths.every((path) => path.startsWith(common.endsWith(sep) ? common : common + sep))) common = dirname(common)
  return common
}
