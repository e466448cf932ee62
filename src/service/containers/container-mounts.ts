import { chmod, lstat, mkdir, opendir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf, RpcError } from '../../base/errors.ts'
import { isWithin } from '../../base/is-within.ts'
import type { ServiceSpec } from '../definition/service-spec.ts'
import { memoryDirectories } from '../processes/exec-files.ts'
import { followLinks, resolveGrantedPath } from '../processes/granted-path.ts'
import { makeWorldReadable } from '../processes/program-user.ts'
import type { ForeignPaths } from '../processes/sandbox-view.ts'
import { dataDirectoryOf, servicesStateOf, volumesFileOf } from '../processes/service-directories.ts'
import type { ContainerEngine } from './container-engine.ts'

export interface MountNeeds {
  engine: ContainerEngine
  foreignPaths: () => ForeignPaths
}

/** A directory in the service's data directory, and its path in the container. */
export interface VolumeFolder {
  path: string
  target: string
  /** Whether the directory has yet to receive its owner and files from the image. */
  isNew: boolean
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
    await lstat(path).catch((error: unknown) => {
      throw refusalError(
        `cannot be mounted on this node (${messageOf(error)}). Create it, and let the node's user reach it`,
      )
    })
    if (path.includes(':')) throw refusalError('contains ":", which engines cannot mount. Rename it')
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
export async function volumeFolders(stateDirectory: string, { name, manifest }: ServiceSpec): Promise<VolumeFolder[]> {
  const volumes = Object.entries(manifest.container?.volumes ?? {})
  if (volumes.length === 0) return []
  const data = dataDirectoryOf(stateDirectory, name)
  await mkdir(data, { recursive: true, mode: 0o700 })
  await writeFile(volumesFileOf(data), volumes.map(([, folder]) => folder).join('\n'), { flush: true })
  const folders: VolumeFolder[] = []
  for (const [target, folder] of volumes) {
    const path = join(data, folder)
    const found = await lstat(path).catch(() => undefined)
    if (found && !found.isDirectory()) {
      const message = `container.volumes: ${path} is a file or a symbolic link. Replace it with a directory, or rename the volume`
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
    }
    if (!found) await mkdir(path, { recursive: true }).then(() => chmod(path, 0o755))
    folders.push({ path, target, isNew: await isEmpty(path) })
  }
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
