import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, statfs, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { removeFolder, runChild } from '../../platform/os/index.ts'
import {
  type DataFindings,
  OTHER_FILES,
  WRITTEN_DATA,
  WRITTEN_DATA_PREFIX,
  WRITTEN_DATA_TTL_MS,
  type WrittenData,
} from '../contract/written-data.ts'
import { servicesStateOf, watchedRunsOf } from '../processes/service-directories.ts'
import {
  allowedBytes,
  type BudgetedSet,
  heldBytesMax,
  repeatedSets,
  runMsOf,
  type Shelf,
  type Shortage,
  shortageOf,
  surplusOf,
  usableBytes,
} from './set-aside-budget.ts'

const DESCRIPTION_FILE = 'description.json'
/** Within a set's directory: the instance's data, what its build has shipped in the same folders, and whatever else it has written. */
export const SET_FOLDERS = { files: 'files', shipped: 'shipped', others: 'others' } as const
/** Of the sets whose files are gone, so that a crash loop cannot leave any number of them. */
const NOTICES_PER_SERVICE_MAX = 3

/** `base` is a program's folder among the files. */
const STORED_SET = WRITTEN_DATA.extend({
  base: z.string().optional(),
  shippedBytes: z.number().optional(),
  digest: z.string().optional(),
  others: OTHER_FILES.optional(),
})
export type StoredSet = BudgetedSet & { base?: string | undefined }

type Findings = DataFindings & Pick<WrittenData, 'original'>

export type SetDirectories = Record<keyof typeof SET_FOLDERS, string>

/** The files that ended instances have left. Each set is one of its service's unused directories in `p2p data`. */
export class SetAsideStore {
  readonly #root: string
  readonly #freeBytes: () => Promise<number>
  readonly #sets = new Map<string, StoredSet>()
  readonly #pruning = new SerialQueue()

  constructor(stateDirectory: string, freeBytes = () => freeBytesIn(stateDirectory)) {
    this.#root = servicesStateOf(stateDirectory)
    this.#freeBytes = freeBytes
  }

