import { randomUUID } from 'node:crypto'
import type { Client } from 'pg'
import { SerialQueue } from '../base/async/serial-queue.ts'
import { RpcError } from '../base/errors.ts'
import { DATABASE_IDENTITY, type JoinedTransaction } from '../service/index.ts'
import type { AppConnection } from '../tasks/index.ts'

/** Tests in other processes may share the database. */
const CREATE_TABLE = `SELECT pg_advisory_xact_lock(hashtext('p2p.test_commits'));
  CREATE SCHEMA IF NOT EXISTS p2p; CREATE TABLE IF NOT EXISTS p2p.test_commits (mark text)`
const INSERT_MARK = 'INSERT INTO p2p.test_commits SELECT $1::text WHERE txid_current()::text = $2::text RETURNING true'
const TAKE_MARKS = 'DELETE FROM p2p.test_commits WHERE mark = ANY($1) RETURNING mark'

/** Holds back the tasks and events that join a test's real transactions. Each writes a mark in its transaction, which shows that it has committed. */
export class TestTransactions {
  readonly #url: string | undefined
  readonly #turns = new SerialQueue()
  /** What each mark's commit causes, oldest first. */
  readonly #waiting = new Map<string, () => Promise<unknown>>()
  #opened: Promise<{ client: Client; identity: string | undefined }> | undefined

  /** @param url the option `postgres` */
  constructor(url: string | undefined) {
    this.#url = url
  }

  /** @throws {RpcError} P2P_TASK_TRANSACTION_INVALID */
  async join(connection: AppConnection, onCommit: () => Promise<unknown>): Promise<JoinedTransaction> {
    const { identity } = await (this.#opened ??= this.#open())
    if (identity !== connection.database)
      throw invalid('The transaction is in another database than the one in the option "postgres" of the test')

    const mark = randomUUID()
    this.#waiting.set(mark, onCommit)
    return { statement: INSERT_MARK, values: [mark, connection.transaction] }
  }

  /** Removes and returns the effects of the transactions that have committed. */
  async takeCommitted(): Promise<(() => Promise<unknown>)[]> {
    if (!this.#opened || this.#waiting.size === 0) return []

    const { client } = await this.#opened
    const { rows } = await this.#turns.run(() =>
      client.query<{ mark: string }>(TAKE_MARKS, [[...this.#waiting.keys()]]),
    )
    const marks = new Set(rows.map(({ mark }) => mark))
    const committed = [...this.#waiting].filter(([mark]) => marks.has(mark))
    for (const mark of marks) this.#waiting.delete(mark)
    return committed.map(([, onCommit]) => onCommit)
  }

  async close(): Promise<void> {
    this.#waiting.clear()
    const opened = await this.#opened?.catch(() => undefined)
    await opened?.client.end()
  }

  async #open(): Promise<{ client: Client; identity: string | undefined }> {
    if (this.#url === undefined)
      throw invalid(
        'In a test, "transaction" needs a real PostgreSQL. Run "p2p test" in a project that has one, or pass its URL as the option "postgres" of startTestService or startTestProject',
      )

    const { Client } = await import('pg')
    // The next query reports a broken connection.
    const client = new Client({ connectionString: this.#url }).on('error', () => {})
    try {
      await client.connect()
      await client.query(CREATE_TABLE)
      const { rows } = await client.query<{ identity: string }>(`SELECT ${DATABASE_IDENTITY} AS identity`)
      return { client, identity: rows[0]?.identity }
    } catch (error) {
      await client.end()
      throw error
    }
  }
}

function invalid(message: string): RpcError {
  return new RpcError('P2P_TASK_TRANSACTION_INVALID', message)
}
