import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, relative, sep } from 'node:path'
import { bundleError } from '../../bundles/archive/bundle-error.ts'
import { findPackage, type PlacedPackage, readPackageJson } from './installed-packages.ts'
import type { PackageUse } from './source-imports.ts'

/** @throws {DeployError} P2P_BUNDLE_DEPENDENCY if the service imports a package that is not installed */
export function checkInstalled(folder: string, used: ReadonlyMap<string, PackageUse>, isAfterBuild: boolean): void {
  for (const [name, { file, isOptional }] of used) {
    if (isOptional || findPackage(folder, name) !== undefined) continue
    if (isAfterBuild) throw unlistedPackageError(folder, file, name)

    const remedy =
      findInParents(folder, '.pnp.cjs') === undefined
        ? 'Add it to "dependencies" in package.json and run "npm install", or the equivalent for your package manager. To let a node do that, set "build: true" in p2p.yaml.'
        : 'Yarn Plug\'n\'Play stores packages in archives. Set "nodeLinker: node-modules" in .yarnrc.yml and run "yarn install".'
    throw refusalError('not-installed', relative(folder, file), `imports "${name}", which is not installed. ${remedy}`)
  }
}

/** @param file the file that imports the package */
export function unlistedPackageError(folder: string, file: string, name: string): Error {
  const sentence = `imports "${name}", which a build does not install. Add it to "dependencies" in package.json.`
  return refusalError('not-installed', relative(folder, file), sentence)
}

/**
 * Compares the installed packages with package-lock.json, if the folder or one of its ancestors has that file. The nearest file is used.
 * @throws {DeployError} P2P_BUNDLE_DEPENDENCY if an installed version differs from the locked version
 */
export function checkLocked(folder: string, packages: readonly PlacedPackage[]): void {
  const path = findInParents(folder, 'package-lock.json')
  if (path === undefined) return
  const { packages: locked = {} } = JSON.parse(readFileSync(path, 'utf8')) as {
    packages?: Record<string, { version?: string } | undefined>
  }
  for (const { folder: real, path: place, isLinked } of packages) {
    const expected = locked[relative(dirname(path), real).split(sep).join('/')]?.version
    const { version } = readPackageJson(real)
    if (isLinked || expected === undefined || expected === version) continue
    const sentence = `is installed at version ${String(version)}, but package-lock.json requires ${expected}. Run "npm ci" in ${dirname(path)}.`
    throw refusalError('not-as-locked', place, sentence)
  }
}

/** Looks for a file in the folder and then in each of its ancestors, and returns the first match. */
function findInParents(folder: string, name: string): string | undefined {
  for (let at = folder; ; at = dirname(at)) {
    if (existsSync(join(at, name))) return join(at, name)
    if (at === dirname(at)) return undefined
  }
}

function refusalError(reason: string, entry: string, sentence: string): Error {
  return bundleError('P2P_BUNDLE_DEPENDENCY', reason, entry, sentence)
}
