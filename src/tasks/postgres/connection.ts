import type { Duplex } from 'node:stream'
import { Client, DatabaseError } from 'pg'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { messageOf, StorageError } from '../../base/errors.ts'

const CONNECT_MS_MAX = 10_000
/** The server's defaults are meant for the app, and may limit statements or lower their durability. */
const OPTIONS = [
  'synchronous_commit=on',
  'statement_timeout=0',
  'lock_timeout=0',
  'idle_in_transaction_session_timeout=0',
  'default_transaction_read_only=off',
  'default_transaction_isolation=read\\ committed',
  'jit=off',
]
/** Older servers lack some of these, so they are set only where they exist. */
const LIFT_TIMEOUTS =
  "SELECT set_config(name, '0', false) FROM pg_settings WHERE name IN ('idle_session_timeout', 'transaction_timeout')"
const DISK_FULL = '53100'
const READ_ONLY = '25006'

/** How a node reaches a PostgreSQL server that it runs. */
export interface TaskServer {
  service: string
  user: string
  password: string
  connect: () => Promise<Duplex>
}

/** One connection, which runs one statement at a time. It never reconnects, because the server may come back with other data. */
export class TaskConnection {
  /** Resolves with the reason. */
  readonly closed: Promise<string>
  readonly #service: string
  readonly #client: Client
  readonly #socket: Duplex
  readonly #statements = new SerialQueue()
  /** The names of the prepared statements, by their text. */
  readonly #prepared = new Map<string, string>()

  private constructor(service: string, client: Client, socket: Duplex) {
    this.#service = service
    this.#client = client
    this.#socket = socket
    this.closed = new Promise((resolve) => {
      client.on('error', (error) => resolve(messageOf(error)))
      socket.once('close', () => resolve('the connection was closed'))
    })
  }

  /** @throws {DatabaseError} if the server refuses, or any other error if it cannot be reached */
  static async open({ service, user, password, connect }: TaskServer, database: string): Promise<TaskConnection> {
    const socket = await connect()
    // The library expects to connect the socket itself.
    const stream = Object.assign(socket, { connect: () => queueMicrotask(() => socket.emit('connect')) })
    socket.allowHalfOpen = false

    const client = new Client({
      stream: () => stream,
      host: service,
      user,
      password,
      database,
      ssl: false,
      application_name: 'p2p-tasks',
      options: OPTIONS.map((option) => `-c ${option}`).join(' '),
      connectionTimeoutMillis: CONNECT_MS_MAX,
    })
    const connection = new TaskConnection(service, client, socket)
    try {
      await client.connect()
      await client.query(LIFT_TIMEOUTS)
    } catch (error) {
      connection.close()
      throw error
    }
    return connection
  }

  /** @throws {StorageError} with the server's error as its cause */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- only the caller knows its statement's columns
  query<Row>(text: string, values?: readonly unknown[], name?: string): Promise<Row[]> {
    return this.#statements.run(async () => {
      try {
        return (await this.#client.query({ text, ...(name && { name }) }, values as unknown[])).rows as Row[]
      } catch (error) {
        throw this.#failure(error)
      }
    })
  }

  /** Like {@link query}, for one of a fixed set of statements. Planning one takes longer than running it. */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- as above
  prepared<Row>(text: string, values: readonly unknown[]): Promise<Row[]> {
    if (!this.#prepared.has(text)) this.#prepared.set(text, `statement${this.#prepared.size}`)
    return this.query(text, values, this.#prepared.get(text))
  }

  close(): void {
    this.#socket.destroy()
  }

  #failure(error: unknown): StorageError {
    const isRefused = error instanceof DatabaseError && error.severity === 'ERROR' && error.code !== READ_ONLY
    if (!isRefused) this.close()

    const isFull = error instanceof DatabaseError && error.code === DISK_FULL
    const code = isFull ? 'P2P_STORAGE_FULL' : isRefused ? 'P2P_STORAGE_FAILED' : 'P2P_STORAGE_UNAVAILABLE'
    const message = `The database ${this.#service}, which holds the tasks, has failed: ${messageOf(error)}`
    return new StorageError(code, message, { service: this.#service }, { cause: error })
  }
}
