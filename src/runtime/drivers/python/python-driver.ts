import { existsSync, realpathSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { RpcError } from '../../../base/errors.ts'
import type { Random } from '../../../base/random.ts'
import { pythonDirectory } from '../../../platform/release-files.ts'
import { callContext } from '../../../service/calls/call-context.ts'
import { type BytePipe, ChildChannel } from '../../../service/child/child-channel.ts'
import type { LoadRequest } from '../../../service/child/child-message.ts'
import { ChildRuntime } from '../../../service/child/child-runtime.ts'
import { closeWithSocket, socketPipe } from '../../../service/child/socket-pipe.ts'
import { builtPath, PYTHON_PACKAGES } from '../../../service/definition/built-folder.ts'
import { PROCESSES_MAX } from '../../../service/definition/manifest.ts'
import { causeOf, isOutOfMemory, programExitText } from '../../processes/exit-text.ts'
import type { ServiceLog } from '../../processes/output/service-log.ts'
import type { ProcessTable } from '../../processes/process-table.ts'
import { installationOf, isVenv } from '../../processes/program-installation.ts'
import { servicePath } from '../../processes/service-path.ts'
import { type SpawnedProcess, type SpawnRequest, spawnProcess } from '../../processes/spawn-process.ts'
import { findCommand, systemTools } from '../../processes/system-tools.ts'
import type { ServiceSpec } from '../../service-spec.ts'
import type { RunExit } from '../../supervision/run-exit.ts'
import { type ChildHandlers, type ChildLauncher, ChildRun, type LaunchedChild } from '../child-run.ts'
import type { DriverNeeds, DriverOptions } from '../driver-needs.ts'
import type { Driver, InstanceRun, RunEvents, RunSpec } from '../instance-run.ts'
import { childConfinement, prepareLoad } from '../prepare-load.ts'
import type { TranspileCache } from '../transpile-cache.ts'
import type { PythonPackages } from './python-packages.ts'
import { PythonService } from './python-service.ts'

/** A process that has not exited this long after its link has closed is blocked. */
const EXIT_MS_MAX = 1_000

export interface PythonDriverNeeds extends DriverNeeds {
  random: Random
  processes: ProcessTable
  translations: TranspileCache
  packages: PythonPackages
}

/**
 * Runs each instance in its own Python process. The part that a TypeScript service runs in its process, `ChildRuntime`, runs in the node, so
 * the Python side only has to call functions. See docs/adr/0097-python-services.md.
 */
export class PythonDriver implements Driver {
  readonly #needs: PythonDriverNeeds
  readonly #options: DriverOptions

  constructor(needs: PythonDriverNeeds, options: DriverOptions) {
    this.#needs = needs
    this.#options = options
  }

  start(runSpec: RunSpec, events: RunEvents): InstanceRun {
    let packages: string | undefined
    const launcher: ChildLauncher = {
      prepare: async (signal) => {
        packages = await this.install(runSpec.spec, signal)
        const hasSandbox = (await systemTools()).bwrap !== undefined
        return prepareLoad(this.#needs, this.#options, this.#needs.translations, runSpec, hasSandbox)
      },
      launch: (load, log, handlers) => this.#launch(runSpec, { load, packages, events }, log, handlers),
    }
    return new ChildRun(this.#needs, launcher, runSpec, events)
  }

  /**
   * Installs the service's packages, if it needs that.
   * @param signal ends only the wait, so that an installation can take longer than a start may
   * @throws {RpcError} P2P_SERVICE_START_FAILED; the abort reason
   */
  async install(spec: ServiceSpec, signal: AbortSignal | undefined): Promise<string | undefined> {
    signal?.throwIfAborted()
    if (developersPython(spec) !== undefined) return undefined

    const aborted = Promise.withResolvers<never>()
    const abort = (): void => aborted.reject(signal?.reason)
    signal?.addEventListener('abort', abort)
    try {
      return await Promise.race([this.#needs.packages.ensure(spec, nodePython()), aborted.promise])
    } finally {
      signal?.removeEventListener('abort', abort)
    }
  }

  /** Returns the folders from which a command can import what the service does. @throws the same errors as {@link install} */
  async importPath(spec: ServiceSpec, signal: AbortSignal): Promise<string[]> {
    const packages = (await this.install(spec, signal)) ?? join(realpathSync(spec.folder), PYTHON_PACKAGES)
    return [pythonDirectory(), packages].filter((path) => existsSync(path))
  }

  async #launch(
    runSpec: RunSpec,
    { load, packages, events }: { load: LoadRequest; packages: string | undefined; events: RunEvents },
    log: ServiceLog,
    handlers: ChildHandlers,
  ): Promise<LaunchedChild> {
    const request = await this.#spawnRequest(runSpec, load, packages)
    const needs = await this.#needs.processes.needs()
    const { child, channel, web } = await linkPython(
      this.#needs,
      runSpec,
      { packages, handlers, onStuck: events.stuck },
      (takeLink) => spawnProcess(needs, { ...request, log, takeLink }),
    )

    const release = packages === undefined ? undefined : this.#needs.packages.use(packages)
    const ended = this.#exitOf(child, runSpec, log).finally(release)
    return { channel, pid: child.pid, web, ended, usage: () => child.usage(), kill: () => child.kill() }
  }

  async #spawnRequest(
    runSpec: RunSpec,
    load: LoadRequest,
    packages: string | undefined,
  ): Promise<Omit<SpawnRequest, 'log'>> {
    const { spec, id, mask } = runSpec
    const { memoryMb, cpus, processes = PROCESSES_MAX } = spec.manifest.limits ?? {}
    const root = spec.root && realpathSync(spec.root)
    const built = root === undefined ? (spec.source?.path ?? []) : builtPath(load.folder, root)
    const path = [...built, ...(packages === undefined ? [] : [join(packages, 'bin')]), servicePath()].join(delimiter)
    const environment = join(load.folder, PYTHON_PACKAGES)
    const python = findCommand('python3', load.folder, path) ?? nodePython()
    const own = pythonDirectory()
    const ofDeveloper = spec.source
      ? [...installationOf(python, path, () => true), ...(spec.source.siblings ?? [])]
      : []

    return {
      instance: id,
      // The service's folder and this release are read-only, so bytecode cannot be stored.
      command: [python, '-B', join(own, 'host.py')],
      // Services from version 2 store their files at relative paths.
      cwd: load.dataDirectory,
      env: { PYTHONUTF8: '1', PATH: path, ...(existsSync(environment) && { PYTHONPATH: environment }), ...load.env },
      confinement: {
        ...(await childConfinement(this.#options.stateDirectory, spec, load)),
        executable: python,
        mainExecutable: nodePython(),
        program: [
          ...[own, root, packages].filter((each) => each !== undefined),
          ...ofDeveloper.filter((each) => existsSync(each)),
        ],
      },
      limits: { memoryMb, cpus, processes },
      lease: spec.lease,
      mask,
    }
  }

  async #exitOf(child: SpawnedProcess, { spec, id }: RunSpec, log: ServiceLog): Promise<RunExit> {
    try {
      const exit = await child.exited
      const { tail } = log
      const reason = programExitText(exit, tail, spec.manifest.limits?.memoryMb, spec.memoryLimitName)
      await this.#needs.processes.killEscaped(id)
      return { cause: causeOf(exit), reason, isOutOfMemory: isOutOfMemory(exit, tail) }
    } catch (error) {
      return { cause: 'fault', reason: `failed to start process: ${String(error)}` }
    }
  }
}

/** Starts a Python process through `spawn`, and connects it to a `ChildRuntime` in this process. @returns also the channel to that runtime */
export async function linkPython(
  { clock, random }: Pick<PythonDriverNeeds, 'clock' | 'random'>,
  { spec, id }: RunSpec,
  {
    packages,
    handlers,
    onStuck,
  }: { packages: string | undefined; handlers: ChildHandlers; onStuck?: RunEvents['stuck'] },
  spawn: (takeLink: (bytes: Buffer) => void) => Promise<SpawnedProcess>,
): Promise<Pick<LaunchedChild, 'channel' | 'web'> & { child: SpawnedProcess }> {
  const label = `service ${id}`
  const gone = `the process exited. For details, run: p2p why ${spec.name}`

  const link: { channel?: ChildChannel } = {}
  const child = await spawn((bytes) => link.channel?.receive(bytes))
  const { socket, web } = child
  if (!socket || !web) throw new Error('service process has no link socket')

  const onControl = (message: unknown): void => service.receive(message)
  const toPython = new ChildChannel({ label, pipe: socketPipe(socket), onCall: () => {}, onControl })
  link.channel = toPython
  closeWithSocket(socket, toPython, gone)

  let toNode: ChildChannel
  const toRuntime: ChildChannel = new ChildChannel({ label, pipe: memoryPipe(() => toNode, gone), ...handlers })
  // This listener comes first, so that calls in flight fail because of the exit, and not as if their methods had thrown.
  toPython.closed.addEventListener('abort', () => toNode.close(gone), { once: true })

  const service = new PythonService(
    { clock, channel: toPython, onStuck },
    { hasNetwork: spec.permissions.net, packages },
  )
  void new ChildRuntime({
    clock,
    random,
    load: (...loading) => service.load(...loading),
    returnsJson: true,
    connect: (own) => (toNode = new ChildChannel({ label, pipe: memoryPipe(() => toRuntime, gone), ...own })),
    openWebLink: () => web,
    usage: () => service.usage,
    exit: () => {
      toPython.close(gone)
      const limit = clock.after(EXIT_MS_MAX, () => child.kill())
      void Promise.allSettled([child.exited]).then(() => limit.cancel())
    },
  })
  return { child, channel: toRuntime, web }
}

/** Under `p2p dev`, returns the Python of a virtual environment that already has the service's packages. */
function developersPython({ source, folder }: ServiceSpec): string | undefined {
  const environments = source?.path.filter((directory) => isVenv(dirname(directory))) ?? []
  return environments.length === 0 ? undefined : findCommand('python3', folder, environments.join(delimiter))
}

/** @throws {RpcError} P2P_SERVICE_START_FAILED */
function nodePython(): string {
  if (process.platform === 'win32') {
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', 'Python services do not run on Windows. Use a Linux or macOS node')
  }

  const python = findCommand('python3', '/', servicePath())
  if (python !== undefined) return python
  throw new RpcError(
    'P2P_SERVICE_START_FAILED',
    'main.py needs python3, which this node lacks. Install Python 3.9 or later',
  )
}

/** Connects two channels of this process. As over a socket, the receiver runs later, and outside the sender's call. */
function memoryPipe(other: () => ChildChannel, gone: string): BytePipe {
  const later = (deliver: () => void): void => void Promise.resolve().then(() => callContext.exit(deliver))
  return {
    write(bytes, done) {
      const clone = Buffer.from(bytes)
      later(() => other().receive(clone))
      done()
    },
    close: () => later(() => other().ended(gone)),
  }
}
