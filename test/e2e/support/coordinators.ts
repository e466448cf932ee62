import { join } from 'node:path'
import type { ApiCoordinators } from '../../../src/api/types.ts'
import { SHARED_TASK_DATABASE } from '../../../src/base/services/databases.ts'
import { startCluster } from './cluster.ts'
import type { TestMachine } from './namespaces.ts'
import { getJson, type NodeApi, signIn } from './node-api.ts'
import {
  type Cleanup,
  eventually,
  freePort,
  makeHome,
  type NodeProcess,
  p2p,
  p2pRunner,
  type StartOptions,
} from './node-process.ts'

/**
 * Starts `c1` and the workers, each with a free peer port, and signs in.
 * @param shared configuration keys for every node
 * @param machines a machine for each node, and one named `cli` for the commands
 */
export async function startForEtcd(
  t: Cleanup,
  workers: Record<string, Record<string, unknown>>,
  start: StartOptions = {},
  shared: Record<string, unknown> = {},
  machines?: Record<string, TestMachine>,
) {
  const home = makeHome(t)
  const peerPort = async () => (shared.etcd_endpoints ? {} : { etcd_peer_port: await freePort() })
  for (const config of Object.values(workers)) Object.assign(config, await peerPort())
  const config = { rate_limit_enabled: false, ...(await peerPort()), ...shared }
  const cluster = await startCluster(t, home, { coordinatorId: 'c1', workers, config, start, machines })
  const cwd = home.directory
  const cli = { cwd, prefix: machines?.cli?.prefix ?? [] }
  const run = p2pRunner(cli)
  const urlOf = (nodeId: string, host = '127.0.0.1'): string => `https://${host}:${cluster.ports[nodeId]}`
  const logIn = (nodeId: string, file: string, host = machines?.[nodeId]?.address) =>
    run('login', ...(host ? [urlOf(nodeId, host)] : []), '--credential-file', file)
  const apiUrlOf = (nodeId: string): string => urlOf(nodeId, machines?.[nodeId]?.controlAddress)
  await logIn('c1', cluster.operatorFile)
  let login = await signIn(apiUrlOf('c1'), cluster.operatorFile)
  const apiOf = (nodeId: string): NodeApi => ({ ...login, url: apiUrlOf(nodeId) })
  const node = (nodeId: string): NodeProcess => cluster.nodes[nodeId] as NodeProcess
  const viewAt = (nodeId: string) => getJson<ApiCoordinators>(apiOf(nodeId), '/api/coordinators').catch(() => undefined)
  const roles = async (at: string): Promise<string> => {
    type Nodes = { nodes: { node_id: string; role: string; status: string }[] }
    const { nodes } = await getJson<Nodes>(apiOf(at), '/cluster/nodes')
    return nodes.flatMap(({ node_id: id, role, status }) => (status === 'alive' ? `${id}:${role}` : [])).join(' ')
  }
  await eventually(
    () => roles('c1'),
    (text) => text.split(' ').length > Object.keys(workers).length,
  )
  return {
    ...cluster,
    cwd,
    cli,
    run,
    apiOf,
    node,
    roles,
    /** Signs in again, with the operator credential of this coordinator. @param host its address, if that has changed */
    async signInAt(nodeId: string, host?: string): Promise<void> {
      const file = join(cwd, 'data', nodeId, 'operator.json')
      await logIn(nodeId, file, host)
      const { leader } = JSON.parse(await run('coordinators', '-o', 'json')) as ApiCoordinators
      login = await signIn(apiUrlOf(leader as string), file)
    },
    /** Resolves once the node's view of the coordinators satisfies the condition. */
    until: async (nodeId: string, isMet: (view: ApiCoordinators) => boolean): Promise<ApiCoordinators> =>
      (await eventually(
        () => viewAt(nodeId),
        (view) => view !== undefined && isMet(view),
      )) as ApiCoordinators,
    async setSecret(name: string): Promise<void> {
      await eventually(
        () => p2p(['secrets', 'set', name], { ...cli, input: 'x' }),
        ({ code }) => code === 0,
      )
    },
    /** Leaves out the secrets of the task database, which three coordinators create if their machines have PostgreSQL. */
    secrets: async (): Promise<string[]> =>
      (JSON.parse(await run('secrets', 'list', '-o', 'json')) as { name: string }[])
        .map(({ name }) => name)
        .filter((name) => !name.startsWith(`${SHARED_TASK_DATABASE}.`)),
    async kill(nodeId: string): Promise<void> {
      node(nodeId).kill('SIGKILL')
      await node(nodeId).exited
    },
    async restart(nodeId: string, options = start): Promise<void> {
      await cluster.launch(nodeId, options).ready()
    },
  }
}
