import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import {
  EMPTY_FOLDER_MARK,
  HOME_PATH,
  isInside,
  type Manifest,
  nestingProblem,
  scratchOf,
  subfolderOf,
} from '../../service/index.ts'
import { statsOf } from '../detect/project.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { nameFault } from '../../bundles/archive/entry-name.ts'
import { exclusionOf } from '../../bundles/archive/exclusions.ts'
import { generatedFile } from '../../bundles/archive/packed-file.ts'
import type { Selection } from './service-folder.ts'

/** An entry of `volumes` in `p2p.yaml`. */
export interface ListedVolume {
  name: string
  path?: string | undefined
  isReadOnly: boolean
}

/**
 * Records where a program's volumes are mounted.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID, whose reason is the key of `p2p.yaml`
 */
export function placeVolumes(manifest: Manifest, volumes: readonly ListedVolume[]): void {
  const placed = volumes.flatMap(({ name, path: written, isReadOnly }) => {
    if (written === undefined) return []
    const elsewhere = `list only "${name}", and use {volume:${name}}`
    if (!manifest.exec) throw invalid('volumes', `is not for a program, so it cannot mount ${written}: ${elsewhere}`)
    const path = written === HOME_PATH ? written : subfolderOf(written)
    if (path === undefined)
      throw invalid(
        'volumes',
        `is not for a container, so it cannot mount ${written}. Write a path in the program's folder, such as "${name}:public/${name}", or ${elsewhere}`,
      )
    if (isReadOnly) throw invalid('volumes', `is not for a container, so ${path} cannot be read-only. Remove ":ro"`)
    return [[path, name] as const]
  })
  if (!manifest.exec || placed.length === 0) return
  const paths = placed.map(([path]) => path)
  const problem = nestingProblem(paths, scratchOf(manifest))
  if (problem !== undefined) throw invalid('volumes', `is invalid: ${problem}`)
  manifest.exec = { ...manifest.exec, volumes: Object.fromEntries(placed) }
  // Programs assume that they are alone in their home.
  if (paths.includes(HOME_PATH)) manifest.update ??= { order: 'stop-first' }
}

/**
 * Checks a program's writable folders against its files.
 * @returns notes, without final full stops
 * @throws the same errors as {@link placeVolumes}
 */
export function checkWritableFolders(manifest: Manifest, { files }: Selection): string[] {
  const volumes = Object.entries(manifest.exec?.volumes ?? {})
  const keys = { volumes: volumes.map(([path]) => path), scratch: scratchOf(manifest) }
  for (const [key, paths] of Object.entries(keys)) {
    const places = paths.flatMap((path) => path.split('/').map((_, end, parts) => parts.slice(0, end + 1).join('/')))
    const file = places.find((place) => files.has(place))
    if (file !== undefined) throw invalid(key, `has the file ${file}, but "${key}" needs a folder there. Name a folder`)
  }
  return volumes
    .filter(([path]) => files.keys().some((file) => isInside(file, path)))
    .map(
      ([path, name]) =>
        `The files in ${path} are copied into the volume ${name} when it is created. Later deploys do not update them`,
    )
}

/**
 * Marks the subfolders of volumes and scratch folders that would be lost because a bundle has only files. Programs expect them to exist.
 * @param folder a real path
 */
export function markEmptyFolders(
  folder: string,
  { exec, scratch, files: listed }: Manifest,
  { files, leftOut }: Selection,
): void {
  const excluded = Array.isArray(listed) ? listed.map((each) => String(each).replace(/\/$/, '')) : []
  const mark = (path: string): void => {
    if (leftOut.has(path) || excluded.includes(`!${path}`) || exclusionOf(path, 'usual') || nameFault(path)) return
    const entries = readdirSync(join(folder, path), { withFileTypes: true })
    const below = entries.filter((entry) => entry.isDirectory()).map(({ name }) => `${path}/${name}`)
    for (const each of below) mark(each)
    const place = `${path}/${EMPTY_FOLDER_MARK}`
    if (!tops.includes(path) && !entries.some(({ name }) => files.has(`${path}/${name}`)) && !nameFault(place))
      files.set(place, generatedFile(place, new Uint8Array()))
  }
  const tops = [...Object.keys(exec?.volumes ?? {}), ...scratchOf({ scratch })]
  for (const path of tops) if (statsOf(folder, path)?.isDirectory()) mark(path)
}

function invalid(key: string, sentence: string): Error {
  return invalidFolder(key, undefined, `${sentence}.`)
}
