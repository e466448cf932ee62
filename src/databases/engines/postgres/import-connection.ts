import type { Client } from 'pg'
import { untilAborted } from '../../../base/time.ts'
import { STAGING } from '../dump-file.ts'

const CONNECT_MS_MAX = 60_000
/** The commit of the switch makes the earlier ones durable. */
const OPTIONS =
  'synchronous_commit=off statement_timeout=0 idle_in_transaction_session_timeout=0 client_min_messages=error'

/**
 * The connection through which a dump reaches the staging database. Unlike psql, it has no commands, so a file cannot connect elsewhere or run
 * a program. Text has one character for each byte, and the library would encode it again, so this writes the messages itself.
 */
export class ImportConnection {
  readonly #client: Client
  readonly #signal: AbortSignal
  #done: Promise<void> = Promise.resolve()
  #failure: Error | undefined
  isInTransaction = false

  private constructor(client: Client, signal: AbortSignal) {
    this.#client = client
    this.#signal = signal
    client.on('error', (error) => (this.#failure ??= error))
    client.connection.on('readyForQuery', ({ status }: { status: string }) => (this.isInTransaction = status !== 'I'))
  }

  static async open(port: number, password: string, signal: AbortSignal): Promise<ImportConnection> {
    const { Client } = await import('pg')
    const login = { host: '127.0.0.1', port, user: STAGING, database: STAGING, password, ssl: false }
    const client = new Client({
      ...login,
      options: OPTIONS.replace(/\S+/g, '-c $&'),
      connectionTimeoutMillis: CONNECT_MS_MAX,
    })
    const connection = new ImportConnection(client, signal)
    await client.connect()
    return connection
  }

  /** Runs a statement, and discards its rows. @param hasRows resolves as soon as the server waits for {@link sendRows} */
  async run(statement: string, hasRows = false): Promise<void> {
    const done = Promise.withResolvers<void>()
    const copying = Promise.withResolvers<void>()
    const ignore = (): void => {}
    this.#done = done.promise
    this.#failure = undefined
    this.#client.query({
      submit: () => void this.#send('Q', `${statement}\0`),
      handleCopyInResponse: () => (hasRows ? copying.resolve() : void this.#send('f', 'the dump has no rows here\0')),
      handleReadyForQuery: () => done.resolve(),
      handleError: (error: Error) => done.reject((this.#failure ??= error)),
      handleRowDescription: ignore,
      handleDataRow: ignore,
      handleCopyData: ignore,
      handleCommandComplete: ignore,
      handleEmptyQuery: ignore,
    })
    await untilAborted(Promise.race([done.promise, copying.promise]), this.#signal)
  }

  async sendRows(text: string): Promise<void> {
    if (this.#failure) throw this.#failure
    await untilAborted(this.#send('d', text), this.#signal)
  }

  /** The server ignores this outside a COPY. */
  async endRows(): Promise<void> {
    await untilAborted(Promise.all([this.#send('c', ''), this.#done]), this.#signal)
  }

  close(): void {
    this.#client.connection.stream.destroy()
  }

  /** The client reports a broken socket as the statement's error. */
  #send(type: string, text: string): Promise<unknown> {
    const message = Buffer.from(`${type}\0\0\0\0${text}`, 'latin1')
    message.writeUInt32BE(message.length - 1, 1)
    return new Promise((resolve) => this.#client.connection.stream.write(message, resolve))
  }
}
