import { dirname } from 'node:path'
import type { Files } from '../../base/files.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import type { EngineFiles } from '../../runtime/index.ts'
import { createDataDirectories } from './data-directories.ts'
import { freeBytesOf, hasDisks, skipsIn } from './data-disks.ts'
import { type BytePath, dataEntries } from './data-entries.ts'
import { createDataImports, type DataImports } from './data-imports.ts'
import { DELETED, isLeftOver } from './data-names.ts'
import { createIncomingMoves, type IncomingMoves } from './incoming-moves.ts'
import { LiveData } from './live-data.ts'
import { createOutgoingMoves, type OutgoingMoves } from './outgoing-moves.ts'
import { measureUnused, namesIfAny, type StoredDirectory, storedDirectories } from './stored-directories.ts'
import { VolumeData } from './volume-data.ts'
import { type ArchiveOptions, directoryItems, writeArchive } from './write-archive.ts'

export interface DataSize {
  sizeBytes: number
  /** Free space on the disk of the data directories. */
  freeBytes: number
  hasData: boolean
}

/** Operations on this node's service data directories, used for moves, exports and imports. A directory is never modified while its service is running. Only `drop`, `deleteUnused` and `erase` delete data; whatever else is in the way is kept as unused data. */
export interface ServiceData extends OutgoingMoves, IncomingMoves, DataImports {
  pathOf(directoryName: string): string
  measure(directoryName: string): Promise<DataSize>
  /** Returns the free space on the disk of an existing data directory. */
  freeBytes(directoryName: string): Promise<number>
  /** Whether the service's data directory contains any data. */
  has(directoryName: string): Promise<boolean>
  /** Deletes or empties a file that a stopped service can create again. @param path within its data directory */
  discardFile(directoryName: string, path: string): Promise<void>
  readonly live: Pick<LiveData, 'archive' | 'filesIn' | 'snapshot' | 'survey' | 'sendAhead'>
  /** Streams the data as a tar archive. It must not change meanwhile. */
  archive(directoryName: string, onNote: (note: string) => void, options?: ArchiveOptions): AsyncIterable<Uint8Array>
  /** Lists the services that have a directory on this node, including removed services. */
  services(): Promise<string[]>
  listUnused(directoryName: string): Promise<StoredDirectory[]>
  /** Omits what it cannot determine before the signal is aborted. */
  measureUnused(unused: StoredDirectory, signal: AbortSignal): Promise<{ sizeBytes?: number; modifiedMs?: number }>
  deleteUnused(unused: StoredDirectory): Promise<void>
  /** Deletes the data directory and everything beside it: its unused data, and the service's home. */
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
  const volumes = new VolumeData(engineFiles)
  const directories = createDataDirectories(files, volumes, directoryOf)
  const { siblingPath, inside, remove, hasVolumes, replace, has, empty } = directories
  const live = new LiveData(directories)
  const { finishImport, ...imports } = createDataImports(directories)
  return {
    ...createOutgoingMoves(directories, live),
    ...createIncomingMoves(directories, live, finishImport),
    ...imports,
    async measure(directoryName) {
      const directory = directoryOf(directoryName)
      await files.makeDirectory(directory)
      const [sizeBytes, freeBytes] = await Promise.all([
        hasVolumes(directoryName).then((has) => (has ? volumes.measure(directory) : sizeOf(directory))),
        freeBytesOf(directory),
      ])
      return { sizeBytes, freeBytes, hasData: await has(directoryName) }
    },
    pathOf: directoryOf,
    freeBytes: (directoryName) => freeBytesOf(directoryOf(directoryName)),
    has,
    discardFile: (directoryName, path) => volumes.discard(directoryOf(directoryName), path),
    live,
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
    services: async () => (root === undefined ? [] : (await namesIfAny(root)).filter(isServiceName)),
    listUnused: (directoryName) => storedDirectories(directoryName, directoryOf(directoryName)),
    measureUnused: (unused, signal) =>
      measureUnused(unused, signal)
        .catch(async () => {
          if (signal.aborted || !(await hasVolumes(unused.directoryName))) return {}
          const sizeBytes = await volumes.measure(unused.path)
          return signal.aborted ? {} : { sizeBytes }
        })
        .catch(() => ({})),
    erase: (directoryName) => remove(dirname(directoryOf(directoryName))),
    async deleteUnused({ directoryName, path, isInside }) {
      if (path === directoryOf(directoryName) && (await hasDisks(path))) return empty(directoryName)
      // Renaming comes first, so that a crash cannot leave part of the data listed as unused data.
      const deleted = (isInside ? inside : siblingPath)(directoryName, DELETED)
      await replace(path, deleted)
      await remove(deleted)
    },
  }
}

/** Returns the disk space that a duplicate needs. Holes in sparse files and additional hard links take no space. */
async function sizeOf(directory: string): Promise<number> {
  let sizeBytes = 0
  for await (const entry of dataEntries(directory, { isInUse: true, skips: await skipsIn(directory) })) {
    if (entry.kind === 'file') sizeBytes += entry.storedBytes
  }
  return sizeBytes
}
