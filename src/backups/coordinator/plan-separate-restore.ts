/* Decides which node gets which backup, if a service has separate files on several nodes. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import type { RestoreRequest } from '../contract/restores.ts'
import type { ServiceBackup } from '../contract/service-backups.ts'
import { nodesWithDirectory, refusal } from './data-directories.ts'

interface SeparateRestore {
  request: Pick<RestoreRequest, 'id' | 'node'>
  /** The source's backups, newest first. */
  backups: readonly ServiceBackup[]
  /** The backup that the request leads to. No node gets a later one, except from the same restore point. */
  chosen: ServiceBackup
  target: DataDirectory
  isOnline(nodeId: NodeId): boolean
}

export interface NodeRestore {
  backup: ServiceBackup
  nodeId: NodeId
  /** The offline node whose instances move to `nodeId`. */
  from?: NodeId | undefined
}

/**
 * Gives each node its own files back. A request that names a node restores only that one.
 * @returns the restores, with the newest backup last, and the nodes whose files stay as they are
 * @throws {DeployError} P2P_DEPLOY_REFUSED
 */
export function planSeparateRestore(restore: SeparateRestore): { restores: NodeRestore[]; untouched: NodeId[] } {
  const nodes = nodesWithDirectory(restore.target)
  const one = restoreOfNamedNode(restore, nodes)
  const restores = one ? [one] : restoresInPlace(restore, nodes)
  const untouched = nodes.filter((each) => restores.every(({ nodeId, from }) => each !== nodeId && each !== from))
  return { restores: restores.sort((a, b) => a.backup.time.localeCompare(b.backup.time)), untouched }
}

/** Returns undefined also if the node is meant for other data of a project, because no instance has to move there. */
function restoreOfNamedNode(restore: SeparateRestore, nodes: readonly NodeId[]): NodeRestore | undefined {
  const { request, chosen, target } = restore
  const { node: nodeId } = request
  if (nodeId === undefined) return undefined

  const isNamed = request.id === chosen.id
  const offline = nodes.filter((each) => !restore.isOnline(each))
  const left = offline.find((each) => isNamed && each === chosen.node_id) ?? offline[0]
  const from = nodes.includes(nodeId) ? undefined : (left ?? (nodes.length === 1 ? nodes[0] : undefined))
  if (from === undefined && !nodes.includes(nodeId)) {
    if (isNamed) throw refusal(target.name, `${target.name} does not run on ${nodeId}, but on ${nodeList(nodes)}`)
    return undefined
  }

  const backup = isNamed ? chosen : backupsByNode(restore, nodes).get(from ?? nodeId)
  if (!backup) throw unknownOwner(target, [from ?? nodeId])
  return { backup, nodeId, from }
}

function restoresInPlace(restore: SeparateRestore, nodes: readonly NodeId[]): NodeRestore[] {
  const { request, target } = restore
  const { name, plan } = target
  const offline = nodes.find((nodeId) => !restore.isOnline(nodeId))
  if (offline !== undefined)
    throw refusal(
      name,
      `${offline}, which has separate files of ${name}, is offline. To restore them on a node that does not run ${name} yet, or to restore only one online node, add --node NODE`,
    )

  // If some nodes have lost their files, the others have no reason to go back.
  const lost = plan.data?.flatMap(({ nodeId, isLost }) => (isLost ? nodeId : [])) ?? []
  const wanted = request.id === undefined && lost.length > 0 ? lost : nodes
  const backups = backupsByNode(restore, nodes)
  const restores = wanted.flatMap((nodeId) => {
    const backup = backups.get(nodeId)
    return backup ? { backup, nodeId } : []
  })
  if (restores.length === 0) throw unknownOwner(target, wanted)
  return restores
}

/** Finds each node's backup. If exactly one node has none and one backup has no node, the files have moved there. */
function backupsByNode(
  { request, backups, chosen }: SeparateRestore,
  nodes: readonly NodeId[],
): Map<NodeId, ServiceBackup> {
  const isTogether = (backup: ServiceBackup): boolean =>
    backup.id === chosen.id || (chosen.restore_point !== undefined && backup.restore_point === chosen.restore_point)
  const candidates = backups.filter(
    (backup) => isTogether(backup) || (request.id === undefined && backup.time <= chosen.time),
  )

  const found = new Map<NodeId, ServiceBackup>()
  for (const nodeId of nodes) {
    const backup = candidates.find((each) => each.node_id === nodeId)
    if (backup) found.set(nodeId, backup)
  }

  const [node, otherNode] = nodes.filter((nodeId) => !found.has(nodeId))
  const [orphan, otherOrphan] = backups.filter((each) => isTogether(each) && !nodes.includes(each.node_id ?? ''))
  if (node !== undefined && orphan && otherNode === undefined && !otherOrphan) found.set(node, orphan)
  return found
}

function unknownOwner({ name }: DataDirectory, nodes: readonly NodeId[]): Error {
  return refusal(
    name,
    `No backup is known to hold the files of ${name} on ${nodeList(nodes)}. Choose one by its ID, and add --node NODE. List them with: p2p backups ${name}`,
  )
}
