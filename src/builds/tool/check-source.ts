/* Finds before a build what packing a service would otherwise refuse only after it. */
import { join, relative, resolve } from 'node:path'
import { MAIN_FILES } from '../../runtime/index.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { type Manifest, PYTHON_MAIN } from '../../service/index.ts'
import { has, text } from '../detect/project.ts'
import { unlistedPackageError } from '../packing/check-packages.ts'
import { checkCommandPaths, checkImports } from '../packing/check-reach.ts'
import { dependenciesOf, findPackage, placePackages, readPackageJson } from '../packing/installed-packages.ts'
import { usedPackages } from '../packing/source-imports.ts'
import { type BuildSourceFiles, LOCK_FILES, slashed, workspaceOf } from './source-files.ts'
import type { CommandSettings } from './toolchain.ts'

/**
 * @param source with only the files that the build gets
 * @param detected the build's commands, unless `own` replaces them
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID, P2P_BUNDLE_DEPENDENCY
 */
export function checkSource(
  source: BuildSourceFiles,
  { manifest, ...commands }: { manifest: Manifest } & Parameters<typeof checkCommandPaths>[1],
  own: CommandSettings,
  detected: readonly BuildCommand[],
): void {
  const folder = resolve(source.root, source.folder)
  // A TypeScript service is packed without the rest of its workspace.
  checkCommandPaths(folder, commands, manifest.typeScriptService ? folder : source.root)

  const mainFiles = manifest.pythonService ? [PYTHON_MAIN] : manifest.typeScriptService ? MAIN_FILES : []
  const main = mainFiles.find((name) => has(folder, name))
  if (main === undefined || own.install !== undefined) return

  const top = workspaceOf(folder) ?? folder
  const scripts = [folder, top].flatMap((each) => Object.keys(readPackageJson(each).scripts ?? {}))
  const mayGenerate = (own.command ?? detected.length > 0) || scripts.some((name) => /install$|prepare$/.test(name))
  const paths = new Set(source.paths)
  if (!mayGenerate)
    checkImports(folder, main, (file) => paths.has(slashed(relative(source.root, file)).normalize('NFC')))
  if (main !== PYTHON_MAIN) checkPackages(folder, main, top)
}

/** Refuses a package that is installed on this machine only by chance. */
function checkPackages(folder: string, main: string, top: string): void {
  const locks = LOCK_FILES.map((file) => text(top, file)).join('\n')
  // Without a lock file, any other package of a workspace may bring it along.
  if (top !== folder && locks.trim() === '') return

  const listed = [folder, top].flatMap((each) => {
    const described = readPackageJson(each)
    return [
      ...dependenciesOf(described),
      ...Object.keys({ ...described.devDependencies, ...described.peerDependencies }),
    ]
  })
  for (const [name, { file, isOptional }] of usedPackages(join(folder, main))) {
    const found = isOptional || listed.includes(name) || locks.includes(name) ? undefined : findPackage(folder, name)
    if (found !== undefined && !placePackages(folder, '', listed).some((each) => each.folder === found))
      throw unlistedPackageError(folder, file, name)
  }
}
