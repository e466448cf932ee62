import {
  chmod,
  copyFile,
  lstat,
  mkdir,
  mkdtemp,
  readdir,
  readlink,
  realpath,
  rename,
  rm,
  symlink,
} from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { EMPTY_FOLDER_MARK } from '../../service/definition/program-folders.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { dataDirectoryOf } from './service-directories.ts'

/** Prefix of a volume that is being filled. A data directory's entries with this prefix do not count as data. */
const SEEDING = '.p2p-data-arriving-seed-'

/** The permissions of a duplicate. */
interface CopyModes {
  directory: number
  file: (mode: number, name: string) => number
}

/** Returns the path of a volume. One that does not belong to the project is a folder of the service's own data directory. */
export function volumePathOf(stateDirectory: string, { name, volumes = {} }: ServiceSpec, volume: string): string {
  const { directory = name, folder = volume } = ownValue(volumes, volume) ?? {}
  return join(dataDirectoryOf(stateDirectory, directory), folder)
}

/**
 * Creates a volume's folder unless it exists.
 * @param create creates it instead, with its first files
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED
 */
export async function ensureVolumeFolder(path: string, create?: () => Promise<void>): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 })
  const found = await lstat(path).catch(() => undefined)
  if (found && !found.isDirectory()) {
    const message = `The volume ${path} is a file or a symbolic link. Replace it with a directory, or rename the volume`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
  }
  if (!found) await (create?.() ?? mkdir(path, { recursive: true }).then(() => chmod(path, 0o755)))
}

/** Creates the volumes of a service that is not a container. @returns their real paths, by the names that the service uses */
export async function programVolumes(stateDirectory: string, spec: ServiceSpec): Promise<Record<string, string>> {
  const entries = Object.keys(spec.volumes ?? {}).map(async (name) => {
    const path = volumePathOf(stateDirectory, spec, name)
    await ensureVolumeFolder(path)
    return [name, await realpath(path)] as const
  })
  return Object.fromEntries(await Promise.all(entries))
}

/** Copies files of a bundle into a new volume, which appears only when it is complete. */
export async function seedVolume(seed: string, path: string, modes: CopyModes): Promise<void> {
  const partial = await mkdtemp(join(dirname(path), SEEDING))
  try {
    await copyFolder(seed, partial, modes)
    await rename(partial, path).catch(async (error: unknown) => {
      // Another service that mounts the volume may have been faster.
      if (!(await lstat(path).catch(() => undefined))) throw error
    })
  } finally {
    await rm(partial, { recursive: true, force: true })
  }
}

/** Copies a folder's content into an empty directory. */
export async function copyFolder(from: string, to: string, modes: CopyModes): Promise<void> {
  for (const entry of await readdir(from, { withFileTypes: true })) {
    const source = join(from, entry.name)
    const target = join(to, entry.name)
    if (entry.isSymbolicLink()) await symlink(await readlink(source), target)
    else if (entry.isDirectory()) await mkdir(target).then(() => copyFolder(source, target, modes))
    else if (entry.isFile() && entry.name !== EMPTY_FOLDER_MARK) {
      await copyFile(source, target)
      await chmod(target, modes.file((await lstat(source)).mode, entry.name))
    }
  }
  await chmod(to, modes.directory)
}
