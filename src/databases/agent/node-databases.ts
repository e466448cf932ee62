import { assert } from '../../base/assert.ts'
import { messageOf, UnknownOutcome } from '../../base/errors.ts'
import { abortAfter, HOUR_MS, isoTime } from '../../base/time.ts'
import { type ServiceSpec, systemTools } from '../../runtime/index.ts'
import type { BackupFormat } from '../../backups/contract/service-backups.ts'
import type { DatabaseDumps, DumpImport } from '../../deploy/agent/agent-features.ts'
import type { DatabaseCall } from '../contract/database-schemas.ts'
import { outputOf, runScript, type ScriptRunner } from '../engines/service-script.ts'
import type { TemporaryServer, TemporaryServerNeeds } from '../engines/temporary-server.ts'
import { type DumpFile, openDump } from '../engines/dump-file.ts'
import type { ManagedServer, Staging } from '../engines/engine.ts'
import { engineOfKind, serverOf } from '../engines/engines.ts'
import { withLibrary } from '../engines/library.ts'
import { DatabaseSession } from '../engines/session.ts'
import { quoteForShell } from '../../base/text/shell-words.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'

/** A dump that replaces a server's data in the same way as a backup. */
export interface DumpRestore {
  spec: ServiceSpec
  format: BackupFormat
  read: () => AsyncIterable<Uint8Array>
  isIsolated: boolean
  /** Runs in the temporary server after the load. */
  check: (server: TemporaryServer) => Promise<void>
  signal: AbortSignal
}

interface DumpRestorer {
  /** @returns notes for the user @throws {UnknownOutcome}, or any other error if nothing has changed */
  restoreDump(dump: DumpRestore): Promise<string[]>
}

interface NodeDatabasesNeeds extends TemporaryServerNeeds {
  /** A simulated node has none. */
  restorer: DumpRestorer | undefined
  /** See `ReplicaRunner.idleMark`. */
  idleMarkOf?(service: string): Promise<string | undefined>
  /** Returns a service as this node's plan has it. */
  planned(service: string, signal: AbortSignal): Promise<{ spec: ServiceSpec }>
}

/** How long a passed check of the collations stands, unless the server writes or restarts. */
const IDLE_COLLATIONS_MS = 30 * 60_000

interface OpenDatabase {
  spec: ServiceSpec
  server: ManagedServer
  session: DatabaseSession
}

/** Works with the running services on this node that have the key `database`. */
export class NodeDatabases implements DatabaseDumps {
  readonly #needs: NodeDatabasesNeeds
  readonly #passedCollations = new Map<string, { mark: string; atMs: number; output: string }>()

  constructor(needs: NodeDatabasesNeeds) {
    this.#needs = needs
  }

  /** Calls a function of a database's library. @returns what it prints */
  async call(
    service: string,
    name: DatabaseCall,
    { user, password, process }: { user: string; password: string; process?: number | undefined },
    signal: AbortSignal,
  ): Promise<string> {
    if (name === 'collations') return this.#collations(service, signal)

    const { server, session } = await this.#open(service, signal)
    const words = process === undefined ? [name] : [name, String(process)]
    const output = await session.output(words, { env: { P2P_NEW_USER: user, P2P_NEW_PASSWORD: password } })
    if (name === 'apply') await server.claimObjects?.(session)
    return output
  }

  /** The leader asks several times a minute, and each check connects to every database of the server. */
  async #collations(service: string, signal: AbortSignal): Promise<string> {
    const atMs = this.#needs.clock.nowMs()
    const mark = await this.#needs.idleMarkOf?.(service)
    const last = this.#passedCollations.get(service)
    if (last && last.mark === mark && atMs - last.atMs < IDLE_COLLATIONS_MS) return last.output

    this.#passedCollations.delete(service)
    const { server, session } = await this.#open(service, signal)
    // A server that has outlived an upgrade of P2P Core still has the earlier health check, which sets no defaults.
    const defaults = server.hasLibraryDefaults ? 'set_defaults; ' : ''
    const bytes = await session.output([], { line: `${server.collations}${defaults}as_admin collations` })
    const output = Buffer.from(bytes, 'latin1').toString()

