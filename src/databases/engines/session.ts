import { DATABASE_SECRETS, type DatabaseKind } from '../../base/services/databases.ts'
import { quoteForShell } from '../../base/text/shell-words.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import { type ScriptFacts, factsOf, outputOf, type ScriptRunner, type ServiceScript } from './service-script.ts'

/** Calls the library of a running service with the key `database`. */
export class DatabaseSession {
  readonly kind: DatabaseKind | undefined
  /** The database within the server, and the login of its apps. */
  readonly database: string
  readonly login: string
  /** On this node's loopback interface. */
  readonly port: number
  readonly signal: AbortSignal
  readonly #run: ScriptRunner

  /** @param run puts the library before each script */
  constructor(run: ScriptRunner, { manifest, secrets }: ServiceSpec, port: number, signal: AbortSignal) {
    this.#run = run
    this.kind = manifest.managedDatabase?.kind
    this.database = manifest.managedDatabase?.name ?? ''
    this.login = secrets[DATABASE_SECRETS.user] ?? ''
    this.port = port
    this.signal = signal
  }

  /** @param words a function of the library or a program, and its arguments */
  run(words: readonly string[], more: Partial<ServiceScript> = {}): Promise<void> {
    return this.#run({ ...this.#script(words), ...more })
  }

  /** Like `run`. @returns what it prints, with one character for each byte */
  output(words: readonly string[], more: Partial<ServiceScript> = {}): Promise<string> {
    return outputOf(this.#run, { ...this.#script(words), ...more }, 'latin1')
  }

  /** Runs statements as the admin. They have one character for each byte too. */
  sql(text: string, args: readonly string[] = [], env: ServiceScript['env'] = {}): Promise<string> {
    return this.output(['as_admin', 'sql', ...args], { input: [Buffer.from(text, 'latin1')], env })
  }

  /** @param args for the client, to choose another database */
  facts(...args: string[]): Promise<ScriptFacts> {
    return factsOf(this.#run, this.#script(['facts', ...args]))
  }

  #script(words: readonly string[]): Parameters<ScriptRunner>[0] {
    return { title: "The database's client", line: words.map(quoteForShell).join(' '), signal: this.signal }
  }
}
