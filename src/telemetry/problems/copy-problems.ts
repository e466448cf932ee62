import { hasRunningStandby } from '../../databases/contract/database-schemas.ts'
import type { Finding } from '../contract/problem.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'

const BRIEFS = {
  changing: 'tolerates no further failure',
  unprotected: 'tolerates no further failure',
  'no-standby': 'takes no writes, because it has no standby',
  'no-primary': 'has no primary',
}

/** Finds the problems of a database's copies. */
export function copyProblems({ deployment: { service }, replication, rollout }: DeployedService): Finding[] {
  const { problem, copies = [] } = replication ?? {}
  const about = { cause: 'database-copies', service, severity: 'warning' } as const
  const caveats = copies.flatMap(({ state, problem: detail }): Finding | [] => {
    const brief = 'can lose commits in a failover'
    return state === 'serving' && detail
      ? { ...about, id: `copies/${service}/settings`, title: `Database ${service} ${brief}`, brief, detail }
      : []
  })
  // A rollout restarts the copies on purpose.
  if (!problem || problem.cause === 'settings' || (problem.kind === 'changing' && rollout?.state === 'running'))
    return caveats
  const { kind, cause, text, remedy } = problem
  const isPrimaryFull = cause === 'disk' && copies[0]?.isDiskFull === true
  const hasStandby = kind === 'no-standby' && hasRunningStandby(replication)
  const brief = isPrimaryFull
    ? 'has a full disk'
    : hasStandby
      ? 'takes no writes until a standby confirms them'
      : cause === 'room'
        ? 'lacks room for a clone'
        : cause === 'memory'
          ? 'is out of memory'
          : BRIEFS[kind]
  const offline = copies.flatMap(({ state, nodeId }) => (state === 'offline' ? `node/${nodeId}` : []))
  const finding = {
    ...about,
    id: `copies/${service}`,
    title: `Database ${service} ${brief}`,
    brief,
    detail: `${text}.`,
    remedy,
  }
  // An outage is listed by itself, because the remedy of a lost node would hide this one.
  if (kind === 'no-primary' || kind === 'no-standby' || isPrimaryFull)
    return [{ ...finding, severity: 'error', impact: 'service-down' }, ...caveats]
  // A burst of writes is no reason for an alert. If the lag lasts, the kind changes.
  if (kind === 'changing' && cause === 'lag') return [{ ...finding, severity: 'info' }, ...caveats]
  return [{ ...finding, causedBy: offline, isTransient: kind === 'changing' }, ...caveats]
}