    const hasPassed = !/^(stale|unchecked)=/m.test(output)
    if (hasPassed && mark !== undefined) this.#passedCollations.set(service, { mark, atMs, output })
    return output
  }

  /** @param database another one in the same server */
  async export(service: string, database: string | undefined, output: WriteChunk, signal: AbortSignal): Promise<void> {
    const { server, session } = await this.#open(service, signal)
    if (database !== undefined && !server.staging)
      throw new Error(`A dump of ${service} always has all of its databases. Omit --database`)
    await session.run(['as_admin', 'dump', database ?? session.database], { title: 'The dump command', output })
  }

  /** Replaces the data with a dump, and keeps the previous data. @throws {UnknownOutcome}, or any other error if nothing has changed */
  async import(service: string, request: DumpImport): Promise<void> {
    const open = await this.#open(service, request.signal)
    const { server, session } = open
    try {
      await requireConsent(session, request)
      const dump = await openDump(
        request.input,
        engineOfKind(server.kind).name,
        server.staging !== undefined,
        request.say,
      )
      await (server.staging ? this.#stage(open, server.staging, dump, request) : this.#restore(open, dump, request))
    } catch (error) {
      if (error instanceof UnknownOutcome) throw error
      const reason = messageOf(request.signal.aborted ? request.signal.reason : error).replace(/\.$/, '')
      const advice = server.importAdvice(reason, service)
      const result = `ERROR: the dump was not imported, and ${server.staging ? session.database : service} is unchanged`
      throw new Error(`${reason}${advice ? `. ${advice}` : ''}\n${result}`, { cause: error })
    }
  }

  async #stage({ spec, session }: OpenDatabase, staging: Staging, dump: DumpFile, request: DumpImport): Promise<void> {
    const { clock } = this.#needs
    const { say, signal } = request
    const late = (): Error => new Error('The server did not respond for an hour')
    const uninterrupted = <T>(work: (own: DatabaseSession) => Promise<T>): Promise<T> =>
      abortAfter(clock, HOUR_MS, { late }, (limited) => work(this.#session(spec, limited)))
    if (/^p2p.(?:import|switch)$/i.test(session.database))
      throw new Error(`An import needs the name ${session.database} itself. Rename the database`)
    await staging.discard(session)
    try {
      const tables = await staging.load(session, dump)
      if (tables === 0) throw new Error('The dump has no tables')
      await requireConsent(session, request)
      signal.throwIfAborted()
      const previous = `${session.database}_before_${isoTime(clock.wallMs()).replace(/\..*|\D/g, '')}`
      const deletion = await uninterrupted((own) => staging.promote(own, previous, say))
      say(`Imported ${tables} ${tables === 1 ? 'table' : 'tables, views and sequences'} into ${session.database}`)
      if (deletion) say(`The previous data is kept. To delete it, run this in p2p db shell --admin: ${deletion}`)
    } finally {
      await uninterrupted((own) => staging.discard(own)).catch((error: unknown) =>
        say(`Warning: the import's temporary database stays until the next import. ${messageOf(error)}`),
      )
    }
  }

  /** A temporary server must have read the whole file before the real one stops. */
  async #restore({ spec, server, session }: OpenDatabase, dump: DumpFile, request: DumpImport): Promise<void> {
    const { say, signal } = request
    const { restorer } = this.#needs
    assert(restorer, 'a node that runs a server can restore it')
    // Without a network of its own, the temporary server starts only after the real server has stopped.
    const isIsolated = spec.kind === 'container' || (await systemTools()).unshareNet !== undefined
    const check = async (temporary: TemporaryServer): Promise<void> => {
      await temporary.start(true, signal)
      await temporary.whileRunning(
        temporary.run({ title: 'Reading the dump', line: withLibrary(spec.manifest, 'await_data'), signal }),
      )
      if (this.#portOf(spec) !== undefined) await requireConsent(session, request)
    }
    const restore = { spec, format: engineOfKind(server.kind).name, read: () => dump.bytes, isIsolated, check, signal }
    const notes = await restorer.restoreDump(restore)
    for (const line of [`Imported the dump into ${spec.name}`, ...notes]) say(line)
  }

  async #open(service: string, signal: AbortSignal): Promise<OpenDatabase> {
    const { spec } = await this.#needs.planned(service, signal)
    const { kind } = spec.manifest.managedDatabase ?? {}
    if (kind === undefined) throw new Error(`${service} is not a service with the key "database"`)
    return { spec, server: serverOf(kind), session: this.#session(spec, signal) }
  }

  #session(spec: ServiceSpec, signal: AbortSignal): DatabaseSession {
    const port = this.#portOf(spec)
    if (port === undefined) throw new Error(`${spec.name} is not running. See p2p why ${spec.name}`)
    const run: ScriptRunner = ({ line, env = {}, ...rest }) =>
      runScript(
        (command) => this.#needs.host.runCommand(spec.name, command),
        { secrets: { ...spec.secrets, new: env['P2P_NEW_PASSWORD'] ?? '' } },
        { ...rest, env, line: withLibrary(spec.manifest, line) },
      )
    return new DatabaseSession(run, spec, port, signal)
  }

  #portOf({ name, manifest }: ServiceSpec): number | undefined {
    const { instances = [] } = this.#needs.host.stateOf(name) ?? {}
    const running = instances.find(({ state }) => state === 'running')
    return running && (running.ports?.[manifest.managedDatabase?.port ?? ''] ?? 0)
  }
}

/** An app may write its first data while the dump loads, so this is checked before and after. */
async function requireConsent(session: DatabaseSession, { replaces }: DumpImport): Promise<void> {
  if (!replaces && (await session.facts())['is_empty'] !== 'true')
    throw new Error('The database has data. To replace it, use --yes')
}

/** Calls a function of a database's library, whether or not its server runs. @returns what it prints */
export function callLibrary(
  runCommand: Parameters<typeof runScript>[0],
  spec: ServiceSpec,
  words: readonly string[],
  signal: AbortSignal,
): Promise<string> {
  const line = withLibrary(spec.manifest, words.map(quoteForShell).join(' '))
  return outputOf((script) => runScript(runCommand, spec, { env: {}, ...script }), {
    title: `The command ${words[0]}`,
    line,
    signal,
  })
}
