import type { NodeId } from '../../base/cluster/identity.ts'
import { WEB_PORT } from '../../base/services/open-ports.ts'
import { isUsable, type PageStates } from '../../base/services/page-state.ts'
import type { Site } from '../../base/services/pages.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { ListedHost } from '../contract/host-steps.ts'
import type { Assignment, PlanReport } from '../model.ts'
import { deploymentOf, type ServicePlan } from '../plan/index.ts'
import type { DesiredState } from './desired-state.ts'
import { firstVisitOf, hasEnded, isDeploying, stepsOf, type StoredOperation } from './operations/operation.ts'
import type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'
import { migrationAdvice } from './pages/migration-advice.ts'
import { eventualHosts, HOSTS_MAX, SiteHosts, wildcardsLast } from './pages/site-hosts.ts'
import { mayRunTwice } from './shared-data.ts'
import { LastResult } from '../../base/last-result.ts'

export interface SiteSources {
  routed: readonly ListedHost[]
  redirects: readonly string[]
  /** Their hosts count too, because they are routed only once the service is healthy. */
  running: readonly StoredOperation[]
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  state: Pick<DesiredState, 'plan' | 'deployment'>
  reports: ReadonlyMap<NodeId, PlanReport>
}

/** What follows from the hosts alone. It takes long to compute, and rarely changes. */
export interface HostLayout {
  named: ReadonlyMap<string, readonly ListedHost[]>
  /** A new version need not serve the hosts that it is about to lose. */
  eventual: SiteHosts
  present: SiteHosts
  /** Is filled on demand. `taken` lists the hosts that the service is about to take from others. */
  sites: Map<string, { site: Site; taken: string[] }>
}

function hostLayoutOf({ routed, redirects, running, state }: SiteSources, last: LastResult<HostLayout>): HostLayout {
  const pending = running.flatMap((each) => stepsOf(each, 'route', 'unroute')).filter((step) => !hasEnded(step))
  const added = pending.flatMap((step) => (step.action === 'route' ? step.route : []))
  const all = [...routed, ...added]

  const inputs: unknown[] = [routed, JSON.stringify([pending, redirects])]
  for (const { service } of all) {
    const deployment = state.deployment(service)
    inputs.push(deployment?.project, deployment?.callsOnly !== undefined)
  }

  return last.get(inputs, () => {
    const eventual = new SiteHosts(state, eventualHosts(routed, running), redirects)
    const present = added.length > 0 ? new SiteHosts(state, routed, redirects) : eventual
    return { named: Map.groupBy(all, ({ service }) => service), eventual, present, sites: new Map() }
  })
}

function siteIn({ named, eventual, present, sites }: HostLayout, service: string): { site: Site; taken: string[] } {
  const known = sites.get(service)
  if (known) return known

  const names = new Set(named.get(service)?.map(({ host }) => host.replace(/\/.*/s, '')))
  const hostnames = [...names].sort(wildcardsLast).slice(0, HOSTS_MAX)
  const hosts = eventual.hostsOf(service)
  const taken = hosts.flatMap(({ host }) => ((present.holderOf(host)?.service ?? service) === service ? [] : host))
  const site: Site = { service, hostnames, hosts, routes: eventual.routesOf(service) }
  const guardedPorts = guardedPortsOf(named.get(service) ?? [])
  if (guardedPorts.length > 0) site.guardedPorts = guardedPorts

  const found = { site, taken }
  if (named.has(service)) sites.set(service, found)
  return found
}

/** @param hosts a service's hosts, and the routes that are about to add or change one */
function guardedPortsOf(hosts: readonly ListedHost[]): string[] {
  const losingLogin = new Set(hosts.filter(({ login }) => login === null).map(({ host }) => host))
  const guarded = hosts.filter(({ host, login, isGuarded }) => (isGuarded ?? login) && !losingLogin.has(host))
  return [...new Set(guarded.map(({ port = WEB_PORT }) => port))]
}

/** Only a deploy is checked for open ports. A restart, a new secret or a rollback may be the way out of an outage. */
function portGateOf({ state, running }: SiteSources, { service, guardedPorts }: Site): Partial<Site> | undefined {
  const plan = guardedPorts && state.plan(service)
  if (!plan || !startsNewVersion(plan) || plan.rollout.isRollback) return undefined

  const isDeployed = running.some((operation) => isDeploying(operation, service))
  return isDeployed ? { portCandidate: plan.rollout.toProcess } : undefined
}

