import type { TestMachine } from './namespaces.ts'
import { type Cleanup, freePort, type Home, type NodeProcess, type StartOptions, startNode } from './node-process.ts'

type Config = Record<string, unknown>

export interface ClusterOptions {
  /** Node ID of the coordinator. */
  coordinatorId?: string
  /** Additional configuration keys for each worker, by node ID. */
  workers: Record<string, Config>
  /** Additional configuration keys for every node. */
  config?: Config
  start?: StartOptions
  /** A machine for each node, by node ID. By default, all nodes run on loopback. */
  machines?: Record<string, TestMachine> | undefined
}

/** Starts a coordinator and then its workers, and waits until all have joined. The workers join with the shared key file. */
export async function startCluster(t: Cleanup, home: Home, options: ClusterOptions) {
  const { coordinatorId = 'coordinator-1', workers, config, start, machines } = options
  const files: Record<string, string> = {}
  const ports: Record<string, number> = {}
  const nodes: Record<string, NodeProcess> = {}
  const launch = (nodeId: string, how = start): NodeProcess =>
    (nodes[nodeId] = startNode(t, files[nodeId] as string, {
      ...how,
      ...(machines?.[nodeId] && { prefix: machines[nodeId].prefix }),
    }))
  const add = async (nodeId: string, values: Config): Promise<NodeProcess> => {
    ports[nodeId] = await freePort()
    files[nodeId] = home.config(nodeId, {
      port: ports[nodeId],
      ...(!machines && { bind_address: '127.0.0.1' }),
      ...config,
      ...values,
    })
    return launch(nodeId)
  }
  const coordinator = await add(coordinatorId, { coordinator_mode: true })
  const { url, operatorFile } = await coordinator.ready()
  const port = ports[coordinatorId] as number
  const addWorker = (nodeId: string, values: Config): Promise<NodeProcess> =>
    add(nodeId, { coordinator_addresses: [`${machines?.[coordinatorId]?.address ?? '127.0.0.1'}:${port}`], ...values })
  for (const [nodeId, values] of Object.entries(workers)) await addWorker(nodeId, values)
  await Promise.all(Object.values(nodes).map((node) => node.ready()))
  await Promise.all(Object.keys(workers).map((nodeId) => (nodes[nodeId] as NodeProcess).event('joined')))
  return { coordinator, port, url, operatorFile: operatorFile as string, files, ports, nodes, launch, addWorker }
}
