import { missingObjectsText, toleratesFailure } from '../../buckets/contract/bucket-schemas.ts'
import type { Finding } from '../contract/problem.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'

const BRIEFS = {
  down: 'takes no uploads',
  degraded: 'tolerates no further failure',
  changing: 'tolerates no further failure',
  full: 'is nearly full',
}

/** Finds the problems of a bucket's copies, size and objects. */
export function bucketProblems(deployed: DeployedService): Finding[] {
  return [...copyProblems(deployed), ...missingObjects(deployed)]
}

function missingObjects({ deployment: { service }, bucket }: DeployedService): Finding[] {
  if (!bucket?.missing) return []

  const { count } = bucket.missing
  const { text, remedy } = missingObjectsText(service, bucket.missing)
  const brief = `cannot read ${count === 1 ? 'one' : count} of its objects`
  const title = `Bucket ${service} ${brief}`
  return [
    {
      id: `objects/${service}`,
      cause: 'bucket',
      service,
      severity: 'warning',
      title,
      brief,
      detail: `${text}.`,
      remedy,
    },
  ]
}

function copyProblems({ deployment: { service }, bucket, rollout }: DeployedService): Finding[] {
  const { problem, copies = [] } = bucket ?? {}
  // A rollout restarts the copies on purpose.
  if (!problem || (problem.kind === 'changing' && rollout?.state === 'running')) return []

  const { kind, text, remedy } = problem
  // A copy that is catching up already answers correctly, with the help of either other one.
  const brief = kind === 'changing' && toleratesFailure(copies) ? 'is catching up' : BRIEFS[kind]
  const finding: Finding = {
    id: `copies/${service}`,
    cause: 'bucket',
    service,
    severity: 'warning',
    title: `Bucket ${service} ${brief}`,
    brief,
    detail: `${text}.`,
    remedy,
  }
  // An outage is listed by itself, because the remedy of a lost node would hide this one.
  if (kind === 'down') return [{ ...finding, severity: 'error', impact: 'service-down' }]

  const offline = copies.flatMap(({ state, nodeId }) => (state === 'offline' ? `node/${nodeId}` : []))
  return [{ ...finding, causedBy: offline, isTransient: kind === 'changing' }]
}

/** A copy that is offline or being filled also counts as a missing instance, which says less. */
export function repeatsBucketProblem({ id, cause, service }: Finding, deployed: DeployedService | undefined): boolean {
  const { kind } = deployed?.bucket?.problem ?? {}
  return id === `service/${service}` && cause === 'unknown' && (kind === 'degraded' || kind === 'changing')
}
