import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { DataProblem, Deployment } from '../contract/deployment.ts'
import type { DataAffinity } from './data-affinity.ts'
import { bestHome, hasRoom } from './groups.ts'
import type { NodeCapacity } from './node-capacity.ts'
import { isGone } from './plan-node.ts'

/** Advice gives a backup's age by default. Rollouts and steps ask for its time, because they take a new text for progress. */
export type BackupDating = 'age' | 'time'

/** Knows the standbys and backups, which the planner does not. It returns undefined if a service has neither. */
export interface LostDataAdvice {
  /** Says in whole sentences how to continue from the best source, if the data in use is lost. */
  bestSourceText(service: string, dating?: BackupDating): string | undefined
  /** Returns the remedy of a `DataProblem`, if the service's data is lost or offline. */
  remedy(service: string, dating?: BackupDating): string | undefined
}

/** Replaces the planner's advice to start without the data, if it can be recovered. */
export function withBestRemedy<Placement extends { problems: readonly string[]; dataProblem?: DataProblem }>(
  service: string,
  placement: Placement,
  advice: LostDataAdvice | undefined,
  dating?: BackupDating,
): Placement {
  if (!placement.dataProblem) return placement
  const remedy = advice?.remedy(service, dating)
  if (remedy === undefined) return placement

  const dataProblem = { ...placement.dataProblem, remedy }
  return { ...placement, dataProblem, problems: [dataProblemText(dataProblem), ...placement.problems.slice(1)] }
}

export function dataProblemText({ text, remedy }: DataProblem): string {
  return `${text}: ${remedy}.`
}

/**
 * Whether a service is pinned to the node that holds its data. This does not apply to jobs, which start fresh on each run, or to services that
 * run on every node, unless they mount a volume.
 */
export function isPinnedToData({ count, job, volumes }: Deployment): boolean {
  return volumes !== undefined || (count !== 'every' && job === undefined)
}

/** Whether a container of a project may keep files in a folder of its node. No move copies those. */
export function usesNodeFolders({ network, granted }: Deployment): boolean {
  return network !== undefined && granted.read.length + granted.write.length > 0
}

export function copyBackText(service: string, nodeId: NodeId, directory = service): string {
  return `copy the data to services/${directory}/data in the state directory of ${nodeId} and run p2p start ${service}`
}

/** Explains why a service does not start on a reinstalled node, and how to fix it. */
export function lostData(service: string, nodeId: NodeId, directory = service): DataProblem {
  return {
    nodeId,
    text: `${service} cannot start: its data is missing on ${nodeId}, which was reinstalled or has an unmounted disk`,
    remedy: `${copyBackText(service, nodeId, directory)}, or start without the data: p2p move ${service} ${nodeId} --without-data`,
  }
}

/**
 * Explains how a service's data pins it to an unsuitable node or prevents it from starting.
 * @param dataNodes nodes that have both instances and data of the service
 * @param members the service's group, if it has one
 * @returns undefined if all of those nodes are suitable
 */
export function dataProblemOf(
  deployment: Deployment,
  dataNodes: ReadonlyMap<NodeCapacity, 'there' | 'lost'>,
  capacities: ReadonlyMap<NodeId, NodeCapacity>,
  affinity: DataAffinity,
  members?: readonly Deployment[],
): DataProblem | undefined {
  const { service, placement } = deployment
  const lost = [...dataNodes].find(([capacity, data]) => data === 'lost' && isOnline(capacity.node))
  if (lost) return lostData(service, lost[0].node.nodeId, Object.values(deployment.volumes ?? {})[0]?.directory)
  const missingLabels = (capacity: NodeCapacity): string => capacity.missingLabels(placement.labels).join(', ')
  const isEligible = (capacity: NodeCapacity): boolean => !capacity.node.isDraining && missingLabels(capacity) === ''
  const wrong = [...dataNodes.keys()].find((capacity) => isGone(capacity.node) || !isEligible(capacity))
  if (!wrong) return undefined
  const { nodeId, isDraining } = wrong.node
  const others = [...capacities.values()].filter((capacity) => !dataNodes.has(capacity))
  const rank = affinity.rankFor(members ?? [deployment])
  const other = members
    ? bestHome(
        members,
        others.filter((capacity) => hasRoom(members.map(withoutPorts), capacity)),
        rank,
      )
    : others
        .filter(
          (capacity) =>
            capacity.node.status === 'alive' && isEligible(capacity) && hasCapacityFor(deployment, capacity),
        )
        .sort((a, b) => rank(a.node) - rank(b.node) || a.load - b.load)[0]
  const move = `p2p move ${service} ${other?.node.nodeId ?? 'NODE'}`
  if (!isOnline(wrong.node)) {
    const text = `${service} is waiting for ${nodeId}, which has its data and is offline`
    const drained = others.find((each) => each.node.isDraining && isOnline(each.node) && missingLabels(each) === '')
    const first = drained ? `run p2p undrain ${drained.node.nodeId}` : 'add a node that can run it'
    return {
      nodeId,
      text,
      remedy: `start ${nodeId} again, or ${other ? '' : `${first} and `}start elsewhere without the data: ${move} --without-data`,
    }
  }
  const why = isDraining ? 'is being drained' : `has no label ${missingLabels(wrong)}`
  const text = `${service} stays on ${nodeId}, which ${why}, because its data is there`
  const hasNodeFolders =
    (members ?? [deployment]).some(({ granted }) => granted.write.length > 0) || members?.some(usesNodeFolders)
  const companions = members?.map((member) => member.service).filter((name) => name !== service) ?? []
  const remedy = `run ${move} to move it with its data${companions.length > 0 ? `, together with ${companions.join(', ')}` : ''}`
  return {
    nodeId,
    text,
    remedy,
    ...(other && !hasNodeFolders && { moveTo: other.node.nodeId }),
  }
}

/** On the same machine, a group's ports are taken by the group itself. */
function withoutPorts(deployment: Deployment): Deployment {
  return { ...deployment, ports: [] }
}

/** Whether the service would fit on the given node after leaving its current node. The two nodes may be on the same machine and share ports. */
function hasCapacityFor(deployment: Deployment, capacity: NodeCapacity): boolean {
  const isOwnPort = capacity.takenPort(deployment)?.service === deployment.service
  return capacity.fits(isOwnPort ? { ...deployment, ports: [] } : deployment)
}
