/* A script is a command that also gets the link of a service, so its calls, tasks and events pass the same checks as the service's own. */
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import { pythonDirectory, scriptHost } from '../../platform/release-files.ts'
import { ChildChannel } from '../../service/child/child-channel.ts'
import type { LoadRequest } from '../../service/child/child-message.ts'
import { closeWithSocket, socketPipe } from '../../service/child/socket-pipe.ts'
import type { Script } from '../contract/script.ts'
import type { ProcessTable } from '../processes/process-table.ts'
import { type SpawnedProcess, type SpawnRequest, spawnProcess } from '../processes/spawn-process.ts'
import { type ChildHandlers, type ChildLauncher, ChildRun } from './child-run.ts'
import type { DriverNeeds, DriverOptions } from './driver-needs.ts'
import { execCommand } from './exec-command.ts'
import type { ExecRequest, ExecResult, RunSpec } from './instance-run.ts'
import { linkPython } from './python/python-driver.ts'

type ScriptNeeds = DriverNeeds & { processes: ProcessTable; random: Random }
type Spawn = (takeLink: (bytes: Buffer) => void) => Promise<SpawnedProcess>

const GONE = 'the script has exited'

/**
 * Runs a script to completion. The request's `args` are the script's.
 * @throws the errors of {@link execCommand}
 */
export function runScript(
  needs: ScriptNeeds,
  options: DriverOptions,
  { order, id }: { order: RunSpec; id: string },
  { script, ...request }: ExecRequest & { script: Script },
): Promise<ExecResult> {
  const isPython = script.path.endsWith('.py')
  const host = scriptHost(isPython)
  const [command = '', ...hostArgs] = host.command

  const spawn: typeof spawnProcess = (spawnNeeds, spawnRequest) => {
    const { confinement } = spawnRequest
    const linked = {
      ...spawnRequest,
      confinement: { ...confinement, program: [...confinement.program, ...host.readable] },
    }
    const start: Spawn = (takeLink) => spawnProcess(spawnNeeds, { ...linked, takeLink })
    const packages = order.pythonPath?.find((path) => path !== pythonDirectory())

    return serveScript(needs, order, loadRequest(needs, options, order, spawnRequest), async (handlers) => {
      const { child, channel } = isPython
        ? await linkPython(needs, order, { packages, handlers }, start)
        : await linkNode(handlers, start)
      // The second socket of a service carries HTTP. A script has no use for that, and reads its source there.
      child.web?.on('error', () => {}).end(JSON.stringify(script), () => child.web?.destroy())
      return { child, channel }
    })
  }
  return execCommand(
    needs,
    options,
    { order, id, spawn },
    { ...request, command, args: [...hostArgs, ...request.args] },
  )
}

/** Answers the script's calls until it exits. @returns its process, once that has started */
function serveScript(
  needs: ScriptNeeds,
  order: RunSpec,
  load: LoadRequest,
  link: (handlers: ChildHandlers) => Promise<{ child: SpawnedProcess; channel: ChildChannel }>,
): Promise<SpawnedProcess> {
  const started = Promise.withResolvers<SpawnedProcess>()
  const launcher: ChildLauncher = {
    prepare: async () => load,
    async launch(_load, _log, handlers) {
      const { child, channel } = await link(handlers)
      started.resolve(child)

      const { pid, web } = child
      if (!web) throw new Error('the script has no link socket')
      const ended = Promise.allSettled([child.exited]).then(() => ({ cause: 'killed', reason: GONE }) as const)
      return { channel, pid, web, ended, usage: () => child.usage(), kill: () => child.kill() }
    },
  }

  void new ChildRun(needs, launcher, order, {
    loaded(name) {
      // The name identifies the caller.
      if (name !== order.spec.name) throw new RpcError('P2P_RPC_ACCESS_DENIED', `The script is not ${name}`)
    },
    ready() {},
    health() {},
    forgetResults() {},
    ended: ({ reason }) => started.reject(new RpcError('P2P_SERVICE_START_FAILED', reason)),
  })
  return started.promise
}

async function linkNode(
  handlers: ChildHandlers,
  start: Spawn,
): Promise<{ child: SpawnedProcess; channel: ChildChannel }> {
  const link: { channel?: ChildChannel } = {}
  const child = await start((bytes) => link.channel?.receive(bytes))
  if (!child.socket) throw new Error('the script has no link socket')

  const channel = new ChildChannel({ label: 'a script', pipe: socketPipe(child.socket), ...handlers })
  link.channel = channel
  closeWithSocket(child.socket, channel, GONE)
  return { child, channel }
}

function loadRequest(
  { identity }: ScriptNeeds,
  { sdkUrl, callTimeoutMs }: DriverOptions,
  { spec, processStartMs, stopTimeoutMs }: RunSpec,
  { confinement, env }: SpawnRequest,
): LoadRequest {
  return {
    type: 'load',
    nodeId: identity.nodeId,
    role: identity.role,
    folder: confinement.folder,
    main: undefined,
    manifest: { name: spec.name },
    site: undefined,
    sdkUrl,
    config: spec.config,
    secrets: spec.secrets,
    dataDirectory: env['P2P_DATA'] ?? confinement.dataDirectory,
    callTimeoutMs,
    startTimeoutMs: processStartMs,
    stopTimeoutMs,
  }
}
