import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment } from '../contract/deployment.ts'
import { directoriesOf } from '../contract/volumes.ts'
import type { PlanNode } from './plan-node.ts'

/** Rates a node as the place for some data. Lower is better, and the rating counts before the node's load. */
export type DataRank = (node: PlanNode) => number

/** Whether a service is known to store data, even before it has written any. */
export function storesData({ database, volumes, usesDataDirectory, job }: Deployment): boolean {
  return volumes !== undefined || (!job && (database !== undefined || usesDataDirectory === true))
}

/** Lists the data directories of the services whose backups the node stores. */
export function backupsOn({ backupsOf }: PlanNode, services: readonly Deployment[]): string[] {
  return backupsOf?.filter((name) => services.some((each) => directoriesOf(each).includes(name))) ?? []
}

/** Keeps data away from its backups, and beside the rest of its project's data, so that the project depends on as few machines as possible. */
export class DataAffinity {
  readonly #projects = new Map<string, Map<string, { deployment: Deployment; nodeId: NodeId }>>()

  /** Records where a service has its data. A service on several nodes depends on none of them. */
  note(deployment: Deployment, [nodeId, other]: Iterable<NodeId>): void {
    const { project, service, count } = deployment
    if (project === undefined || nodeId === undefined || other !== undefined || count === 'every') return
    this.#projects.set(project, (this.#projects.get(project) ?? new Map()).set(service, { deployment, nodeId }))
  }

  /** @param members a service, or the members of a group */
  rankFor(members: readonly Deployment[]): DataRank {
    const others = [...(this.#projects.get(members[0]?.project ?? '')?.values() ?? [])].filter(({ deployment }) =>
      members.every(({ service }) => service !== deployment.service),
    )
    const followers = others.map(({ deployment }) => deployment)
    return (node) => {
      if (backupsOn(node, members).length > 0) return 3
      if (others.some(({ nodeId }) => nodeId === node.nodeId)) return 0
      // In a drain, the rest of the project's data follows the first move.
      return backupsOn(node, followers).length > 0 ? 2 : 1
    }
  }
}
