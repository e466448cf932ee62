import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { OperationTarget } from '../contract/operation.ts'
import type { DataEvent, DataHistory, ReleaseCommandOutcome, WriteCounts } from '../plan/data-history.ts'
import { Records } from './records.ts'

const PREFIX = 'deploy/data-history/'
const COUNTS_PREFIX = 'deploy/write-counts/'
/** The latest event of each service and directory is kept in addition, up to as many again. */
const EVENTS_MAX = 100

/** Stores which release commands have run on the data of each project, and which restores have taken them back. */
export class ReleaseCommandLog {
  readonly #histories: Records<DataHistory>
  readonly #counts: Records<WriteCounts>
  readonly #changes = new SerialQueue()

  constructor(store: ControlStore) {
    this.#histories = new Records(store, PREFIX)
    this.#counts = new Records(store, COUNTS_PREFIX)
  }

  async load(): Promise<void> {
    await this.#histories.load()
    await this.#counts.load()
  }

  historyOf(target: OperationTarget): DataHistory {
    return this.#histories.get(keyOf(target)) ?? []
  }

  /** Adds an event, unless its operation has already done so under an earlier leader. */
  add(target: OperationTarget, event: DataEvent): Promise<void> {
    const isSame = (other: DataEvent): boolean =>
      other.operation === event.operation && subjectOf(other) === subjectOf(event)
    return this.#update(target, (history) => (history.some(isSame) ? history : trimmed([...history, event])))
  }

  /** Records that a service's latest release command has run to its end, perhaps only when it was repeated. */
  async markSucceeded(target: OperationTarget, service: string): Promise<void> {
    await this.#update(target, (history) => {
      const latest = history.findLast((event) => event.kind === 'release' && event.service === service)
      return history.map((event) => (event === latest ? { ...event, hasSucceeded: true } : event))
    })
  }

  /** Records what the command that an operation has run for a service did to the data. A repeated command has no event. */
  async markOutcome(
    target: OperationTarget,
    operation: number,
    service: string,
    outcome: ReleaseCommandOutcome,
  ): Promise<void> {
    const isOwn = (event: DataEvent): boolean =>
      event.kind === 'release' && event.operation === operation && event.service === service
    if (!this.historyOf(target).some(isOwn)) return
    await this.#update(target, (history) => history.map((event) => (isOwn(event) ? { ...event, outcome } : event)))
  }

  countsOf(target: OperationTarget, database: string): WriteCounts | undefined {
    return this.#counts.get(countsKeyOf(target, database))
  }

  /** @param counts undefined if they could not be read. The earlier ones would make the command's writes look like the app's */
  saveCounts(target: OperationTarget, database: string, counts: WriteCounts | undefined): Promise<void> {
    const key = countsKeyOf(target, database)
    return this.#changes.run(async () => {
      if (counts) await this.#counts.set(key, counts)
      else if (this.#counts.get(key)) await this.#counts.delete(key)
    })
  }

  /** Only for a target whose data is deleted. */
  forget(target: OperationTarget): Promise<void> {
    return this.#changes.run(async () => {
      for (const key of this.#counts.byName.keys())
        if (key.startsWith(countsKeyOf(target, ''))) await this.#counts.delete(key)

      if (this.#histories.get(keyOf(target))) await this.#histories.delete(keyOf(target))
    })
  }

  #update(target: OperationTarget, change: (history: DataHistory) => DataHistory): Promise<void> {
    return this.#changes.run(() => this.#histories.set(keyOf(target), change(this.historyOf(target))))
  }
}

function keyOf({ scope, subject }: OperationTarget): string {
  return `${scope}/${subject}`
}

function countsKeyOf({ scope, subject }: OperationTarget, database: string): string {
  return `${scope}/${subject}/${database}`
}

function subjectOf(event: DataEvent): string {
  return event.kind === 'release' ? `service ${event.service}` : `directory ${event.directory}`
}

function trimmed(history: DataHistory): DataHistory {
  const latest = new Map(history.map((event) => [subjectOf(event), event]))
  const older = history.slice(0, -EVENTS_MAX).filter((event) => latest.get(subjectOf(event)) === event)
  return [...older.slice(-EVENTS_MAX), ...history.slice(-EVENTS_MAX)]
}
