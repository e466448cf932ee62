import type { InstanceFacts, ServiceState } from '../../runtime/index.ts'
import type { Assignment } from '../../deploy/model.ts'

/** Time for services to recover after an upgrade, unless a deployment has a longer deadline. All of them start at once, and some wait for others. */
const RECOVERY_MS_MIN = 5 * 60_000
/** A service may crash for this long, for example until its database on another node is reachable. */
const CRASH_GRACE_MS = 30_000
const CRASH_LOOP_RESTARTS = 3
/** A restarted instance counts as healthy only after this long, because one in a crash loop also runs briefly. */
const STABLE_MS = 10_000

export interface NodeServices {
  states: readonly ServiceState[]
  assignments: readonly Assignment[]
}

/** The number of healthy instances by service. */
export type HealthyCounts = Readonly<Record<string, number>>

export type ServiceRecovery = { kind: 'recovered' } | { kind: 'waiting' | 'failed'; reason: string }

/** Records how healthy a node's services are before it restarts. */
export function healthyCounts({ states }: NodeServices, wallMs: number): HealthyCounts {
  const isStable = ({ restarts, startedAtMs = wallMs }: InstanceFacts): boolean =>
    restarts === 0 || wallMs - startedAtMs >= STABLE_MS
  return Object.fromEntries(
    states.map(({ name, instances }) => [name, instances.filter(isHealthy).filter(isStable).length]),
  )
}

/**
 * Compares a node's services with their health before an upgrade.
 * @param before undefined if it was not recorded. Every service must then be healthy
 * @param elapsedMs time since the new release became ready
 */
export function recoveryOf(now: NodeServices, before: HealthyCounts | undefined, elapsedMs: number): ServiceRecovery {
  const lagging = [...desiredCounts(now)].flatMap(([service, desired]) => {
    const instances = now.states.find(({ name }) => name === service)?.instances ?? []
    const needed = before ? Math.min(desired, Object.hasOwn(before, service) ? (before[service] ?? 0) : 0) : desired
    const healthy = instances.filter(isHealthy).length
    return healthy < needed
      ? { service, instances, text: `${service} has ${healthy} of ${needed} instances healthy` }
      : []
  })
  const crashing = lagging.find(({ instances }) => instances.some(isCrashing))
  const worst = crashing ?? lagging[0]
  if (!worst) return { kind: 'recovered' }
  const isAnyStarting = lagging.some(({ instances }) => instances.some(isFirstStart))
  const limitMs = Math.max(RECOVERY_MS_MIN, ...now.assignments.map(({ deployment }) => deployment.deadlineMs))
  if (elapsedMs < (crashing && !isAnyStarting ? CRASH_GRACE_MS : limitMs))
    return { kind: 'waiting', reason: worst.text }
  const cause = worst.instances.find(({ reason }) => reason !== undefined)?.reason
  const fix = `Fix or stop ${worst.service}, then upgrade again`
  return { kind: 'failed', reason: `${worst.text}${cause === undefined ? '' : ` (${cause.slice(0, 250)})`}. ${fix}` }
}

/** Counts what should run now, because the plan may have changed while the node restarted. */
function desiredCounts({ states, assignments }: NodeServices): Map<string, number> {
  const counts = new Map(states.filter(({ origin }) => origin === 'folder').map(({ name, wanted }) => [name, wanted]))
  for (const { service, instances, deployment, move } of assignments)
    if (!deployment.job && !deployment.isStopped && move?.state !== 'copying') counts.set(service, instances)
  for (const { name, isStopped } of states) if (isStopped) counts.delete(name)
  return counts
}

function isHealthy({ state, health, isComplete }: InstanceFacts): boolean {
  return isComplete ?? (state === 'running' && health === 'healthy')
}

function isCrashing({ state, restarts }: InstanceFacts): boolean {
  return state === 'failed' || (state === 'backoff' && restarts >= CRASH_LOOP_RESTARTS)
}

function isFirstStart({ state, restarts }: InstanceFacts): boolean {
  return state === 'starting' && restarts === 0
}
