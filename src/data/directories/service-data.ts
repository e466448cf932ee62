import { createReadStream } from 'node:fs'
import { chmod, lstat, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { formatBytes } from '../../base/binary/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { type EngineFiles, volumesFileOf } from '../../service/index.ts'
import { type MoveItem, readPreamble, removedItems } from './copy-ahead.ts'
import { disksOf, emptyDirectory, freeBytesOf, makeWritable, skipsIn } from './data-disks.ts'
import { attributesOf, type BytePath, dataEntries, fileError, namesIn, pathIn, quote } from './data-entries.ts'
import {
  ARRIVING,
  ASIDE,
  INSIDE,
  isLeftOver,
  isOfDisk,
  LOST_AND_FOUND,
  PACKED,
  PACKED_VOLUMES,
  REPLACED,
} from './data-names.ts'
import type { DataPosition } from './data-stream.ts'
import { LiveData, type MoveChanges } from './live-data.ts'
import { readArchive } from './read-archive.ts'
import { DataReceiver, type OnProgress, setDirectoryAttributes, syncFileSystem } from './receive-data.ts'
import { type SendOptions, sentData } from './send-data.ts'
import { measureCopy, namesIfAny, type StoredCopy, storedCopies } from './stored-copies.ts'
import { invalidArchive } from './tar-format.ts'
import { VolumeData } from './volume-data.ts'
import { type ArchiveOptions, directoryItems, writeArchive } from './write-archive.ts'

/** The facts of a move that concern one data directory. */
interface DirectoryMove {
  id: string
  to: string
  sizeBytes: number
}

/** Names of the directory that an archive is unpacked into, and of the same directory while its entries are moved into place. */
const UNPACKED = `${ARRIVING}-import`
const UNPACKED_COMPLETE = `${ARRIVING}-complete-import`
/** Name of the copy that an unpacked archive becomes, until a restore swaps it in. */
const STAGED = `${REPLACED}-staged`
/** Name that a copy has while it is being deleted. */
const DELETED = `${ARRIVING}-deleted`
/**
 * Name of the marker file that commits an import. It names the directory with the new data; earlier releases leave it empty for `UNPACKED`. It is next to
 * the data directory, where the service cannot create it.
 */
const IMPORTING = 'data-importing'

export interface DataSize {
  sizeBytes: number
  /** Free space on the disk of the data directories. */
  freeBytes: number
  hasData: boolean
}

/** Opens a stream of a service's data at the given position. */
export type OpenData = (position: DataPosition) => Promise<AsyncIterable<unknown>>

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
  /** Makes the unpacked data a copy, in place of one that an earlier call has left. @returns the copy's key */
  keep(): Promise<string>
  /** Replaces the data. @returns the directory that keeps the previous data, if there was any */
  commit(): Promise<string | undefined>
  /** Restores the previous data after `commit`. The data that it replaces is kept too. */
  undo(): Promise<void>
  /** Replaces the data with nothing, and keeps it as a copy. */
  clear(): Promise<void>
  /** Deletes whatever was unpacked but not committed. */
  discard(): Promise<void>
}

