import type { NodeId } from '../../../base/cluster/identity.ts'
import { messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { isUsable, type PageState, type PageStates } from '../../../base/services/page-state.ts'
import {
  type CheckedPage,
  type CheckedSite,
  type Page,
  pageKey,
  pagesOf,
  receivedPath,
  ROLLBACK_VISIT_MS,
  type VisitRequest,
} from '../../../base/services/pages.ts'
import { delay } from '../../../base/time.ts'
import type { HostRouter, ListedHost } from '../../contract/host-steps.ts'
import { RECHECK_RESULT, VISIT_RESULT } from '../../contract/page-schemas.ts'
import type { AssignmentReport } from '../../model.ts'
import { deploymentOf } from '../../plan/index.ts'
import { healthyCount } from '../../plan/instance-health.ts'
import type { DesiredState } from '../desired-state.ts'
import type { Reconciler } from '../reconciler.ts'
import { SiteHosts } from './site-hosts.ts'
import { type AgentCallNeeds, callAgent } from '../call-agent.ts'

/** A page that takes longer before a change counts as broken, so it does not hold up its fix. */
const FIRST_VISIT_MS = 5_000
/** Together with the first visit, this fits into the 30 s for which a client waits. */
const MOVE_VISIT_MS = 8_000
const RECHECK = { msMax: 12_000, pollMs: 20 }
/** By default, a replaced program gets 5 s for its open connections, and as long again to exit. */
const OLD_INSTANCES = { msMax: 12_000, pollMs: 50 }

export interface SiteVisitsNeeds extends AgentCallNeeds {
  log: Logger
  state: Pick<DesiredState, 'plan' | 'deployment'>
  reconciler: Pick<Reconciler, 'reports'>
  router: () => Pick<HostRouter, 'list' | 'redirects'>
}

/** Has nodes visit the pages of running services. A page whose node does not answer is unknown, and is never blamed. */
export class SiteVisits {
  readonly #needs: SiteVisitsNeeds

  constructor(needs: SiteVisitsNeeds) {
    this.#needs = needs
  }

  /** @param change turns the present hosts into the ones to describe */
  hosts(change = (routed: ListedHost[]): ListedHost[] => routed): SiteHosts {
    const router = this.#needs.router()
    return new SiteHosts(this.#needs.state, change(router.list()), router.redirects?.() ?? [])
  }

  checkOf(service: string): CheckedSite['check'] {
    return this.#needs.state.deployment(service)?.check
  }

  /** Lists the nodes that check a service's pages. */
  checkingNodes(service: string): NodeId[] {
    return this.#nodesOf(service).filter((nodeId) => this.#reportOf(nodeId, service)?.pages !== undefined)
  }

  /** Visits pages at whichever service answers them now. @returns the states of those that work */
  async visitFirst(pages: readonly Page[], isRollback: boolean): Promise<PageStates> {
    const hosts = this.hosts()
    const limitMs = isRollback ? ROLLBACK_VISIT_MS : FIRST_VISIT_MS
    const states: Record<string, PageState> = {}

    const visitHost = async ([host, own]: [string, Page[]]): Promise<void> => {
      const holder = hosts.holderOf(host)
      if (!holder || this.checkOf(holder.service) === false) return

      const { service, port } = holder
      const held = own.map((page) => ({
        ...page,
        port,
        path: receivedPath(holder, page.url.slice(page.hostname.length)),
      }))
      const visited = await this.#visit({ service, pages: held, routes: hosts.routesOf(service), limitMs })
      for (const { result, state } of visited.filter((each) => isUsable(each.state))) {
        if (holder.host === host) states[pageKey(result)] = state
        else if (state.fault !== 'missing') states[pageKey(result)] = { ...state, isInherited: true }
      }
    }
    await Promise.all([...Map.groupBy(pages, ({ host }) => host)].map(visitHost))
    return states
  }

  /** Describes the first page that is worse than before, if there is one. */
  async findBroken(request: VisitRequest & { before: PageStates }): Promise<string | undefined> {
    const pages = request.pages.filter((page) => request.before[pageKey(page)])
    if (pages.length === 0) return undefined

    const before = Object.fromEntries(pages.map(pageKey).map((key) => [key, request.before[key] as PageState]))
    const broken = (await this.#visit({ ...request, pages, before })).find(({ isWorse }) => isWorse)?.result
    return broken && `${broken.url} ${broken.text}`
  }

  /** Says why a host that works would be broken with this route, if it would. Omitted settings stay as they are. */
  async moveProblem(requested: ListedHost, isRollback = false): Promise<string | undefined> {
    const { host, service } = requested
    const holder = this.hosts().holderOf(host)
    const plan = this.#needs.state.plan(service)
    if (!holder || !plan) return undefined

    const route: ListedHost = holder.host === host ? { ...holder, ...requested } : requested
    if (route.grpc || hasSameTarget(holder, route)) return undefined

    const next = this.hosts((routed) => [...routed.filter((each) => each.host !== host), route])
    const routes = next.routesOf(service)
    const hosts = [{ ...route, ...(route.login && { hasLogin: true as const }) }]
    const pages = pagesOf({ hosts, routes, check: this.checkOf(service) })
    const before = await this.visitFirst(pages, isRollback)
    if (Object.keys(before).length === 0) return undefined

    const isDown = plan.nodes.length === 0 || deploymentOf(plan).isStopped
    const request = { service, pages, routes, before, limitMs: MOVE_VISIT_MS }
    const problem = isDown ? 'no instance is running' : await this.findBroken(request)
    return problem && `${host} stays with ${holder.service}, where it works. With ${service}, ${problem}`
  }

  /** Has the nodes check these services again, and waits a while for the reports. Never rejects. */
  async recheck(services: readonly string[]): Promise<void> {
    const { clock } = this.#needs
    const deadlineMs = clock.nowMs() + RECHECK.msMax
    const recheckOn = async (nodeId: NodeId, service: string): Promise<void> => {
      const response = await this.#call(nodeId, 'recheck_pages', { service_name: service }, FIRST_VISIT_MS)
      const awaited = RECHECK_RESULT.safeParse(response).data?.rechecks
      if (awaited === undefined) return

      while (clock.nowMs() < deadlineMs) {
        const { rechecks = awaited, isChecking } = this.#reportOf(nodeId, service)?.pages ?? {}
        if (rechecks >= awaited && !isChecking) return
        await delay(clock, RECHECK.pollMs)
      }
    }
    await Promise.all(services.flatMap((service) => this.checkingNodes(service).map((id) => recheckOn(id, service))))
  }

  /** Waits a while for the replaced instances of these services to exit. Until then, they answer on the connections that apps keep open. */
  async waitForOldInstances(services: readonly string[]): Promise<void> {
    const { clock, log, reconciler, state } = this.#needs
    const deadlineMs = clock.nowMs() + OLD_INSTANCES.msMax
    const hasOldInstance = ({ service, instances, finishing = [] }: AssignmentReport): boolean => {
      if (!services.includes(service)) return false

      const current = state.deployment(service)?.processGeneration
      return finishing.length > 0 || instances.some(({ generation }) => generation !== current)
    }

    while (clock.nowMs() < deadlineMs) {
      if (![...reconciler.reports().values()].some(({ assignments }) => assignments.some(hasOldInstance))) return
      await delay(clock, OLD_INSTANCES.pollMs)
    }
    log.warning('Checking pages while replaced instances are still stopping; the check may reach them', { services })
  }

  async #visit(request: VisitRequest): Promise<CheckedPage[]> {
    const { service, limitMs } = request
    const nodes = [...this.checkingNodes(service), ...this.#nodesOf(service)]
    const nodeId = nodes.find((each) => healthyCount(this.#reportOf(each, service), undefined) > 0) ?? nodes[0]
    if (nodeId === undefined) return []

    // The page, the queue of its assets and the last of them may each take the whole limit.
    const response = await this.#call(nodeId, 'visit_pages', request, 3 * limitMs)
    return VISIT_RESULT.safeParse(response).data?.pages ?? []
  }

  async #call(nodeId: NodeId, method: string, params: object, timeoutMs: number): Promise<unknown> {
    try {
      return await callAgent(this.#needs, nodeId, method, params, timeoutMs)
    } catch (error) {
      this.#needs.log.warning('A node did not check the pages of a service', { nodeId, reason: messageOf(error) })
      return undefined
    }
  }

  /** Lists the online nodes that should run a service. */
  #nodesOf(service: string): NodeId[] {
    const plan = this.#needs.state.plan(service)
    if (!plan || plan.hold || deploymentOf(plan).isStopped) return []

    const reports = this.#needs.reconciler.reports()
    return plan.nodes.map(({ nodeId }) => nodeId).filter((nodeId) => reports.has(nodeId))
  }

  #reportOf(nodeId: NodeId, service: string): AssignmentReport | undefined {
    const report = this.#needs.reconciler.reports().get(nodeId)
    return report?.assignments.find((each) => each.service === service)
  }
}

function hasSameTarget(a: ListedHost, b: ListedHost): boolean {
  return a.service === b.service && a.port === b.port && Boolean(a.stripPrefix) === Boolean(b.stripPrefix)
}
