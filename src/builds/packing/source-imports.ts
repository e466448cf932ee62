import { isBuiltin } from 'node:module'
import { importsOf, jsxPackageOf, readSource, sourceFilesOf } from '../../service/index.ts'
import { SDK_PACKAGE } from './installed-packages.ts'

/** A package import in a service's source. */
export interface PackageUse {
  /** The importing file. */
  file: string
  /** Whether the service can run without the package. */
  isOptional: boolean
}

/** Lists a file's imports, except those that are commented out. */
export function liveImportsOf(file: string): ReturnType<typeof importsOf> {
  return importsOf(readSource(file).replaceAll(/^[ \t]*(\/\/.*|\/\*[\s\S]*?\*\/)/gm, ''))
}

/** Finds the packages that a service's main file and its workers import, directly or indirectly. */
export function usedPackages(main: string): Map<string, PackageUse> {
  const used = new Map<string, PackageUse>()
  const imported = sourceFilesOf(main, false)
  for (const file of sourceFilesOf(main)) {
    const ofJsx = jsxPackageOf(file)
    const implied = ofJsx === undefined ? [] : [{ specifier: ofJsx, isCall: true }]
    for (const { specifier, isCall } of [...liveImportsOf(file), ...implied]) {
      const name = /^(@[^/]+\/)?[^./#:][^/:]*(?=\/|$)/.exec(specifier)?.[0]
      if (name === undefined || isBuiltin(specifier) || name === SDK_PACKAGE) continue
      // A script that is only named by its path may be meant for a browser.
      if (used.get(name)?.isOptional !== false) used.set(name, { file, isOptional: isCall || !imported.has(file) })
    }
  }
  return used
}
