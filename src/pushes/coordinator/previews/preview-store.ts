import { type ControlStore, jsonValue, parseJsonValue } from '../../../base/store/control-store.ts'
import type { PreviewSettings, PreviewStatus } from '../../contract/previews.ts'

const SETTINGS = 'deploy/preview-settings/'
const PREVIEWS = 'deploy/preview/'

/** Only this record makes a project a preview. Its name does not. */
export interface PreviewRecord
  extends Pick<PreviewStatus, 'project' | 'name' | 'runsAs' | 'branch' | 'by' | 'deployedAtMs' | 'expiresAtMs'> {
  /** Set until it has been seeded. `operation` is the restore. */
  seed?: { from: string; operation?: number } | undefined
  /** Why it could not be seeded. Its next deploy tries again. */
  problem?: string | undefined
  /** `hosts` are those that it has had, whose certificates are deleted too. */
  removal?: { by: string; hosts: readonly string[] } | undefined
}

/** Records by name, held in the control store and in memory. */
class Records<Value> {
  readonly #store: ControlStore
  readonly #prefix: string
  readonly #values = new Map<string, Value>()

  constructor(store: ControlStore, prefix: string) {
    this.#store = store
    this.#prefix = prefix
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#store.range(this.#prefix))
      this.#values.set(key.slice(this.#prefix.length), parseJsonValue(value) as Value)
  }

  /** Sorted by name. */
  all(): Value[] {
    return [...this.#values].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, value]) => value)
  }

  get(name: string): Value | undefined {
    return this.#values.get(name)
  }

  async set(name: string, value: Value): Promise<void> {
    await this.#store.transact({ operations: [{ type: 'put', key: this.#prefix + name, value: jsonValue(value) }] })
    this.#values.set(name, value)
  }

  async delete(name: string): Promise<void> {
    await this.#store.transact({ operations: [{ type: 'delete', key: this.#prefix + name }] })
    this.#values.delete(name)
  }
}

export class PreviewStore {
  /** By the name of the original project. */
  readonly settings: Records<PreviewSettings>
  /** By the name of the project that each runs as. */
  readonly previews: Records<PreviewRecord>

  constructor(store: ControlStore) {
    this.settings = new Records(store, SETTINGS)
    this.previews = new Records(store, PREVIEWS)
  }

  async load(): Promise<void> {
    await this.settings.load()
    await this.previews.load()
  }
}
