import type { ProductionCalls } from '../../deploy/contract/project-access.ts'
import type { Finding } from '../contract/problem.ts'

export function productionCallProblem({ service, project, production, methods }: ProductionCalls): Finding {
  const [first = ''] = methods
  return {
    id: `calls-production/${service}`,
    cause: 'calls-production',
    severity: 'warning',
    title: `${service} calls production: ${first}`,
    brief: `calls production: ${first}`,
    detail: `${project} is an environment of ${production}, but its calls there are not refused, so they can read or change real data.`,
    evidence: methods.map((method) => `It has called ${method}`),
    remedy: `Call siblings by their keys in p2p.yaml, and deploy ${project} again. If the calls are intended, confirm that: p2p projects allow ${project} ${production}`,
    service,
  }
}

/** It is informational, so that an upgrade leaves the cluster healthy. */
export function inheritedAccessProblem(project: string): Finding {
  return {
    id: `inherited-access/${project}`,
    cause: 'inherited-access',
    severity: 'info',
    title: `The code of ${project} can reach every project, although some who deploy it cannot`,
    detail: 'It has kept the calls, events and logs that it had before release 3.20.',
    remedy: `To see its calls, and to narrow or confirm that, run: p2p projects allow ${project}`,
  }
}

export function removedTaskDatabaseProblem({ project, service }: { project: string; service: string }): Finding {
  return {
    id: `tasks/${service}/removed`,
    cause: 'tasks-unavailable',
    severity: 'warning',
    title: `${project} keeps its tasks in ${service}, which has been removed`,
    detail: "The tasks in it do not run, and new ones are only on one node's disk.",
    remedy: `To bring it back with its tasks, run this in the folder of ${project}: p2p deploy`,
  }
}
