import { readFile, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { type MoveItem, removedItems } from './copy-ahead.ts'
import { type DataDirectories, type DirectoryMove, watched } from './data-directories.ts'
import { disksOf, hasDisks, skipsIn } from './data-disks.ts'
import { fileError, quote } from './data-entries.ts'
import { ARRIVING, ASIDE, PACKED, PACKED_VOLUMES } from './data-names.ts'
import type { DataPosition } from './data-stream.ts'
import type { LiveData, MoveChanges } from './live-data.ts'
import { type SendOptions, sentData } from './send-data.ts'
import { namesIfAny } from './stored-directories.ts'

export type OutgoingMoves = ReturnType<typeof createOutgoingMoves>

/** The steps of a move on the node that the data leaves. */
export function createOutgoingMoves(directories: DataDirectories, live: LiveData) {
  const { files, volumes, directoryOf, siblingPath, inside } = directories
  const { remove, exists, hasVolumes, replace, putInPlace, empty } = directories
  const asidePath = (directoryName: string, { id }: DirectoryMove): string => siblingPath(directoryName, ASIDE + id)
  const packedOf = (directoryName: string, { id }: DirectoryMove): string => siblingPath(directoryName, PACKED + id)
  /** The file with the {@link MoveChanges} of a staged move, if only they are sent. */
  const changesOf = (directoryName: string, { id }: DirectoryMove): string =>
    siblingPath(directoryName, `${PACKED}changes-${id}`)
  /**
   * Whether the data was staged in place. If a data directory cannot be renamed, the data stays there and an empty marker file records that it
   * is staged.
   */
  const isInPlace = async (aside: string): Promise<boolean> => (await stat(aside)).isFile()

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

  return {
    /**
     * Stages the data for transfer. It stays staged until `drop` or `takeBack` is called. Only volumes take long enough to report progress.
     * @param isAhead whether the target node has the first pass, so that only the changes need to be sent
     */
    async setAside(directoryName: string, move: DirectoryMove, onProgress = () => {}, isAhead = false): Promise<void> {
      const aside = asidePath(directoryName, move)
      const directory = directoryOf(directoryName)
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
      if (await hasDisks(directory)) await writeFile(aside, '')
      else await replace(directory, aside)
    },
    /** Streams the staged data. */
    async *send(
      directoryName: string,
      move: DirectoryMove,
      position: DataPosition,
      options?: SendOptions,
    ): AsyncIterable<MoveItem> {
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
    async takeBack(directoryName: string, move: DirectoryMove): Promise<void> {
      const aside = asidePath(directoryName, move)
      if (await exists(aside)) await ((await isInPlace(aside)) ? remove(aside) : putInPlace(directoryName, aside))
      await removePacked(directoryName, move)
    },
    /** Deletes the staged data. */
    async drop(directoryName: string, move: DirectoryMove): Promise<void> {
      const aside = asidePath(directoryName, move)
      await removePacked(directoryName, move)
      if ((await exists(aside)) && (await isInPlace(aside))) await empty(directoryName)
      await remove(aside)
    },
  }
}