/** Operations on this node's service data directories, used for moves, exports and imports. A directory is never modified while its service is running. Only `drop`, `deleteCopy` and `erase` delete data; whatever else is in the way is kept as a copy. */
export interface ServiceData {
  measure(directoryName: string): Promise<DataSize>
  /** Returns the free space on the disk of an existing data directory. */
  freeBytes(directoryName: string): Promise<number>
  /** Whether the service's data directory contains any data. */
  has(directoryName: string): Promise<boolean>
  readonly live: Pick<LiveData, 'archive' | 'snapshot' | 'sendAhead'>
  /**
   * Fetches the first pass of a move, after which {@link receive} needs only the changes. An interrupted pass is not resumed.
   * @throws the same errors as `receive`
   */
  receiveAhead(
    directoryName: string,
    move: DirectoryMove,
    open: () => ReturnType<OpenData>,
    onProgress: OnProgress,
  ): Promise<void>
  /** Whether the first pass of the move has arrived completely. */
  hasAhead(directoryName: string, move: DirectoryMove): Promise<boolean>
  /**
   * Stages the data for transfer. It stays staged until {@link drop} or {@link takeBack} is called. Only volumes take long enough to report progress.
   * @param isAhead whether the target node has the first pass, so that only the changes need to be sent
   */
  setAside(directoryName: string, move: DirectoryMove, onProgress?: () => void, isAhead?: boolean): Promise<void>
  /** Streams the staged data. */
  send(
    directoryName: string,
    move: DirectoryMove,
    position: DataPosition,
    options?: SendOptions,
  ): AsyncIterable<MoveItem>
  takeBack(directoryName: string, move: DirectoryMove): Promise<void>
  /** Deletes the staged data. */
  drop(directoryName: string, move: DirectoryMove): Promise<void>
  /**
   * Fetches a service's data, resuming any earlier attempt. The data is moved into place only once all of it is on disk.
   * @throws {DeployError} P2P_ARTIFACT_NO_ROOM before anything is fetched; errors from {@link DataReceiver.write}
   */
  receive(directoryName: string, move: DirectoryMove, open: OpenData, onProgress: OnProgress): Promise<void>
  /** Deletes the data received for a cancelled move. */
  discard(directoryName: string): Promise<void>
  /** Streams the data as a tar archive. It must not change meanwhile. */
  archive(directoryName: string, onNote: (note: string) => void, options?: ArchiveOptions): AsyncIterable<Uint8Array>
  /**
   * @param copy becomes the new data at `commit`, in place of an archive
   * @throws {DeployError} P2P_DEPLOY_INVALID if a disk is mounted inside the data directory
   */
  beginImport(directoryName: string, copy?: StoredCopy): Promise<DataImport>
  /** Completes an import that was committed when the node crashed, or deletes an uncommitted import. Call it before the service starts. */
  recoverImport(directoryName: string): Promise<void>
  /** Lists the services that have a directory on this node, including removed services. */
  services(): Promise<string[]>
  copies(directoryName: string): Promise<StoredCopy[]>
  /** Omits what it cannot determine before the signal is aborted. */
  measureCopy(copy: StoredCopy, signal: AbortSignal): Promise<{ sizeBytes?: number; modifiedMs?: number }>
  deleteCopy(copy: StoredCopy): Promise<void>
  /** Deletes the data directory and everything beside it: its copies, and the service's home. */
  erase(directoryName: string): Promise<void>
}

/**
 * @param directoryOf returns a service's data directory
 * @param root the directory that has one entry for each service
 */
