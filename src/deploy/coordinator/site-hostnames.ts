import type { HostRoute } from '../contract/host-steps.ts'
import type { Assignment, NodePlan } from '../model.ts'
import { hasEnded, stepsOf, type StoredOperation } from './operations/operation.ts'
import type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'

/** A failing health check tries each of them. */
const HOSTNAMES_MAX = 8

/**
 * Returns a function that computes `NodePlan.sites` for a node's assignments.
 * @param running operations, whose hosts count too, because they are routed only once the service is healthy
 */
export function siteHostnames(
  routed: readonly HostRoute[],
  running: readonly StoredOperation[],
  artifacts: Pick<OrchestratorArtifacts, 'get'>,
): (assignments: readonly Assignment[]) => NonNullable<NodePlan['sites']> {
  const pending = running.flatMap((operation) => stepsOf(operation, 'route')).filter((step) => !hasEnded(step))
  const routes = Map.groupBy([...routed, ...pending.map(({ route }) => route)], ({ service }) => service)
  return (assignments) =>
    assignments.flatMap(({ service, deployment }) => {
      const own = routes.get(service)
      if (!own || artifacts.get(deployment.artifact)?.manifest.health?.kind !== 'http') return []
      const hostnames = [...new Set(own.map(({ host }) => host.replace(/\/.*/s, '')))]
        .sort((a, b) => Number(a.startsWith('*')) - Number(b.startsWith('*')) || (a < b ? -1 : 1))
        .slice(0, HOSTNAMES_MAX)
      return { service, hostnames }
    })
}
