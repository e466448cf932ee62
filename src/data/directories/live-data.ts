import { createHash } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { databaseToStopFor, HEAD_BYTES } from '../../base/services/database-files.ts'
import { HOME_CACHES } from '../../base/services/home-files.ts'
import type { EngineFiles } from '../../runtime/index.ts'
import { aheadArchive, aheadItems, isCopiedAhead, type MoveItem } from './copy-ahead.ts'
import { disksOf, openTemporaryFile, removeData, skipsIn, temporaryPathIn } from './data-disks.ts'
import { type BytePath, bytePathOf, namesIn } from './data-entries.ts'
import { isLeftOver, LOST_AND_FOUND } from './data-names.ts'
import { DataSnapshot } from './data-snapshot.ts'
import { DataTree, type TreeItem } from './data-tree.ts'
import { changesSince, type CopiedEntries, firstPass, listAll } from './first-pass.ts'
import { writeArchive } from './write-archive.ts'
import type { DataDirectories } from './data-directories.ts'

type LiveDataNeeds = Pick<DataDirectories, 'volumes' | 'hasVolumes' | 'directoryOf'>

/** A backup's snapshot of a data directory, of which the first pass is done. */
export interface Snapshot extends AsyncDisposable {
  /** Copies what has changed since. The service must be stopped. */
  complete(): Promise<void>
  /** Streams the completed snapshot as a tar archive. Each chunk is valid only until the next is requested. */
  archive(onNote: (note: string) => void): AsyncIterable<Uint8Array>
}

/** The paths that the second pass of a move sends and deletes. */
export interface MoveChanges {
  changed: BytePath[]
  removed: BytePath[]
}

/** Reads data directories while their services run. */
export class LiveData {
  readonly #needs: LiveDataNeeds
  /** The latest first pass of each directory's move. It has `copied` once it has been sent completely. */
  readonly #passes = new Map<string, { moveId: string; copied?: CopiedEntries }>()

  constructor(needs: LiveDataNeeds) {
    this.#needs = needs
  }

  /**
   * Streams a tar archive. SQLite databases are consistent; any other file may be caught in the middle of a write. Each chunk is valid only
   * until the next is requested.
   */
  async *archive(directoryName: string, onNote: (note: string) => void): AsyncGenerator<Uint8Array> {
    const root = this.#needs.directoryOf(directoryName)
    const engine = await this.#engineFor(directoryName)
    const scratch = await temporaryPathIn(root, 'scratch')
    try {
      // A disk that is full or read-only is when a backup matters most.
      const hasScratch = await removeData(scratch)
        .then(() => mkdir(scratch, { mode: 0o700 }))
        .then(
          () => true,
          () => false,
        )
      const options = {
        engine,
        skipped: await skippedIn(root, true),
        freesChunks: true,
        ...(hasScratch && { scratch }),
      }
      await using tree = await DataTree.open(root, options).catch((error: unknown): undefined => {
        if (!engine) throw error
        onNote(`Warning: SQLite databases were copied as files, so they may be inconsistent. ${messageOf(error)}`)
      })
      if (tree) yield* writeArchive(root, tree.copy(onNote), { onNote, isVolumes: engine !== undefined })
      else yield* this.#needs.volumes.archive(root, onNote)
    } finally {
      await removeData(scratch).catch(() => {})
    }
  }

