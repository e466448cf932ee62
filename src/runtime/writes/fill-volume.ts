import { existsSync } from 'node:fs'
import { chmod, lstat, mkdir, realpath, rename } from 'node:fs/promises'
import { basename, dirname, join, posix } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { removeFolder, runChild } from '../../platform/os/index.ts'
import { type VolumeFill, WRITTEN_DATA_CALL_MS_MAX } from '../contract/written-data.ts'
import { dataDirectoryOf } from '../processes/service-directories.ts'
import { findingsOf, runTool } from './run-tool.ts'
import type { ToolRequest } from './tool/examine.ts'
import { bytePathOf } from './tool/layers.ts'
import { companionsOf } from './tool/recognise.ts'
import { COPY_LIMITS, type WriteWatch } from './write-watch.ts'

export interface FillRequest {
  service: string
  key: string
  /** Names the directories of this attempt, so that it can be repeated or undone. */
  operation: number
  volume: VolumeFill
}

/**
 * Makes files that were set aside the content of a volume, which nothing may use meanwhile. Its previous content becomes
 * unused data.
 * @throws {DeployError} P2P_DEPLOY_REFUSED; the volume is then unchanged
 */
export async function fillVolume(watch: WriteWatch, request: FillRequest): Promise<void> {
  const { service, key, volume } = request
  const { target, partial, previous } = placesOf(watch, request)
  if (existsSync(previous) && existsSync(target)) return

  await watch.settle(service)
  const set = watch.store.get(key)
  if (set?.service !== service) throw refusal(`the files were not set aside. For the cause, run: p2p logs ${service}`)

  const root = await realpath(watch.store.filesOf(set))
  const copy = { ...COPY_LIMITS, directory: partial, bytesMax: await watch.store.availableBytes() }
  const requests: ToolRequest[] = []
  for (const path of volume.paths) {
    const source = join(root, posix.resolve('/', set.base ?? '', path))
    if ((await realpath(source).catch(() => {})) !== source) throw refusal(`${path} was not set aside`)
    requests.push({ ...(await contentOf(source)), lowers: [], entriesMax: COPY_LIMITS.entriesMax, copy })
  }

  await removeFolder(partial)
  await mkdir(partial, { recursive: true, mode: 0o700 })
  try {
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
  }
  await watch.store.markCopied(set)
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
  { stateDirectory }: WriteWatch,
  { operation, key, volume }: FillRequest,
): Record<'target' | 'partial' | 'previous' | 'undone', string> {
  const data = dataDirectoryOf(stateDirectory, volume.directory)
  const previous = join(data, `.p2p-data-replaced-${volume.folder}-${operation}-${key}`)
  const partial = join(data, `.p2p-data-arriving-${volume.folder}`)
  return { target: join(data, volume.folder), partial, previous, undone: `${previous}-undone` }
}

/** Selects all that a folder holds, or a database with its journal. */
async function contentOf(source: string): Promise<Pick<ToolRequest, 'upper' | 'items'>> {
  const item = { kind: 'files', path: '' }
  if ((await lstat(source)).isDirectory()) return { upper: source, items: [{ ...item, folder: '', files: [] }] }

  const paths = [source, ...companionsOf(source, 'SQLite')].filter((path) => existsSync(path))
  return { upper: dirname(source), items: [{ ...item, files: paths.map((path) => bytePathOf(basename(path))) }] }
}

function refusal(reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', `The volume was not filled, because ${reason}`)
}
