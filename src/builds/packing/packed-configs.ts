import { dirname, posix, relative, sep } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { generatedFile } from '../../bundles/archive/packed-file.ts'
import { configFilesOf, emitOptionsOf, isTypeScriptSource, TYPESCRIPT_CONFIG } from '../../service/index.ts'
import type { Selection } from './service-folder.ts'

/**
 * Gives every TypeScript file in a bundle the options that it has on disk. Its tsconfig.json may be outside the packed folder, or extend a file
 * that is not packed.
 * @param folder real path
 * @param modules maps the service's modules on disk to their paths in the bundle
 */
export function addConfigs(folder: string, { files, packages }: Selection, modules: ReadonlyMap<string, string>): void {
  const sources = [...modules].map(([file, place]) => ({
    file,
    place,
    root: isWithin(file, folder) ? folder : dirname(file),
  }))
  for (const { folder: root, path } of packages.filter(({ isLinked }) => isLinked)) {
    for (const { path: place, absolute: file } of files.values())
      if (file !== undefined && place.startsWith(`${path}/`) && isWithin(file, root))
        sources.push({ file, place, root })
  }

  const byFolder = new Map(
    sources.filter(({ file }) => isTypeScriptSource(file)).map((each) => [dirname(each.place), each]),
  )
  const hasAnyConfig = byFolder.values().some(({ file }) => configFilesOf(file).length > 0)
  for (const { file, place, root } of hasAnyConfig ? byFolder.values() : []) {
    const [nearest] = configFilesOf(file)
    const isInside = nearest !== undefined && isWithin(nearest.path, root)
    const steps = relative(dirname(file), isInside ? dirname(nearest.path) : root).replaceAll(sep, '/')
    const path = posix.join(posix.dirname(place), steps, TYPESCRIPT_CONFIG)
    if (isInside && nearest.config.extends === undefined && files.has(path)) continue

    // A release command may use the rest of the service's own file.
    const { compilerOptions, ...rest } = isInside ? nearest.config : {}
    const config = { ...rest, compilerOptions: { ...compilerOptions, ...emitOptionsOf(file) } }
    files.set(path, generatedFile(path, utf8(`${JSON.stringify(config, undefined, 2)}\n`)))
  }
}
