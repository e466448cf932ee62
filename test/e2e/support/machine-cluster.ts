import { followMembers, type MemberView } from './member-view.ts'
import { type MachinePlan, makeNetwork, type NetworkOptions, type TestMachine } from './namespaces.ts'
import { callMethod, type Login, type NodeApi, signIn } from './node-api.ts'
import { type Cleanup, eventually, makeHome, type NodeProcess, startNode } from './node-process.ts'

/**
 * Raises the priority of the nodes, so that other tests on this machine cannot make them miss probes. Without the required privilege, they run
 * at normal priority.
 */
const HIGH_PRIORITY = ['nice', '-n', '-10']

/** One machine with its node. */
export interface Machine {
  readonly id: string
  readonly host: TestMachine
  readonly node: NodeProcess
  readonly api: NodeApi
  /** This node's view of the cluster. */
  readonly view: MemberView
}

/** A cluster of real nodes, each on its own test machine. The first node is the coordinator. */
export interface MachineCluster {
  readonly machines: readonly Machine[]
  /** Calls a method on `to` through `from`, over the channel between them. @throws the error response of `from` */
  call(from: Machine, to: Machine): Promise<unknown>
  /** Waits until such a call succeeds. */
  reaches(from: Machine, to: Machine): Promise<void>
  /** Waits until every node sees all nodes as alive. */
  isWhole(within?: { ms?: number; of?: readonly Machine[] }): Promise<void>
  /** Returns the remote addresses of the open channels, by node ID. */
  sessionsOf(machine: Machine): Promise<Map<string, string>>
  /** Returns which nodes declared which nodes dead since the start or the previous call. */
  takeDeaths(): string[]
}

export interface HostClusterOptions extends NetworkOptions {
  /** Additional configuration keys for every node. */
  config?: Record<string, unknown>
  /** Called after the machines are created and before the nodes start. */
  prepare?: (hosts: readonly TestMachine[]) => void
}

export async function startHostCluster(
  t: Cleanup,
  plans: readonly MachinePlan[],
  options: HostClusterOptions,
): Promise<MachineCluster> {
  const hosts = makeNetwork(t, plans, options)
  options.prepare?.(hosts)
  const [first, ...others] = hosts as [TestMachine, ...TestMachine[]]
  // The nodes share a directory and join with the shared key file, but each has its own vault and identity.
  const home = makeHome(t)
  const coordinatorAddress = first.address.includes(':') ? `[${first.address}]:8001` : `${first.address}:8001`
  const start = (host: TestMachine, id: string, config: Record<string, unknown>): NodeProcess =>
    startNode(t, home.config(id, { rate_limit_enabled: false, challenge_port: 8802, ...options.config, ...config }), {
      prefix: [...host.prefix, ...HIGH_PRIORITY],
    })

  const coordinator = start(first, 'coordinator-1', { port: 8001, coordinator_mode: true })
  const { operatorFile } = await coordinator.ready()
  const login = await signIn(`https://${first.controlAddress}:8001`, operatorFile as string)
  const machines = [machineOf('coordinator-1', first, coordinator, 8001, login)]
  const workers = others.map((host, index) => {
    const id = `worker-${index + 1}`
    const node = start(host, id, { port: 8002, coordinator_addresses: [coordinatorAddress] })
    return machineOf(id, host, node, 8002, login)
  })
  machines.push(...workers)
  t.after(() => machines.forEach(({ view }) => view.close()))
  await Promise.all(workers.map(({ node }) => node.ready()))
  const cluster = new RunningHostCluster(machines)
  await cluster.isWhole()
  return cluster
}

function machineOf(id: string, host: TestMachine, node: NodeProcess, port: number, login: Login): Machine {
  const api = { url: `https://${host.controlAddress}:${port}`, ...login }
  return { id, host, node, api, view: followMembers(id, api) }
}

class RunningHostCluster implements MachineCluster {
  readonly machines: readonly Machine[]
  readonly #deaths: string[] = []

  constructor(machines: readonly Machine[]) {
    this.machines = machines
    for (const { id, view } of machines) {
      view.onChange(({ row, before }) => {
        if (row.status === 'dead' && before?.status !== 'dead') this.#deaths.push(`${row.node_id} by ${id}`)
      })
    }
  }

  call(from: Machine, to: Machine): Promise<unknown> {
    return callMethod(from.api, { method: 'system/get_system_info', node: to.id, timeoutMs: 1_000 })
  }

  async reaches(from: Machine, to: Machine): Promise<void> {
    await eventually(
      () => this.call(from, to).then(() => 'answered', String),
      (answer) => answer === 'answered',
    )
  }

  async isWhole({ ms, of = this.machines }: { ms?: number; of?: readonly Machine[] } = {}): Promise<void> {
    const isAlive = (view: MemberView, id: string): boolean => view.get(id)?.status === 'alive'
    await Promise.all(
      of.map(({ view }) => view.until('everyone alive', () => of.every(({ id }) => isAlive(view, id)), ms)),
    )
  }

  async sessionsOf({ api }: Machine): Promise<Map<string, string>> {
    const stats = (await callMethod(api, { method: 'system/get_gossip_stats' })) as {
      sessions: { node_id: string; address: string }[]
    }
    return new Map(stats.sessions.map(({ node_id: id, address }) => [id, address]))
  }

  takeDeaths(): string[] {
    return this.#deaths.splice(0)
  }
}
