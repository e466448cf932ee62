import { StorageError } from '../../../src/base/errors.ts'
import type { OutboxRow, OutboxTable } from '../../../src/tasks/outbox/outbox-table.ts'

const BATCH_ROWS = 3

/** Stands for the table `p2p.outbox` in an app's database. */
export class MemoryOutbox {
  readonly identity = 'server app'
  /** Those of committed transactions. */
  rows: OutboxRow[] = []
  #seq = 0

  /** @param values those of `INSERT_ROW` */
  commit([project = '', entry = '', params = '']: readonly string[]): void {
    this.rows.push({ seq: String(++this.#seq), project, database: this.identity, entry, params })
  }

  /** @param hop the way to the server, or back. It resolves to false if the connection is lost */
  connect(hop: () => Promise<boolean>): OutboxTable {
    const closed = Promise.withResolvers<void>()
    let isClosed = false
    const close = (): void => {
      isClosed = true
      closed.resolve()
    }
    const travel = async (): Promise<void> => {
      if (!(await hop())) close()
      if (isClosed) throw new StorageError('P2P_STORAGE_UNAVAILABLE', 'the connection was lost')
    }
    const request = async <Value>(work: () => Value): Promise<Value> => {
      await travel()
      const value = work()
      await travel()
      return value
    }

    return {
      identity: this.identity,
      closed: closed.promise,
      exists: () => request(() => true),
      install: () => request(() => {}),
      read: () => request(() => ({ rows: this.rows.slice(0, BATCH_ROWS), hasMore: this.rows.length > BATCH_ROWS })),
      remove: (seqs) => request(() => void (this.rows = this.rows.filter(({ seq }) => !seqs.includes(seq)))),
      // The row stays, so the test fails when it expects the outbox to be empty.
      refuse: (_seqs, reason) => Promise.reject(new Error(reason)),
      isInTheWay: () => request(() => false),
      close,
    }
  }
}
