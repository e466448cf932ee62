import { canHoldTasks } from '../../base/services/databases.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { plural } from '../../base/text/plural.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { HeldTasks } from '../../tasks/contract/task-holdings.ts'
import type { NodeLoss } from '../contract/node-check.ts'

export interface TaskRiskFacts {
  deployments: ReadonlyMap<string, Deployment>
  /** The tasks that only one machine has, apart from those of previews. */
  tasks?: readonly HeldTasks[]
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

export function taskFix(project: string | undefined, { deployments }: TaskRiskFacts): string {
  if (project === undefined) return 'To keep tasks in a database, put their services in a p2p.yaml with "tasks: db"'

  const server = deployments.values().find((each) => each.project === project && canHoldTasks(each.database))
  const key = server?.service.startsWith(`${project}-`) ? server.service.slice(project.length + 1) : 'db'
  return `To keep the tasks of ${project} in ${server?.service ?? 'PostgreSQL'}, add ${server ? '' : 'such a database and '}"tasks: ${key}" to p2p.yaml`
}
