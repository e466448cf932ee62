import { largestShare } from '../../../base/services/fair-share.ts'
import type { ControlStore } from '../../../base/store/control-store.ts'
import { Records } from '../records.ts'

const PREFIX = 'deploy/deleted-project/'
const DELETED_MAX = 1_000
const NAMES_MAX = 500

interface DeletedProject {
  project: string
  /** Its services and data directories. */
  names: readonly string[]
  by: string
  atMs: number
}

/** Remembers deleted projects, because their logs and backups outlive them under names that others may take. */
export class DeletedProjects {
  /** The projects that this leader is deleting now. */
  readonly inProgress = new Set<string>()
  readonly #records: Records<DeletedProject>
  readonly #timeOfName = new Map<string, number>()

  constructor(store: ControlStore) {
    this.#records = new Records(store, PREFIX)
  }

  async load(): Promise<void> {
    await this.#records.load()
    for (const record of this.#oldestFirst()) this.#index(record)
  }

  get(project: string): DeletedProject | undefined {
    return this.#records.get(project)
  }

  deletedAtMs(name: string): number | undefined {
    return this.#timeOfName.get(name)
  }

  async add(deleted: DeletedProject): Promise<void> {
    const earlierNames = this.get(deleted.project)?.names ?? []
    const names = [...new Set([...deleted.names, ...earlierNames])].slice(0, NAMES_MAX)
    await this.#records.set(deleted.project, { ...deleted, names })
    this.#index(deleted)

    const all = this.#oldestFirst()
    const [expired] = all.length > DELETED_MAX ? largestShare(all, ({ by }) => [by]) : []
    if (!expired) return

    await this.#records.delete(expired.project)
    for (const name of [expired.project, ...expired.names])
      if (this.#timeOfName.get(name) === expired.atMs) this.#timeOfName.delete(name)
  }

  #oldestFirst(): DeletedProject[] {
    return this.#records.all().sort((a, b) => a.atMs - b.atMs)
  }

  #index({ project, names, atMs }: DeletedProject): void {
    for (const name of [project, ...names]) this.#timeOfName.set(name, atMs)
  }
}