/** Returns a function that computes `NodePlan.sites` for a node's assignments. */
export function planSites(
  sources: SiteSources,
  lastLayout = new LastResult<HostLayout>(),
): (assignments: readonly Assignment[]) => Site[] {
  const { running, artifacts } = sources
  const pending = running.flatMap((each) => stepsOf(each, 'deploy')).filter((step) => !hasEnded(step))
  const changing = new Set(pending.map(({ service }) => service))
  const layout = hostLayoutOf(sources, lastLayout)
  const { named, eventual } = layout
  const sites = new Map<string, Site>()

  /** A proxy that the same deploy changes may not fit the new version yet. */
  const isProxyOf = (proxy: Deployment, app: Deployment): boolean =>
    proxy.network === app.network &&
    eventual.hostsOf(proxy.service).length > 0 &&
    !changing.has(proxy.service) &&
    proxy.dependsOn.some(({ service }) => service === app.service) &&
    !mayBeDatabase(app, proxy, artifacts)

  const siteOf = (service: string): Site => {
    const { site, taken } = siteIn(layout, service)
    const gate = gateOf(sources, service, taken)
    const portGate = portGateOf(sources, site)
    return gate || portGate ? { ...site, ...gate, ...portGate } : site
  }

  return (assignments) =>
    assignments.flatMap(({ service, deployment }): Site | [] => {
      if (deployment.job) return []
      if (named.has(service) || deployment.check) {
        const site = sites.get(service) ?? siteOf(service)
        sites.set(service, site)
        return site
      }

      const gate = deployment.network && deployment.check !== false && gateOf(sources, service, [])
      if (!gate) return []
      const proxy = assignments.find((other) => isProxyOf(other.deployment, deployment))?.service
      return proxy === undefined ? [] : { service, hostnames: [], ...gate, proxy }
    })
}

/** Returns a function that says whether a version has hosts, and may run twice. */
export function statelessSites({
  routed,
  artifacts,
}: Pick<SiteSources, 'routed' | 'artifacts'>): (deployment: Deployment) => boolean {
  const services = new Set(routed.map(({ service }) => service))
  return (deployment) => {
    const manifest = services.has(deployment.service) ? artifacts.get(deployment.artifact)?.manifest : undefined
    return manifest !== undefined && mayRunTwice({ deployment, manifest })
  }
}

/**
 * Says which version of a service must pass the check, and what it is compared with.
 * @param taken the hosts that it is about to take from other services
 */
function gateOf(sources: SiteSources, service: string, taken: readonly string[]): Partial<Site> | undefined {
  const plan = sources.state.plan(service)
  if (!plan || !startsNewVersion(plan)) return undefined

  const { to, toProcess, fromProcess, isRollback, release } = plan.rollout
  const operation = sources.running.find((each) =>
    stepsOf(each, 'deploy').some((step) => step.service === service && step.generation === to),
  )
  const states: PageStates = (operation && firstVisitOf(operation)) ?? {}
  if (fromProcess === undefined && taken.length === 0) return undefined

  const gate: Partial<Site> = { candidate: toProcess, ...reportedPages(plan, sources.reports) }
  if (isRollback) gate.isRollback = true
  if (operation) gate.changing = stepsOf(operation, 'deploy', 'renew').map((step) => step.service)
  if (taken.length > 0) gate.takenOver = { hosts: taken, states }
  // In a project's deploy, a later rollout may still repair the page, so its last step judges the migration instead.
  if (release && operation?.service === service)
    gate.migration = { states, advice: migrationAdvice([deploymentOf(plan)]) }
  return gate
}

function startsNewVersion({ rollout }: ServicePlan): boolean {
  const { state, isReturning, skipsPageCheck, fromProcess, toProcess } = rollout
  return state === 'running' && fromProcess !== toProcess && !isReturning && !skipsPageCheck
}

/** Collects the pages that work on the nodes that run the previous version. */
function reportedPages({ service, nodes, rollout }: ServicePlan, reports: SiteSources['reports']): Partial<Site> {
  const previous = nodes
    .flatMap(({ nodeId }) => reports.get(nodeId)?.assignments.find((each) => each.service === service)?.pages ?? [])
    .concat(rollout.stopFirst?.pages ?? [])
    .filter(({ generation }) => generation !== rollout.toProcess)
  const states = previous.flatMap((pages) => Object.entries(pages.states ?? {}))
  return {
    // A page counts as working if it works on any node.
    states: Object.fromEntries([...states, ...states.filter(([, each]) => isUsable(each))]),
  }
}

/** A database is not rolled back for its client's errors, because its new version may have converted the data. */
function mayBeDatabase(app: Deployment, client: Deployment, artifacts: SiteSources['artifacts']): boolean {
  const { image, volumes = {} } = artifacts.get(app.artifact)?.manifest.container ?? {}
  const namesOf = (each: Deployment): string[] => Object.values(each.volumes ?? {}).map(({ name }) => name)
  const sharesFiles = namesOf(app).some((name) => namesOf(client).includes(name))
  return image !== undefined && Object.keys(volumes).length > 0 && !sharesFiles
}
