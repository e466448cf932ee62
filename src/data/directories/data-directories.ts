import { chmod, lstat, rename, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { formatBytes } from '../../base/binary/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { volumesFileOf } from '../../runtime/index.ts'
import { emptyDirectory, makeWritable } from './data-disks.ts'
import { attributesOf, namesIn, pathIn } from './data-entries.ts'
import { INSIDE, isOfDisk, LOST_AND_FOUND, REPLACED } from './data-names.ts'
import { setDirectoryAttributes } from './receive-data.ts'
import { namesIfAny } from './stored-directories.ts'
import type { VolumeData } from './volume-data.ts'

/** The facts of a move that concern one data directory. */
export interface DirectoryMove {
  id: string
  to: string
  sizeBytes: number
}

export type DataDirectories = ReturnType<typeof createDataDirectories>

/** The paths around a service's data directory, and the crash-safe steps that moves and imports share. */
export function createDataDirectories(
  files: Files,
  volumes: VolumeData,
  directoryOf: (directoryName: string) => string,
) {
  const siblingPath = (directoryName: string, name: string): string => join(dirname(directoryOf(directoryName)), name)
  const inside = (directoryName: string, name: string): string => join(directoryOf(directoryName), INSIDE + name)
  const remove = (path: string): Promise<void> => volumes.remove(path)
  const exists = async (path: string): Promise<boolean> => (await files.facts(path)) !== undefined
  const hasVolumes = (directoryName: string): Promise<boolean> => exists(volumesFileOf(directoryOf(directoryName)))
  /** Durably renames a directory, replacing any existing destination. */
  const replace = async (from: string, to: string): Promise<void> => {
    await remove(to)
    await files.rename(from, to)
    await files.syncDirectory(dirname(to))
  }
  const removeAll = async (directory: string, matches: (name: string) => boolean): Promise<void> => {
    if (!(await exists(directory))) return
    for (const name of (await files.list(directory)).filter(matches)) await remove(join(directory, name))
  }
  const has = async (directoryName: string): Promise<boolean> =>
    (await exists(directoryOf(directoryName))) &&
    (await namesIn(directoryOf(directoryName))).some((name) => !isOfDisk(name))

  /** Frees the name `REPLACED` by giving the directory that has it a number. @returns that directory's new name */
  const renumber = async (directoryName: string, at: typeof siblingPath): Promise<string | undefined> => {
    const path = at(directoryName, REPLACED)
    if (!(await namesIfAny(dirname(path))).includes(basename(path))) return undefined
    const taken = new Set([
      ...(await namesIn(dirname(directoryOf(directoryName)))),
      ...(await namesIfAny(directoryOf(directoryName))),
    ])
    let number = 1
    while (taken.has(`${REPLACED}-${number}`) || taken.has(`${INSIDE}${REPLACED}-${number}`)) number++
    await files.rename(path, at(directoryName, `${REPLACED}-${number}`))
    await files.syncDirectory(dirname(path))
    return `${REPLACED}-${number}`
  }

  /** Makes a directory the service's data directory, and sets the previous one aside. */
  const putInPlace = async (directoryName: string, source: string): Promise<void> => {
    const directory = directoryOf(directoryName)
    if ((await namesIfAny(directory)).some((name) => name !== LOST_AND_FOUND)) {
      await renumber(directoryName, siblingPath)
      await files.rename(directory, siblingPath(directoryName, REPLACED))
    }
    await replace(source, directory)
  }

  /** Deletes the data in a data directory that must itself stay. */
  const empty = async (directoryName: string): Promise<void> => {
    if (await hasVolumes(directoryName)) await removeAll(directoryOf(directoryName), (name) => !isOfDisk(name))
    else await emptyDirectory(directoryOf(directoryName), isOfDisk)
  }

  /**
   * Moves the contents of a complete directory into the data directory. Used when that directory cannot be replaced as a whole. Safe to repeat
   * after a crash at any step.
   */
  const install = async (directoryName: string, incoming: string, complete: string): Promise<void> => {
    const directory = directoryOf(directoryName)
    if (!(await exists(complete))) {
      if (await has(directoryName)) {
        await files.makeDirectory(inside(directoryName, REPLACED))
        await moveEntries(directory, inside(directoryName, REPLACED))
      }
      await replace(incoming, complete)
    }
    const attributes = attributesOf(await stat(complete, { bigint: true }))
    await moveEntries(complete, directory)
    await remove(complete)
    // Setting the attributes may fail, because a mount point may belong to another user.
    await setDirectoryAttributes(directory, attributes).catch(() => files.syncDirectory(directory))
  }

  return {
    files,
    volumes,
    directoryOf,
    siblingPath,
    inside,
    remove,
    exists,
    hasVolumes,
    replace,
    removeAll,
    has,
    renumber,
    putInPlace,
    empty,
    install,
  }
}

/** Moves the entries of one directory into another, adding a suffix to any name that already exists. */
async function moveEntries(from: string, to: string): Promise<void> {
  const taken = new Set(await namesIn(to))
  for (const name of (await namesIn(from)).filter((each) => !isOfDisk(each))) {
    let free = name
    while (taken.has(free)) free += '~'
    const source = pathIn(from, name)
    const target = pathIn(to, free)
    const stats = await lstat(source)
    // Moving a directory to another parent requires write permission on the directory.
    const wasReadOnly = stats.isDirectory() && (await makeWritable(source, stats.mode))
    await rename(source, target)
    taken.add(free)
    if (wasReadOnly) await chmod(target, stats.mode)
  }
}

export async function* watched(chunks: AsyncIterable<Uint8Array>, onChunk: () => void): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    onChunk()
    yield chunk
  }
}

/** Such a directory must be filled entry by entry, and the node has no permission to move directories that belong to another user. */
export function attachedVolumes(directory: string): DeployError {
  const message = `Container volumes cannot be copied to ${directory}, because it is a mount point or a symbolic link. Mount the disk at ${dirname(directory)} instead`
  return new DeployError('P2P_DEPLOY_INVALID', message)
}

/** Returns a function that adds up the sizes of files, and throws once they no longer fit. */
export function spaceCheck(directoryName: string, freeBytes: number): (sizeBytes: number) => void {
  let neededBytes = 0
  return (sizeBytes) => {
    neededBytes += sizeBytes
    if (neededBytes > freeBytes) throw notEnoughSpace(directoryName, neededBytes, freeBytes)
  }
}

/** Creates the error for service data that does not fit on a node. */
export function notEnoughSpace(
  directoryName: string,
  neededBytes: number,
  freeBytes: number,
  nodeId?: string,
): DeployError {
  const where = nodeId === undefined ? 'this node' : nodeId
  const message = `The data of ${directoryName} needs ${formatBytes(neededBytes)}, but ${where} has only ${formatBytes(freeBytes)} free. Free up disk space there`
  return new DeployError('P2P_ARTIFACT_NO_ROOM', message, {
    service: directoryName,
    needed_bytes: neededBytes,
    free_bytes: freeBytes,
  })
}
