import { lstat, readFile, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { volumesFileOf } from '../../runtime/index.ts'
import { attachedVolumes, type DataDirectories, spaceCheck } from './data-directories.ts'
import { disksOf, freeBytesOf } from './data-disks.ts'
import { namesIn, quote } from './data-entries.ts'
import { ARRIVING, DELETED, INSIDE, isOfDisk, REPLACED } from './data-names.ts'
import { readArchive } from './read-archive.ts'
import { receiveAll, syncFileSystem } from './receive-data.ts'
import { type StoredDirectory, storedDirectories } from './stored-directories.ts'
import { invalidArchive } from './tar-format.ts'

/** Names of the directory that an archive is unpacked into, and of the same directory while its entries are moved into place. */
const UNPACKED = `${ARRIVING}-import`
const UNPACKED_COMPLETE = `${ARRIVING}-complete-import`
/** Name of the unused directory that an unpacked archive becomes, until a restore swaps it in. */
const STAGED = `${REPLACED}-staged`
/**
 * Name of the marker file that commits an import. It names the directory with the new data. If it is empty, as after a crash, that is `UNPACKED`.
 * It is next to the data directory, where the service cannot create it.
 */
const IMPORTING = 'data-importing'

/** The steps of replacing a service's data with an archive. The service must be stopped for `commit` and `undo`. */
export interface DataImport {
  /** Whether the service must also be stopped for `unpack`, because the archive is unpacked inside its data directory. */
  readonly needsStop: boolean
  /**
   * @param options.freesChunks whether the archive's chunks may be freed after use, which is much faster
   * @throws {DeployError} P2P_DEPLOY_INVALID, P2P_ARTIFACT_NO_ROOM; the service's data is untouched
   */
  unpack(archive: AsyncIterable<Uint8Array>, nowMs: number, options?: { freesChunks: boolean }): Promise<void>
  /** Takes another data directory in place of an archive. @returns false if that is on another disk */
  take(directoryName: string): Promise<boolean>
  /** Makes the unpacked data an unused directory, in place of one that an earlier call has left. @returns the directory's key */
  keep(): Promise<string>
  /** Replaces the data. @returns the directory that keeps the previous data, if there was any */
  commit(): Promise<string | undefined>
  /** Restores the previous data after `commit`. The data that it replaces is kept too. */
  undo(): Promise<void>
  /** Replaces the data with nothing, and sets it aside. */
  clear(): Promise<void>
  /** Deletes whatever was unpacked but not committed. */
  discard(): Promise<void>
}

export type DataImports = Omit<ReturnType<typeof createDataImports>, 'finishImport'>

export function createDataImports(directories: DataDirectories) {
  const { files, volumes, directoryOf, siblingPath, inside } = directories
  const { remove, exists, hasVolumes, replace, renumber, putInPlace, install } = directories

  /** Moves the data of a committed import into place. Safe to repeat after a crash at any step. */
  const finishImport = async (directoryName: string): Promise<void> => {
    const marker = siblingPath(directoryName, IMPORTING)
    if (!(await exists(marker))) return
    const name = (await readFile(marker, 'utf8')) || UNPACKED
    const outer = siblingPath(directoryName, name)
    const inner = inside(directoryName, name)
    const complete = inside(directoryName, UNPACKED_COMPLETE)
    if (await exists(outer)) await putInPlace(directoryName, outer)
    else if ((await exists(inner)) || (await exists(complete))) await install(directoryName, inner, complete)
    await remove(marker)
    await files.syncDirectory(dirname(marker))
  }

  /** Completes an import that was committed when the node crashed, or deletes an uncommitted import. Call it before the service starts. */
  const recoverImport = async (directoryName: string): Promise<void> => {
    await finishImport(directoryName)
    for (const name of [UNPACKED, DELETED])
      for (const at of [siblingPath, inside]) await remove(at(directoryName, name))
  }

  /**
   * @param unused becomes the new data at `commit`, in place of an archive
   * @throws {DeployError} P2P_DEPLOY_INVALID if a disk is mounted inside the data directory
   */
  const beginImport = async (directoryName: string, unused?: StoredDirectory): Promise<DataImport> => {
    const directory = directoryOf(directoryName)
    const marker = siblingPath(directoryName, IMPORTING)
    await files.makeDirectory(directory)
    const { isAttached, mounts } = await disksOf(directory)
    if (mounts[0] !== undefined) {
      const message = `A disk is mounted at ${quote(mounts[0])} inside the data directory. Unmount it, or mount it at ${directory} itself`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    const volumeNames = (await hasVolumes(directoryName))
      ? (await readFile(volumesFileOf(directory), 'utf8')).split('\n')
      : undefined
    if (volumeNames && isAttached) throw attachedVolumes(directory)
    const at = isAttached ? inside : siblingPath
    const unpacked = at(directoryName, UNPACKED)
    const replaced = at(directoryName, REPLACED)
    if (await exists(marker)) {
      const message = `An earlier import of the data of ${directoryName} was interrupted. Restart the node to complete it`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    if (unused && unused.isInside !== isAttached) {
      const message = `${unused.path} is not on the disk of the data directory. Stop the service and copy its files to ${directory}`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    /** Replaces the data with the directory of the given name, which is not touched until the marker is on disk. */
    const swap = async (source: string): Promise<void> => {
      // The service may have put a link there.
      if (!(await lstat(at(directoryName, source))).isDirectory())
        throw new Error(`Cannot restore the data: ${at(directoryName, source)} is not a directory`)
      await remove(inside(directoryName, UNPACKED_COMPLETE))
      if (source !== UNPACKED) await remove(unpacked)
      const renumbered = await renumber(directoryName, at)
      const name = (source === REPLACED && renumbered) || source
      await writeFile(marker, name, { flush: true })
      await files.syncDirectory(dirname(marker))
      await finishImport(directoryName)
    }
    return {
      needsStop: isAttached,
      async unpack(archive, nowMs, options) {
        await remove(unpacked)
        const onFile = spaceCheck(directoryName, await freeBytesOf(directory))
        if (volumeNames) {
          await volumes.unpack(archive, unpacked, onFile)
          if ((await namesIn(unpacked)).some((name) => volumeNames.includes(name))) return
          throw invalidArchive(
            `it has no directory for any volume of ${directoryName}. Put each volume's files under its name: ${volumeNames.join(', ')}`,
          )
        }
        await receiveAll(unpacked, readArchive(archive, nowMs, onFile, options?.freesChunks))
        const reserved = (await namesIn(unpacked)).find((name) => name.startsWith(INSIDE) && isOfDisk(name))
        if (reserved !== undefined) throw invalidArchive(`the name ${quote(reserved)} is reserved. Remove that entry`)
      },
      async take(other) {
        if (isAttached || (await stat(directoryOf(other))).dev !== (await stat(dirname(unpacked))).dev) return false
        if (process.platform === 'linux') await syncFileSystem(directoryOf(other))
        await replace(directoryOf(other), unpacked)
        return true
      },
      async keep() {
        const path = join(dirname(unpacked), basename(unpacked).replace(UNPACKED, STAGED))
        await replace(unpacked, path)
        const kept = (await storedDirectories(directoryName, directory)).find((each) => each.path === path)
        if (!kept) throw invalidArchive('it is empty')
        return kept.key
      },
      async commit() {
        await swap(unused ? basename(unused.path).slice(isAttached ? INSIDE.length : 0) : UNPACKED)
        return (await exists(replaced)) ? replaced : undefined
      },
      async clear() {
        await remove(unpacked)
        await files.makeDirectory(unpacked)
        await swap(UNPACKED)
      },
      async undo() {
        await files.makeDirectory(replaced)
        await swap(REPLACED)
      },
      discard: async () => ((await exists(marker)) ? undefined : remove(unpacked)),
    }
  }

  return { beginImport, recoverImport, finishImport }
}
