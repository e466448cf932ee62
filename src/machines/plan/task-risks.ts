import type { NodeId } from '../../base/cluster/identity.ts'
import { plural } from '../../base/text/plural.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { HeldTasks } from '../../tasks/contract/task-holdings.ts'
import type { NodeLoss } from '../contract/node-check.ts'

export interface TaskRiskFacts {
  deployments: ReadonlyMap<string, Deployment>
  /** The tasks that only one machine has, apart from those of previews. */
  tasks?: readonly HeldTasks[]
  /** Returns the database that gets a project's new tasks. */
  taskDatabaseOf?: (project: string | undefined) => string | undefined
  /** Says why the cluster has no database of its own for tasks, as a clause. */
  sharedObstacle?: () => string | undefined
}

/** Returns the tasks that would be lost with a node, and how to keep them. */
export function taskRisks(nodeId: NodeId, facts: TaskRiskFacts): { risks: NodeLoss['data_at_risk']; fixes: string[] } {
  const held = facts.tasks?.filter((each) => each.nodeId === nodeId) ?? []
  const risks = held.map(({ project, count }) => ({
    name: project === undefined ? 'tasks' : `${project}/tasks`,
    text: `${plural(count, 'task')} of ${project ?? 'services outside projects'}`,
  }))
  return { risks, fixes: held.map(({ project }) => taskFix(project, facts)) }
}

/** Says how a project's tasks get off the nodes' disks. */
export function taskFix(project: string | undefined, { taskDatabaseOf, sharedObstacle }: TaskRiskFacts): string {
  const database = taskDatabaseOf?.(project)
  if (database !== undefined) return `The tasks move to ${database} once their node reaches it. See: p2p tasks`

  const own =
    project === undefined
      ? 'To keep tasks in a database, put their services in a p2p.yaml with a PostgreSQL'
      : `To keep the tasks of ${project} in a database, add a PostgreSQL to its p2p.yaml`
  const obstacle = sharedObstacle?.()
  return obstacle === undefined ? own : `${own}. The cluster has no database for them, because ${obstacle}`
}
