import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { type Clock, delay, HOUR_MS, idleTimer } from '../../base/time.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'
import { dataDirectoryOf, type HostCommand, type ServiceHost, type ServiceSpec } from '../../runtime/index.ts'
import { type ServiceBackup, unloggedNotes } from '../contract/service-backups.ts'
import { entriesBeside } from './backup-restorer.ts'
import type { TaskOf, TaskResult } from '../contract/backup-task.ts'
import { engineOfFormat, physicalBackupsOf } from '../../databases/engines/engines.ts'
import { engineOf } from '../../databases/engines/recognition.ts'
import { toolVariables } from '../../databases/engines/tool-variables.ts'
import { withQueryDeadline } from './log-deadlines.ts'
import { factsOf, runScript, type ScriptRunner } from '../../databases/engines/service-script.ts'
import { listens } from '../../databases/engines/temporary-server.ts'

/** A dump that hangs would hold up every later operation, including a restore. Some dumps write a file first, and print nothing meanwhile. */
const DUMP_SILENCE_MS_MAX = HOUR_MS
/** sqlite3 ends its output like this if the database is locked, and still exits with 0. */
const FAILED_SQLITE_DUMP = 'ROLLBACK; -- due to errors\n'
const SIGN_IN = { pauseMs: 2_000, msMax: 60_000, refusals: 2 }
/** Other errors may only mean that the server is still starting. */
const REFUSED =
  /access denied|auth\w* failed|unable to authenticate|requires authentication|no password supplied|NOAUTH|WRONGPASS|role ".*" does not exist|not found|did not name .*PONG/i

export interface DatabaseBackupsNeeds {
  clock: Clock
  host: ServiceHost
  stateDirectory: string
}

/** What a backup will hold, and how to read it. */
export interface PreparedDump extends Pick<ServiceBackup, 'format' | 'server' | 'tables'> {
  hasSetLimit?: boolean
  notes: string[]
  produce(output: WriteChunk, signal: AbortSignal): Promise<void>
}

/** Reads the data of one running service with its database's own tools, or with the user's command. */
export class DatabaseBackups {
  readonly #needs: DatabaseBackupsNeeds
  readonly #spec: ServiceSpec
  readonly #runCommand: (command: HostCommand) => ReturnType<ServiceHost['runCommand']>

  constructor(
    needs: DatabaseBackupsNeeds,
    spec: ServiceSpec,
    runCommand?: (command: HostCommand) => ReturnType<ServiceHost['runCommand']>,
  ) {
    this.#needs = needs
    this.#spec = spec
    this.#runCommand = runCommand ?? ((command) => needs.host.runCommand(spec.name, command))
  }

  readonly run: ScriptRunner = (script) => {
    const { manifest } = this.#spec
    const env = { ...toolVariables(manifest, this.#instance()?.ports ?? manifest.ports ?? {}), ...script.env }
    return runScript(this.#runCommand, this.#spec, { ...script, env })
  }

  /** Finds out whether the database's tools can sign in, after waiting for a server that is still starting. */
  async try(signal: AbortSignal): Promise<NonNullable<TaskResult['trial']>> {
    const { clock } = this.#needs
    const { manifest } = this.#spec
    const untilMs = clock.nowMs() + SIGN_IN.msMax
    for (let refusals = 0; ; await delay(clock, SIGN_IN.pauseMs, signal)) {
      const pid = this.#instance()?.pid
      try {
        if (manifest.container && (pid === undefined || !(await listens(pid, manifest))))
          throw new Error('It does not listen on any port')
        const facts = await this.#facts(signal)
        return { no_copy: facts['no_copy'], unlogged: facts['unlogged'] }
      } catch (error) {
        signal.throwIfAborted()
        const reason = cutReason(messageOf(error))
        if (REFUSED.test(reason) && ++refusals >= SIGN_IN.refusals) return { no_dump: reason }
        if (clock.nowMs() > untilMs) return { no_dump: reason, is_unknown: true }
      }
    }
  }

  async prepare(task: TaskOf<'backup'>, signal: AbortSignal): Promise<PreparedDump> {
    const { format, dump = '', directory } = task
    const engine = engineOfFormat(format)
    const physical = physicalBackupsOf(format)
    const reading = (line: string) => (output: WriteChunk, gone: AbortSignal) => this.#dump(line, format, output, gone)
    if (!engine) return { format, notes: [], produce: reading(dump) }
    // The dump has the better message if the server is down, and needs fewer tools.
    const facts = await this.#facts(signal).catch((error: unknown): Partial<Record<string, string>> => {
      signal.throwIfAborted()
      return { no_copy: messageOf(error) }
    })
    const tables = facts['tables'] === undefined ? undefined : Number(facts['tables'])
    const logical = { format: engine.name, tables, produce: reading(engine.dumps.dump) }
    if (!physical) return { ...logical, notes: [] }
    if (facts['no_copy'] !== undefined)
      return {
        ...logical,
        notes: [cutReason(`Warning: this is a dump instead of a physical backup, because ${facts['no_copy']}`)],
      }
    const { chain, hasSetLimit = false } =
      task.log && engine.log
        ? await engine.log.begin(withQueryDeadline(this.#needs.clock, this.run), task.log, signal)
        : {}
    const server = { ...(await physical.describe(this.run, facts, signal)), chain }
    const beside = await entriesBeside(dataDirectoryOf(this.#needs.stateDirectory, directory), server.path)
    const leftOut = `Warning: only PGDATA is backed up, and a restore leaves the rest as it is: ${beside.join(', ')}`
    const notes = unloggedNotes(directory, server).map((text) => `Warning: ${text}`)
    if (beside.length > 0) notes.push(cutReason(leftOut))
    return { format, server, tables, hasSetLimit, notes, produce: reading(physical.copy) }
  }

  #facts(signal: AbortSignal): ReturnType<typeof factsOf> {
    const line = engineOf(this.#spec)?.dumps.facts ?? ''
    return factsOf(this.run, { title: 'The test of the connection', line, signal })
  }

  async #dump(line: string, format: ServiceBackup['format'], output: WriteChunk, signal: AbortSignal): Promise<void> {
    const wasRunning = this.#instance() !== undefined
    const silent = new AbortController()
    const timer = idleTimer(this.#needs.clock, DUMP_SILENCE_MS_MAX, () =>
      silent.abort(new Error('The dump command was stopped, because it printed nothing for an hour')),
    )
    let end = ''
    const watched: WriteChunk = (chunk) => {
      timer.restart()
      const { length } = FAILED_SQLITE_DUMP
      end = (end + Buffer.from(chunk.subarray(-length)).toString('latin1')).slice(-length)
      return output(chunk)
    }
    await this.run({
      title: 'The dump command',
      line,
      output: watched,
      signal: AbortSignal.any([signal, silent.signal]),
    })
      .finally(() => timer.cancel())
      .catch((error: unknown) => {
        silent.signal.throwIfAborted()
        if (format === 'dump' || signal.aborted) throw error
        const other = physicalBackupsOf(format) ? '--logical, with ' : ''
        const fix = wasRunning
          ? `To use other commands, run p2p backups set with ${other}--dump and --load, or with --files`
          : `The service is not running: p2p why ${this.#spec.name}`
        throw new Error(`${messageOf(error)}. ${fix}`)
      })
    if (end === FAILED_SQLITE_DUMP)
      throw new Error(
        'The SQLite dump is incomplete. To copy the files instead, run p2p backups set without --dump and --load',
      )
  }

  #instance() {
    const { instances = [] } = this.#needs.host.stateOf(this.#spec.name) ?? {}
    return instances.find(({ state }) => state === 'running')
  }
}
