import { existsSync, readdirSync, realpathSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { CliError, messageOf } from '../../base/errors.ts'
import type { GatewayInterfaces } from '../../base/net/gateway-interfaces.ts'
import { startExample } from './example-app.ts'
import { nextFreePort } from './free-port.ts'
import { loginLink } from '../../client/session/sign-in/login-link.ts'
import { logFileIn } from './log-file.ts'
import { type LocalNode, type NodeSpec, type ReadyEvent, startLocalNode } from './local-node.ts'
import { createScreen } from './screen.ts'

const HOST = '127.0.0.1'
const COORDINATOR = 'coordinator-1'
/** Delay before a killed node is restarted. It is long enough for the user to watch the other nodes detect the failure. */
const RESTART_AFTER_MS = 10_000

export interface LocalClusterOptions {
  /** Directory for the nodes' state. Created if missing. */
  directory: string
  /** Number of workers, from 1 to 8. */
  workers: number
  /** Whether to deploy the example app. */
  hasExample: boolean
  gatewayInterfaces: GatewayInterfaces
}

const SITE_ACCESS: Record<GatewayInterfaces, string> = {
  all: 'Gateways listen on all network interfaces, so other machines can open your sites.',
  loopback: 'Only this machine can open your sites.',
  auto: 'Only this machine can open your sites, except through a gateway that you add on ports 80 and 443.',
}

/**
 * Runs a coordinator and workers as child processes until SIGINT or SIGTERM. Like a service manager, it restarts a node that crashes or is
 * killed, but not one that exits cleanly.
 * @returns 0 after a requested stop, or 1 if a node fails to become ready
 */
export async function runLocalCluster(options: LocalClusterOptions): Promise<number> {
  if (!Number.isInteger(options.workers) || options.workers < 1 || options.workers > 8) {
    throw new CliError('P2P_CLI_USAGE', '--workers must be an integer from 1 to 8')
  }
  const stop = new AbortController()
  const onSignal = (): void => stop.abort()
  process.once('SIGINT', onSignal)
  process.once('SIGTERM', onSignal)
  const nodes = new Map<string, LocalNode>()
  const screen = createScreen()
  try {
    await mkdir(options.directory, { recursive: true, mode: 0o700 })
    const specs = await planNodes(resolve(options.directory), options)
    screen.title(`P2P Core: a cluster of ${specs.length} nodes on this machine`)
    screen.say(SITE_ACCESS[options.gatewayInterfaces])
    const [coordinator, ...workers] = specs as [NodeSpec, ...NodeSpec[]]
    await start(coordinator)
    await Promise.all(workers.map(start))
    screen.ready(nodes.size, options.directory)
    const leader = await nodes.get(COORDINATOR)?.ready
    const example = options.hasExample ? await exampleOn(leader) : undefined
    screen.nextSteps(options.directory, { example, dashboard: await linkOf(leader) })
    await Promise.race([whenAborted(stop.signal), Promise.all(specs.map(keepRunning))])
    return 0
  } catch (error) {
    if (stop.signal.aborted) return 0
    screen.say(messageOf(error))
    return 1
  } finally {
    screen.stopping()
    // Stop the workers first, so that the coordinator still receives their leave messages.
    const coordinator = nodes.get(COORDINATOR)
    await Promise.all([...nodes.values()].filter((node) => node !== coordinator).map((node) => node.stop()))
    await coordinator?.stop()
    process.off('SIGINT', onSignal)
    process.off('SIGTERM', onSignal)
  }

  async function start(spec: NodeSpec): Promise<void> {
    const node = startLocalNode(spec, (event) => screen.event(spec.nodeId, event), stop.signal)
    nodes.set(spec.nodeId, node)
    await node.ready
  }

  /** Returns the example's URL. The cluster is useful without the example, so a failure is only reported. */
  async function exampleOn(coordinator: ReadyEvent | undefined): Promise<string | undefined> {
    const operatorFile = coordinator?.operatorFile
    if (operatorFile === undefined) return undefined
    screen.say('\nStarting the example app …')
    try {
      return await startExample({ nodeId: COORDINATOR, address: HOST, operatorFile }, stop.signal)
    } catch (error) {
      stop.signal.throwIfAborted()
      screen.say(`The example app is not running. ${messageOf(error)}`)
      return undefined
    }
  }

  /** Restarts the node after each crash. Resolves when the node exits cleanly or fails to restart. The other nodes keep running in either case. */
  async function keepRunning(spec: NodeSpec): Promise<void> {
    for (;;) {
      const end = await (nodes.get(spec.nodeId) as LocalNode).ended
      screen.ended(end, RESTART_AFTER_MS)
      if (end.outcome === 'stopped') return
      await pause(RESTART_AFTER_MS, undefined, { signal: stop.signal })
      try {
        await start(spec)
      } catch (error) {
        stop.signal.throwIfAborted()
        screen.say(`${spec.nodeId} could not be restarted. ${messageOf(error)}`)
        return
      }
    }
  }
}

/** Returns a dashboard sign-in link, or undefined on failure. After a failure, the user can run `p2p login --link` to see the cause. */
async function linkOf(coordinator: ReadyEvent | undefined): Promise<string | undefined> {
  if (coordinator?.operatorFile === undefined) return undefined
  return loginLink(coordinator.operatorFile).catch(() => undefined)
}

/** Allocates ports, writes the config files and returns the nodes to start, coordinator first. */
async function planNodes(directory: string, { workers, gatewayInterfaces }: LocalClusterOptions): Promise<NodeSpec[]> {
  const taken = new Set<number>()
  const specs: NodeSpec[] = []
  let coordinatorPort = 0
  for (let index = 0; index <= workers; index++) {
    const isCoordinator = index === 0
    const nodeId = isCoordinator ? COORDINATOR : `worker-${index}`
    const port = await nextFreePort(8001 + index, HOST, taken)
    taken.add(port)
    if (isCoordinator) coordinatorPort = port
    const stateDirectory = join(directory, nodeId)
    const configFile = join(directory, `${nodeId}.yaml`)
    await writeFile(
      configFile,
      [
        '# Generated by "p2p local" on every start.',
        `node_id: ${JSON.stringify(nodeId)}`,
        `port: ${port}`,
        `bind_address: "${HOST}"`,
        `gateway_interfaces: ${gatewayInterfaces}`,
        `coordinator_mode: ${isCoordinator}`,
        'challenge_port: 0',
        ...(isCoordinator ? [] : [`coordinator_addresses: ["${HOST}:${coordinatorPort}"]`]),
        `state_directory: ${JSON.stringify(stateDirectory)}`,
        `services_directory: ${JSON.stringify(servicesDirectory())}`,
        `plot_file: ${JSON.stringify(resolve('dist/services/plot'))}`,
        '',
      ].join('\n'),
      { mode: 0o600 },
    )
    specs.push({ nodeId, configFile, logFile: logFileIn(stateDirectory) })
  }
  return specs
}

/** Returns the project's own services directory, or else the bundled examples (dist/ is next to bin/). */
function servicesDirectory(): string {
  const own = resolve('dist/services')
  const hasServices = existsSync(own) && readdirSync(own, { withFileTypes: true }).some((entry) => entry.isDirectory())
  return hasServices ? own : join(dirname(realpathSync(process.argv[1] as string)), '../dist/services')
}

function whenAborted(signal: AbortSignal): Promise<undefined> {
  return new Promise((resolveWait) => {
    if (signal.aborted) resolveWait(undefined)
    else signal.addEventListener('abort', () => resolveWait(undefined), { once: true })
  })
}
