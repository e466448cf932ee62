import { SerialQueue } from '../../../base/async/serial-queue.ts'
import {
  type ControlStore,
  getJson,
  jsonValue,
  parseJsonValue,
  type StoreWrite,
} from '../../../base/store/control-store.ts'
import type { PushLog } from '../../contract/repository.ts'
import type { Push } from '../../plan/pushes.ts'
import type { FileContents, FileRecord } from '../../plan/stored-file.ts'
import { branchKey, FILES_PREFIX } from './repository-record.ts'

/** One transaction. An omitted part stays as it is, and `null` deletes it. */
export interface PushChange {
  push?: Push | null | undefined
  log?: PushLog['log'] | null | undefined
  file?: FileRecord | null | undefined
  previousFile?: FileContents | null | undefined
}

/** One repository's pushes and its stored file, which change together. They are held in the store and in memory. */
export class PushStore {
  file: FileRecord | undefined
  /** The file that an approval has replaced, until the deploy of the new one has ended. */
  previousFile: FileContents | undefined
  readonly #store: ControlStore
  readonly #name: string
  readonly #pushes = new Map<string, Push>()
  readonly #writes = new SerialQueue()

  constructor(store: ControlStore, name: string) {
    this.#store = store
    this.#name = name
  }

  get pushes(): ReadonlyMap<string, Push> {
    return this.#pushes
  }

  get settled(): Promise<unknown> {
    return this.#writes.settled
  }

  async load(mainBranch: string): Promise<void> {
    for (const { value } of await this.#store.range(branchKey('push', this.#name))) {
      const push = parseJsonValue(value) as Push
      this.#pushes.set(push.branch, push)
    }

    this.file = await getJson<FileRecord>(this.#store, FILES_PREFIX + this.#name)
    this.previousFile = await getJson<FileContents>(this.#store, branchKey('push-file', this.#name, mainBranch))
  }

  async readLog(branch: string): Promise<PushLog['log']> {
    const stored = await getJson<PushLog['log']>(this.#store, branchKey('push-log', this.#name, branch))
    return stored ?? { lines: [], total: 0 }
  }

  /** Changes a push only in memory, for facts that the next leader finds out itself. */
  note(branch: string, fields: Partial<Push>): void {
    const push = this.#pushes.get(branch)
    if (push) this.#pushes.set(branch, { ...push, ...fields })
  }

  update(branch: string, fields: Partial<Push>): Promise<void> {
    return this.change(branch, (push) => push && { push: { ...push, ...fields } })
  }

  /** @param decide runs after the earlier changes, so it sees their results */
  change(branch: string, decide: (current: Push | undefined) => PushChange | undefined): Promise<void> {
    return this.#writes.run(async () => {
      const change = decide(this.#pushes.get(branch))
      if (!change) return

      const { push, log, file, previousFile } = change
      const operations = [
        ...writeOf(branchKey('push', this.#name, branch), push),
        ...writeOf(branchKey('push-log', this.#name, branch), log),
        ...writeOf(branchKey('push-file', this.#name, branch), previousFile),
        ...writeOf(FILES_PREFIX + this.#name, file),
      ]
      await this.#store.transact({ operations })

      if (file !== undefined) this.file = file ?? undefined
      if (previousFile !== undefined) this.previousFile = previousFile ?? undefined
      if (push) this.#pushes.set(branch, push)
      if (push === null) this.#pushes.delete(branch)
    })
  }
}

function writeOf(key: string, value: unknown): StoreWrite[] {
  if (value === undefined) return []
  return [value === null ? { type: 'delete', key } : { type: 'put', key, value: jsonValue(value) }]
}
