import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, statfs, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { isServiceName } from '../../base/services/service-name.ts'
import { removeFolder, runChild } from '../../platform/os/index.ts'
import {
  type DataFindings,
  WRITTEN_DATA,
  WRITTEN_DATA_PREFIX,
  WRITTEN_DATA_TTL_MS,
  type WrittenData,
} from '../contract/written-data.ts'
import { servicesStateOf, watchedRunsOf } from '../processes/service-directories.ts'

const SETS_PER_SERVICE_MAX = 20
const COPY_BYTES_MAX = 20 * 1_024 ** 3
/** Copies leave this much of the disk to the node and its services. */
const RESERVED_BYTES = 256 * 1_024 ** 2
/** Even of less space, this share is usable, so that a small database survives on a disk that is nearly full. */
const SCARCE_SHARE = 0.2
const DESCRIPTION_FILE = 'description.json'
const FILES_FOLDER = 'files'

/** `base` is a program's folder among the files. */
const STORED_SET = WRITTEN_DATA.extend({ base: z.string().optional() })
export type StoredSet = WrittenData & { base?: string | undefined }

/** The files that ended instances have left. Each set is one of its service's unused directories in `p2p data`. */
export class SetAsideStore {
  readonly #root: string
  readonly #sets = new Map<string, StoredSet>()

  constructor(stateDirectory: string) {
    this.#root = servicesStateOf(stateDirectory)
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

  filesOf(set: WrittenData): string {
    return join(this.#directoryOf(set), FILES_FOLDER)
  }

  /** Returns how much one copy may take. */
  async availableBytes(): Promise<number> {
    const { bavail, bsize } = await statfs(dirname(this.#root))
    const freeBytes = bavail * bsize
    const usableBytes = Math.max(freeBytes - RESERVED_BYTES, freeBytes * SCARCE_SHARE)
    return Math.min(COPY_BYTES_MAX, usableBytes / 2)
  }

  /**
   * Stores a set, which appears only once it is on disk.
   * @param fill copies the files into an empty directory
   * @returns undefined if there was nothing to store
   */
  async add(run: StoredSet, fill: (directory: string) => Promise<DataFindings>): Promise<StoredSet | undefined> {
    const partial = join(watchedRunsOf(dirname(this.#root)), `${run.key}.partial`)
    await removeFolder(partial)
    await mkdir(join(partial, FILES_FOLDER), { recursive: true, mode: 0o700 })
    try {
      const set = { ...run, ...(await fill(join(partial, FILES_FOLDER))) }
      if (set.items.length + set.omissions.length === 0) return undefined

      await writeFile(join(partial, DESCRIPTION_FILE), JSON.stringify(set))
      await mkdir(dirname(this.#directoryOf(set)), { recursive: true, mode: 0o700 })
      await runChild('sync', ['-f', partial])
      // The user may have mounted another disk at the service's directory.
      await runChild('mv', ['-T', partial, this.#directoryOf(set)])
      await runChild('sync', [dirname(this.#directoryOf(set))])
      this.#sets.set(set.key, set)
      return set
    } finally {
      await removeFolder(partial)
    }
  }

  async markCopied(set: StoredSet): Promise<void> {
    set.isCopied = true
    await writeJson(join(this.#directoryOf(set), DESCRIPTION_FILE), set)
  }

  forgetDeleted(service: string): void {
    for (const set of this.#sets.values()) {
      if (set.service === service && !existsSync(this.#directoryOf(set))) this.#sets.delete(set.key)
    }
  }

  /** Deletes the sets that have expired, or exceed their service's limit. @returns those sets */
  async prune(wallMs: number): Promise<StoredSet[]> {
    const isExpired = ({ endedMs = 0 }: StoredSet): boolean => wallMs >= endedMs + WRITTEN_DATA_TTL_MS
    const current = this.list().filter((set) => !isExpired(set))
    const surplus = [...Map.groupBy(current, ({ service }) => service).values()].flatMap(surplusOf)
    const pruned = [...this.list().filter(isExpired), ...surplus]

    for (const set of pruned) {
      // The description goes last, so that an interrupted deletion is repeated.
      await removeFolder(this.filesOf(set))
      await removeFolder(this.#directoryOf(set))
      this.#sets.delete(set.key)
    }
    return pruned
  }

  #directoryOf({ service, key }: WrittenData): string {
    return join(this.#root, service, WRITTEN_DATA_PREFIX + key)
  }
}

/**
 * Chooses which sets of one service to give up. A crash loop leaves many from short runs, which must not displace the
 * one that users have filled.
 * @param sets newest first
 */
function surplusOf(sets: readonly StoredSet[]): StoredSet[] {
  const runMs = ({ startedMs, endedMs = startedMs }: StoredSet): number => endedMs - startedMs
  const [largest] = sets.toSorted((a, b) => b.sizeBytes - a.sizeBytes)
  const candidates = sets.slice(1, -1).filter((set) => set !== largest)
  return candidates.sort((a, b) => runMs(a) - runMs(b)).slice(0, Math.max(0, sets.length - SETS_PER_SERVICE_MAX))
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
