import { chmod, lstat, rename, stat, statfs, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { formatBytes } from '../../base/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { DataMove } from '../contract/deployment.ts'
import { disksOf, emptyDirectory, makeWritable, removeData } from './data-disks.ts'
import {
  attributesOf,
  type BytePath,
  dataEntries,
  fileError,
  namesIn,
  pathIn,
  quoted,
  type WalkOptions,
} from './data-entries.ts'
import type { DataItem, DataPosition } from './data-stream.ts'
import { readArchive } from './read-archive.ts'
import { DataReceiver, type OnProgress, setDirectoryAttributes } from './receive-data.ts'
import { type SendOptions, sentData } from './send-data.ts'
import { invalidArchive } from './tar-format.ts'
import { writeArchive } from './write-archive.ts'

/** Name prefix for the directory that holds a service's data while it is being sent to another node. The move ID is appended. */
const ASIDE = 'data-moving-'
/** Name prefix for incomplete incoming data. The move ID is appended. */
const ARRIVING = 'data-arriving'
/** Name of the directory that keeps the previous contents of the data directory after incoming data has replaced them. */
const REPLACED = 'data-replaced'
/** Names of the directory that an archive is unpacked into, and of the same directory while its entries are moved into place. */
const UNPACKED = `${ARRIVING}-import`
const UNPACKED_COMPLETE = `${ARRIVING}-complete-import`
/** Name of the marker file that commits an import. It is next to the data directory, where the service cannot create it. */
const IMPORTING = 'data-importing'
/**
 * Prefix added to `ARRIVING` and `REPLACED` when the data directory is on a separate disk. Both directories must then be created inside the
 * data directory.
 */
const INSIDE = '.p2p-'

/** Every new ext4 file system has this directory, so it does not count as service data. */
const LOST_AND_FOUND = 'lost+found'

export interface DataSize {
  sizeBytes: number
  /** Free space on the disk of the data directories. */
  freeBytes: number
}

/** Opens a stream of a service's data at the given position. */
export type OpenData = (position: DataPosition) => Promise<AsyncIterable<unknown>>

/** The steps of replacing a service's data with an archive. The service must be stopped for `commit` and `undo`. */
export interface DataImport {
  /** Whether the service must also be stopped for `unpack`, because the archive is unpacked inside its data directory. */
  readonly needsStop: boolean
  /** @throws {DeployError} P2P_DEPLOY_INVALID, P2P_ARTIFACT_NO_ROOM; the service's data is untouched */
  unpack(archive: AsyncIterable<Uint8Array>, nowMs: number): Promise<void>
  /** Replaces the data. @returns the directory that keeps the previous data, if there was any */
  commit(): Promise<string | undefined>
  /** Restores the previous data after `commit`. */
  undo(): Promise<void>
  /** Deletes whatever was unpacked but not committed. */
  discard(): Promise<void>
}

/** Operations on this node's service data directories, used for moves, exports and imports. A directory is never modified while its service is running. */
export interface ServiceData {
  measure(service: string): Promise<DataSize>
  /** Whether the service's data directory contains any data. */
  has(service: string): Promise<boolean>
  /** Stages the data for transfer. It stays staged until {@link drop} or {@link takeBack} is called. */
  setAside(service: string, move: DataMove): Promise<void>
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
  /** Streams the data as a tar archive. */
  archive(service: string, onNote: (note: string) => void): AsyncIterable<Uint8Array>
  /** @throws {DeployError} P2P_DEPLOY_INVALID if a disk is mounted inside the data directory */
  beginImport(service: string): Promise<DataImport>
  /** Completes an import that was committed when the node crashed, or deletes an uncommitted import. Call it before the service starts. */
  recoverImport(service: string): Promise<void>
}

/** @param directoryOf returns a service's data directory */
export function createServiceData(
  { files }: { files: Files },
  { directoryOf }: { directoryOf: (service: string) => string },
): ServiceData {
  const beside = (service: string, name: string): string => join(dirname(directoryOf(service)), name)
  const inside = (service: string, name: string): string => join(directoryOf(service), INSIDE + name)
  const asideOf = (service: string, { id }: DataMove): string => beside(service, ASIDE + id)
  const exists = async (path: string): Promise<boolean> => (await files.facts(path)) !== undefined
  /**
   * Whether the data was staged in place. If a data directory cannot be renamed, the data stays there and an empty marker file records that it
   * is staged.
   */
  const isInPlace = async (aside: string): Promise<boolean> => (await stat(aside)).isFile()
  /** Durably renames a directory, replacing any existing destination. */
  const replace = async (from: string, to: string): Promise<void> => {
    await removeData(to)
    await files.rename(from, to)
    await files.syncDirectory(dirname(to))
  }
  const removeAll = async (directory: string, isMeant: (name: string) => boolean): Promise<void> => {
    if (!(await exists(directory))) return
    for (const name of (await files.list(directory)).filter(isMeant)) await removeData(join(directory, name))
  }
  /** Deletes incomplete copies, except those of the given move. */
  const discard = async (service: string, kept?: DataMove): Promise<void> => {
    const isOf = (prefix: string) => (name: string) =>
      name.startsWith(prefix) && !(kept && name.endsWith(`-${kept.id}`))
    await removeAll(dirname(directoryOf(service)), isOf(ARRIVING))
    await removeAll(directoryOf(service), isOf(INSIDE + ARRIVING))
  }
  const has = async (service: string): Promise<boolean> =>
    (await exists(directoryOf(service))) && (await namesIn(directoryOf(service))).some((name) => !isOfDisk(name))

  /**
   * Moves the contents of a complete copy into the data directory. Used when that directory cannot be replaced as a whole. Safe to repeat
   * after a crash at any step.
   */
  const install = async (service: string, arriving: string, complete: string): Promise<void> => {
    const directory = directoryOf(service)
    if (!(await exists(complete))) {
      if (await has(service)) {
        await files.makeDirectory(inside(service, REPLACED))
        await moveEntries(directory, inside(service, REPLACED))
      }
      await replace(arriving, complete)
    }
    const attributes = attributesOf(await stat(complete, { bigint: true }))
    await moveEntries(complete, directory)
    await removeData(complete)
    // Setting the attributes may fail, because a mount point may belong to another user.
    await setDirectoryAttributes(directory, attributes).catch(() => files.syncDirectory(directory))
  }

  const receive: ServiceData['receive'] = async (service, move, open, onProgress) => {
    const directory = directoryOf(service)
    await files.makeDirectory(directory)
    const { isAttached, mounts } = await disksOf(directory)
    if (mounts[0] !== undefined) {
      const message = `A disk is mounted at ${quoted(mounts[0])} inside the data directory of the new node. Unmount it, or mount it at ${directory} itself`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    await discard(service, move)
    const arriving = (isAttached ? inside : beside)(service, `${ARRIVING}-${move.id}`)
    const complete = inside(service, `${ARRIVING}-complete-${move.id}`)
    if (!(await exists(complete))) {
      const receiver = new DataReceiver(arriving, onProgress)
      const { storedBytes, ...position } = await receiver.position()
      const freeBytes = await freeBytesOf(directory)
      if (move.sizeBytes - storedBytes > freeBytes)
        throw notEnoughSpace(service, move.sizeBytes - storedBytes, freeBytes)
      await receiver.write(await open(position))
    }
    if (isAttached) return install(service, arriving, complete)
    if (await has(service)) await replace(directory, beside(service, REPLACED))
    await replace(arriving, directory)
  }

  /** Moves an unpacked archive into place if the import is committed, and deletes it otherwise. Safe to repeat after a crash at any step. */
  const recoverImport = async (service: string): Promise<void> => {
    const [directory, marker] = [directoryOf(service), beside(service, IMPORTING)]
    const [outer, inner] = [beside(service, UNPACKED), inside(service, UNPACKED)]
    if (!(await exists(marker))) {
      for (const path of [outer, inner]) await removeData(path)
      return
    }
    const complete = inside(service, UNPACKED_COMPLETE)
    if (await exists(outer)) {
      if (await has(service)) await replace(directory, beside(service, REPLACED))
      await replace(outer, directory)
    } else if ((await exists(inner)) || (await exists(complete))) await install(service, inner, complete)
    await removeData(marker)
    await files.syncDirectory(dirname(marker))
  }

  const beginImport = async (service: string): Promise<DataImport> => {
    const [directory, marker] = [directoryOf(service), beside(service, IMPORTING)]
    await files.makeDirectory(directory)
    const { isAttached, mounts } = await disksOf(directory)
    if (mounts[0] !== undefined) {
      const message = `A disk is mounted at ${quoted(mounts[0])} inside the data directory. Unmount it, or mount it at ${directory} itself`
      throw new DeployError('P2P_DEPLOY_INVALID', message)
    }
    const at = isAttached ? inside : beside
    const [unpacked, replaced] = [at(service, UNPACKED), at(service, REPLACED)]
    const swap = async (): Promise<void> => {
      await removeData(inside(service, UNPACKED_COMPLETE))
      await writeFile(marker, '', { flush: true })
      await files.syncDirectory(dirname(marker))
      await recoverImport(service)
    }
    return {
      needsStop: isAttached,
      async unpack(archive, nowMs) {
        await removeData(unpacked)
        const receiver = new DataReceiver(unpacked, () => {})
        await receiver.position()
        const freeBytes = await freeBytesOf(directory)
        let neededBytes = 0
        const onFile = (sizeBytes: number): void => {
          neededBytes += sizeBytes
          if (neededBytes > freeBytes) throw notEnoughSpace(service, neededBytes, freeBytes)
        }
        await receiver.write(readArchive(archive, nowMs, onFile))
        const reserved = (await namesIn(unpacked)).find((name) => name.startsWith(INSIDE) && isOfDisk(name))
        if (reserved !== undefined) throw invalidArchive(`the name ${quoted(reserved)} is reserved. Remove that entry`)
      },
      async commit() {
        await removeData(replaced)
        await swap()
        return (await exists(replaced)) ? replaced : undefined
      },
      async undo() {
        await files.makeDirectory(replaced)
        // The service has run since the commit, and may have put a link there.
        if (!(await lstat(replaced)).isDirectory())
          throw new Error(`Cannot restore the previous data: ${replaced} is not a directory`)
        await replace(replaced, unpacked)
        await swap()
        await removeData(replaced)
      },
      discard: async () => ((await exists(marker)) ? undefined : removeData(unpacked)),
    }
  }

  return {
    async measure(service) {
      const directory = directoryOf(service)
      await files.makeDirectory(directory)
      const [sizeBytes, freeBytes] = await Promise.all([sizeOf(directory), freeBytesOf(directory)])
      return { sizeBytes, freeBytes }
    },
    has,
    async setAside(service, move) {
      const [aside, directory] = [asideOf(service, move), directoryOf(service)]
      if (await exists(aside)) return
      // Anything left by an earlier move is older than the current data.
      await removeAll(dirname(aside), (name) => name.startsWith(ASIDE))
      await files.makeDirectory(directory)
      const { isAttached, mounts } = await disksOf(directory)
      if (isAttached || mounts.length > 0) await writeFile(aside, '')
      else await replace(directory, aside)
    },
    async *send(service, move, position, options) {
      const aside = asideOf(service, move)
      const root = (await isInPlace(aside)) ? directoryOf(service) : aside
      if (await exists(inside(service, `${ARRIVING}-${move.id}`))) {
        const message = `Both nodes use the same data directory, so nothing needs copying. Run p2p move ${service} ${move.to} --without-data`
        throw new DeployError('P2P_DEPLOY_INVALID', message)
      }
      for (const mount of (await disksOf(root)).mounts) {
        options?.onNote?.(`The files on the disk mounted at ${quoted(mount)} were copied, and also remain on that disk`)
      }
      yield* sentData(root, position, { ...options, skips: await skipsIn(root) })
    },
    async takeBack(service, move) {
      const aside = asideOf(service, move)
      if (!(await exists(aside))) return
      await ((await isInPlace(aside)) ? removeData(aside) : replace(aside, directoryOf(service)))
    },
    async drop(service, move) {
      const aside = asideOf(service, move)
      if ((await exists(aside)) && (await isInPlace(aside))) await emptyDirectory(directoryOf(service), isOfDisk)
      await removeData(aside)
    },
    receive: (...request) =>
      receive(...request).catch((error: unknown) => {
        throw fileError('write', '', error)
      }),
    discard,
    async *archive(service, onNote) {
      const root = directoryOf(service)
      const skips = await skipsIn(root)
      const isLeftOver = (path: BytePath): boolean => path.startsWith(INSIDE) && isOfDisk(path)
      yield* writeArchive(root, { onNote, skips: (path) => (isLeftOver(path) ? 'system directory' : skips(path)) })
    },
    beginImport,
    recoverImport,
  }
}

/** Whether a top-level entry was created by the file system or by a move, rather than by the service. */
function isOfDisk(path: BytePath): boolean {
  return path === LOST_AND_FOUND || path.startsWith(INSIDE + ARRIVING) || path === INSIDE + REPLACED
}

async function skipsIn(root: string): Promise<NonNullable<WalkOptions['skips']>> {
  const { isAttached, mounts } = await disksOf(root)
  const found = new Set(mounts.map((mount) => `${mount}/${LOST_AND_FOUND}`))
  return (path) => ((isAttached && isOfDisk(path)) || found.has(path) ? 'system directory' : undefined)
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

/** Creates the error for service data that does not fit on a node. */
export function notEnoughSpace(service: string, neededBytes: number, freeBytes: number, nodeId?: string): DeployError {
  const where = nodeId === undefined ? 'this node' : nodeId
  const message = `The data of ${service} needs ${formatBytes(neededBytes)}, but ${where} has only ${formatBytes(freeBytes)} free. Free up disk space there`
  return new DeployError('P2P_ARTIFACT_NO_ROOM', message, { service, needed_bytes: neededBytes, free_bytes: freeBytes })
}
