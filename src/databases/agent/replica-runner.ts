import { isDeepStrictEqual } from 'node:util'
import { cutReason } from '../../base/text/cut-text.ts'
import { DATABASE_SECRETS } from '../../base/services/databases.ts'
import { assert } from '../../base/assert.ts'
import type { Logger } from '../../base/logging/log.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { type Clock, type Timer, withDeadline } from '../../base/time.ts'
import { callLibrary } from './node-databases.ts'
import type { DataSurvey, ReplicaServer, ServerConnection } from '../engines/replication.ts'
import { replicaSpec } from './replica-spec.ts'
import { serverOf } from '../engines/engines.ts'
import type { ServiceData } from '../../data/index.ts'
import type { InstanceFacts, ServiceHost, ServiceSpec } from '../../runtime/index.ts'
import type { ReplicaReport } from '../contract/replication.ts'
import { IdleWatch } from './idle-watch.ts'
import { ReplicaDisk } from './replica-disk.ts'
import { Replica, type ReplicaFiles, type ReplicaNeeds } from './replica.ts'

/** After a change, the delay between two looks at the server grows with the time since. */
const POLL = { minMs: 40, maxMs: 1_000, divisor: 10 }
const QUERY_MS_MAX = 5_000
/** For work that includes a checkpoint. */
const CHANGE_MS_MAX = 120_000
const LAST_CHECKPOINT_MS_MAX = 10_000
/** A server may answer on an old connection although it accepts no new ones. */
const RECONNECT_MS = 10_000
/** Each report costs the leader a pass. */
const LAG_REPORT_MS = 5_000
/** A survey reads the list of the database's files, so it gets at most this share of the time. */
const SURVEY = { minMs: 2_000, share: 0.02 }
/** Watching a server costs far more than running it without work, so an idle one gets these longer intervals. */
const IDLE = { pollMs: 5_000, reconnectMs: { primary: 30_000, standby: 120_000 }, surveyMs: 300_000 }
const TABLES_NAMED_MAX = 10

export interface ReplicaRunnerNeeds extends Omit<ReplicaNeeds, 'nowMs' | 'runId'> {
  clock: Clock
  log: Logger
  host: ServiceHost
  data: ServiceData
  /** Whether the node has stopped the server for a while, as for an export. */
  isPaused(): boolean
  isShuttingDown(): boolean
  /** Called when the report or a route may have changed. */
  onChange(): void
  /** Asks for another call of {@link ReplicaRunner.prepare}. */
  wake(): void
}

/** Connects a {@link Replica} to the real server and the clock. */
export class ReplicaRunner {
  readonly replica: Replica
  readonly disk: ReplicaDisk
  readonly #service: string
  readonly #needs: ReplicaRunnerNeeds
  readonly #queue = new SerialQueue()
  readonly #server: ReplicaServer
  readonly #idleWatch = new IdleWatch()
  #writeMark: string | undefined
  #spec: ServiceSpec | undefined
  #open:
    | { connection: Promise<ServerConnection>; closing: AbortController; runId: string | undefined; atMs: number }
    | undefined
  #timer: Timer | undefined
  #changed = { key: '', atMs: 0 }
  #published: { key: string; atMs: number; report: ReplicaReport | undefined } | undefined
  #endPause: (() => void) | undefined
  #surveyed: { survey: DataSurvey | undefined; dueMs: number } = { survey: undefined, dueMs: 0 }
  /** What the node was last told about. It is cleared whenever the report changes. */
  #notified: string | undefined
  #isLookDue = false
  #isStopped = false

