import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { join, posix } from 'node:path'
import type { Manifest } from '../../service/index.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { checkSubmodules, missingSubmodules, refuseLfsPointers } from './incomplete-checkout.ts'
import type { PackedFile } from '../../bundles/archive/packed-file.ts'
import { type Selection, selectFiles } from './service-folder.ts'

/**
 * Selects the files that a container mounts from its service's folder, or that seed its volumes. Nothing else is packed, because the image holds the program.
 * Within the mounts, "files" in the manifest excludes paths, and includes those that are left out by default.
 * @param generated files that are not on disk
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if a source is missing, empty or not checked out; the errors of {@link selectFiles}
 */
export async function mountedFiles(
  folder: string,
  { container, files: listed }: Manifest,
  generated: readonly PackedFile[],
): Promise<Selection> {
  const seeds = Object.values(container?.volumeOptions ?? {}).flatMap(({ seed }) => seed ?? [])
  const sources = [...Object.values(container?.mounts ?? {}), ...seeds]
    .filter((source) => !source.startsWith('/') && !generated.some(({ path }) => path === source))
    .map((source) => posix.join(source, '.'))
  const isIn = (path: string, source: string): boolean =>
    source === '.' || `${path}/`.startsWith(`${source.normalize('NFC')}/`)
  const found = sources.filter((source) => existsSync(join(folder, source)))
  const entries = Array.isArray(listed) ? listed.map(String) : []
  const excluded = entries.filter((entry) => entry.startsWith('!'))
  if (sources.length > 0) {
    const missing = await missingSubmodules(await realpath(folder))
    const mounted = missing.filter((path) => sources.some((source) => isIn(path, source) || isIn(source, path)))
    await checkSubmodules(folder, mounted, [...sources, ...excluded])
  }
  const select = (roots: readonly string[]) => selectFiles(folder, [...roots, ...excluded])
  const selection: Selection =
    found.length > 0 ? await select(found) : { files: new Map(), leftOut: new Set(), packages: [] }
  // A folder's selection leaves out files such as .env, even if they are also named by themselves.
  const named = entries.filter((entry) => !excluded.includes(entry)).map((entry) => posix.join(entry, '.'))
  for (const root of [...found, ...named]) {
    const isMounted = found.some((source) => isIn(root.normalize('NFC'), source))
    if (!isMounted || selection.files.keys().some((path) => isIn(path, root))) continue
    const part = await select([root])
    for (const [path, file] of part.files) selection.files.set(path, file)
    selection.leftOut.delete(root)
    for (const path of part.leftOut) selection.leftOut.add(path)
  }
  const paths = [...selection.files.keys()]
  const empty = sources.find((source) => !seeds.includes(source) && !paths.some((path) => isIn(path, source)))
  if (empty !== undefined) {
    const sentence = 'is mounted into the container, but is missing or empty. For data, use a volume instead.'
    throw invalidFolder('missing-mount', empty, sentence)
  }
  for (const path of paths) if (!sources.some((source) => isIn(path, source))) selection.files.delete(path)
  refuseLfsPointers([...selection.files.values()])
  for (const file of generated) selection.files.set(file.path, file)
  return selection
}
