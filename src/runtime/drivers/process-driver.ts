import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import { PROCESSES_MAX } from '../../service/definition/manifest.ts'
import { OFFLINE_VARIABLE } from '../../service/definition/permission-remedy.ts'
import { ownNodeFiles } from '../processes/service-path.ts'
import type { ProcessTable } from '../processes/process-table.ts'
import type { Confinement } from '../processes/sandbox-view.ts'
import type { DriverNeeds, DriverOptions } from './driver-needs.ts'
import { nodeLaunch } from './node-launch.ts'
import { causeOf, exitText, isOutOfMemory } from '../processes/exit-text.ts'
import { ChildChannel } from '../../service/child/child-channel.ts'
import { type ChildHandlers, type ChildLauncher, ChildRun, type LaunchedChild } from './child-run.ts'
import type { LoadRequest } from '../../service/child/child-message.ts'
import { packageFolders } from './package-folders.ts'
import { childConfinement, loaderArgs, prepareLoad } from './prepare-load.ts'
import { type Driver, type RunEvents, type RunSpec, type InstanceRun, usesNeighbours } from './instance-run.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'
import { closeWithSocket, socketPipe } from '../../service/child/socket-pipe.ts'
import { spawnProcess } from '../processes/spawn-process.ts'
import { systemTools } from '../processes/system-tools.ts'
import { TRUST_VARIABLE, writeTrustedCertificates } from './trusted-certificates.ts'
import type { TranspileCache } from './transpile-cache.ts'

/** Share of `limits.memoryMb` for the JavaScript heap. The rest is for the engine and for buffers. */
const HEAP_SHARE = 0.75

async function hasSandbox(): Promise<boolean> {
  return (await systemTools()).bwrap !== undefined
}

/** Runs each instance in its own Node.js process. */
export class ProcessDriver implements Driver {
  readonly #needs: DriverNeeds & { processes: ProcessTable; translations: TranspileCache }
  readonly #options: DriverOptions

  constructor(needs: DriverNeeds & { processes: ProcessTable; translations: TranspileCache }, options: DriverOptions) {
    this.#needs = needs
    this.#options = options
  }

  start(runSpec: RunSpec, events: RunEvents): InstanceRun {
    const launcher: ChildLauncher = {
      prepare: async () =>
        prepareLoad(this.#needs, this.#options, this.#needs.translations, runSpec, await hasSandbox()),
      launch: (load, log, handlers) => this.#launch(runSpec, load, log, handlers),
    }
    return new ChildRun(this.#needs, launcher, runSpec, events)
  }

  async #launch(
    runSpec: RunSpec,
    load: LoadRequest,
    serviceLog: ServiceLog,
    handlers: ChildHandlers,
  ): Promise<LaunchedChild> {
    const { program, stateDirectory } = this.#options
    const { spec, id } = runSpec
    if (!existsSync(process.execPath)) {
      const message = `Node.js no longer exists at ${process.execPath}, probably because it was updated. Restart the node`
      throw new RpcError('P2P_SERVICE_START_FAILED', message)
    }
    const { memoryMb, cpus, processes = PROCESSES_MAX } = spec.manifest.limits ?? {}
    const earlier = load.site?.earlierFolder
    const uses = (runSpec.isOnlyDescribed ? undefined : await runSpec.uses?.open()) ?? {}
    const certificates = await writeTrustedCertificates(stateDirectory, uses, process.env[TRUST_VARIABLE])
    const elsewhere = [
      ...(certificates === undefined ? [] : [certificates]),
      ...(usesNeighbours(runSpec) ? [...(load.modules?.shared ?? []), ...(await packageFolders(load.folder))] : []),
      ...(earlier === undefined ? [] : [earlier]),
    ]
    const confinement: Confinement = {
      ...(await childConfinement(stateDirectory, spec, load)),
      program: [
        ...program.readable,
        process.execPath,
        ...(load.modules ? [dirname(load.modules.index)] : []),
        ...elsewhere,
      ],
      libraries: ownNodeFiles(),
    }
    const needs = await this.#needs.processes.needs()
    const heapMb = memoryMb === undefined ? undefined : Math.max(8, Math.floor(memoryMb * HEAP_SHARE))
    const nodeArgs = [
      ...program.nodeArgs,
      ...loaderArgs(this.#options, load),
      ...(heapMb === undefined ? [] : [`--max-old-space-size=${heapMb}`]),
      ...(spec.inspectPort === undefined ? [] : inspectorArgs(spec.inspectPort)),
      program.entry,
    ]
    const start = await nodeLaunch(needs, runSpec, nodeArgs, confinement)

    const link: { channel?: ChildChannel } = {}
    const child = await spawnProcess(needs, {
      instance: id,
      command: start.command,
      cwd: load.folder,
      env: {
        ...start.env,
        ...(certificates !== undefined && { [TRUST_VARIABLE]: certificates }),
        ...(!spec.permissions.net && { [OFFLINE_VARIABLE]: '1' }),
      },
      confinement,
      takeLink: (bytes) => link.channel?.receive(bytes),
      limits: { memoryMb, cpus, processes },
      lease: spec.lease,
      log: serviceLog,
      mask: runSpec.mask,
    }).catch(async (error: unknown) => {
      await start.remove()
      throw error
    })
    const { socket, web } = child
    if (!socket || !web) throw new Error('service process has no link socket')
    const channel = new ChildChannel({ label: `service ${id}`, pipe: socketPipe(socket), ...handlers })
    link.channel = channel
    closeWithSocket(socket, channel, `the process exited. For details, run: p2p why ${spec.name}`)

    const { portGuard } = this.#needs
    if (child.pid !== undefined && !runSpec.isOnlyDescribed) {
      const ports = Object.values(spec.manifest.ports ?? {})
      portGuard?.watch({ instance: id, spec, pid: child.pid, mark: needs.reaper.markOf(id), ports, log: serviceLog })
    }

    const ended = child.exited.then(
      async (exit): Promise<RunExit> => {
        const { tail } = serviceLog
        await portGuard?.release(id)
        if (start.mayStartProcesses) await this.#needs.processes.killEscaped(id)
        return {
          cause: causeOf(exit),
          reason: exitText(exit, tail, memoryMb, spec.memoryLimitName),
          isOutOfMemory: isOutOfMemory(exit, tail),
        }
      },
      (error: unknown): RunExit => ({ cause: 'fault', reason: `failed to start process: ${String(error)}` }),
    )
    return {
      channel,
      pid: child.pid,
      web,
      ended: ended.finally(start.remove),
      usage: () => child.usage(),
      kill: () => child.kill(),
    }
  }
}

/** Returns the Node.js options that let a debugger attach. The "Debugger listening" notice is suppressed because `p2p dev` prints the port. */
function inspectorArgs(port: number): string[] {
  return [`--inspect=127.0.0.1:${port}`, '--inspect-publish-uid=http']
}