  async load(): Promise<void> {
    for (const service of (await namesIn(this.#root)).filter(isServiceName)) {
      const names = await namesIn(join(this.#root, service))
      for (const name of names.filter((each) => each.startsWith(WRITTEN_DATA_PREFIX))) {
        // A set without a readable description stays until a user deletes it.
        const { data } = STORED_SET.safeParse(await readJson(join(this.#root, service, name, DESCRIPTION_FILE)))
        if (data) this.#sets.set(data.key, data)
      }
    }
  }

  /** Newest first. */
  list(): StoredSet[] {
    return [...this.#sets.values()].sort((a, b) => (b.endedMs ?? 0) - (a.endedMs ?? 0))
  }

  get(key: string): StoredSet | undefined {
    return this.#sets.get(key)
  }

  directoryOf({ service, key }: WrittenData): string {
    return join(this.#root, service, WRITTEN_DATA_PREFIX + key)
  }

  filesOf(set: WrittenData): string {
    return join(this.directoryOf(set), SET_FOLDERS.files)
  }

  /** Returns how much a new set may take. @param heldKeys see {@link Shelf} */
  async availableBytes(heldKeys: ReadonlySet<string>, run: StoredSet): Promise<number> {
    return allowedBytes(await this.#shelf(heldKeys), run)
  }

  /** Returns the services that must not leave more files, each with the reason. */
  async shortages(): Promise<Map<string, Shortage>> {
    const found = new Map<string, Shortage>()
    if (this.#sets.size === 0) return found

    const shelf = await this.#shelf(new Set())
    for (const service of new Set(shelf.sets.map((set) => set.service))) {
      const shortage = shortageOf(shelf, service)
      if (shortage) found.set(service, shortage)
    }
    return found
  }

  async heldBytesMax(): Promise<number> {
    return heldBytesMax(await this.#freeBytes())
  }

  /** Returns how much may be copied to volumes, which are not part of the budget. */
  async usableBytes(): Promise<number> {
    return usableBytes(await this.#freeBytes())
  }

  /**
   * Stores a set, which appears only once it is on disk.
   * @param fill copies the files into empty directories
   * @returns undefined if there was nothing to store
   */
  async add(run: StoredSet, fill: (into: SetDirectories) => Promise<Findings>): Promise<StoredSet | undefined> {
    const partial = join(watchedRunsOf(dirname(this.#root)), `${run.key}.partial`)
    await removeFolder(partial)
    const into = {
      files: join(partial, SET_FOLDERS.files),
      shipped: join(partial, SET_FOLDERS.shipped),
      others: join(partial, SET_FOLDERS.others),
    }
    for (const directory of Object.values(into)) await mkdir(directory, { recursive: true, mode: 0o700 })
    try {
      const set = { ...run, ...(await fill(into)) }
      if (!hasFiles(set) && set.omissions.length === 0) return undefined

      await writeFile(join(partial, DESCRIPTION_FILE), JSON.stringify(set))
      await mkdir(dirname(this.directoryOf(set)), { recursive: true, mode: 0o700 })
      await runChild('sync', ['-f', partial])
      // The user may have mounted another disk at the service's directory.
      await runChild('mv', ['-T', partial, this.directoryOf(set)])
      await runChild('sync', [dirname(this.directoryOf(set))])
      this.#sets.set(set.key, set)
      return set
    } finally {
      await removeFolder(partial)
    }
  }

  async markCopied(set: StoredSet): Promise<void> {
    set.isCopied = true
    await writeJson(join(this.directoryOf(set), DESCRIPTION_FILE), set)
  }

  forgetDeleted(service: string): void {
    for (const set of this.#sets.values()) {
      if (set.service === service && !existsSync(this.directoryOf(set))) this.#sets.delete(set.key)
    }
  }

  /** Deletes the files that exist elsewhere too, and old versions of generated files. @returns their sets */
  prune(wallMs: number, heldKeys: ReadonlySet<string> = new Set()): Promise<StoredSet[]> {
    return this.#pruning.run(async () => {
      const isExpired = (set: StoredSet): boolean => wallMs >= (expiryOf(set) ?? Infinity) && !heldKeys.has(set.key)
      const expired = this.list().filter(isExpired)
      for (const set of expired) await this.#deleteItems(set)

      const repeated = repeatedSets(await this.#shelf(heldKeys))
      for (const set of repeated) await this.#delete(set)

      const surplus = surplusOf(await this.#shelf(heldKeys))
      for (const set of surplus) await this.#deleteItems(set)

      const notices = this.list().filter((set) => !hasFiles(set))
      for (const own of Map.groupBy(notices, ({ service }) => service).values()) {
        own.sort((a, b) => runMsOf(b) - runMsOf(a))
        for (const notice of own.slice(NOTICES_PER_SERVICE_MAX)) await this.#delete(notice)
      }
      return [...expired, ...repeated, ...surplus]
    })
  }

  async #shelf(heldKeys: ReadonlySet<string>): Promise<Shelf<StoredSet>> {
    const freeBytes = await this.#freeBytes()
    return { sets: this.list().filter(hasFiles), freeBytes, heldKeys }
  }

  /** The description goes last, so that an interrupted deletion is repeated. */
  async #delete(set: StoredSet): Promise<void> {
    await this.#deleteFolders(set, Object.values(SET_FOLDERS))
    await removeFolder(this.directoryOf(set))
    this.#sets.delete(set.key)
  }

  /** Deletes a set's recognised data, and keeps its other files. */
  async #deleteItems(set: StoredSet): Promise<void> {
    if (!set.others) return this.#delete(set)

    const { isCopied: _isCopied, digest: _digest, ...facts } = set
    const rest = { ...facts, items: [], unlisted: 0, sizeBytes: 0, shippedBytes: 0, omissions: [] }

    // The disk may be too full for the description until the files are gone.
    this.#sets.set(set.key, rest)
    await this.#deleteFolders(set, [SET_FOLDERS.files, SET_FOLDERS.shipped])
    await writeJson(join(this.directoryOf(set), DESCRIPTION_FILE), rest)
  }

  async #deleteFolders(set: StoredSet, folders: readonly string[]): Promise<void> {
    for (const folder of folders) await removeFolder(join(this.directoryOf(set), folder))
  }
}

/** Returns when volumes have had a set's data for long enough, or when its notice of a loss ends. A file that exists nowhere else never expires. */
export function expiryOf({ items, omissions, isCopied, original, endedMs = 0 }: StoredSet): number | undefined {
  if (original !== undefined) return undefined

  const expires = items.length > 0 ? isCopied : omissions.length > 0
  return expires ? endedMs + WRITTEN_DATA_TTL_MS : undefined
}

/** Lists the paths of a set's data, and then its first other files. */
export function pathsOf({ items, others }: StoredSet): string[] {
  return [...items.map(({ path }) => path), ...(others?.paths ?? [])]
}

function hasFiles({ items, others, original }: StoredSet): boolean {
  return items.length > 0 || others !== undefined || original !== undefined
}

/** Reads `base` from the directory of a set. */
export async function baseOfSet(directory: string): Promise<string> {
  return STORED_SET.parse(await readJson(join(directory, DESCRIPTION_FILE))).base ?? ''
}

async function freeBytesIn(directory: string): Promise<number> {
  const { bavail, bsize } = await statfs(directory)
  return bavail * bsize
}

export function namesIn(directory: string): Promise<string[]> {
  return readdir(directory).catch(() => [])
}

/** @returns undefined if the file is missing or damaged */
export function readJson(path: string): Promise<unknown> {
  return readFile(path, 'utf8')
    .then((text): unknown => JSON.parse(text))
    .catch(() => undefined)
}

export async function writeJson(path: string, value: object): Promise<void> {
  await writeFile(`${path}.new`, JSON.stringify(value), { flush: true })
  await rename(`${path}.new`, path)
}
