import { stopOrder } from '../../base/async/stop-order.ts'
import type { Deployment } from '../contract/deployment.ts'
import { usedServices } from './uses.ts'

/** A deployment with its dependencies. */
export interface Dependent {
  service: string
  dependsOn: readonly { service: string; healthy: boolean }[]
}

/** Number of instances of a service across all nodes, whether or not it was installed with `p2p deploy`. */
export interface Presence {
  running: number
  healthy: number
  /** State of a job's last run. A dependency on a job is met only when the job has succeeded. */
  job?: JobProgress
}

/** `due` means that the job has not run yet. */
export type JobProgress = 'due' | 'running' | 'succeeded' | 'failed'

/** Returns the services that a deployment starts after and stops before. */
export function neededBy(deployment: Pick<Deployment, 'dependsOn' | 'uses'>): string[] {
  return [...deployment.dependsOn.map(({ service }) => service), ...usedServices(deployment)]
}

/** Returns the {@link stopOrder} of deployments: each service, clients first, with the clients that must have exited before it stops. */
export function stopOrderOf(
  deployments: readonly Pick<Deployment, 'service' | 'dependsOn' | 'uses'>[],
): Map<string, string[]> {
  return stopOrder(new Map(deployments.map((deployment) => [deployment.service, neededBy(deployment)])))
}

/**
 * Sorts services so that each comes after its dependencies, breaking ties by name. Dependencies that are not in the list are ignored.
 * @returns the order, or a cycle that starts and ends with the same service
 */
export function startOrder(services: readonly Dependent[]): { order: string[] } | { cycle: string[] } {
  const byName = new Map(services.map((dependent) => [dependent.service, dependent]))
  const order: string[] = []
  const done = new Set<string>()
  const names = [...byName.keys()].sort()
  for (const name of names) {
    // Iterative depth-first search, because a chain may be as long as the list of services.
    const path: string[] = [name]
    while (path.length > 0) {
      const current = path.at(-1) as string
      const next = byName
        .get(current)
        ?.dependsOn.map(({ service }) => service)
        .filter((service) => byName.has(service) && !done.has(service))
        .sort()[0]
      if (next === undefined) {
        path.pop()
        if (done.has(current)) continue
        done.add(current)
        order.push(current)
        continue
      }
      const start = path.indexOf(next)
      if (start >= 0) return { cycle: [...path.slice(start), next] }
      path.push(next)
    }
  }
  return { order }
}

const JOB_TEXTS = {
  due: 'which has not run yet',
  running: 'which is running',
  failed: 'which failed: see "p2p jobs"',
} as const

/** Returns a human-readable reason why a service cannot start yet, or undefined if it can. */
export function unmetDependency({ dependsOn }: Dependent, current: ReadonlyMap<string, Presence>): string | undefined {
  for (const { service, healthy } of dependsOn) {
    const presence = current.get(service)
    if (presence?.job === 'succeeded') continue
    if (presence?.job) return `waiting for job ${service}, ${JOB_TEXTS[presence.job]}`
    if (!presence || presence.running === 0) return `waiting for ${service}, which is not running`
    if (healthy && presence.healthy === 0) return `waiting for ${service}, which is running but not healthy`
  }
  return undefined
}
