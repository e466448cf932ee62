import { type ControlStore, jsonValue, parseJsonValue } from '../../../base/store/control-store.ts'
import type { Amounts } from '../../contract/project-limits.ts'

const LIMITS = 'deploy/limits/'

export interface LimitRecord {
  limits: Amounts
  /** The use when a limit was set below it. Nothing is restarted for staying there. */
  tolerated: Amounts
  /** Set until all nodes have said what the project used when its memory was limited. */
  isUnmeasured?: true | undefined
}

/** The limits of all projects, held in the control store and in memory. They may precede a project, and outlive it. */
export class LimitStore {
  readonly #store: ControlStore
  readonly #records = new Map<string, LimitRecord>()

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#store.range(LIMITS))
      this.#records.set(key.slice(LIMITS.length), parseJsonValue(value) as LimitRecord)
  }

  all(): ReadonlyMap<string, LimitRecord> {
    return this.#records
  }

  async set(project: string, record: LimitRecord): Promise<void> {
    const key = LIMITS + project
    const isEmpty = Object.keys(record.limits).length === 0
    await this.#store.transact({
      operations: [isEmpty ? { type: 'delete', key } : { type: 'put', key, value: jsonValue(record) }],
    })
    if (isEmpty) this.#records.delete(project)
    else this.#records.set(project, record)
  }
}

/** The use of a running app varies, so it may exceed what is tolerated by this factor. */
const HEADROOM = 1.25

/** Returns the most that a project may use before anything is done about it. */
export function ceilingsOf({ limits, tolerated }: LimitRecord): Amounts {
  const { memoryMb } = tolerated
  return { ...limits, ...tolerated, ...(memoryMb !== undefined && { memoryMb: Math.ceil(memoryMb * HEADROOM) }) }
}
