import type { ApiAlert, ApiAlerts, ApiNodeStatus } from '../../../src/api/types.ts'

export type ProblemGroup = NonNullable<ApiNodeStatus['problems']>[number]

/** One of the coordinator's problems, which arrive grouped and ranked, together with its alert. */
export interface Problem extends ProblemGroup {
  tone: 'bad' | 'warn'
  /** Name of the subject, or else the title of the problem. */
  name: string
  /** Set if the subject is a node. */
  node: string | undefined
  /** Set if the problem is with this project's repository or its last push. */
  project: string | undefined
  /** The alert to acknowledge or silence. Absent until the problem has lasted long enough for an alert to fire. */
  alert: ApiAlert | undefined
}

export function withAlerts(groups: readonly ProblemGroup[], alerts: ApiAlerts | undefined): Problem[] {
  return groups.map((group) => {
    const { id, ids, cause, subject, severity, title } = group
    const firing = alerts?.alerts.filter((alert) => alert.state === 'firing' && ids.includes(alert.id)) ?? []
    return {
      ...group,
      tone: severity === 'error' ? 'bad' : 'warn',
      name: subject.kind === 'cluster' ? title : subject.name,
      node: subject.kind === 'node' ? subject.name : undefined,
      project: cause === 'repository' ? id.split('/')[1] : undefined,
      // Acknowledging or silencing any one alert covers the whole problem.
      alert: firing.find(isHandled) ?? firing.find((alert) => alert.id === id) ?? firing[0],
    }
  })
}

function isHandled(alert: ApiAlert | undefined): boolean {
  return alert?.acknowledged !== undefined || alert?.silenced_until !== undefined
}

/** Whether the problem needs no further attention, because it was acknowledged or silenced. */
export function isQuiet({ alert }: Problem): boolean {
  return isHandled(alert)
}

/** Returns the problem of a service, or of a node that it depends on. */
export function problemOfService(problems: readonly Problem[], service: string): Problem | undefined {
  return problems.find(({ services }) => services.includes(service))
}

/** Returns the nodes that have a problem of their own that needs attention. */
export function nodesWithProblems(problems: readonly Problem[]): string[] {
  return [...new Set(problems.flatMap((problem) => (isQuiet(problem) ? [] : (problem.node ?? []))))]
}

/** Returns the node's own problem. A service that fails on a node is not a problem of that node. */
export function problemOfNode(problems: readonly Problem[], node: string): Problem | undefined {
  return problems.find((problem) => problem.node === node)
}