export function createServiceData(
  { files, engineFiles }: { files: Files; engineFiles?: EngineFiles | undefined },
  { directoryOf, root }: { directoryOf: (directoryName: string) => string; root?: string },
): ServiceData {
  const siblingPath = (directoryName: string, name: string): string => join(dirname(directoryOf(directoryName)), name)
  const inside = (directoryName: string, name: string): string => join(directoryOf(directoryName), INSIDE + name)
  const asidePath = (directoryName: string, { id }: DirectoryMove): string => siblingPath(directoryName, ASIDE + id)
  const volumes = new VolumeData(engineFiles)
  const remove = (path: string): Promise<void> => volumes.remove(path)
  const packedOf = (directoryName: string, { id }: DirectoryMove): string => siblingPath(directoryName, PACKED + id)
  const hasVolumes = (directoryName: string): Promise<boolean> => exists(volumesFileOf(directoryOf(directoryName)))
  const live = new LiveData({ volumes, hasVolumes, directoryOf })
  /** The file with the {@link MoveChanges} of a staged move, if only they are sent. */
  const changesOf = (directoryName: string, { id }: DirectoryMove): string =>
    siblingPath(directoryName, `${PACKED}changes-${id}`)
  const aheadName = ({ id }: DirectoryMove): string => `${ARRIVING}-ahead-${id}`
  const exists = async (path: string): Promise<boolean> => (await files.facts(path)) !== undefined
  /**
   * Whether the data was staged in place. If a data directory cannot be renamed, the data stays there and an empty marker file records that it
   * is staged.
   */
  const isInPlace = async (aside: string): Promise<boolean> => (await stat(aside)).isFile()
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
  /** Deletes incomplete copies, except those of the given move. */
  const discard = async (directoryName: string, retained?: DirectoryMove): Promise<void> => {
    const isOf = (prefix: string) => (name: string) =>
      name.startsWith(prefix) && !(retained && name.endsWith(`-${retained.id}`))
    // An interrupted import may have moved part of a restored copy into such a directory.
    await finishImport(directoryName)
    await removeAll(dirname(directoryOf(directoryName)), isOf(ARRIVING))
    await removeAll(directoryOf(directoryName), isOf(INSIDE + ARRIVING))
  }
  const has = async (directoryName: string): Promise<boolean> =>
    (await exists(directoryOf(directoryName))) &&
    (await namesIn(directoryOf(directoryName))).some((name) => !isOfDisk(name))

  /** Frees the name `REPLACED` by giving the copy that has it a number. @returns that copy's new name */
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

  /** Makes a directory the service's data directory, and keeps the previous one as a copy. */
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
   * Moves the contents of a complete copy into the data directory. Used when that directory cannot be replaced as a whole. Safe to repeat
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

  /** Writes a service's volumes to a file that the node can read. */
  const pack = async (packed: string, archive: AsyncIterable<Uint8Array>): Promise<void> => {
    await files.makeDirectory(packed)
    await writeFile(join(packed, PACKED_VOLUMES), archive, { flush: true }).catch((error: unknown) => {
      throw fileError('write', PACKED_VOLUMES, error)
    })
  }

  const removePacked = async (directoryName: string, move: DirectoryMove): Promise<void> => {
    live.forget(directoryName)
    for (const at of [packedOf, changesOf]) await remove(at(directoryName, move))
  }

  /** Unpacks received volumes, if there are any. @returns the directory with the data */
  const unpackReceived = async (
    directoryName: string,
    move: DirectoryMove,
    incoming: string,
    { isAttached, onProgress }: { isAttached: boolean; onProgress: OnProgress },
  ): Promise<string> => {
    const file = join(incoming, PACKED_VOLUMES)
    const facts = await files.facts(file)
    if (!facts) return incoming
    if (isAttached) throw attachedVolumes(directoryOf(directoryName))
    const unpacked = siblingPath(directoryName, `${ARRIVING}-volumes-${move.id}`)
    await remove(unpacked)
    const freeBytes = await freeBytesOf(incoming)
    if (facts.sizeBytes > freeBytes)
      throw notEnoughSpace(directoryName, 2 * facts.sizeBytes, freeBytes + facts.sizeBytes)
    const stream = createReadStream(file)
    // Report a position beyond that of the transfer, so that the coordinator sees progress and keeps waiting.
    const onChunk = (): void => onProgress(facts.sizeBytes, 2 * facts.sizeBytes + stream.bytesRead)
    await volumes.unpack(watched(stream, onChunk), unpacked, () => {}).finally(() => stream.destroy())
    return unpacked
  }

  /** @returns whether the data directory is attached, so that the data must arrive inside it */
  const prepareArrival = async (directoryName: string, move: DirectoryMove): Promise<boolean> => {
    const directory = directoryOf(directoryName)
    await files.makeDirectory(directory)
    const { isAttached, mounts } = await disksOf(directory)
    if (mounts[0] !== undefined) {
      const message = `A disk is mounted at ${quote(mounts[0])} inside the data directory of the new node. Unmount it, or mount it at ${directory} itself`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    await discard(directoryName, move)
    return isAttached
  }

  const requireSpace = async (directoryName: string, neededBytes: number): Promise<void> => {
    const freeBytes = await freeBytesOf(directoryOf(directoryName))
    if (neededBytes > freeBytes) throw notEnoughSpace(directoryName, neededBytes, freeBytes)
  }

  const receiveAhead: ServiceData['receiveAhead'] = async (directoryName, move, open, onProgress) => {
    const isAttached = await prepareArrival(directoryName, move)
    const at = isAttached ? inside : siblingPath
    const partial = at(directoryName, `${ARRIVING}-partial-${move.id}`)
    await remove(partial)
    await requireSpace(directoryName, move.sizeBytes)
    const { isArchive, rest, close } = await readPreamble(await open())
    try {
      if (isArchive && isAttached) throw attachedVolumes(directoryOf(directoryName))
      // Without that program, the second pass could not be applied.
      await (await live.openParent(partial, isArchive))[Symbol.asyncDispose]()
      if (isArchive) await volumes.unpack(bytesIn(rest, onProgress), partial, () => {})
      else {
        const receiver = new DataReceiver(partial, onProgress)
        await receiver.position()
        await receiver.write(rest)
      }
      await replace(partial, at(directoryName, aheadName(move)))
    } finally {
      await close()
      await remove(partial)
    }
  }

  const receive: ServiceData['receive'] = async (directoryName, move, open, onProgress) => {
    const isAttached = await prepareArrival(directoryName, move)
    const at = isAttached ? inside : siblingPath
    const [incoming, ahead] = [at(directoryName, `${ARRIVING}-${move.id}`), at(directoryName, aheadName(move))]
    let removed: BytePath[] | undefined
    const complete = inside(directoryName, `${ARRIVING}-complete-${move.id}`)
    if (!(await exists(complete))) {
      // Only the first attempt does this, because `install` may have filled the directory partly since.
      if (isAttached && !(await exists(incoming))) await renumber(directoryName, inside)
      const receiver = new DataReceiver(incoming, onProgress)
      const { storedBytes, ...position } = await receiver.position()
      const hasAhead = await exists(ahead)
      if (!hasAhead) await requireSpace(directoryName, move.sizeBytes - storedBytes)
      const stream = await readPreamble(await open(position))
      try {
        removed = stream.removed
        if (removed && !hasAhead)
          throw new DeployError(
            'P2P_DEPLOY_INVALID',
            'The data that was copied in advance is gone. Move the service again',
          )
        if (!removed) await remove(ahead)
        await receiver.write(stream.rest)
      } finally {
        await stream.close()
      }
    }
    let received = await unpackReceived(directoryName, move, incoming, { isAttached, onProgress })
    const changes = received
    const isVolumes = received !== incoming
    if (removed) {
      await using parent = await live.openParent(ahead, isVolumes)
      await parent.merge(basename(changes), basename(ahead), removed)
      received = ahead
    }
    if (isVolumes)
      await writeFile(volumesFileOf(directoryOf(directoryName)), (await namesIn(received)).join('\n'), { flush: true })
    await (isAttached ? install(directoryName, received, complete) : putInPlace(directoryName, received))
    for (const path of new Set([changes, incoming])) await remove(path)
  }

  /** Moves the data of a committed import into place. Safe to repeat after a crash at any step. */
  const finishImport = async (directoryName: string): Promise<void> => {
    const marker = siblingPath(directoryName, IMPORTING)
    if (!(await exists(marker))) return
    const name = (await readFile(marker, 'utf8')) || UNPACKED
    const [outer, inner, complete] = [
      siblingPath(directoryName, name),
      inside(directoryName, name),
      inside(directoryName, UNPACKED_COMPLETE),
    ]
    if (await exists(outer)) await putInPlace(directoryName, outer)
    else if ((await exists(inner)) || (await exists(complete))) await install(directoryName, inner, complete)
    await remove(marker)
    await files.syncDirectory(dirname(marker))
  }

  const recoverImport = async (directoryName: string): Promise<void> => {
    await finishImport(directoryName)
    for (const name of [UNPACKED, DELETED])
      for (const at of [siblingPath, inside]) await remove(at(directoryName, name))
  }

  const beginImport = async (directoryName: string, copy?: StoredCopy): Promise<DataImport> => {
    const [directory, marker] = [directoryOf(directoryName), siblingPath(directoryName, IMPORTING)]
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
    const [unpacked, replaced] = [at(directoryName, UNPACKED), at(directoryName, REPLACED)]
    if (await exists(marker)) {
      const message = `An earlier import of the data of ${directoryName} was interrupted. Restart the node to complete it`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    if (copy && copy.isInside !== isAttached) {
      const message = `${copy.path} is not on the disk of the data directory. Stop the service and copy its files to ${directory}`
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
        const freeBytes = await freeBytesOf(directory)
        let neededBytes = 0
        const onFile = (sizeBytes: number): void => {
          neededBytes += sizeBytes
          if (neededBytes > freeBytes) throw notEnoughSpace(directoryName, neededBytes, freeBytes)
        }
        if (volumeNames) {
          await volumes.unpack(archive, unpacked, onFile)
          if ((await namesIn(unpacked)).some((name) => volumeNames.includes(name))) return
          throw invalidArchive(
            `it has no directory for any volume of ${directoryName}. Put each volume's files under its name: ${volumeNames.join(', ')}`,
          )
        }
        const receiver = new DataReceiver(unpacked, () => {}, { isLocal: true })
        await receiver.position()
        await receiver.write(readArchive(archive, nowMs, onFile, options?.freesChunks))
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
        const kept = (await storedCopies(directoryName, directory)).find((each) => each.path === path)
        if (!kept) throw invalidArchive('it is empty')
        return kept.key
      },
      async commit() {
        await swap(copy ? basename(copy.path).slice(isAttached ? INSIDE.length : 0) : UNPACKED)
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

  return {
    async measure(directoryName) {
      const directory = directoryOf(directoryName)
      await files.makeDirectory(directory)
      const [sizeBytes, freeBytes] = await Promise.all([
        hasVolumes(directoryName).then((has) => (has ? volumes.measure(directory) : sizeOf(directory))),
        freeBytesOf(directory),
      ])
      return { sizeBytes, freeBytes, hasData: await has(directoryName) }
    },
    freeBytes: (directoryName) => freeBytesOf(directoryOf(directoryName)),
    has,
    live,
    receiveAhead: (...request) =>
      receiveAhead(...request).catch((error: unknown) => {
        throw fileError('write', '', error)
      }),
    hasAhead: async (directoryName, move) =>
      (await exists(siblingPath(directoryName, aheadName(move)))) || exists(inside(directoryName, aheadName(move))),
    async setAside(directoryName, move, onProgress = () => {}, isAhead = false) {
      const [aside, directory] = [asidePath(directoryName, move), directoryOf(directoryName)]
      if (await exists(aside)) return
      // The data that an unfinished move has staged is kept. Its marker file and its packed volumes are not needed.
      for (const name of (await namesIfAny(dirname(aside))).filter((each) => each.startsWith(ASIDE))) {
        if (name.startsWith(PACKED) || (await isInPlace(siblingPath(directoryName, name))))
          await remove(siblingPath(directoryName, name))
      }
      await files.makeDirectory(directory)
      const packArchive = (archive: AsyncIterable<Uint8Array>): Promise<void> =>
        pack(packedOf(directoryName, move), watched(archive, onProgress))
      // If the changes cannot be found, everything is sent.
      const changes = isAhead && (await live.changes(directoryName, move.id, packArchive).catch(() => undefined))
      live.forget(directoryName)
      if (changes) {
        await writeFile(changesOf(directoryName, move), JSON.stringify(changes), { flush: true })
        // Without this file, packed changes would pass for all of the data.
        await files.syncDirectory(dirname(aside))
      } else if (await hasVolumes(directoryName)) await packArchive(volumes.archive(directory, () => {}))
      const { isAttached, mounts } = await disksOf(directory)
      if (isAttached || mounts.length > 0) await writeFile(aside, '')
      else await replace(directory, aside)
    },
    async *send(directoryName, move, position, options) {
      const aside = asidePath(directoryName, move)
      const root = (await isInPlace(aside)) ? directoryOf(directoryName) : aside
      if (await exists(inside(directoryName, `${ARRIVING}-${move.id}`))) {
        const message = `Both nodes use the same data directory, so nothing needs copying. Run p2p move ${directoryName} ${move.to} --without-data`
        throw new DeployError('P2P_DEPLOY_INVALID', message)
      }
      const changes = (await exists(changesOf(directoryName, move)))
        ? (JSON.parse(await readFile(changesOf(directoryName, move), 'utf8')) as MoveChanges)
        : undefined
      if (changes) yield* removedItems(changes.removed)
      if (await exists(packedOf(directoryName, move)))
        return yield* sentData(packedOf(directoryName, move), position, options)
      for (const mount of (await disksOf(root)).mounts) {
        options?.onNote?.(`The files on the disk mounted at ${quote(mount)} were copied, and also remain on that disk`)
      }
      yield* sentData(root, position, {
        ...options,
        skips: await skipsIn(root),
        only: changes && new Set(changes.changed),
      })
    },
    async takeBack(directoryName, move) {
      const aside = asidePath(directoryName, move)
      if (await exists(aside)) await ((await isInPlace(aside)) ? remove(aside) : putInPlace(directoryName, aside))
      await removePacked(directoryName, move)
    },
    async drop(directoryName, move) {
      const aside = asidePath(directoryName, move)
      await removePacked(directoryName, move)
      if ((await exists(aside)) && (await isInPlace(aside))) await empty(directoryName)
      await remove(aside)
    },
    receive: (...request) =>
      receive(...request).catch((error: unknown) => {
        throw fileError('write', '', error)
      }),
    discard,
    async *archive(directoryName, onNote, options) {
      const root = directoryOf(directoryName)
      if (await hasVolumes(directoryName)) return yield* volumes.archive(root, onNote, options?.volumes)
      const skips = await skipsIn(root)
      const isWanted = (path: BytePath): boolean => options?.volumes?.includes(path.split('/', 1)[0] as string) ?? true
      const items = directoryItems(root, {
        ...options,
        skips: (path) => (isLeftOver(path) || !isWanted(path) ? 'system directory' : skips(path)),
      })
      yield* writeArchive(root, items, { onNote })
    },
    beginImport,
    recoverImport,
    services: async () => (root === undefined ? [] : (await namesIfAny(root)).filter(isServiceName)),
    copies: (directoryName) => storedCopies(directoryName, directoryOf(directoryName)),
    measureCopy: (copy, signal) =>
      measureCopy(copy, signal)
        .catch(async () => {
          if (signal.aborted || !(await hasVolumes(copy.directoryName))) return {}
          const sizeBytes = await volumes.measure(copy.path)
          return signal.aborted ? {} : { sizeBytes }
        })
        .catch(() => ({})),
    erase: (directoryName) => remove(dirname(directoryOf(directoryName))),
    async deleteCopy({ directoryName, path, isInside }) {
      if (path === directoryOf(directoryName)) {
        const { isAttached, mounts } = await disksOf(path)
        if (isAttached || mounts.length > 0) return empty(directoryName)
      }
      // Renaming comes first, so that a crash cannot leave part of the data listed as a copy.
      const deleted = (isInside ? inside : siblingPath)(directoryName, DELETED)
      await replace(path, deleted)
      await remove(deleted)
    },
  }
}

/** Moves the entries of one directory into another, adding a suffix to any name that already exists. */
async function moveEntries(from: string, to: string): Promise<void> {
  const taken = new Set(await namesIn(to))
  for (const name of (await namesIn(from)).filter((each) => !isOfDisk(each))) {
    let free = name
    while (taken.has(free)) free += '~'
    const [source, target] = [pathIn(from, name), pathIn(to, free)]
    const stats = await lstat(source)
    // Moving a directory to another parent requires write permission on the directory.
    const wasReadOnly = stats.isDirectory() && (await makeWritable(source, stats.mode))
    await rename(source, target)
    taken.add(free)
    if (wasReadOnly) await chmod(target, stats.mode)
  }
}

/** Returns the disk space that a copy needs. Holes in sparse files and additional hard links take no space. */
async function sizeOf(directory: string): Promise<number> {
  let sizeBytes = 0
  for await (const entry of dataEntries(directory, { isInUse: true, skips: await skipsIn(directory) })) {
    if (entry.kind === 'file') sizeBytes += entry.storedBytes
  }
  return sizeBytes
}

async function* watched(chunks: AsyncIterable<Uint8Array>, onChunk: () => void): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    onChunk()
    yield chunk
  }
}

/** Drops the keepalives from a stream of bytes. */
async function* bytesIn(items: AsyncIterable<unknown>, onProgress: OnProgress): AsyncGenerator<Uint8Array> {
  let bytes = 0
  for await (const item of items) {
    if (!(item instanceof Uint8Array)) continue
    bytes += item.length
    onProgress(bytes, bytes)
    yield item
  }
}

/** Such a directory must be filled entry by entry, and the node has no permission to move directories that belong to another user. */
function attachedVolumes(directory: string): DeployError {
  const message = `Container volumes cannot be copied to ${directory}, because it is a mount point or a symbolic link. Mount the disk at ${dirname(directory)} instead`
  return new DeployError('P2P_DEPLOY_INVALID', message)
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
