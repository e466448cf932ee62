import { VERSION } from '../../../base/version.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import type { Cluster, SetupClusterState } from './cluster.ts'
import { refuse, type SetupNeeds } from './connections.ts'
import { type DataRepair, planDataRepair, repairData } from './lost-data.ts'
import type { Machine, Succession } from './machine.ts'
import { configuredLabels, pairUp, type Repair, stillRunning } from './repair.ts'
import type { SetupRequest } from './request.ts'

/**
 * Plans `--replace`. A new node keeps the lost one's name, so placements, gateway settings and backup destinations stay valid.
 * @throws {CliError} P2P_CLI_USAGE
 */
export async function planReplacement(
  needs: SetupNeeds,
  machines: readonly Machine[],
  { cluster, view }: { cluster: Pick<Cluster, 'call' | 'caCertificate'>; view: SetupClusterState },
  { replace: names = [], withoutData = false, profile }: SetupRequest,
): Promise<Repair> {
  if (view.version !== VERSION)
    refuse([
      `--replace needs this p2p and the cluster on one release, but they have ${VERSION} and ${plain(view.version)}. Run "p2p upgrade" first, or use the p2p of the cluster's release`,
    ])
  const { nodes } = await cluster.call('GET /cluster/nodes')
  const { issued } = await cluster.call('GET /api/ca')
  const { former = [] } = await cluster.call('GET /api/gateways')
  const lost = names.map((nodeId) => {
    const node = nodes.find(({ node_id: id }) => id === nodeId)
    return { nodeId, node, endpoints: node?.addresses.map((host) => ({ host, port: node.port })) ?? [] }
  })
  const pairs = pairUp(lost, machines)
  const unpaired = names.filter((name) => !pairs.has(name))
  const spare = machines.filter((one) => !one.hasVault && !pairs.values().some((taken) => taken === one))
  if (spare.length === unpaired.length) unpaired.forEach((name, index) => pairs.set(name, spare[index] as Machine))
  // The others have joined in an earlier run.
  const toRemove = lost.filter(({ nodeId }) => !pairs.get(nodeId)?.hasVault)

  const problemOf = async ({ nodeId, node, endpoints }: (typeof lost)[number]): Promise<string | undefined> => {
    if (!node && !issued.some(({ node_id: id }) => id === nodeId))
      return `${nodeId} is not a node of this cluster. Its nodes are ${plain(nodes.map(({ node_id: id }) => id).join(', '))}`
    if (node?.status === 'alive' || node?.status === 'suspected')
      return `${nodeId} is still running, and only a lost machine can be replaced. To retire it, run "p2p drain ${nodeId}" and switch it off first. If it has just failed, try again in a minute`
    const own = machines.find(({ hasVault, settings }) => hasVault && settings?.['node_id'] === nodeId)
    if (own)
      return `${own.destination} still has the node ${nodeId} and its data. To start it, run setup without --replace`
    const running = (await stillRunning(endpoints, cluster.caCertificate)).find((one) => one.nodeId === nodeId)
    if (running)
      return `${nodeId} is still running at ${plain(running.host)}, but is cut off from the cluster. Repair its network, or switch it off`
    if (pairs.has(nodeId)) return undefined
    return spare.length < unpaired.length
      ? `No empty machine is left to replace ${nodeId}. Name a new or reinstalled machine too`
      : `${spare.map(({ destination }) => destination).join(' or ')} could replace ${nodeId}. Name only one of them, and add the others afterwards`
  }
  refuse(await Promise.all(toRemove.map(problemOf)))

  const successors = new Map<Machine, Succession>()
  for (const { nodeId, node } of lost) {
    const machine = pairs.get(nodeId) as Machine
    const seat = view.coordinators.find(({ node_id: id }) => id === nodeId)
    const succession: Succession = {
      nodeId,
      labels: configuredLabels(node?.metadata.labels ?? {}),
      isGateway: view.gateways.includes(nodeId) || former.some(({ node_id: id }) => id === nodeId),
      ...(seat && { seat: { isVoter: node?.role === 'worker', of: view.coordinators.length } }),
    }
    successors.set(machine, machine.succession?.nodeId === nodeId ? machine.succession : succession)
  }

  const data = await planDataRepair(needs, cluster, pairs)
  refuse(
    data.directories.map(({ name, node_id: nodeId, has_data: hasData, source, text }) => {
      if (source === 'undecided') return plain(text)
      return source === 'none' && hasData && !withoutData
        ? `${nodeId} has the only copy of ${plain(name)}, which has no usable backup on another machine. Bring ${nodeId} back if you can. To give that data up and start empty, add --without-data`
        : undefined
    }),
  )
  return {
    successors,
    lines: [
      ...lost.map(({ nodeId, node }) => {
        if (pairs.get(nodeId)?.succession) return `The replacement of ${nodeId} is resumed.`
        return node
          ? `The old ${nodeId} is revoked, and the tasks on its disk never run. Make sure that it stays off, or its services would run twice.`
          : `The old ${nodeId} has been removed already, so its labels are not known.`
      }),
      ...data.directories.map(({ text }) => `${text}.`),
      ...lostBackupLines(data),
    ],
    async beforeJoining(running) {
      for (const { nodeId: id } of toRemove) {
        needs.cli.stderr.write(`Removing the old ${id}\n`)
        await running.removeNode(id)
      }
    },
    async finish({ url }) {
      const tasks = await repairData(needs.cli, await connect(needs.cli, { profile, url }), data)
      const moved = lost.flatMap(({ nodeId, node }) => {
        const machine = pairs.get(nodeId) as Machine
        return node && successors.get(machine)?.isGateway && !machine.addresses.includes(node.address)
          ? `Remove the old address of ${nodeId} (${node.addresses.join(', ')}) from DNS and from your firewalls.`
          : []
      })
      return [...tasks, ...moved]
    },
  }
}

function lostBackupLines({ lost_backups: names, request }: DataRepair): string[] {
  if (names.length === 0) return []

  const loss = `The backups of ${plain(names.join(', '))} on ${request.nodes.join(', ')} are lost, so the times that only they covered cannot be restored`
  return [`${loss}. To keep backups outside the cluster: p2p backups set NAME --to DESTINATION`]
}