  constructor(service: string, needs: ReplicaRunnerNeeds) {
    this.#service = service
    this.#needs = needs
    this.replica = new Replica({ ...needs, nowMs: () => needs.clock.nowMs(), runId: () => this.#runId() })
    this.disk = new ReplicaDisk(service, needs)
    this.#server = {
      inspect: async () => {
        const state = await this.#ask(QUERY_MS_MAX, (server) => server.inspect())
        this.#writeMark = state.writeMark
        return state
      },
      finalPosition: () => this.#ask(QUERY_MS_MAX, (server) => server.finalPosition()),
      oldestOffset: () => this.#ask(QUERY_MS_MAX, (server) => server.oldestOffset()),
      keepLogFor: (names) => this.#ask(QUERY_MS_MAX, (server) => server.keepLogFor(names)),
      promote: () => this.#ask(CHANGE_MS_MAX, (server) => server.promote()),
      setSynchronous: (isOn) => this.#ask(CHANGE_MS_MAX, (server) => server.setSynchronous(isOn)),
      recordHistory: (...record) => this.#ask(QUERY_MS_MAX, async (server) => server.recordHistory?.(...record)),
      restart: () => needs.host.restart(service),
    }
  }

  /** @returns the spec to run, unless the server must stay stopped */
  async prepare(plain: ServiceSpec, signal: AbortSignal): Promise<ServiceSpec | undefined> {
    const spec = replicaSpec(plain, this.#needs.nodeId)
    this.#spec = spec
    // The health check has to apply any new secrets.
    this.#idleWatch.reset()
    // A former primary that is about to be switched off becomes a standby when it returns.
    if (this.#needs.isShuttingDown() && this.replica.report()?.state === 'stopped') return undefined
    const mayRun = await this.#queue
      .run(() => this.replica.prepare(this.#files(spec, signal)))
      .finally(() => this.#lookAfter(0))
    signal.throwIfAborted()
    return mayRun ? spec : undefined
  }

  /** Call this when the plan or the instances may have changed. */
  refresh(): void {
    const key = `${this.#needs.replication()?.revision} ${this.#runId()}`
    if (key === this.#changed.key) return
    this.#changed = { key, atMs: this.#needs.clock.nowMs() }
    this.#lookAfter(0)
  }

  report(): ReplicaReport | undefined {
    const found = this.replica.report()
    const isPaused = found?.state === 'down' && !this.#endPause && this.#needs.isPaused()
    const { dataBytes, unloggedTables: tables = [] } = this.#surveyed.survey ?? {}
    const names = tables.slice(0, TABLES_NAMED_MAX).map((name) => name.slice(0, 200))
    const report = found && {
      ...found,
      problem: found.problem && cutReason(found.problem),
      disk: this.disk.report(dataBytes),
      ...(found.state === 'primary' && names.length > 0 && { unloggedTables: { count: tables.length, names } }),
      ...(isPaused && { state: 'paused' as const }),
      ...(this.#needs.isShuttingDown() && { isShuttingDown: true }),
    }
    const key = JSON.stringify(report, roughly)
    const atMs = this.#needs.clock.nowMs()
    const last = this.#published
    if (last && last.key === key && atMs - last.atMs < LAG_REPORT_MS) return last.report

    if (!isDeepStrictEqual(report, last?.report)) this.#notified = undefined
    this.#published = { key, atMs, report }
    return report
  }

  /** Asks an idle server for a text that changes with every commit, restart and change of roles. Never rejects. */
  async idleMark(): Promise<string | undefined> {
    if (!this.#idleWatch.isIdle) return undefined

    const state = await this.#queue.run(() => this.#server.inspect()).catch(() => undefined)
    return state && `${this.#changed.key} ${state.writeMark}`
  }

  stop(): void {
    this.#isStopped = true
    this.#needs.host.setIdle(this.#service, false)
    this.#timer?.cancel()
    this.#disconnect()
    this.#resume()
  }

  #lookAfter(delayMs: number): void {
    if (this.#isStopped || this.#isLookDue) return
    this.#timer?.cancel()
    this.#timer = this.#needs.clock.after(delayMs, () => {
      this.#isLookDue = true
      void this.#queue.run(() => this.#look())
    })
  }

  async #look(): Promise<void> {
    this.#isLookDue = false
    if (this.#isStopped) return
    const before = this.replica.report()?.state
    await (this.#spec ? this.replica.observe(this.#server) : this.#lookForData())
    const state = this.replica.report()?.state
    if (state === 'missing' && before !== state) this.#needs.wake()
    if (state === 'streaming' || this.replica.admitsApps()) this.#resume()
    this.#notifyIfChanged()

    this.#idleWatch.note(this.replica.report(), this.#writeMark, this.#needs.clock.nowMs())
    if (!this.#isStopped) this.#needs.host.setIdle(this.#service, this.#idleWatch.isIdle)
    if (!this.#needs.replication()?.change) await this.#measure(state)

    const sinceMs = this.#needs.clock.nowMs() - this.#changed.atMs
    const maxMs = this.#idleWatch.isIdle ? IDLE.pollMs : POLL.maxMs
    this.#lookAfter(Math.min(maxMs, Math.max(POLL.minMs, sinceMs / POLL.divisor)))
  }

  /** Without its bundle, the server is never prepared, but the leader must still learn whether this copy has data. Never rejects. */
  async #lookForData(): Promise<void> {
    const exist = (): Promise<boolean> => this.#needs.data.has(this.#service).catch(() => true)
    await this.replica.lookForData({ exist })
  }

  /** Never rejects. */
  async #measure(state: ReplicaReport['state'] | undefined): Promise<void> {
    const { clock } = this.#needs
    const beganMs = clock.nowMs()
    // The first seconds after a change belong to the writes that are waiting.
    if (beganMs < Math.max(this.#surveyed.dueMs, this.#surveyed.survey ? this.#changed.atMs + SURVEY.minMs : 0)) return
    // Other services can still fill the disk. The next look publishes that.
    if (this.#idleWatch.isIdle && beganMs < this.#surveyed.dueMs + IDLE.surveyMs) return this.disk.refresh(true)

    const isRunning = state === 'primary' || state === 'streaming'
    const survey = isRunning ? await this.#ask(QUERY_MS_MAX, (server) => server.survey()).catch(() => {}) : undefined
    const delayMs = Math.max(SURVEY.minMs, (clock.nowMs() - beganMs) / SURVEY.share)
    this.#surveyed = { survey: survey ?? this.#surveyed.survey, dueMs: beganMs + (isRunning ? delayMs : 0) }
    await this.disk.refresh(isRunning)
    this.#notifyIfChanged()
  }

  /** Each notification makes the node work out the report and the routes of all its services. */
  #notifyIfChanged(): void {
    const { replica } = this
    const key = JSON.stringify([this.report(), this.#runId(), replica.admitsApps(), replica.upstream()])
    if (key === this.#notified) return

    this.#notified = key
    this.#needs.onChange()
  }

  #resume(): void {
    const end = this.#endPause
    this.#endPause = undefined
    end?.()
  }

  #files(spec: ServiceSpec, signal: AbortSignal): ReplicaFiles {
    const { host, data } = this.#needs
    const service = this.#service
    const offline = (...words: string[]): Promise<string> =>
      callLibrary((command) => host.runCommand(service, command, spec), spec, words, signal)
    return {
      exist: () => data.has(service),
      drain: async () => {
        if (!this.#instance()) return
        // This only shortens the shutdown.
        await this.#ask(LAST_CHECKPOINT_MS_MAX, async (server) => server.checkpoint?.()).catch(() => {})
        this.#endPause ??= host.pause(service)
        await host.drained(service)
      },
      endLog: () => this.#ask(QUERY_MS_MAX, async (server) => server.endLog?.()).catch(() => undefined),
      stop: () => host.remove(service),
      setAside: () => this.disk.setAside(),
      clone: async () => {
        this.#needs.onChange()
        await this.disk.makeRoom(Number(await offline('prepare_clone')) || 0)
        await offline('clone')
      },
      demote: async ({ timeline, offset }) =>
        (await offline('demote', String(timeline), String(offset))).includes('demoted'),
    }
  }

  async #ask<T>(limitMs: number, question: (server: ServerConnection) => Promise<T>): Promise<T> {
    const { clock } = this.#needs
    const runId = this.#runId()
    const atMs = clock.nowMs()
    if (!this.#open || this.#open.runId !== runId || atMs - this.#open.atMs > this.#reconnectMs()) {
      this.#disconnect()
      const closing = new AbortController()
      this.#open = { connection: this.#connect(closing.signal), closing, runId, atMs }
    }
    const { connection, closing } = this.#open
    try {
      return await withDeadline(clock, limitMs, { signal: closing.signal, late }, () => connection.then(question))
    } catch (error) {
      this.#disconnect()
      throw error
    }
  }

  #reconnectMs(): number {
    if (!this.#idleWatch.isIdle) return RECONNECT_MS
    return this.replica.upstream() ? IDLE.reconnectMs.standby : IDLE.reconnectMs.primary
  }

  async #connect(signal: AbortSignal): Promise<ServerConnection> {
    const spec = this.#spec
    assert(spec, 'prepare comes first')
    const { manifest, secrets, image } = spec
    const database = manifest.managedDatabase
    const replication = database && serverOf(database.kind).replication
    const port = this.#instance()?.ports?.[database?.port ?? '']
    if (!replication || port === undefined || this.#isStopped) throw new Error('it is not running')
    const call = (...words: string[]): Promise<string> =>
      callLibrary((command) => this.#needs.host.runCommand(this.#service, command), spec, words, signal)
    const env = { ...image?.program?.env, ...manifest.container?.env, ...secrets, ...spec.env }
    // The library reads the password as a shell does.
    const password = secrets[DATABASE_SECRETS.admin]?.replace(/\n+$/, '') ?? ''
    return replication.connect({ port, env, password, call, signal })
  }

  #disconnect(): void {
    this.#open?.closing.abort(new Error('the connection was closed'))
    this.#open = undefined
  }

  #instance(): InstanceFacts | undefined {
    const own = this.#needs.host.stateOf(this.#service)
    return own?.instances.find(({ state, generation }) => state === 'running' && generation === this.#spec?.generation)
  }

  #runId(): string | undefined {
    const instance = this.#instance()
    return instance && `${instance.id} ${instance.startedAtMs} ${instance.pid}`
  }
}

/** Hides the changes of a report that can wait for the next one. */
function roughly(name: string, value: unknown): unknown {
  if (name === 'lagMs') return Math.min(2, Math.floor((2 * Number(value)) / LAG_REPORT_MS))
  return name === 'lagBytes' ? 0 : name === 'waitingMs' ? value !== undefined : value
}

function late(): Error {
  return new Error('it does not respond')
}
