import type { Clock } from '../../../base/time.ts'
import { DISK_PARTS_MAX, type DiskContent, type DiskUse, RESERVE_FILE } from '../../contract/disk-use.ts'

interface FileGroup {
  name: string
  bytes: number
  /** The part that is on another file system. */
  mountedBytes: number
  isPartial: boolean
}

export interface DiskMeterNeeds {
  clock: Clock
  /** Adds up the files below a directory by group, largest first. It skips the entries that have no group. */
  folderSizes: (
    directory: string,
    signal: AbortSignal,
    groupOf: (segments: readonly string[]) => string | undefined,
  ) => Promise<{ entries: readonly FileGroup[]; isWhole: boolean }>
  diskFacts: (path: string) => Promise<{ totalBytes: number; freeBytes: number }>
  /** Returns the size of the container engine's images, or 0 if they are on another file system. */
  imageBytes?: (() => Promise<number>) | undefined
}

/** Subdirectory of the state directory that holds the services' data. */
const SERVICES = 'services'
/** How long a result is cached. The cache is needed because scanning a large number of files takes several seconds. */
const FRESH_MS = 60_000
/** A result expires early if the free space changes by this share of the disk. */
const FRESH_RATIO = 0.005

const STATE_KINDS = new Map<string, DiskContent['kind']>([
  ['logs', 'logs'],
  ['log-spool', 'logs'],
  ['artifacts', 'bundles'],
  ['bundles', 'bundles'],
  ['builds', 'build-cache'],
  ['service-backups', 'backups'],
  ['coordinator-backups', 'backups'],
  [RESERVE_FILE, 'reserve'],
])
const UNUSED_DATA = /^(\.p2p-)?data-replaced/
const WAL = 'pg_wal'

/** Measures disk usage on demand. Concurrent callers share one scan. */
export class DiskMeter {
  readonly #needs: DiskMeterNeeds
  readonly #directory: string
  #latest: { use: DiskUse; atMs: number; freeBytes: number } | undefined
  #pending: Promise<DiskUse> | undefined

  /** @param directory the node's state directory */
  constructor(needs: DiskMeterNeeds, directory: string) {
    this.#needs = needs
    this.#directory = directory
  }

  /** @param signal the node's shutdown signal. Do not pass a caller's signal, because the scan is shared. */
  use(signal: AbortSignal): Promise<DiskUse> {
    this.#pending ??= this.#freshUse(signal).finally(() => (this.#pending = undefined))
    return this.#pending
  }

  async #freshUse(signal: AbortSignal): Promise<DiskUse> {
    const { clock, diskFacts } = this.#needs
    const { totalBytes, freeBytes } = await diskFacts(this.#directory)
    const latest = this.#latest
    const isRecent = latest !== undefined && clock.nowMs() - latest.atMs <= FRESH_MS
    if (isRecent && Math.abs(freeBytes - latest.freeBytes) <= totalBytes * FRESH_RATIO) return latest.use

    const use = await this.#scan(totalBytes - freeBytes, signal)
    this.#latest = { use, atMs: clock.nowMs(), freeBytes }
    return use
  }

  async #scan(usedBytes: number, signal: AbortSignal): Promise<DiskUse> {
    const { folderSizes, imageBytes } = this.#needs
    // Each scan has its own limit of files.
    const own = await folderSizes(this.#directory, signal, ([top]) => (top === SERVICES ? undefined : top))
    const services = await folderSizes(this.#directory, signal, serviceGroupOf)
    const byService = Map.groupBy(services.entries, ({ name }) => name.split('/')[0] as string)
    byService.delete('')

    const parts = [
      ...[...byService].map(([name, groups]) => ({ name, bytes: sumOf(groups), service: !name.startsWith('.') })),
      ...own.entries.map(({ name, bytes }) => ({ name, bytes, service: false })),
    ]
    const contents: DiskContent[] = [
      ...[...byService].flatMap(([name, groups]) => serviceContents(name, groups)),
      ...stateContents(own.entries),
      { kind: 'images', bytes: (await imageBytes?.().catch(() => 0)) ?? 0 },
    ]
    contents.push({ kind: 'other', bytes: usedBytes - sumOf(contents) })

    // What could not be measured may be the largest, so it is the last to be dropped.
    const listed = largestFirst(contents.filter(({ bytes, is_partial: isPartial }) => bytes > 0 || isPartial))
    const relevant = listed.filter(
      (content, rank) => rank < DISK_PARTS_MAX / 2 || content.is_partial || content.kind === 'reserve',
    )
    return {
      parts: largestFirst(parts).slice(0, DISK_PARTS_MAX),
      is_whole: own.isWhole && services.isWhole,
      contents: relevant.slice(0, DISK_PARTS_MAX),
    }
  }
}

/** Returns `SERVICE/KIND`, and for current data `SERVICE/data/FOLDER`, in which the write-ahead log counts as a folder. */
function serviceGroupOf(segments: readonly string[]): string | undefined {
  const [top, service = '', directory = '', folder = ''] = segments
  if (top !== SERVICES) return undefined
  if (UNUSED_DATA.test(directory) || UNUSED_DATA.test(folder)) return `${service}/unused-data`
  if (directory !== 'data') return `${service}/scratch`

  // A data directory may hold countless files directly, so only what lies deeper gets a group of its own.
  if (segments.length <= 4) return `${service}/data/`
  return `${service}/data/${segments.includes(WAL, 3) ? WAL : folder}`
}

function serviceContents(name: string, groups: readonly FileGroup[]): DiskContent[] {
  if (name.startsWith('.')) return [{ kind: 'state', name: `${SERVICES}/${name}`, ...sizeOf(groups) }]

  const within = (path: string): FileGroup[] => groups.filter((group) => group.name.startsWith(`${name}/${path}`))
  const data = within('data/')
  const largest = data.find(({ mountedBytes }) => mountedBytes === 0)?.name.split('/')[2]
  return [
    {
      kind: 'data',
      name,
      ...sizeOf(data),
      wal_bytes: sizeOf(within(`data/${WAL}`)).bytes,
      ...(largest && { largest_folder: largest }),
    },
    { kind: 'unused-data', name, ...sizeOf(within('unused-data')) },
    { kind: 'scratch', name, ...sizeOf(within('scratch')) },
  ]
}

function stateContents(entries: readonly FileGroup[]): DiskContent[] {
  const byKind = Map.groupBy(entries, ({ name }) => STATE_KINDS.get(name))
  return [...byKind].flatMap(([kind, groups]): DiskContent[] => {
    if (kind !== undefined) return [{ kind, ...sizeOf(groups) }]
    return groups.map((group) => ({ kind: 'state', name: group.name, ...sizeOf([group]) }))
  })
}

/** Counts only what is on the file system of the state directory. */
function sizeOf(groups: readonly FileGroup[]): Pick<DiskContent, 'bytes' | 'is_partial'> {
  const bytes = groups.reduce((sum, group) => sum + group.bytes - group.mountedBytes, 0)
  return { bytes, ...(groups.some(({ isPartial }) => isPartial) && { is_partial: true }) }
}

function sumOf(items: readonly { bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0)
}

function largestFirst<Item extends { bytes: number }>(items: readonly Item[]): Item[] {
  return items.toSorted((a, b) => b.bytes - a.bytes)
}