  /** Reads everything below a folder, with paths that are relative to it. */
  async *filesIn(directoryName: string, folder: string): AsyncGenerator<TreeItem> {
    const root = this.#needs.directoryOf(directoryName)
    const path = bytePathOf(folder)
    await using tree = await DataTree.open(root, { engine: await this.#engineFor(directoryName) })
    for await (const { entry, content } of tree.folder(path))
      yield { entry: { ...entry, path: entry.path.slice(path.length + 1) }, content }
  }

  /** Counts the files and links, up to one more than `entriesMax`. The fingerprint changes if one is written, renamed or deleted. `database` names one whose files must not be copied while it runs. */
  async survey(
    directoryName: string,
    entriesMax: number,
  ): Promise<{ entries: number; bytes: number; fingerprint: string; database?: string }> {
    const root = this.#needs.directoryOf(directoryName)
    const engine = await this.#engineFor(directoryName)
    await using tree = await DataTree.open(root, { engine, skipped: await skippedIn(root, true) })
    const hash = createHash('sha256')
    let entries = 0
    let bytes = 0
    let database: string | undefined

    for await (const entry of tree.list(HEAD_BYTES)) {
      // Merely reading a SQLite database, as a backup does, touches its index file and its directory.
      if (entry.kind === 'directory' || entry.path.endsWith('-shm')) continue

      const state = entry.kind === 'file' ? [entry.sizeBytes, entry.modifiedMs] : 'target' in entry && entry.target
      hash.update(JSON.stringify([entry.path, state]))
      if (entry.kind === 'file') bytes += entry.sizeBytes
      database ??= databaseToStopFor(entry.path, entry.head ?? '')
      if (++entries > entriesMax) break
    }
    return { entries, bytes, fingerprint: hash.digest('hex'), ...(database !== undefined && { database }) }
  }

  /** Makes the first pass of a backup. @throws if that is impossible, for example for lack of space */
  async snapshot(directoryName: string, signal: AbortSignal): Promise<Snapshot> {
    const root = this.#needs.directoryOf(directoryName)
    const engine = await this.#engineFor(directoryName)
    await using opened = new AsyncDisposableStack()
    const file = opened.use(await openTemporaryFile(root, 'ax+'))
    const tree = opened.use(
      await DataTree.open(root, { engine, skipped: await skippedIn(root, true), freesChunks: true }),
    )
    const snapshot = new DataSnapshot(root, tree, file)
    await snapshot.begin(signal)
    const kept = opened.move()
    return {
      complete: () => snapshot.complete(signal),
      archive: (onNote) => writeArchive(root, snapshot.items(), { onNote, isVolumes: engine !== undefined }),
      [Symbol.asyncDispose]: () => kept.disposeAsync(),
    }
  }

  /** Streams the first pass of a move. @throws {DeployError} P2P_DEPLOY_INVALID */
  async *sendAhead(directoryName: string, moveId: string): AsyncGenerator<MoveItem> {
    const root = this.#needs.directoryOf(directoryName)
    const pass: { moveId: string; copied?: CopiedEntries } = { moveId }
    this.#passes.set(directoryName, pass)
    const engine = await this.#engineFor(directoryName)
    await using tree = await DataTree.open(root, { engine, skipped: await skippedIn(root, false) })
    const copied = new Map<BytePath, string | undefined>()
    async function* items(): ReturnType<typeof firstPass> {
      yield* firstPass(tree, root, (await listAll(tree)).filter(isCopiedAhead), copied)
      // The receiver closes the stream as soon as it has read the end.
      pass.copied = copied
    }
    yield* engine ? aheadArchive(writeArchive(root, items(), { isVolumes: true })) : aheadItems(items())
  }

  /**
   * Compares a stopped service's data with the first pass of its move.
   * @param pack receives the changes as a tar archive, if the data consists of container volumes
   * @returns undefined if this node no longer knows what it has sent
   */
  async changes(
    directoryName: string,
    moveId: string,
    pack: (archive: AsyncIterable<Uint8Array>) => Promise<void>,
  ): Promise<MoveChanges | undefined> {
    const pass = this.#passes.get(directoryName)
    if (pass?.moveId !== moveId || !pass.copied) return undefined
    const root = this.#needs.directoryOf(directoryName)
    const engine = await this.#engineFor(directoryName)
    await using tree = await DataTree.open(root, { engine, skipped: await skippedIn(root, false) })
    const { changed, removed } = await changesSince(tree, pass.copied)
    if (engine) await pack(writeArchive(root, tree.withContent(changed), { isVolumes: true }))
    return { changed: changed.map(({ path }) => path), removed }
  }

  forget(directoryName: string): void {
    this.#passes.delete(directoryName)
  }

  /** Opens the directory in which the two passes of a move arrive. */
  openParent(path: string, isVolumes: boolean): Promise<DataTree> {
    return DataTree.open(dirname(path), { engine: isVolumes ? this.#needs.volumes.engine : undefined })
  }

  async #engineFor(directoryName: string): Promise<EngineFiles | undefined> {
    return (await this.#needs.hasVolumes(directoryName)) ? this.#needs.volumes.engine : undefined
  }
}

/** Lists what belongs to the file system or to this node, rather than to the service, and the caches of its home. */
async function skippedIn(root: string, skipsLeftOvers: boolean): Promise<BytePath[]> {
  const [skips, { mounts }, names] = await Promise.all([skipsIn(root), disksOf(root), namesIn(root)])
  return [
    ...names.filter((name) => skips(name) !== undefined || (skipsLeftOvers && isLeftOver(name))),
    ...mounts.map((mount) => `${mount}/${LOST_AND_FOUND}`),
    ...HOME_CACHES,
  ]
}
