import { existsSync } from 'node:fs'
import { chmod, lstat, mkdir, realpath, rename } from 'node:fs/promises'
import { basename, dirname, join, posix } from 'node:path'
import type { NodeId } from '../../base/cluster/identity.ts'
import { DeployError } from '../../base/errors.ts'
import { removeFolder, runChild } from '../../platform/os/index.ts'
import { type VolumeFill, WRITTEN_DATA_CALL_MS_MAX } from '../contract/written-data.ts'
import { dataDirectoryOf } from '../processes/service-directories.ts'
import { findingsOf, runTool } from './run-tool.ts'
import { baseOfSet, SET_FOLDERS } from './set-aside-store.ts'
import type { ToolRequest } from './tool/examine.ts'
import { bytePathOf } from './tool/layers.ts'
import { companionsOf, TEMPORARY_ROOT } from './tool/recognise.ts'
import { COPY_LIMITS, type WriteWatch } from './write-watch.ts'

export interface FillRequest {
  service: string
  key: string
  /** Names the directories of this attempt, so that it can be repeated or undone. */
  operation: number
  volume: VolumeFill
  /** The sets whose files are added. Where two have the same path, the earlier one wins. */
  others?: readonly { nodeId: NodeId; key: string }[] | undefined
}

type FillNeeds = Pick<WriteWatch, 'store' | 'stateDirectory' | 'settle'>

/** `base` is a program's folder below `root`. */
interface Layer {
  root: string
  base: string
}

/** Puts the directory of a set that another node has at a path that does not exist yet. */
export type FetchSet = (nodeId: NodeId, key: string, directory: string) => Promise<void>

/**
 * Makes files that were set aside the content of a volume, which nothing may use meanwhile. Its previous content becomes
 * unused data.
 * @throws {DeployError} P2P_DEPLOY_REFUSED; the volume is then unchanged
 */
export async function fillVolume(watch: FillNeeds, request: FillRequest, fetch: FetchSet): Promise<void> {
  const { target, partial, fetched, previous } = placesOf(watch, request)
  if (existsSync(previous) && existsSync(target)) return

  await watch.settle(request.service)
  await removeFolder(partial)
  await removeFolder(fetched)
  await mkdir(partial, { recursive: true, mode: 0o700 })
  try {
    const layers = await gatherLayers(watch, request, fetch)
    const copy = { ...COPY_LIMITS, directory: partial, isMerge: true, bytesMax: await watch.store.usableBytes() }
    const requests: ToolRequest[] = []
    for (const path of request.volume.paths)
      requests.push({ ...(await contentOf(layers, path)), entriesMax: COPY_LIMITS.entriesMax, copy })

    const results = await runTool(requests, AbortSignal.timeout(WRITTEN_DATA_CALL_MS_MAX))
    const omissions = results.flatMap((result) => findingsOf(result).omissions)
    if (omissions.length > 0) throw refusal(`it would lack ${omissions.join(', ')}`)

    await chmod(partial, 0o777)
    await runChild('sync', ['-f', partial])
    if (existsSync(target)) await rename(target, previous)
    await rename(partial, target)
    await runChild('sync', [dirname(target)])
  } finally {
    await removeFolder(partial)
    await removeFolder(fetched)
  }
}

/** Lists the roots of the sets' files, topmost first. Whatever an instance has written hides what was shipped. */
async function gatherLayers(watch: FillNeeds, request: FillRequest, fetch: FetchSet): Promise<Layer[]> {
  const { service, key, others = [] } = request
  const sets: { directory: string; base: string }[] = []

  for (const source of [{ key, nodeId: undefined }, ...others]) {
    const local = watch.store.get(source.key)
    if (local?.service === service) {
      sets.push({ directory: watch.store.directoryOf(local), base: local.base ?? '' })
      continue
    }
    if (source.nodeId === undefined)
      throw refusal(`the files were not set aside. For the cause, run: p2p logs ${service}`)

    const directory = join(placesOf(watch, request).fetched, source.key)
    await fetch(source.nodeId, source.key, directory)
    sets.push({ directory, base: await baseOfSet(directory) })
  }

  const layers: Layer[] = []
  for (const folder of [SET_FOLDERS.files, SET_FOLDERS.shipped])
    for (const { directory, base } of sets) layers.push({ root: join(await realpath(directory), folder), base })
  return layers
}

/** Undoes any part of {@link fillVolume}. The app may have written to the volume since, so nothing is deleted. */
export async function restoreVolume(watch: WriteWatch, request: FillRequest): Promise<void> {
  const { target, previous, undone } = placesOf(watch, request)
  const wasFilled = request.volume.isNew || existsSync(previous)

  if (wasFilled && existsSync(target) && !existsSync(undone)) await rename(target, undone)
  if (existsSync(previous)) await rename(previous, target)
}

/** They share a parent, because the node may not move a container's directory to another. Their prefixes mark them as not in use. */
function placesOf(
  { stateDirectory }: FillNeeds,
  { operation, key, volume }: FillRequest,
): Record<'target' | 'partial' | 'fetched' | 'previous' | 'undone', string> {
  const data = dataDirectoryOf(stateDirectory, volume.directory)
  const previous = join(data, `.p2p-data-replaced-${volume.folder}-${operation}-${key}`)
  const partial = join(data, `.p2p-data-arriving-${volume.folder}`)
  return {
    target: join(data, volume.folder),
    partial,
    fetched: `${partial}-others`,
    previous,
    undone: `${previous}-undone`,
  }
}

/** Selects all that a folder holds in any layer, or the topmost database with its journal. */
async function contentOf(
  layers: readonly Layer[],
  path: string,
): Promise<Pick<ToolRequest, 'upper' | 'lowers' | 'items'>> {
  const sources: string[] = []
  for (const { root, base } of layers) {
    const places = [root, ...(path.startsWith('/') ? [join(root, TEMPORARY_ROOT)] : [])]
    for (const source of places.map((place) => join(place, posix.resolve('/', base, path))))
      if ((await realpath(source).catch(() => {})) === source) sources.push(source)
  }
  const [source, ...below] = sources
  if (source === undefined) throw refusal(`${path} was not set aside`)

  const item = { kind: 'files', path: '' }
  if ((await lstat(source)).isDirectory())
    return { upper: source, lowers: below, items: [{ ...item, folder: '', files: [] }] }

  const paths = [source, ...companionsOf(source, 'SQLite')].filter((each) => existsSync(each))
  const files = paths.map((each) => bytePathOf(basename(each)))
  return { upper: dirname(source), lowers: [], items: [{ ...item, files }] }
}

function refusal(reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', `The volume was not filled, because ${reason}`)
}
