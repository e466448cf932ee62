import { messageOf, RpcError } from '../../base/errors.ts'
import type { ServiceMetricsSnapshot } from '../../service/definition/descriptor.ts'
import { chosenPorts } from './chosen-ports.ts'
import { type DriverNeeds, type DriverOptions, serviceLogOf } from './driver-needs.ts'
import { causeOf, programExitText, isOutOfMemory, type ProcessExit } from '../processes/exit-text.ts'
import { ELSEWHERE_ADVICE, lockAdvice } from '../processes/folder-advice.ts'
import { appAdvice } from '../processes/app-advice.ts'
import { findCommand } from '../processes/system-tools.ts'
import type { Settings } from '../../service/child/child-message.ts'
import type { ProcessTable } from '../processes/process-table.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'
import { KeptProgram } from '../shim/kept-program.ts'
import type { KeptRun } from '../shim/run-record.ts'
import { ProgramEnvironment } from './program-environment.ts'
import { type Driver, exitOf, type RunEvents, type RunSpec, type InstanceRun } from './instance-run.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import { type RunUsage, type SpawnedProcess, spawnProcess, type SpawnNeeds } from '../processes/spawn-process.ts'
import { isWatched, programSource, type RunWatch } from '../writes/write-watch.ts'

/** Runs an arbitrary program. A program has no methods, and is ready once its health check passes. */
export class ExecDriver implements Driver {
  readonly #needs: DriverNeeds & { processes: ProcessTable }
  readonly #options: DriverOptions

  constructor(needs: DriverNeeds & { processes: ProcessTable }, options: DriverOptions) {
    this.#needs = needs
    this.#options = options
  }

  start(runSpec: RunSpec, events: RunEvents): InstanceRun {
    return new ExecRun(this.#needs, this.#options, runSpec, events)
  }
}

/** Exit codes that a shell or sandbox uses to report that a command is missing or not executable. */
const NOT_FOUND_CODES: ReadonlySet<number> = new Set([126, 127])
const HIDDEN =
  " (the sandbox shows only system directories, the program's installation, its folder, its data and the paths in permissions.read)"

class ExecRun implements InstanceRun {
  readonly #needs: DriverNeeds & { processes: ProcessTable }
  readonly #options: DriverOptions
  readonly #runSpec: RunSpec
  readonly #events: RunEvents
  #process: SpawnedProcess | KeptProgram | undefined
  #setting: ProgramEnvironment | undefined
  #writes: RunWatch | undefined
  #isStopRequested = false
  /** Whether the program has been sent its stop signal and has not been killed. */
  #isSignalled = false

  readonly log: ServiceLog
  readonly callsInFlight = 0
  readonly isComputing = false
  ports: Readonly<Record<string, number>> = {}

  constructor(
    needs: DriverNeeds & { processes: ProcessTable },
    options: DriverOptions,
    runSpec: RunSpec,
    events: RunEvents,
  ) {
    this.#needs = needs
    this.#options = options
    this.#runSpec = runSpec
    this.#events = events
    this.log = serviceLogOf(needs, runSpec.spec.name)
    void this.#run()
  }

  get pid(): number | undefined {
    return this.#process?.pid
  }

  forward(method: string): never {
    throw new RpcError('P2P_RPC_METHOD_NOT_FOUND', `${this.#runSpec.id} is a program and has no methods`, { method })
  }

  openWeb(): never {
    throw new RpcError('P2P_RPC_NO_INSTANCE', `${this.#runSpec.id} is a program: connect to its port instead`)
  }

  async idle(): Promise<void> {
    await this.#needs.visitors?.idle(this.#runSpec.id)
  }

  async ping(): Promise<void> {}

  async reconfigure(settings: Settings): Promise<void> {
    await this.#setting?.update(settings)
    await this.#process?.hangUp()
  }

  metrics(): ServiceMetricsSnapshot | undefined {
    return undefined
  }

