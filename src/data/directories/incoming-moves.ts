import { createReadStream } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { volumesFileOf } from '../../runtime/index.ts'
import { readPreamble } from './copy-ahead.ts'
import {
  attachedVolumes,
  type DataDirectories,
  type DirectoryMove,
  notEnoughSpace,
  watched,
} from './data-directories.ts'
import { disksOf, freeBytesOf } from './data-disks.ts'
import { type BytePath, fileError, namesIn, quote } from './data-entries.ts'
import { ARRIVING, INSIDE, PACKED_VOLUMES } from './data-names.ts'
import type { DataPosition } from './data-stream.ts'
import type { LiveData } from './live-data.ts'
import { DataReceiver, type OnProgress, receiveAll } from './receive-data.ts'

/** Opens a stream of a service's data at the given position. */
export type OpenData = (position: DataPosition) => Promise<AsyncIterable<unknown>>

export type IncomingMoves = ReturnType<typeof createIncomingMoves>

/** The steps of a move on the node that receives the data. */
export function createIncomingMoves(
  directories: DataDirectories,
  live: LiveData,
  finishImport: (directoryName: string) => Promise<void>,
) {
  const { files, volumes, directoryOf, siblingPath, inside } = directories
  const { remove, exists, replace, removeAll, renumber, putInPlace, install } = directories
  const aheadName = ({ id }: DirectoryMove): string => `${ARRIVING}-ahead-${id}`

  /** Deletes incomplete transfers, except those of the given move. */
  const discard = async (directoryName: string, retained?: DirectoryMove): Promise<void> => {
    const isOf = (prefix: string) => (name: string) =>
      name.startsWith(prefix) && !(retained && name.endsWith(`-${retained.id}`))
    // An interrupted import may have moved part of the restored data into such a directory.
    await finishImport(directoryName)
    await removeAll(dirname(directoryOf(directoryName)), isOf(ARRIVING))
    await removeAll(directoryOf(directoryName), isOf(INSIDE + ARRIVING))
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

  /**
   * Fetches the first pass of a move, after which `receive` needs only the changes. An interrupted pass is not resumed.
   * @throws the same errors as `receive`
   */
  const receiveAhead = async (
    directoryName: string,
    move: DirectoryMove,
    open: () => ReturnType<OpenData>,
    onProgress: OnProgress,
  ) => {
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
      else await receiveAll(partial, rest, onProgress)
      await replace(partial, at(directoryName, aheadName(move)))
    } finally {
      await close()
      await remove(partial)
    }
  }

  /**
   * Fetches a service's data, resuming any earlier attempt. The data is moved into place only once all of it is on disk.
   * @throws {DeployError} P2P_ARTIFACT_NO_ROOM before anything is fetched; errors from {@link DataReceiver.write}
   */
  const receive = async (directoryName: string, move: DirectoryMove, open: OpenData, onProgress: OnProgress) => {
    const isAttached = await prepareArrival(directoryName, move)
    const at = isAttached ? inside : siblingPath
    const incoming = at(directoryName, `${ARRIVING}-${move.id}`)
    const ahead = at(directoryName, aheadName(move))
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

  return {
    receiveAhead: (...request: Parameters<typeof receiveAhead>) => receiveAhead(...request).catch(explain),
    /** Whether the first pass of the move has arrived completely. */
    hasAhead: async (directoryName: string, move: DirectoryMove) =>
      (await exists(siblingPath(directoryName, aheadName(move)))) || exists(inside(directoryName, aheadName(move))),
    receive: (...request: Parameters<typeof receive>) => receive(...request).catch(explain),
    discard,
  }
}

function explain(error: unknown): never {
  throw fileError('write', '', error)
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
