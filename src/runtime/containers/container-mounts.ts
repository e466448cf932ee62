import { existsSync } from 'node:fs'
import { lstat, opendir, readdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { messageOf, RpcError } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { memoryDirectories } from '../processes/exec-files.ts'
import { followLinks, resolveGrantedPath } from '../processes/granted-path.ts'
import { makeWorldReadable } from '../processes/program-user.ts'
import type { ForeignPaths } from '../processes/sandbox-view.ts'
import { servicesStateOf, volumesFileOf } from '../processes/service-directories.ts'
import { ensureVolumeFolder, seedVolume, volumePathOf } from '../processes/volume-folders.ts'
import type { ContainerEngine } from './container-engine.ts'
import { writableByAnyone } from './writable-mounts.ts'

/** The container's user is unknown, so anyone may write to a seeded volume. */
const SEED_MODES = { directory: 0o777, file: writableByAnyone }

export interface MountNeeds {
  engine: ContainerEngine
  foreignPaths: () => ForeignPaths
}

/** A folder of a data directory, and its path in the container. */
export interface VolumeFolder {
  path: string
  target: string
  /** Whether the directory has yet to receive its owner and files from the image. */
  isNew: boolean
  readOnly: boolean
  subpath: string | undefined
}

/**
 * Returns `container.mounts` in the engine's `source:target:options` form. The engine mounts as root, so symbolic links are resolved before
 * the permissions are checked.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED
 */
export async function mountBinds(
  { engine, foreignPaths }: MountNeeds,
  {
    manifest,
    folder,
    permissions,
    granted = permissions,
  }: Pick<ServiceSpec, 'manifest' | 'folder' | 'permissions' | 'granted'>,
): Promise<string[]> {
  const mounts = Object.entries(manifest.container?.mounts ?? {})
  const foreign = foreignPaths()
  const grants = [...granted.read, ...granted.write]
  const writable = [servicesStateOf(engine.stateDirectory), ...granted.write, ...foreign.write]
  const realOf = (path: string): string => followLinks(path).real
  if (mounts.some(([, source]) => !source.startsWith('/'))) await makeWorldReadable(folder)
  const bindOf = async ([target, source]: [string, string]): Promise<string> => {
    const refusalError = (why: string): Error =>
      new RpcError('P2P_SERVICE_LOAD_FAILED', `container.mounts: ${source} ${why}`)
    const isOwn = !source.startsWith('/')
    const isWritable = !isOwn && permissions.write.some((path) => isWithin(source, path))
    const path = isOwn
      ? resolveGrantedPath(join(folder, source), [folder], [])
      : resolveGrantedPath(source, isWritable ? granted.write : grants, writable)
    // The engine would create a missing path, as root.
    const facts = await lstat(path).catch((error: unknown) => {
      throw refusalError(
        `cannot be mounted on this node (${messageOf(error)}). Create it, and let the node's user reach it`,
      )
    })
    if (path.includes(':')) throw refusalError('contains ":", which engines cannot mount. Rename it')
    if (manifest.container?.writableMounts?.includes(target) && !facts.isFile())
      throw refusalError('is not a file. Remove it from "writableMounts", or use a volume')
    if (isOwn) return `${path}:${target}:ro,z`
    const overlaps = (each: string): boolean => isWithin(each, path) || isWithin(path, each)
    const exposed = [engine.client.socketPath, engine.stateDirectory, ...memoryDirectories()].map(realOf).find(overlaps)
    if (exposed !== undefined)
      throw refusalError(`would expose ${exposed}, which gives control of this node or its secrets. Mount another path`)
    // A grant for a directory does not include the node's own files in it, and an engine cannot hide them.
    const own = foreign.own
      .map(realOf)
      .find((each) => overlaps(each) && !grants.some((grant) => isWithin(realOf(grant), each)))
    if (own !== undefined)
      throw refusalError(
        `would expose ${own}, which belongs to the node. Mount another path, or also grant ${isWritable ? 'write' : 'read'}=${own}`,
      )
    return `${path}:${target}:${isWritable ? 'rw' : 'ro'}`
  }
  return Promise.all(mounts.map(bindOf))
}

/** Creates the directories of `container.volumes`. @throws {RpcError} P2P_SERVICE_LOAD_FAILED */
export async function volumeFolders(stateDirectory: string, spec: ServiceSpec): Promise<VolumeFolder[]> {
  const { volumes = {}, volumeOptions = {} } = spec.manifest.container ?? {}
  const folders: VolumeFolder[] = []
  for (const [target, name] of Object.entries(volumes)) {
    const path = volumePathOf(stateDirectory, spec, name)
    const { seed, noCopy, readOnly = false, subpath } = volumeOptions[target] ?? {}
    // A bundle has no empty directories.
    const hasSeed = seed !== undefined && existsSync(join(spec.folder, seed))
    const fill = (from: string): Promise<void> =>
      seedVolume(resolveGrantedPath(from, [spec.folder], []), path, SEED_MODES)
    await ensureVolumeFolder(path, hasSeed ? () => fill(join(spec.folder, seed)) : undefined)
    folders.push({ path, target, isNew: !noCopy && (await isEmpty(path)), readOnly, subpath })
  }
  for (const data of new Set(folders.map(({ path }) => dirname(path))))
    await writeFile(volumesFileOf(data), (await readdir(data)).join('\n'), { flush: true })
  return folders
}

/** A directory that the node cannot read already belongs to the container. */
async function isEmpty(path: string): Promise<boolean> {
  const directory = await opendir(path).catch(() => undefined)
  try {
    return (await directory?.read()) === null
  } finally {
    await directory?.close()
  }
}
