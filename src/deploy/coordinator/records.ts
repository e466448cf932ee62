import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'

/** Records by name, held in the control store and in memory. */
export class Records<Value> {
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

  /** In the order in which they were loaded or added. */
  get byName(): ReadonlyMap<string, Value> {
    return this.#values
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
