import { access, constants, realpath, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import type { Logger } from '../../base/logging/log.ts'
import { delay, HOUR_MS, isoTime } from '../../base/time.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'
import {
  dataDirectoryOf,
  type HostCommand,
  type ServiceHost,
  type ServiceSpec,
  servicesStateOf,
} from '../../runtime/index.ts'
import { type BackupPhase, destinationOf, resticProblem, type ServiceBackup } from '../contract/service-backups.ts'
import {
  type BackupTask,
  isConnectionFailure,
  type LogDamage,
  type RepositoryAccess,
  type TaskEvent,
  type TaskOf,
  type TaskProgress,
  type TaskResult,
} from '../contract/backup-task.ts'
import { DatabaseBackups, type PreparedDump } from './database-backups.ts'
import { BackupRestorer, type BackupRestorerNeeds } from './backup-restorer.ts'
import { copyFiles, type CopyFilesNeeds } from './copy-files.ts'
import type { Destinations, OpenRepository } from './destinations.ts'
import { failureKindOf } from './repository.ts'
import { MajorUpgrades } from './major-upgrades.ts'
import { startRestic } from './restic-process.ts'
import { checkRestore } from './restore-check.ts'
import { RunningTask } from './running-task.ts'
import { IdleLogs, type IdleLogsNeeds } from './idle-logs.ts'
import { withLogDeadline, withQueryDeadline } from './log-deadlines.ts'
import { WRITE_AHEAD_LOG } from '../../databases/engines/engines.ts'
import type { TemporaryServer } from '../../databases/engines/temporary-server.ts'
import { writeMarkOf } from '../../buckets/agent/objects/write-mark.ts'
import type { UploadTimesNeeds } from './object-backups.ts'
import { BucketBackups } from './bucket-backups.ts'

const OPENING: TaskProgress = { phase: 'opening', bytes: 0 }
/** A backup that stops the services lets a job finish first, because both are often scheduled for the same hour. */
const JOB_WAIT = { pollMs: 1_000, msMax: 2 * HOUR_MS }

export interface NodeBackupsNeeds
  extends Pick<IdleLogsNeeds, 'idleMarkOf'>,
    BackupRestorerNeeds,
    CopyFilesNeeds,
    UploadTimesNeeds {
  log: Logger
  destinations: Destinations
  /** Returns a service as this node's plan has it. @throws {DeployError} if the plan lacks it */
  planned(service: string, signal: AbortSignal): Promise<{ isSelfContained: boolean; spec: ServiceSpec }>
  runCommand(service: string, command: HostCommand): ReturnType<ServiceHost['runCommand']>
  isJobRunning(directory: string): boolean
  /** Lists the services on this node that use a data directory. */
  usersOf(directory: string): string[]
}

/** The services whose data a task uses. It is exclusive if the task may stop them. */
interface Claim {
  services: ReadonlySet<string>
  isExclusive: boolean
}

interface Run {
  logDamage?: LogDamage
  signal: AbortSignal
  progress: TaskProgress
}

/** Performs the leader's backup tasks on this node. It stores nothing, and a task ends when the leader stops listening. */
export class NodeBackups {
  readonly #needs: NodeBackupsNeeds
  readonly #idleLogs: IdleLogs
  readonly restorer: BackupRestorer
  readonly #upgrades: MajorUpgrades
  readonly #buckets: BucketBackups
  readonly #stopping = new AbortController()
  /** The last task of each directory. A new leader's task waits until the previous leader's has been undone. */
  readonly #running = new Map<string | symbol, RunningTask>()
  /** The running tasks that use a service or its data. */
  readonly #claims = new Map<RunningTask, Claim>()
  readonly #resumable = new Map<string, RunningTask>()

  constructor(needs: NodeBackupsNeeds) {
    this.#needs = needs
    this.#idleLogs = new IdleLogs(needs)
    this.restorer = new BackupRestorer(needs)
    this.#upgrades = new MajorUpgrades(needs, this.restorer)
    this.#buckets = new BucketBackups(needs)
  }

  async load(): Promise<void> {
    await this.#buckets.indexes.load()
    await this.restorer.discardLeftovers().catch((error: unknown) => {
      this.#needs.log.warning('Failed to delete the data of an interrupted restore', { reason: messageOf(error) })
    })
  }

  /** Returns the bundles that are needed although no plan names them. */
  bundlesInUse(): string[] {
    return this.#upgrades.oldBundles()
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('The node is stopping'))
    await Promise.all(this.#running.values().map(({ outcome }) => outcome))
    this.#buckets.indexes.stop()
  }

  /** @param id lets the leader resume the task */
  async *run(task: BackupTask, id: string | undefined, gone: AbortSignal): AsyncGenerator<TaskEvent> {
    const key = queueOf(task)
    const previous = this.#running.get(key)
    previous?.forbidResume()
    const claim = this.#claimOf(task)
    const earlier = [...this.#claims].flatMap(([other, its]) => (claim && conflicts(claim, its) ? other : []))
    let run: Run | undefined
    const perform = async (cancelled: AbortSignal): Promise<TaskEvent> => {
      const signal = AbortSignal.any([cancelled, this.#stopping.signal])
      await previous?.outcome
      for (const other of earlier) await other.outcome
      run = { signal, progress: OPENING }
      try {
        return { result: await this.#perform(task, run) }
      } catch (error) {
        const failure = cutReason(messageOf(signal.aborted ? signal.reason : error))
        const isMissing = failureKindOf(error) === 'missing'
        return {
          failure,
          ...(this.#stopping.signal.aborted && { is_stopping: true }),
          ...(isMissing && { is_missing: true }),
          ...(run.logDamage && { log_damage: run.logDamage }),
        }
      } finally {
        this.#claims.delete(running)
        if (this.#running.get(key) === running) this.#running.delete(key)
      }
    }
    const running: RunningTask = new RunningTask(this.#needs.clock, () => run?.progress ?? OPENING, perform)
    this.#running.set(key, running)
    if (claim) this.#claims.set(running, claim)
    if (id !== undefined) {
      this.#resumable.set(id, running)
      running.allowResume(() => this.#resumable.delete(id))
    }
    yield* running.follow(gone)
  }

  async *resume(id: string, gone: AbortSignal): AsyncGenerator<TaskEvent> {
    const running = this.#resumable.get(id)
    if (running) yield* running.follow(gone)
    else yield { failure: 'The task was interrupted, because the node restarted or was cut off for too long' }
  }

  /** A service may have both a directory of its own and volumes, whose tasks begin together and would refuse or interrupt each other. */
  #claimOf(task: BackupTask): Claim | undefined {
    if (task.action !== 'backup' && task.action !== 'stage') return undefined
    return {
      services: new Set([task.service, ...this.#needs.usersOf(task.directory)]),
      isExclusive: task.action !== 'backup' || (task.format === 'files' && !task.is_live),
    }
  }

  async #perform(task: BackupTask, run: Run): Promise<TaskResult> {
    if (task.action === 'probe') return this.#probe(run.signal)
    if (task.action === 'survey') return this.#survey(task)
    if (task.action === 'survey_bucket') return this.#surveyBucket(task, run.signal)
    if (task.action === 'try') return { trial: await (await this.#database(task.service, run.signal)).try(run.signal) }
    if (task.action === 'dump_old' || task.action === 'load_new') {
      const { service } = task
      const { spec } = await this.#needs.planned(service, run.signal)
      return this.#needs.exclusively({ service, directory: service }, async () => {
        if (task.action === 'load_new') return this.#upgrades.convert(spec, enter(run, 'restoring'), run.signal)
        this.#upgrades.begin(spec)
        return {}
      })
    }
    if (task.action === 'store_log') return this.#idleLogs.unlessIdle(task, () => this.#performOnLog(task, run))
    if (task.action === 'scan_log' || task.action === 'end_log') return this.#performOnLog(task, run)
    return this.#needs.destinations.use(task.repository, run.signal, async (open): Promise<TaskResult> => {
      const { repository } = open
      switch (task.action) {
        case 'open': {
          const notes = await this.#checkDirectory(task.repository)
          return {
            backups: await repository.list(task.if_missing),
            notes,
            ...(notes.length > 0 && { is_on_data_disk: true }),
          }
        }
        case 'list':
          return task.keep === undefined ? { backups: await repository.list() } : repository.listExpired(task.keep)
        case 'forget':
          return repository.forget(task.id).then(() => ({}))
        case 'prune':
          return repository.prune(task.ids).then(() => ({}))
        case 'backup':
          return this.#backUp(task, open, run)
        case 'stage':
        case 'verify':
          return task.replay
            ? this.#needs.destinations.use(task.replay.repository, run.signal, (log) =>
                this.#restore(task, open, run, log),
              )
            : this.#restore(task, open, run)
      }
    })
  }

  #performOnLog(task: TaskOf<'store_log' | 'scan_log' | 'end_log'>, run: Run): Promise<TaskResult> {
    const { clock, destinations } = this.#needs
    return withLogDeadline(clock, task, run.signal, async (signal, onProgress) => {
      if (task.action === 'scan_log')
        return destinations.use(task.repository, signal, ({ repository }) =>
          WRITE_AHEAD_LOG.scan(repository, task.keep),
        )
      const script = withQueryDeadline(clock, (await this.#database(task.service, signal)).run)
      if (task.action === 'end_log') return WRITE_AHEAD_LOG.end(script, task.resets_limit, signal).then(() => ({}))
      return destinations.use(task.repository, signal, ({ repository }) =>
        WRITE_AHEAD_LOG.store({ run: script, repository, signal, onProgress }, task),
      )
    })
  }

  async #survey({ directory, entries_max: entriesMax }: TaskOf<'survey'>): Promise<TaskResult> {
    const { data } = this.#needs
    if (!(await data.has(directory))) return { survey: { entries: 0, bytes: 0, fingerprint: '' } }
    return { survey: await data.live.survey(directory, entriesMax) }
  }

  async #surveyBucket({ service }: TaskOf<'survey_bucket'>, signal: AbortSignal): Promise<TaskResult> {
    const { spec } = await this.#needs.planned(service, signal)
    return { write_mark: await writeMarkOf(this.#needs, spec, signal) }
  }

  async #probe(signal: AbortSignal): Promise<TaskResult> {
    const restic = startRestic(this.#needs.clock, ['version'], { env: {}, retriesMax: 0, signal })
    const [version] = await Promise.all([text(restic.stdout), restic.done])
    const problem = resticProblem(version)
    if (problem !== undefined) throw new Error(problem)
    return {}
  }

  /** @returns a warning if the destination is on the disk that holds the data */
  async #checkDirectory({ to, name }: RepositoryAccess): Promise<string[]> {
    if (destinationOf(to).kind !== 'directory') return []
    const stateDirectory = await realpath(this.#needs.stateDirectory)
    if (isWithin(await realpath(to), servicesStateOf(stateDirectory)))
      throw new Error(`${to} is among the data directories of services. Choose another directory`)
    // An existing repository may be on a read-only disk, for a restore.
    await access(join(to, name))
      .catch(() => access(to, constants.W_OK))
      .catch((error: unknown) => {
        throw new Error(`${messageOf(error)}. Make the destination writable by the node's user`)
      })
    const data = await stat(dataDirectoryOf(stateDirectory, name)).catch(() => stat(stateDirectory))
    if ((await stat(to)).dev !== data.dev) return []
    return [
      `Warning: ${to} is on the same disk as the data, so losing that disk or its node loses the backups too. If another disk belongs there, mount it`,
    ]
  }

  async #backUp(task: TaskOf<'backup'>, open: OpenRepository, run: Run): Promise<TaskResult> {
    const { directory, format } = task
    if (format !== 'dump' && !(await this.#needs.data.has(directory))) return {}
    if (format === 'files' && !task.is_live) await this.#untilNoJobRuns(directory, run)
    if (format === 'objects') return this.#backUpBucket(task, open, run)

    // This fails before the service is stopped if the destination is unavailable.
    await open.repository.unlock()
    const dump = format === 'files' ? undefined : await this.#prepareDump(task, run.signal)
    const notes = dump?.notes ?? []
    const progress = enter(run, 'storing')
    let endedMs = 0
    const room: Pick<TaskResult, 'lacked_room'> = {}
    const onLackOfRoom = (): void => void (room.lacked_room = true)
    const stored = await open.repository.store({ ...task, ...dump, name: directory }, async (store, gone) => {
      const write: WriteChunk = (chunk) => {
        progress.bytes += chunk.length
        return store(chunk)
      }
      const untilNoJobRuns = () => this.#untilNoJobRuns(directory, run).finally(() => (run.progress = progress))
      await (dump
        ? dump.produce(write, gone)
        : copyFiles(this.#needs, task, { write, notes, signal: gone, untilNoJobRuns, onLackOfRoom }))
      endedMs = this.#needs.clock.wallMs()
      if (progress.bytes === 0)
        throw new Error('The dump command printed nothing. It must write the data to standard output')
    })
    const backup = stored.server ? { ...stored, ended: isoTime(endedMs) } : stored
    const checked = await this.#checkStored(open, backup, progress.bytes, run)
    return { ...checked, ...room, notes, ...(dump?.hasSetLimit && { has_set_limit: true }) }
  }

  async #backUpBucket(task: TaskOf<'backup'>, open: OpenRepository, run: Run): Promise<TaskResult> {
    const { repository } = open
    const { spec } = await this.#needs.planned(task.service, run.signal)
    const progress = enter(run, 'storing')
    const { backup, ...texts } = await this.#buckets.store(repository, spec, task, progress)

    // Checking the repository's files would cost as much as a full backup.
    const checked = await this.#checkStored(task.interim ? { repository } : open, backup, progress.bytes, run)
    return { ...texts, ...checked }
  }

  async #checkStored(open: OpenRepository, backup: ServiceBackup, sentBytes: number, run: Run): Promise<TaskResult> {
    try {
      const beganMs = this.#needs.clock.nowMs()
      const warning = await this.#readBack(open, backup, sentBytes, run)
      const checkMs = Math.round(this.#needs.clock.nowMs() - beganMs)
      return { backup, check_ms: checkMs, ...(warning !== undefined && { warning }) }
    } catch (error) {
      run.signal.throwIfAborted()
      return { backup, unreadable: cutReason(messageOf(error)) }
    }
  }

  async #prepareDump(task: TaskOf<'backup'>, signal: AbortSignal): Promise<PreparedDump> {
    return (await this.#database(task.service, signal, true)).prepare(task, signal)
  }

  async #untilNoJobRuns(directory: string, run: Run): Promise<void> {
    const { clock } = this.#needs
    const untilMs = clock.nowMs() + JOB_WAIT.msMax
    while (this.#needs.isJobRunning(directory) && clock.nowMs() < untilMs) {
      enter(run, 'waiting')
      await delay(clock, JOB_WAIT.pollMs, run.signal)
    }
  }

  /** @param isCounted whether its commands delay a move, as those of `p2p exec` do */
  async #database(service: string, signal: AbortSignal, isCounted = false): Promise<DatabaseBackups> {
    const { spec } = await this.#needs.planned(service, signal)
    const counted = (command: HostCommand) => this.#needs.runCommand(service, command)
    return new DatabaseBackups(this.#needs, spec, isCounted ? counted : undefined)
  }

  /**
   * Reads a new backup back. If a node has the repository on a disk, it checks the files there, so that no data crosses the network again.
   * @returns a warning if the backup is readable although the repository is damaged
   */
  async #readBack(
    open: OpenRepository,
    backup: ServiceBackup,
    sentBytes: number,
    run: Run,
  ): Promise<string | undefined> {
    const { repository, checkFiles } = open
    const progress = enter(run, 'checking')
    const check = async (items: NonNullable<typeof checkFiles>): Promise<void> => {
      for await (const item of await items()) {
        if (item instanceof Uint8Array) continue
        run.signal.throwIfAborted()
        progress.bytes += item.size ?? 0
        if (item.damaged !== undefined) throw new Error(`the file ${item.damaged} is damaged`)
      }
    }
    const checks = checkFiles ? await Promise.allSettled([repository.checkStructure(), check(checkFiles)]) : []
    const failures = checks.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []))
    const damage = failures.filter((error) => !isConnectionFailure(error)).map(messageOf)[0]
    let readBytes = backup.size_bytes
    if (!checkFiles || failures.length > 0) {
      const reading = enter(run, 'checking')
      for await (const chunk of repository.read(backup)) reading.bytes += chunk.length
      readBytes = reading.bytes
    }
    if (readBytes !== sentBytes) throw new Error(`it has ${readBytes} bytes instead of ${sentBytes}`)
    return damage && cutReason(`Older backups may be unreadable: ${damage}`)
  }

  async #restore(
    task: TaskOf<'stage' | 'verify'>,
    { repository }: OpenRepository,
    run: Run,
    log?: OpenRepository,
  ): Promise<TaskResult> {
    const { signal } = run
    const { isSelfContained, spec } = await this.#needs.planned(task.service, signal)
    const requireBackup = async (): Promise<void> => {
      if ((await repository.list()).some(({ id }) => id === task.id)) return
      throw new Error(`The repository at ${task.repository.to} no longer has backup ${task.id}`)
    }
    let failure: unknown
    let progress: TaskProgress | undefined
    async function* read(backup: Pick<ServiceBackup, 'id' | 'is_interim'> = task): AsyncGenerator<Uint8Array> {
      // The backups of a bucket count together.
      if (!progress || !task.objects) progress = { phase: 'restoring', bytes: 0 }
      run.progress = progress
      try {
        for await (const chunk of repository.read({ ...backup, format: task.format })) {
          progress.bytes += chunk.length
          yield chunk
        }
      } catch (error) {
        // A load that exits early throws this into the generator, and its own error says why.
        if ((error as NodeJS.ErrnoException).code !== 'EPIPE') failure = error
        throw error
      }
      enter(run, 'starting')
    }
    const openOwnLog = async () =>
      log && WRITE_AHEAD_LOG.open(log.repository, task, (damage) => (run.logDamage = damage))
    const isOtherService = task.repository.name !== task.directory
    const isIsolated = task.action === 'verify' || !task.without_isolation
    const notes: string[] = []
    const objects = task.objects && {
      until: task.objects.until,
      archives: task.objects.backups.map((each) => ({ isWhole: each.parent === undefined, read: () => read(each) })),
    }
    const restore = {
      task,
      objects,
      onNotes: (more: readonly string[]) => void notes.push(...more),
      spec,
      sizeBytes: task.size_bytes,
      isOtherService,
      isIsolated,
      isSelfContained,
      requireBackup,
      read,
      openLog: openOwnLog,
      signal,
    }
    try {
      if (task.action === 'verify') return { notes: [await this.restorer.verify(restore, task.may_start)] }
      const check = async (server: TemporaryServer): Promise<void> =>
        void notes.push(...(await checkRestore(server.run, restore)))
      const key = await this.#needs.exclusively(task, () => this.restorer.stage({ ...restore, check }, task.is_held))
      return { copy: key, notes }
    } catch (error) {
      // Whatever reads the backup reports only that it ended early.
      throw failure ?? error
    }
  }
}

function queueOf(task: BackupTask): string | symbol {
  if (task.action === 'survey') return Symbol()
  if (task.action === 'store_log') return task.repository.name
  if (task.action === 'dump_old' || task.action === 'load_new') return task.service
  return 'directory' in task ? task.directory : Symbol()
}

function conflicts(a: Claim, b: Claim): boolean {
  return (a.isExclusive || b.isExclusive) && !a.services.isDisjointFrom(b.services)
}

function enter(run: Run, phase: BackupPhase): TaskProgress {
  run.progress = { phase, bytes: 0 }
  return run.progress
}
