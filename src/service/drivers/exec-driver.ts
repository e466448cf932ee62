import { messageOf, RpcError } from '../../base/errors.ts'
import type { ServiceMetricsSnapshot } from '../definition/descriptor.ts'
import { chosenPorts } from './chosen-ports.ts'
import { type DriverNeeds, type DriverOptions, serviceLogOf } from './driver-needs.ts'
import { causeOf, exitText, isOutOfMemory } from '../processes/exit-text.ts'
import { ELSEWHERE_ADVICE, lockAdvice, readOnlyAdvice } from '../processes/folder-advice.ts'
import type { Settings } from '../child/child-message.ts'
import type { ProcessTable } from '../processes/process-table.ts'
import { ProgramEnvironment } from './program-environment.ts'
import { type Driver, exitOf, type RunExit, type RunEvents, type RunSpec, type InstanceRun } from './instance-run.ts'
import { type RunUsage, type SpawnedProcess, spawnProcess } from '../processes/spawn-process.ts'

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
  #process: SpawnedProcess | undefined
  #setting: ProgramEnvironment | undefined
  #isStopRequested = false
  /** Whether the program has been sent its stop signal and has not been killed. */
  #isSignalled = false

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
    this.#process?.terminate(this.#runSpec.spec.manifest.stopSignal ?? 'SIGTERM')
  }

  kill(): void {
    if (this.#isSignalled) {
      const { spec, stopTimeoutMs } = this.#runSpec
      const message = `Program was killed, because it did not exit within ${stopTimeoutMs / 1_000} s of ${spec.manifest.stopSignal ?? 'SIGTERM'}. Handle the signal in the program, or raise stopTimeoutMs`
      serviceLogOf(this.#needs, spec.name).write('WARNING', message, {})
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
    await this.#setting?.remove().catch((error: unknown) => {
      this.#needs.log.warning('Failed to remove the temporary files of a program', {
        instance: this.#runSpec.id,
        reason: messageOf(error),
      })
    })
    this.#events.ended(end)
  }

  async #runUntilExit(): Promise<RunExit> {
    const { files, processes } = this.#needs
    const { spec, id } = this.#runSpec
    const { limits, ports } = spec.manifest
    this.#events.loaded(spec.name)
    this.ports = await chosenPorts(ports)
    const needs = await processes.needs()
    this.#setting = await ProgramEnvironment.prepare(files, this.#options.stateDirectory, this.#runSpec, this.ports)
    await this.#setting.fillScratch()
    const program = this.#setting.program()
    if (this.#isStopRequested) return { cause: 'killed', reason: 'stopped before it started' }
    const serviceLog = serviceLogOf(this.#needs, spec.name)
    const folderAdvice = (line: string): string | undefined => readOnlyAdvice(line, program.confinement.folder)
    serviceLog.adviseWith((line) => (this.#process?.adviceFor(line) ? undefined : folderAdvice(line)))
    if (this.#setting.ownFile !== undefined)
      serviceLog.write('WARNING', `${OWN_FILE}. ${ELSEWHERE_ADVICE}: ${this.#setting.ownFile}`, {})
    const child = await spawnProcess(needs, {
      ...program,
      log: serviceLog,
      mask: this.#runSpec.mask,
      lease: spec.lease,
    })
    this.#process = child
    if (this.#isStopRequested) child.kill()
    this.#events.ready({ version: spec.version, description: spec.manifest.description ?? '', methods: [] })
    const exit = await child.exited
    await processes.killEscaped(id)
    const hint = needs.tools.bwrap !== undefined && NOT_FOUND_CODES.has(exit.code ?? 0) ? HIDDEN : ''
    const { tail } = serviceLog
    const reason = exitText(exit, tail, limits?.memoryMb)
    const lines = causeOf(exit) === 'fault' ? tail.toReversed() : []
    const advice = lines
      .map(({ text }) => child.adviceFor(text) ?? folderAdvice(text) ?? lockAdvice(text, spec))
      .find(Boolean)
    return {
      cause: causeOf(exit),
      reason: advice ? `${reason} (${advice})` : `${reason}${hint}`,
      isOutOfMemory: isOutOfMemory(exit, tail),
      ...(exit.code !== null && { exitCode: exit.code }),
    }
  }
}

const OWN_FILE = 'Program stores files in its own directory, which is replaced on every deployment'
