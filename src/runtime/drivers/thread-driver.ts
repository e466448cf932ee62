import { MessageChannel, Worker } from 'node:worker_threads'
import { messageOf } from '../../base/errors.ts'
import { childEnvironment } from '../processes/child-environment.ts'
import type { DriverNeeds, DriverOptions } from './driver-needs.ts'
import { outOfMemory } from '../processes/exit-text.ts'
import { ChildChannel } from '../../service/child/child-channel.ts'
import { type ChildHandlers, type ChildLauncher, ChildRun, type LaunchedChild } from './child-run.ts'
import { readLines } from '../processes/output/output-lines.ts'
import { portPipe, readPort } from '../../service/child/port-pipe.ts'
import { portStream } from '../../service/child/port-stream.ts'
import type { LoadRequest } from '../../service/child/child-message.ts'
import { loaderArgs, prepareLoad } from './prepare-load.ts'
import type { Driver, RunEvents, RunSpec, InstanceRun } from './instance-run.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'
import type { TranspileCache } from './transpile-cache.ts'

/** Runs each instance in a worker thread, which has its own heap and event loop but shares the node's permissions. */
export class ThreadDriver implements Driver {
  readonly #needs: DriverNeeds & { translations: TranspileCache }
  readonly #options: DriverOptions

  constructor(needs: DriverNeeds & { translations: TranspileCache }, options: DriverOptions) {
    this.#needs = needs
    this.#options = options
  }

  start(runSpec: RunSpec, events: RunEvents): InstanceRun {
    const launcher: ChildLauncher = {
      prepare: () => prepareLoad(this.#needs, this.#options, this.#needs.translations, runSpec),
      launch: (load, log, handlers) => this.#launch(runSpec, load, log, handlers),
    }
    return new ChildRun(this.#needs, launcher, runSpec, events)
  }

  #launch({ id, spec, mask }: RunSpec, load: LoadRequest, log: ServiceLog, handlers: ChildHandlers): LaunchedChild {
    const { clock } = this.#needs
    const { memoryMb } = spec.manifest.limits ?? {}
    const web = new MessageChannel()
    const worker = new Worker(this.#options.program.entry, {
      name: id,
      argv: [],
      workerData: { web: web.port2 },
      transferList: [web.port2],
      env: childEnvironment(process.env),
      execArgv: [...this.#options.program.nodeArgs, ...loaderArgs(this.#options, load)],
      stdout: true,
      stderr: true,
      ...(memoryMb !== undefined && { resourceLimits: { maxOldGenerationSizeMb: memoryMb } }),
    })
    const onLine = (line: { level: Parameters<ServiceLog['write']>[0]; message: string; fields: object }): void =>
      log.write(line.level, line.message, { ...line.fields })
    readLines(worker.stdout, { clock, level: 'INFO', onLine, mask })
    readLines(worker.stderr, { clock, level: 'WARNING', onLine, mask })
    const kill = (): void => void worker.terminate()
    const channel = new ChildChannel({ label: `service ${id}`, pipe: portPipe(worker, () => {}), ...handlers })
    readPort(worker, channel)
    return {
      channel,
      pid: undefined,
      web: portStream(web.port1),
      ended: endOf(worker, memoryMb),
      usage: async () => undefined,
      kill,
    }
  }
}

function endOf(worker: Worker, memoryMb: number | undefined): Promise<RunExit> {
  return new Promise((resolve) => {
    let failure: RunExit | undefined
    worker.on('error', (error: NodeJS.ErrnoException) => {
      const isOutOfMemory = error.code === 'ERR_WORKER_OUT_OF_MEMORY'
      failure ??= { cause: 'fault', reason: isOutOfMemory ? outOfMemory(memoryMb) : messageOf(error), isOutOfMemory }
    })
    worker.once('exit', (code) => {
      resolve(failure ?? { cause: code === 0 ? 'done' : 'fault', reason: `thread exited with code ${code}` })
    })
  })
}
