import type { NodeId } from '../../base/cluster/identity.ts'
import { isWorking, type Site, type SiteHost } from '../../base/services/pages.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { ListedHost } from '../contract/host-steps.ts'
import type { Assignment, PlanReport } from '../model.ts'
import type { ServicePlan } from '../plan/index.ts'
import type { DesiredState } from './desired-state.ts'
import { hasEnded, stepsOf, type StoredOperation } from './operations/operation.ts'
import type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'

/** The page check, and a failing health check, try each of them. */
const HOSTS_MAX = 8

export interface SiteSources {
  routed: readonly ListedHost[]
  /** Their hosts count too, because they are routed only once the service is healthy. */
  running: readonly StoredOperation[]
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  state: Pick<DesiredState, 'plan'>
  reports: ReadonlyMap<NodeId, PlanReport>
}

/** Returns a function that computes `NodePlan.sites` for a node's assignments. */
export function planSites(sources: SiteSources): (assignments: readonly Assignment[]) => Site[] {
  const { routed, running, artifacts, state, reports } = sources
  const pending = running
    .flatMap((each) => stepsOf(each, 'route', 'unroute', 'deploy'))
    .filter((step) => !hasEnded(step))
  const added = pending.flatMap((step) => (step.action === 'route' ? step.route : []))
  const changing = new Set(pending.flatMap((step) => (step.action === 'deploy' ? step.service : [])))
  // A new version need not serve the hosts that it is about to lose.
  const eventual = new Map(routed.map((each) => [each.host, each]))
  for (const { host, service } of added) eventual.set(host, { ...eventual.get(host), host, service })
  for (const step of pending) if (step.action === 'unroute') eventual.delete(step.host)
  const named = Map.groupBy([...routed, ...added], ({ service }) => service)
  const checked = Map.groupBy(
    eventual.values().filter(({ grpc }) => !grpc),
    ({ service }) => service,
  )
  const baselines = new Map<string, Record<string, number>>()

  /** A proxy that the same deploy changes may not fit the new version yet. */
  const isProxyOf = (proxy: Deployment, app: Deployment): boolean =>
    proxy.network === app.network &&
    checked.has(proxy.service) &&
    !changing.has(proxy.service) &&
    proxy.dependsOn.some(({ service }) => service === app.service) &&
    !mayBeDatabase(app, proxy, artifacts)

  return (assignments) =>
    assignments.flatMap(({ service, deployment }): Site | [] => {
      const own = named.get(service)
      if (deployment.job || !(own || deployment.check || deployment.network)) return []
      const plan = state.plan(service)
      const candidate = plan && candidateOf(plan)
      if (!own && !deployment.check) {
        if (candidate === undefined || deployment.check === false) return []
        const proxy = assignments.find((other) => isProxyOf(other.deployment, deployment))?.service
        return proxy === undefined ? [] : { service, hostnames: [], candidate, proxy }
      }
      const hostnames = [...new Set(own?.map(({ host }) => host.replace(/\/.*/s, '')))].sort(wildcardsLast)
      const hosts = (checked.get(service) ?? [])
        .sort((a, b) => wildcardsLast(a.host, b.host))
        .filter(({ host }, index) => index === 0 || !host.startsWith('*'))
        // A preview has a login whether or not its app knows of one.
        .map(
          ({ host, port, stripPrefix, login }): SiteHost => ({
            host,
            port,
            stripPrefix,
            ...(login && !deployment.callsOnly && { hasLogin: true }),
          }),
        )
      const site = { service, hostnames: hostnames.slice(0, HOSTS_MAX), hosts: hosts.slice(0, HOSTS_MAX) }
      if (!plan || candidate === undefined) return site
      if (!baselines.has(service)) baselines.set(service, baselineOf(plan, reports))
      return { ...site, candidate, baseline: baselines.get(service) }
    })
}

function wildcardsLast(a: string, b: string): number {
  return Number(a.startsWith('*')) - Number(b.startsWith('*')) || (a < b ? -1 : 1)
}

function candidateOf({ rollout }: ServicePlan): number | undefined {
  const { state, isReturning, isRollback, fromProcess, toProcess } = rollout
  const isUpdate = state === 'running' && fromProcess !== undefined && fromProcess !== toProcess
  return isUpdate && !isReturning && !isRollback ? toProcess : undefined
}

function baselineOf({ service, nodes, rollout }: ServicePlan, reports: SiteSources['reports']): Record<string, number> {
  const results = nodes
    .flatMap(({ nodeId }) => reports.get(nodeId)?.assignments.find((each) => each.service === service)?.pages ?? [])
    .flatMap((pages) => (pages.generation === rollout.toProcess ? [] : pages.results))
  return Object.fromEntries(results.flatMap(({ url, status }) => (isWorking(status) ? [[url, status]] : [])))
}

/** A database is not rolled back for its client's errors, because its new version may have converted the data. */
function mayBeDatabase(app: Deployment, client: Deployment, artifacts: SiteSources['artifacts']): boolean {
  const { image, volumes = {} } = artifacts.get(app.artifact)?.manifest.container ?? {}
  const namesOf = (each: Deployment): string[] => Object.values(each.volumes ?? {}).map(({ name }) => name)
  const sharesFiles = namesOf(app).some((name) => namesOf(client).includes(name))
  return image !== undefined && Object.keys(volumes).length > 0 && !sharesFiles
}
