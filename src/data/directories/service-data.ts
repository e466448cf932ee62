import { createReadStream } from 'node:fs'
import { chmod, lstat, readFile, rename, stat, statfs, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { formatBytes } from '../../base/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { isServiceName } from '../../base/service-name.ts'
import { type EngineFiles, volumesFileOf } from '../../service/index.ts'
import type { DataMove } from '../../deploy/contract/deployment.ts'
import { disksOf, emptyDirectory, makeWritable } from './data-disks.ts'
import {
  attributesOf,
  type BytePath,
  dataEntries,
  fileError,
  namesIn,
  pathIn,
  quote,
  type WalkOptions,
} from './data-entries.ts'
import { ARRIVING, ASIDE, INSIDE, isOfDisk, LOST_AND_FOUND, PACKED, REPLACED } from './data-names.ts'
import type { DataItem, DataPosition } from './data-stream.ts'
import { readArchive } from './read-archive.ts'
import { DataReceiver, type OnProgress, setDirectoryAttributes } from './receive-data.ts'
import { type SendOptions, sentData } from './send-data.ts'
import { measureCopy, namesIfAny, type StoredCopy, storedCopies } from './stored-copies.ts'
import { invalidArchive } from './tar-format.ts'
import { VolumeData } from './volume-data.ts'
import { type ArchiveOptions, writeArchive } from './write-archive.ts'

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

/** Name of the tar file that holds container volumes during a move. Such a move transfers no other file. */
const PACKED_VOLUMES = `${INSIDE}volumes.tar`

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
  /** @throws {DeployError} P2P_DEPLOY_INVALID, P2P_ARTIFACT_NO_ROOM; the service's data is untouched */
  unpack(archive: AsyncIterable<Uint8Array>, nowMs: number): Promise<void>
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

/** Operations on this node's service data directories, used for moves, exports and imports. A directory is never modified while its service is running. Only `drop` and `deleteCopy` delete data; whatever else is in the way is kept as a copy. */
export interface ServiceData {
  measure(service: string): Promise<DataSize>
  /** Whether the service's data directory contains any data. */
  has(service: string): Promise<boolean>
  /** Stages the data for transfer. It stays staged until {@link drop} or {@link takeBack} is called. Only volumes take long enough to report progress. */
  setAside(service: string, move: DataMove, onProgress?: () => void): Promise<void>
  /** Streams the staged data. */
  send(service: string, move: DataMove, position: DataPosition, options?: SendOptions): AsyncIterable<DataItem>
  takeBack(service: string, move: DataMove): Promise<void>
  /** Deletes the staged data. */
  drop(service: string, move: DataMove): Promise<void>
  /**
   * Fetches a service's data, resuming any earlier attempt. The data is moved into place only once all of it is on disk.
   * @throws {DeployError} P2P_ARTIFACT_NO_ROOM before anything is fetched; errors from {@link DataReceiver.write}
   */
  receive(service: string, move: DataMove, open: OpenData, onProgress: OnProgress): Promise<void>
  /** Deletes the data received for a cancelled move. */
  discard(service: string): Promise<void>
  /** Streams the data as a tar archive. With `isInUse`, files may change meanwhile. */
  archive(service: string, onNote: (note: string) => void, options?: ArchiveOptions): AsyncIterable<Uint8Array>
  /**
   * @param copy becomes the new data at `commit`, in place of an archive
   * @throws {DeployError} P2P_DEPLOY_INVALID if a disk is mounted inside the data directory
   */
  beginImport(service: string, copy?: StoredCopy): Promise<DataImport>
  /** Completes an import that was committed when the node crashed, or deletes an uncommitted import. Call it before the service starts. */
  recoverImport(service: string): Promise<void>
  /** Lists the services that have a directory on this node, including removed services. */
  services(): Promise<string[]>
  copies(service: string): Promise<StoredCopy[]>
  /** Omits what it cannot determine before the signal is aborted. */
  measureCopy(copy: StoredCopy, signal: AbortSignal): Promise<{ sizeBytes?: number; modifiedMs?: number }>
  deleteCopy(copy: StoredCopy): Promise<void>
}

/**
 * @param directoryOf returns a service's data directory
 * @param root the directory that has one entry for each service
 */
export function createServiceData(
  { files, engineFiles }: { files: Files; engineFiles?: EngineFiles | undefined },
  { directoryOf, root }: { directoryOf: (service: string) => string; root?: string },
): ServiceData {
  const siblingPath = (service: string, name: string): string => join(dirname(directoryOf(service)), name)
  const inside = (service: string, name: string): string => join(directoryOf(service), INSIDE + name)
  const asidePath = (service: string, { id }: DataMove): string => siblingPath(service, ASIDE + id)
  const volumes = new VolumeData(engineFiles)
  const remove = (path: string): Promise<void> => volumes.remove(path)
  const packedOf = (service: string, { id }: DataMove): string => siblingPath(service, PACKED + id)
  const hasVolumes = (service: string): Promise<boolean> => exists(volumesFileOf(directoryOf(service)))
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
  const discard = async (service: string, retained?: DataMove): Promise<void> => {
    const isOf = (prefix: string) => (name: string) =>
      name.startsWith(prefix) && !(retained && name.endsWith(`-${retained.id}`))
    // An interrupted import may have moved part of a restored copy into such a directory.
    await finishImport(service)
    await removeAll(dirname(directoryOf(service)), isOf(ARRIVING))
    await removeAll(directoryOf(service), isOf(INSIDE + ARRIVING))
  }
  const has = async (service: string): Promise<boolean> =>
    (await exists(directoryOf(service))) && (await namesIn(directoryOf(service))).some((name) => !isOfDisk(name))

  /** Frees the name `REPLACED` by giving the copy that has it a number. @returns that copy's new name */
  const renumber = async (service: string, at: typeof siblingPath): Promise<string | undefined> => {
    const path = at(service, REPLACED)
    if (!(await namesIfAny(dirname(path))).includes(basename(path))) return undefined
    const taken = new Set([
      ...(await namesIn(dirname(directoryOf(service)))),
      ...(await namesIfAny(directoryOf(service))),
    ])
    let number = 1
    while (taken.has(`${REPLACED}-${number}`) || taken.has(`${INSIDE}${REPLACED}-${number}`)) number++
    await files.rename(path, at(service, `${REPLACED}-${number}`))
    await files.syncDirectory(dirname(path))
    return `${REPLACED}-${number}`
  }

  /** Makes a directory the service's data directory, and keeps the previous one as a copy. */
  const putInPlace = async (service: string, source: string): Promise<void> => {
    const directory = directoryOf(service)
    if ((await namesIfAny(directory)).some((name) => name !== LOST_AND_FOUND)) {
      await renumber(service, siblingPath)
      await files.rename(directory, siblingPath(service, REPLACED))
    }
    await replace(source, directory)
  }

  /** Deletes the data in a data directory that must itself stay. */
  const empty = async (service: string): Promise<void> => {
    if (await hasVolumes(service)) await removeAll(directoryOf(service), (name) => !isOfDisk(name))
    else await emptyDirectory(directoryOf(service), isOfDisk)
  }

  /**
   * Moves the contents of a complete copy into the data directory. Used when that directory cannot be replaced as a whole. Safe to repeat
   * after a crash at any step.
   */
  const install = async (service: string, incoming: string, complete: string): Promise<void> => {
    const directory = directoryOf(service)
    if (!(await exists(complete))) {
      if (await has(service)) {
        await files.makeDirectory(inside(service, REPLACED))
        await moveEntries(directory, inside(service, REPLACED))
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
  const pack = async (service: string, move: DataMove, onProgress: () => void): Promise<void> => {
    const packed = packedOf(service, move)
    await files.makeDirectory(packed)
    const archive = watched(
      volumes.archive(directoryOf(service), () => {}),
      onProgress,
    )
    await writeFile(join(packed, PACKED_VOLUMES), archive, { flush: true }).catch((error: unknown) => {
      throw fileError('write', PACKED_VOLUMES, error)
    })
  }

  /** Unpacks received volumes, if there are any. @returns the directory with the data */
  const unpackReceived = async (
    service: string,
    move: DataMove,
    incoming: string,
    { isAttached, onProgress }: { isAttached: boolean; onProgress: OnProgress },
  ): Promise<string> => {
    const file = join(incoming, PACKED_VOLUMES)
    const facts = await files.facts(file)
    if (!facts) return incoming
    if (isAttached) throw attachedVolumes(directoryOf(service))
    const unpacked = siblingPath(service, `${ARRIVING}-volumes-${move.id}`)
    await remove(unpacked)
    const freeBytes = await freeBytesOf(incoming)
    if (facts.sizeBytes > freeBytes) throw notEnoughSpace(service, 2 * facts.sizeBytes, freeBytes + facts.sizeBytes)
    const stream = createReadStream(file)
    // Report a position beyond that of the transfer, so that the coordinator sees progress and keeps waiting.
    const onChunk = (): void => onProgress(facts.sizeBytes, 2 * facts.sizeBytes + stream.bytesRead)
    await volumes.unpack(watched(stream, onChunk), unpacked, () => {}).finally(() => stream.destroy())
    await writeFile(volumesFileOf(directoryOf(service)), (await namesIn(unpacked)).join('\n'), { flush: true })
    return unpacked
  }

  const receive: ServiceData['receive'] = async (service, move, open, onProgress) => {
    const directory = directoryOf(service)
    await files.makeDirectory(directory)
    const { isAttached, mounts } = await disksOf(directory)
    if (mounts[0] !== undefined) {
      const message = `A disk is mounted at ${quote(mounts[0])} inside the data directory of the new node. Unmount it, or mount it at ${directory} itself`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    await discard(service, move)
    const incoming = (isAttached ? inside : siblingPath)(service, `${ARRIVING}-${move.id}`)
    const complete = inside(service, `${ARRIVING}-complete-${move.id}`)
    if (!(await exists(complete))) {
      // Only the first attempt does this, because `install` may have filled the directory partly since.
      if (isAttached && !(await exists(incoming))) await renumber(service, inside)
      const receiver = new DataReceiver(incoming, onProgress)
      const { storedBytes, ...position } = await receiver.position()
      const freeBytes = await freeBytesOf(directory)
      if (move.sizeBytes - storedBytes > freeBytes)
        throw notEnoughSpace(service, move.sizeBytes - storedBytes, freeBytes)
      await receiver.write(await open(position))
    }
    const received = await unpackReceived(service, move, incoming, { isAttached, onProgress })
    if (isAttached) return install(service, incoming, complete)
    await putInPlace(service, received)
    await remove(incoming)
  }

  /** Moves the data of a committed import into place. Safe to repeat after a crash at any step. */
  const finishImport = async (service: string): Promise<void> => {
    const marker = siblingPath(service, IMPORTING)
    if (!(await exists(marker))) return
    const name = (await readFile(marker, 'utf8')) || UNPACKED
    const [outer, inner, complete] = [
      siblingPath(service, name),
      inside(service, name),
      inside(service, UNPACKED_COMPLETE),
    ]
    if (await exists(outer)) await putInPlace(service, outer)
    else if ((await exists(inner)) || (await exists(complete))) await install(service, inner, complete)
    await remove(marker)
    await files.syncDirectory(dirname(marker))
  }

  const recoverImport = async (service: string): Promise<void> => {
    await finishImport(service)
    for (const name of [UNPACKED, DELETED]) for (const at of [siblingPath, inside]) await remove(at(service, name))
  }

  const beginImport = async (service: string, copy?: StoredCopy): Promise<DataImport> => {
    const [directory, marker] = [directoryOf(service), siblingPath(service, IMPORTING)]
    await files.makeDirectory(directory)
    const { isAttached, mounts } = await disksOf(directory)
    if (mounts[0] !== undefined) {
      const message = `A disk is mounted at ${quote(mounts[0])} inside the data directory. Unmount it, or mount it at ${directory} itself`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    const volumeNames = (await hasVolumes(service))
      ? (await readFile(volumesFileOf(directory), 'utf8')).split('\n')
      : undefined
    if (volumeNames && isAttached) throw attachedVolumes(directory)
    const at = isAttached ? inside : siblingPath
    const [unpacked, replaced] = [at(service, UNPACKED), at(service, REPLACED)]
    if (await exists(marker)) {
      const message = `An earlier import of the data of ${service} was interrupted. Restart the node to complete it`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    if (copy && copy.isInside !== isAttached) {
      const message = `${copy.path} is not on the disk of the data directory. Stop the service and copy its files to ${directory}`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    /** Replaces the data with the directory of the given name, which is not touched until the marker is on disk. */
    const swap = async (source: string): Promise<void> => {
      // The service may have put a link there.
      if (!(await lstat(at(service, source))).isDirectory())
        throw new Error(`Cannot restore the data: ${at(service, source)} is not a directory`)
      await remove(inside(service, UNPACKED_COMPLETE))
      if (source !== UNPACKED) await remove(unpacked)
      const renumbered = await renumber(service, at)
      const name = (source === REPLACED && renumbered) || source
      await writeFile(marker, name, { flush: true })
      await files.syncDirectory(dirname(marker))
      await finishImport(service)
    }
    return {
      needsStop: isAttached,
      async unpack(archive, nowMs) {
        await remove(unpacked)
        const freeBytes = await freeBytesOf(directory)
        let neededBytes = 0
        const onFile = (sizeBytes: number): void => {
          neededBytes += sizeBytes
          if (neededBytes > freeBytes) throw notEnoughSpace(service, neededBytes, freeBytes)
        }
        if (volumeNames) {
          await volumes.unpack(archive, unpacked, onFile)
          if ((await namesIn(unpacked)).some((name) => volumeNames.includes(name))) return
          throw invalidArchive(
            `it has no directory for any volume of ${service}. Put each volume's files under its name: ${volumeNames.join(', ')}`,
          )
        }
        const receiver = new DataReceiver(unpacked, () => {}, { isLocal: true })
        await receiver.position()
        await receiver.write(readArchive(archive, nowMs, onFile))
        const reserved = (await namesIn(unpacked)).find((name) => name.startsWith(INSIDE) && isOfDisk(name))
        if (reserved !== undefined) throw invalidArchive(`the name ${quote(reserved)} is reserved. Remove that entry`)
      },
      async keep() {
        const path = join(dirname(unpacked), basename(unpacked).replace(UNPACKED, STAGED))
        await replace(unpacked, path)
        const kept = (await storedCopies(service, directory)).find((each) => each.path === path)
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
    async measure(service) {
      const directory = directoryOf(service)
      await files.makeDirectory(directory)
      const [sizeBytes, freeBytes] = await Promise.all([
        hasVolumes(service).then((has) => (has ? volumes.measure(directory) : sizeOf(directory))),
        freeBytesOf(directory),
      ])
      return { sizeBytes, freeBytes, hasData: await has(service) }
    },
    has,
    async setAside(service, move, onProgress = () => {}) {
      const [aside, directory] = [asidePath(service, move), directoryOf(service)]
      if (await exists(aside)) return
      // The data that an unfinished move has staged is kept. Its marker file and its packed volumes are not needed.
      for (const name of (await namesIfAny(dirname(aside))).filter((each) => each.startsWith(ASIDE))) {
        if (name.startsWith(PACKED) || (await isInPlace(siblingPath(service, name))))
          await remove(siblingPath(service, name))
      }
      await files.makeDirectory(directory)
      if (await hasVolumes(service)) await pack(service, move, onProgress)
      const { isAttached, mounts } = await disksOf(directory)
      if (isAttached || mounts.length > 0) await writeFile(aside, '')
      else await replace(directory, aside)
    },
    async *send(service, move, position, options) {
      const aside = asidePath(service, move)
      const root = (await isInPlace(aside)) ? directoryOf(service) : aside
      if (await exists(inside(service, `${ARRIVING}-${move.id}`))) {
        const message = `Both nodes use the same data directory, so nothing needs copying. Run p2p move ${service} ${move.to} --without-data`
        throw new DeployError('P2P_DEPLOY_INVALID', message)
      }
      if (await exists(packedOf(service, move))) return yield* sentData(packedOf(service, move), position, options)
      for (const mount of (await disksOf(root)).mounts) {
        options?.onNote?.(`The files on the disk mounted at ${quote(mount)} were copied, and also remain on that disk`)
      }
      yield* sentData(root, position, { ...options, skips: await skipsIn(root) })
    },
    async takeBack(service, move) {
      const aside = asidePath(service, move)
      if (await exists(aside)) await ((await isInPlace(aside)) ? remove(aside) : putInPlace(service, aside))
      await remove(packedOf(service, move))
    },
    async drop(service, move) {
      const aside = asidePath(service, move)
      await remove(packedOf(service, move))
      if ((await exists(aside)) && (await isInPlace(aside))) await empty(service)
      await remove(aside)
    },
    receive: (...request) =>
      receive(...request).catch((error: unknown) => {
        throw fileError('write', '', error)
      }),
    discard,
    async *archive(service, onNote, options) {
      const root = directoryOf(service)
      if (await hasVolumes(service)) return yield* volumes.archive(root, onNote)
      const skips = await skipsIn(root)
      const isLeftOver = (path: BytePath): boolean => path.startsWith(INSIDE) && isOfDisk(path)
      yield* writeArchive(root, {
        ...options,
        onNote,
        skips: (path) => (isLeftOver(path) ? 'system directory' : skips(path)),
      })
    },
    beginImport,
    recoverImport,
    services: async () => (root === undefined ? [] : (await namesIfAny(root)).filter(isServiceName)),
    copies: (service) => storedCopies(service, directoryOf(service)),
    measureCopy: (copy, signal) =>
      measureCopy(copy, signal)
        .catch(async () => {
          if (signal.aborted || !(await hasVolumes(copy.service))) return {}
          const sizeBytes = await volumes.measure(copy.path)
          return signal.aborted ? {} : { sizeBytes }
        })
        .catch(() => ({})),
    async deleteCopy({ service, path, isInside }) {
      if (path === directoryOf(service)) {
        const { isAttached, mounts } = await disksOf(path)
        if (isAttached || mounts.length > 0) return empty(service)
      }
      // Renaming comes first, so that a crash cannot leave part of the data listed as a copy.
      const deleted = (isInside ? inside : siblingPath)(service, DELETED)
      await replace(path, deleted)
      await remove(deleted)
    },
  }
}

async function skipsIn(root: string): Promise<NonNullable<WalkOptions['skips']>> {
  const { isAttached, mounts } = await disksOf(root)
  const found = new Set(mounts.map((mount) => `${mount}/${LOST_AND_FOUND}`))
  return (path) =>
    (isAttached && isOfDisk(path)) || found.has(path) || path === PACKED_VOLUMES ? 'system directory' : undefined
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

async function freeBytesOf(directory: string): Promise<number> {
  const { bavail, bsize } = await statfs(directory)
  return bavail * bsize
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

/** Such a directory must be filled entry by entry, and the node has no permission to move directories that belong to another user. */
function attachedVolumes(directory: string): DeployError {
  const message = `Container volumes cannot be copied to ${directory}, because it is a mount point or a symbolic link. Mount the disk at ${dirname(directory)} instead`
  return new DeployError('P2P_DEPLOY_INVALID', message)
}

/** Creates the error for service data that does not fit on a node. */
export function notEnoughSpace(service: string, neededBytes: number, freeBytes: number, nodeId?: string): DeployError {
  const where = nodeId === undefined ? 'this node' : nodeId
  const message = `The data of ${service} needs ${formatBytes(neededBytes)}, but ${where} has only ${formatBytes(freeBytes)} free. Free up disk space there`
  return new DeployError('P2P_ARTIFACT_NO_ROOM', message, { service, needed_bytes: neededBytes, free_bytes: freeBytes })
}
