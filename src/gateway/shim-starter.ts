import { VERSION } from '../base/version.ts'
import { type ShimClient, type ShimRun, signalTo } from '../runtime/index.ts'
import type { GatewayProcessMessage, GatewaySettings } from './contract/gateway-settings.ts'
import { type GatewayChild, type GatewayLaunchCommand, type GatewayStarter, listenError } from './gateway-child.ts'

/** What the next node process needs to adopt a gateway process. Other releases read it, so only add to it. */
interface GatewayRecord {
  kind: 'gateway'
  /** Identifies the code that the process runs. */
  program: string
  ports: readonly number[]
  services: GatewaySettings['services']
  isStopping?: true
}

/** Without a node, the shim cannot make a gateway finish its requests. */
const STOP = { signal: 'SIGTERM', timeoutMs: 1_000, isWrapped: false } as const

/** Starts gateway processes through the shim, so that they outlive the node process, and a successor inherits the open ports. */
export function shimStarter(shim: ShimClient, { command, args }: GatewayLaunchCommand): GatewayStarter {
  const program = JSON.stringify([VERSION, process.version, command, args])
  let open: readonly number[] = []
  return {
    survivors: shim.survivors
      .filter((run): run is ShimRun<GatewayRecord> => (run.record as GatewayRecord).kind === 'gateway')
      .map((run) => {
        const { ports, services, isStopping = false } = run.record
        return { child: childOf(run), ports, services, isStopping, isOutdated: run.record.program !== program }
      }),
    get isKeeping() {
      return shim.isKeeping
    },
    async openPorts(ports) {
      open = ports
      await shim.request('bind', { ports }).catch(async (error: NodeJS.ErrnoException) => {
        throw await listenError(Number(error.message), { ...error, name: error.name, message: error.code ?? '' })
      })
    },
    spawn() {
      const run = shim.createRun<GatewayRecord>({ kind: 'gateway', program, ports: open, services: {} })
      return childOf(run, run.spawn({ command, args, cwd: '/', env: {}, stop: STOP, ports: open }))
    },
    closePorts: () => shim.send('bind', { ports: [] }),
  }
}

function childOf(run: ShimRun<GatewayRecord>, spawned: Promise<unknown> = Promise.resolve()): GatewayChild {
  return {
    exited: spawned.then(() => run.exited).finally(() => run.release()),
    send(command) {
      if (command.type === 'stop') run.note({ isStopping: true })
      if (command.type === 'settings' || command.type === 'nodes') run.note({ services: command.settings.services })
      run.send(command)
    },
    onReport: (listener) => run.onMessage((report) => listener(report as GatewayProcessMessage)),
    kill: () => void (run.pid !== undefined && signalTo(run.pid, 'SIGKILL')),
  }
}
