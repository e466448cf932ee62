import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { ContainerProgram } from '../../service/index.ts'
import { bundleError } from '../bundle/bundle-error.ts'
import type { PackedFile } from '../bundle/packed-file.ts'
import { type Selection, selectFiles } from '../bundle/service-folder.ts'

/**
 * Selects the files that a container mounts from its service's folder. Nothing else is packed, because the image holds the program.
 * @param generated files that are not on disk
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if a source is missing or empty; the errors of {@link selectFiles}
 */
export async function mountedFiles(
  folder: string,
  { mounts = {} }: ContainerProgram,
  generated: readonly PackedFile[],
): Promise<Selection> {
  const sources = Object.values(mounts)
    .filter((source) => !source.startsWith('/') && !generated.some(({ path }) => path === source))
    .map((source) => posix.join(source, '.'))
  const isIn = (path: string, source: string): boolean =>
    source === '.' || `${path}/`.startsWith(`${source.normalize('NFC')}/`)
  const found = sources.filter((source) => existsSync(join(folder, source)))
  const selection: Selection =
    found.length > 0 ? await selectFiles(folder, found) : { files: new Map(), leftOut: new Set(), packages: [] }
  const paths = [...selection.files.keys()]
  const empty = sources.find((source) => !paths.some((path) => isIn(path, source)))
  if (empty !== undefined) {
    const sentence = 'is mounted into the container, but is missing or empty. For data, use a volume instead.'
    throw bundleError('P2P_BUNDLE_FOLDER_INVALID', 'missing-mount', empty, sentence)
  }
  for (const path of paths) if (!sources.some((source) => isIn(path, source))) selection.files.delete(path)
  for (const file of generated) selection.files.set(file.path, file)
  return selection
}