  async usage(): Promise<RunUsage | undefined> {
    return this.#process?.usage()
  }

  end(): void {
    this.#isStopRequested = true
    this.#isSignalled = this.#process !== undefined
    this.#process?.terminate(this.#runSpec.spec.manifest.stopSignal ?? 'SIGTERM', this.#runSpec.stopTimeoutMs)
  }

  kill(): void {
    if (this.#isSignalled) {
      const { spec, stopTimeoutMs } = this.#runSpec
      const message = `Program was killed, because it did not exit within ${stopTimeoutMs / 1_000} s of ${spec.manifest.stopSignal ?? 'SIGTERM'}. Handle the signal in the program, or raise stopTimeoutMs`
      serviceLogOf(this.#needs, spec.name).note(message)
    }
    this.#isSignalled = false
    this.#isStopRequested = true
    this.#process?.kill()
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    let end: RunExit
    try {
      end = await this.#runUntilExit()
    } catch (error) {
      end = exitOf(error)
    }
    await this.#runSpec.kept?.finishOutput()
    await this.#writes?.ended()
    await this.#needs.portGuard?.release(this.#runSpec.id)
    await this.#setting?.remove().catch((error: unknown) => {
      this.#needs.log.warning('Failed to remove the temporary files of a program', {
        instance: this.#runSpec.id,
        reason: messageOf(error),
      })
    })
    this.#events.ended(end)
  }

  async #runUntilExit(): Promise<RunExit> {
    const { spec, mask, kept } = this.#runSpec
    const serviceLog = this.log
    serviceLog.adviseWith((line) => (this.#process?.adviceFor(line) ? undefined : this.#folderAdvice(line)))
    kept?.logTo(serviceLog, mask)
    serviceLog.adviseWith((line) => appAdvice(line, spec))
    if (kept?.record.exit) return kept.record.exit
    this.#events.loaded(spec.name)
    const exit = await (kept?.isAdopted ? this.#adopt(kept) : this.#spawn(serviceLog))
    if (!exit) return { cause: 'killed', reason: 'stopped before it started' }
    const result = this.#exitOf(exit, serviceLog, (await this.#needs.processes.needs()).tools.bwrap !== undefined)
    // On a busy machine, this takes so long that the last lines would no longer count as recent.
    await this.#needs.processes.killEscaped(this.#runSpec.id)
    return result
  }

  /** @returns undefined if the run was stopped first */
  async #spawn(log: ServiceLog): Promise<ProcessExit | undefined> {
    const { files, processes } = this.#needs
    const { spec, mask, kept, stopTimeoutMs } = this.#runSpec
    await this.#needs.writes?.requireSpace(spec, 'start')
    this.ports = await chosenPorts(spec.manifest.ports)
    await this.#needs.portGuard?.hold(this.#runSpec.id, spec, this.ports)
    const needs = await processes.needs()
    this.#setting = await ProgramEnvironment.prepare(files, this.#options.stateDirectory, this.#runSpec, this.ports)
    await this.#setting.fillScratch()
    await this.#watchWrites(this.#setting)
    const request = { ...this.#setting.program(), log, mask, lease: spec.lease }
    if (this.#isStopRequested) return undefined
    if (this.#setting.ownFile !== undefined) log.note(`${OWN_FILE}. ${ELSEWHERE_ADVICE}: ${this.#setting.ownFile}`)
    if (this.#setting.overlayProblem !== undefined) log.note(NO_OVERLAY, { reason: this.#setting.overlayProblem })
    kept?.note({ ports: this.ports, files: this.#setting.filesDirectory })
    const stop = { signal: spec.manifest.stopSignal ?? 'SIGTERM', timeoutMs: stopTimeoutMs }
    const child = await (kept ? KeptProgram.spawn(needs, request, kept, stop) : spawnProcess(needs, request))
    this.#process = child
    this.#watchPorts(needs)
    if (this.#isStopRequested) child.kill()
    // A program that could not be started must not count as ready, even briefly.
    if (child instanceof KeptProgram || child.pid !== undefined) this.#reportReady()
    return child instanceof KeptProgram ? child.follow(needs) : child.exited
  }

  /** Takes over a program from an earlier node process. Whatever fails, the run lasts until the program has exited. */
  async #adopt(kept: KeptRun): Promise<ProcessExit> {
    const { files, processes, log } = this.#needs
    const child = new KeptProgram(kept)
    this.#process = child
    this.ports = kept.record.ports
    void this.#needs.portGuard?.hold(this.#runSpec.id, this.#runSpec.spec, this.ports, true)
    const { stateDirectory } = this.#options
    try {
      this.#setting = await ProgramEnvironment.prepare(files, stateDirectory, this.#runSpec, this.ports, {
        adopted: kept.record,
      })
      await this.#watchWrites(this.#setting)
      this.#reportReady()
    } catch (error) {
      log.warning('Failed to adopt a running program; stopping it', {
        instance: this.#runSpec.id,
        reason: messageOf(error),
      })
      this.end()
    }
    // This scans all of the machine's processes, which requests to a running program must not wait for.
    const needs = await processes.needs()
    this.#watchPorts(needs)
    return child.follow(needs)
  }

  #watchPorts({ reaper }: SpawnNeeds): void {
    const { id: instance, spec } = this.#runSpec
    const { pid, log } = this
    if (pid === undefined) return

    const ports = Object.values(this.ports)
    this.#needs.portGuard?.watch({ instance, spec, pid, mark: reaper.markOf(instance), ports, log })
  }

  async #watchWrites({ written }: ProgramEnvironment): Promise<void> {
    const { spec } = this.#runSpec
    if (!isWatched(spec)) return

    // A program with a read-only folder may still have its database in memory.
    this.#writes = await this.#needs.writes?.watch(this.#runSpec, programSource(spec, written), this.log)
  }

  #folderAdvice(line: string): string | undefined {
    return this.#setting?.folderAdvice(line)
  }

  #reportReady(): void {
    const { spec } = this.#runSpec
    this.#events.ready({ version: spec.version, description: spec.manifest.description ?? '', methods: [] })
  }

  #exitOf(exit: ProcessExit, serviceLog: ServiceLog, isSandboxed: boolean): RunExit {
    const { spec } = this.#runSpec
    const { limits } = spec.manifest
    const { tail } = serviceLog
    const reason = programExitText(exit, tail, limits?.memoryMb, spec.memoryLimitName)
    const [, missing] = /: ([\w.-]+): (?:command )?not found/.exec(reason) ?? []
    const mayBeHidden = missing === undefined || findCommand(missing, '/') !== undefined
    const hint = isSandboxed && mayBeHidden && NOT_FOUND_CODES.has(exit.code ?? 0) ? HIDDEN : ''
    // If an exception has ended the program, it has survived what it logged before.
    const fatal = tail.filter(({ text, hasTrace }) => hasTrace && reason.includes(text))
    const lines = causeOf(exit) !== 'fault' ? [] : fatal.length > 0 ? fatal : tail.toReversed()
    const advice =
      lines
        .map(({ text }) => this.#process?.adviceFor(text) ?? this.#folderAdvice(text) ?? lockAdvice(text, spec))
        .find(Boolean) ?? appAdvice(reason, spec)
    return {
      cause: causeOf(exit),
      reason: advice ? `${reason} (${advice})` : `${reason}${hint}`,
      isOutOfMemory: isOutOfMemory(exit, tail),
      ...(exit.code !== null && { exitCode: exit.code }),
    }
  }
}

const NO_OVERLAY =
  'Program gets no writable copy of its folder, because this node cannot mount an overlay file system. List the folders that it writes to in "volumes" or "scratch"'
const OWN_FILE = 'Program stores files in its own directory, which is replaced on every deployment'
