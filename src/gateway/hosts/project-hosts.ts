import { P2PError } from '../../base/errors.ts'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import { compareHosts, hostEffects, takenBackFirst } from '../../deploy/contract/compare-hosts.ts'
import { withUndoRow } from '../../deploy/contract/undo-verdict.ts'
import type { DeployPlan } from '../../deploy/contract/deployment.ts'
import type { HostRoute, HostSteps } from '../../deploy/contract/host-steps.ts'
import type { ProjectPlan, ProjectRequest } from '../../deploy/contract/project.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { formatHost, parseHost } from '../host-name.ts'
import { HostTable } from '../host-table.ts'
import type { HostPlanNeeds } from './host-plan-needs.ts'
import { clientRulesOf } from '../../base/net/client-rules.ts'
import { describeFileRules, fileRulesChange, overrideWarnings, removalWarnings } from './file-rules.ts'
import { lostRules } from './lost-rules.ts'

/** What a host adds to the plan of its service. */
interface Remark extends Partial<Pick<DeployPlan, 'changes' | 'refusals' | 'warnings'>> {
  service: string
}

/** A project's request, and the hosts as they are before it. */
interface Planning {
  needs: HostPlanNeeds
  request: ProjectRequest
  /** The hosts of previews that the project may take. */
  yieldingHosts: Host[]
  /** All the other hosts of the cluster. */
  existing: Host[]
  /** Routes requests among `existing`. */
  table: HostTable
  /** The project's services, whether or not the request lists them. */
  ownServices: readonly string[]
  /** The project's services that the request does not list. */
  unlistedServices: readonly string[]
  /** The hosts whose sticky sessions a deploy has turned on. */
  stickyHosts: readonly string[]
  /** The hosts that a deploy has made strip their prefix. */
  strippingHosts: readonly string[]
}

/** The plan for the hosts that a request lists. `first` is routed before the rollouts, and `last` after them. */
interface ListedPlan {
  /** Includes the hosts that do not change. */
  routes: HostRoute[]
  first: HostRoute[]
  last: HostRoute[]
  remarks: Remark[]
}

/** The plan for the hosts that route to the project's services, but that the request does not list. */
interface UnlistedPlan {
  removed: string[]
  /** The hosts that were added by hand, and follow their service to its new name. */
  moved: HostRoute[]
  /** The hosts of earlier deploys that still belong to the project. */
  kept: HostRoute[]
  /** Warnings for the whole project. */
  warnings: string[]
  remarks: Remark[]
}

/**
 * Adds the changes of hosts to a project's plan, and the reasons why the caller may not make them. It changes no host.
 * @returns the plan to show, and the steps that a deploy would take
 */
export async function planHosts(
  needs: HostPlanNeeds,
  request: ProjectRequest,
  plan: ProjectPlan,
): Promise<{ plan: ProjectPlan; steps: HostSteps }> {
  const planning = beginPlanning(needs, request, plan.unlisted)
  const listed = await planListedHosts(planning)
  const unlisted = planUnlistedHosts(planning, listed.routes)

  const warnings = [...plan.warnings, ...unlisted.warnings]
  const owned = [...listed.routes, ...unlisted.kept]
  const steps = { first: listed.first, last: [...listed.last, ...unlisted.moved], removed: unlisted.removed, owned }
  const ofLostRules = lostRuleRemarks(planning, steps, listed.routes)
  const services = addRemarks(plan.services, [...listed.remarks, ...unlisted.remarks, ...ofLostRules])

  const { current, next } = hostsAround(planning, steps)
  const effects = hostEffects(current, next)
  const rows = takenBackFirst([...(plan.comparison ?? []), ...compareHosts(current, next)])
  const comparison = request.undo === 'auto' ? withUndoRow(rows, effects) : rows
  return { plan: { ...plan, services, warnings, comparison }, steps: { ...steps, effects } }
}

/** Refuses the hosts that would open a protected service. A preview gets its own login, and a rollback restores the rules of its hosts. */
function lostRuleRemarks(planning: Planning, steps: HostSteps, listed: readonly HostRoute[]): Remark[] {
  const { request, existing, unlistedServices } = planning
  if (request.preview || request.rollback) return []

  const production = request.environment?.of ?? request.source?.environmentOf
  const lost = lostRules({
    hosts: existing,
    routes: [...steps.first, ...steps.last],
    removed: steps.removed,
    formerServices: (service) => [
      service,
      ...unlistedServices.filter((each) => newNameOf(planning, each, listed) === service),
    ],
    originalOf: (service) => (production ? production + service.slice(request.project.length) : undefined),
  })

  return lost.map(({ service, message, isIntended }) =>
    isIntended
      ? { service, warnings: [message] }
      : { service, refusals: [{ code: 'P2P_DEPLOY_REFUSED', message, key: 'hosts' }] },
  )
}

/** Returns all the project's hosts before and after the steps, however they were added. */
function hostsAround(
  { existing, ownServices }: Planning,
  { first, last, removed }: HostSteps,
): Record<'current' | 'next', HostRoute[]> {
  const current: HostRoute[] = []
  for (const { service = '', login, sticky, stripPrefix, fileRules, ...place } of existing)
    if (ownServices.includes(service))
      current.push({ host: formatHost(place), service, login, sticky, stripPrefix, fileRules })

  const next = new Map(current.map((route) => [route.host, route]))
  for (const route of [...first, ...last]) next.set(route.host, { ...next.get(route.host), ...withoutUndefined(route) })
  for (const host of removed) next.delete(host)
  return { current, next: [...next.values()] }
}

/**
 * Plans the hosts of a single service. They wait for its rollout, except that a first deploy gets those that nothing else serves, because it
 * also keeps its other settings for the next attempt.
 * @throws {P2PError} if the caller may not route one of them, or one would open a protected service
 */
export async function planServiceHosts(
  needs: HostPlanNeeds,
  routes: readonly HostRoute[],
  isFirstDeploy: boolean,
): Promise<Pick<HostSteps, 'first' | 'last'>> {
  const table = new HostTable(needs.admin.hosts())
  const first = [] as HostRoute[]
  const last = [] as HostRoute[]
  for (const { login, ...route } of routes) {
    const change = await needs.permissions.permittedChange(
      { ...route, ...(login !== undefined && { login }) },
      needs.admin,
    )
    await needs.admin.setHost(change, { dryRun: true })
    const served = table.find(change.name, change.path)
    const isUnchanged =
      served?.service === route.service && formatHost(served) === formatHost(change) && login === undefined
    ;(isUnchanged || (isFirstDeploy && !served) ? first : last).push({ ...route, login, host: formatHost(change) })
  }
  requireKeptRules(needs.admin.hosts(), [...first, ...last])
  return { first, last }
}

/** Checks the hosts that a deploy of a single service names. @throws {P2PError} P2P_DEPLOY_REFUSED if one would open a protected service */
export function requireKeptRules(hosts: readonly Host[], routes: readonly HostRoute[]): void {
  const lost = lostRules({ hosts, routes, isFromFlags: true }).find(({ isIntended }) => !isIntended)
  if (lost) throw new P2PError('P2P_DEPLOY_REFUSED', lost.message)
}

function beginPlanning(needs: HostPlanNeeds, request: ProjectRequest, unlistedServices: readonly string[]): Planning {
  const yieldingServices = needs.permissions.yieldingServices(request)
  const isYielding = (host: Host): boolean => yieldingServices.includes(host.service ?? '')
  const hosts = needs.admin.hosts()
  const existing = hosts.filter((host) => !isYielding(host))

  return {
    needs,
    request,
    yieldingHosts: hosts.filter(isYielding),
    existing,
    table: new HostTable(existing),
    ownServices: [...request.services.map(({ service }) => service), ...unlistedServices],
    unlistedServices,
    stickyHosts: needs.projects?.stickyHosts(request.project) ?? [],
    strippingHosts: needs.projects?.strippingHosts(request.project) ?? [],
  }
}

/** A host that cannot be routed becomes a refusal of its service, so that one plan reports every problem. */
async function planListedHosts(planning: Planning): Promise<ListedPlan> {
  const plan: ListedPlan = { routes: [], first: [], last: [], remarks: [] }

  for (const { service, hosts = [] } of planning.request.services) {
    for (const { host, login, sticky, stripPrefix, deny, rateLimit } of hosts) {
      try {
        const place = parseHost(host)
        const route: HostRoute = { host: formatHost(place), service, login }
        if (sticky !== undefined) route.sticky = sticky
        if (stripPrefix !== undefined) route.stripPrefix = stripPrefix
        const fileRules = clientRulesOf({ deny, rateLimit })
        if (fileRules) route.fileRules = fileRules
        if (plan.routes.some((earlier) => earlier.host === route.host))
          throw new P2PError('P2P_GATEWAY_HOST_TAKEN', `${route.host} is listed twice: keep one entry`)

        plan.routes.push(route)
        await planRoute(planning, plan, route, place)
      } catch (error) {
        if (!(error instanceof P2PError)) throw error
        plan.remarks.push({ service, refusals: [{ code: error.code, message: error.message, key: 'hosts' }] })
      }
    }
  }
  return plan
}

/**
 * Adds the steps and the remark for one listed host to `plan`, unless the host is already as requested.
 * @throws {P2PError} if the caller may not make the change, or the change is invalid
 */
async function planRoute(
  planning: Planning,
  plan: ListedPlan,
  requested: HostRoute,
  place: Pick<Host, 'name' | 'path'>,
): Promise<void> {
  const { needs, request, existing, table, stickyHosts, strippingHosts, yieldingHosts } = planning
  const { host, service, login } = requested
  const current = existing.find((each) => formatHost(each) === host)
  const sticky = switchChange('sticky', current, requested, stickyHosts)
  const stripPrefix = switchChange('stripPrefix', current, requested, strippingHosts)
  const switches = withoutUndefined({ sticky, stripPrefix })
  const route: HostRoute = { host, service, login }
  const fileRules = fileRulesChange(current, requested)
  if (fileRules) route.fileRules = fileRules
  plan.remarks.push({ service, warnings: overrideWarnings(current, requested) })

  const changes = changesOf(current, { ...route, ...switches })
  if (changes.length === 0 && Object.keys(switches).length === 0) return

  const displaces = yieldingHosts.filter(({ name }) => name === place.name).flatMap((each) => each.service ?? [])
  if (displaces.length > 0) route.displaces = displaces
  const step = { ...route, ...switches }
  await requireRoutable(planning, step, current)

  const served = table.find(place.name, place.path)
  if (served && served.service !== service) {
    // The present target keeps its requests until the rollouts have succeeded.
    plan.last.push(step)
  } else if ((current?.sticky && sticky === false) || (served && stripPrefix !== undefined)) {
    // The previous version may need sticky sessions and its paths until it is replaced, but a new login must not wait.
    plan.last.push({ host, service, ...switches })
    const hasOtherChanges = changesOf(current, route).length > 0
    if (hasOtherChanges) plan.first.push(route)
  } else {
    plan.first.push(step)
  }

  const warnings = displaces.map((other) => `it takes ${place.name} from the preview's service ${other}`)
  const dnsWarning = current ? undefined : needs.zones?.holdOf(place.name, request.preview !== undefined)
  if (dnsWarning !== undefined) warnings.push(dnsWarning)
  plan.remarks.push({ service, changes, warnings })
}

/** Checks the caller's permission for a route, and then tries the change without storing it. */
async function requireRoutable(
  { needs, existing, table, ownServices }: Planning,
  route: HostRoute,
  current: Host | undefined,
): Promise<void> {
  // Sticky sessions open nothing, so whoever may route the host may set them.
  const checked: HostRoute & { strip_prefix?: boolean } = { host: route.host, service: route.service }
  if (route.login !== undefined) checked.login = route.login

  // Stripping gives the service's pages other paths, at which the access rules of their present paths do not apply.
  const isGuarded = ({ service, name }: Host): boolean => service === route.service && table.guardsOf(name).length > 0
  if (route.stripPrefix !== undefined && existing.some(isGuarded)) checked.strip_prefix = route.stripPrefix

  const change = await needs.permissions.permittedChange(checked, { hosts: () => existing })
  if (route.stripPrefix) change.settings = { ...change.settings, stripPrefix: true }
  // The file's rules affect only its own service, so they need no further permission either.
  const fileRules = clientRulesOf(route.fileRules ?? {})
  if (fileRules) change.settings = { ...change.settings, fileRules }

  const takesFromPreview = !current && route.displaces !== undefined
  const staysInProject = ownServices.includes(current?.service ?? '')
  await needs.admin.setHost(change, { dryRun: true, move: takesFromPreview || staysInProject })
}

/** Decides for each of the project's hosts that the request does not list whether it is removed or stays. */
function planUnlistedHosts(planning: Planning, listed: readonly HostRoute[]): UnlistedPlan {
  const { needs, request, existing, table, ownServices, stickyHosts, strippingHosts } = planning
  const deployedHosts = needs.projects?.get(request.project)?.hosts ?? []
  const plan: UnlistedPlan = { removed: [], moved: [], kept: [], warnings: [], remarks: [] }

  for (const { service = '', ...place } of existing) {
    const host = formatHost(place)
    if (!ownServices.includes(service) || listed.some((route) => route.host === host)) continue

    const isFromDeploy = deployedHosts.includes(host)
    const action = chooseAction(planning, service, isFromDeploy)
    const successor = isFromDeploy ? undefined : successorOf(planning, service, listed)
    if (successor !== undefined) {
      plan.moved.push({ host, service: successor })
      plan.remarks.push({ service: successor, changes: [{ path: 'host', to: `${host} (now ${service})` }] })
    } else if (action === 'remove') {
      const obstacle = needs.permissions.removalObstacle(table, existing, place.name)
      if (obstacle === undefined) {
        plan.removed.push(host)
        plan.warnings.push(...removalWarnings(place))
        if (!isFromDeploy) plan.remarks.push(...askBeforeRemoval(request, host, service))
        plan.remarks.push({ service, changes: [{ path: 'host', from: host }] })
        continue
      }
      plan.warnings.push(`${host} is not removed, because ${obstacle}: p2p hosts remove ${host}`)
    } else if (action === 'warn') {
      const fix = request.push ? `run p2p hosts remove ${host}` : 'use --prune to remove it'
      plan.remarks.push({ service, warnings: [`${host} also routes to it. Add it to "hosts", or ${fix}`] })
    }

    if (isFromDeploy) {
      const route: HostRoute = { host, service }
      if (stickyHosts.includes(host)) route.sticky = true
      if (strippingHosts.includes(host)) route.stripPrefix = true
      if (place.fileRules) route.fileRules = place.fileRules
      plan.kept.push(route)
    }
  }
  return plan
}

/** The author of a push may not know of a host that is not in the file, so its removal waits for approval. */
function askBeforeRemoval({ push, preview, services }: ProjectRequest, host: string, service: string): Remark[] {
  const message = `${host} would be removed together with ${service}. To keep it, add it to the "hosts" of another service`
  const isApproved = push?.approved.some((each) => each.message === message)
  if (!push || preview || isApproved || !services[0]) return []

  return [{ service: services[0].service, refusals: [{ code: 'P2P_DEPLOY_REFUSED', message, approver: 'member' }] }]
}

/**
 * Finds the new name of a service that has left the file: the one service that takes over its listed hosts, or if it
 * has none, the only service that is added while only this one is removed.
 */
function newNameOf(planning: Planning, service: string, listed: readonly HostRoute[]): string | undefined {
  const { needs, request, existing, unlistedServices } = planning
  if (!unlistedServices.includes(service)) return undefined

  const ownHosts = existing.filter((each) => each.service === service).map(formatHost)
  let candidates = [...new Set(listed.filter(({ host }) => ownHosts.includes(host)).map((route) => route.service))]
  if (candidates.length === 0 && request.prune && unlistedServices.length === 1) {
    const deployed = needs.projects?.get(request.project)?.services ?? []
    const added = request.services.filter((each) => !deployed.includes(each.service) && !each.request.job)
    candidates = added.map((each) => each.service)
  }
  return candidates.length === 1 ? candidates[0] : undefined
}

/** Returns the service to which the hosts that were added by hand pass when their service is renamed. */
function successorOf(planning: Planning, service: string, listed: readonly HostRoute[]): string | undefined {
  const successor = newNameOf(planning, service, listed)
  if (successor === undefined) return undefined

  // A user's --prune makes the hosts match the file, whatever the service is called.
  return chooseAction(planning, successor, false) === 'remove' ? undefined : successor
}

/**
 * Says what a request asks for a host that it does not list. `warn` keeps the host and reports it.
 * @param isFromDeploy whether an earlier deploy listed the host. Otherwise, a user added it by hand.
 */
function chooseAction(
  { request, unlistedServices }: Planning,
  service: string,
  isFromDeploy: boolean,
): 'remove' | 'warn' | 'keep' {
  if (unlistedServices.includes(service)) return request.prune ? 'remove' : 'keep'
  // A Compose file keeps what it omits, except that an approved edit of a stored one is how its domains are removed.
  if (!request.isComplete) return isFromDeploy && request.kind === 'file' ? 'remove' : 'keep'
  if (isFromDeploy) return 'remove'

  // A rollback and a push leave the hosts that were added by hand, unless the push is for a preview.
  if (request.rollback) return 'keep'
  if (request.push && !request.preview) return 'warn'
  return request.prune ? 'remove' : 'warn'
}

function addRemarks(services: ProjectPlan['services'], remarks: readonly Remark[]): ProjectPlan['services'] {
  return services.map((plan) => {
    const added = remarks.filter(({ service }) => service === plan.service)
    return {
      ...plan,
      changes: [...plan.changes, ...added.flatMap(({ changes = [] }) => changes)],
      refusals: [...plan.refusals, ...added.flatMap(({ refusals = [] }) => refusals)],
      warnings: [...plan.warnings, ...added.flatMap(({ warnings = [] }) => warnings)],
    }
  })
}

/**
 * Returns undefined if a setting of the host stays as it is. Removing the key undoes only what a deploy has set.
 * @param setByDeploy the hosts for which a deploy turned it on
 */
function switchChange(
  setting: 'sticky' | 'stripPrefix',
  current: Host | undefined,
  requested: HostRoute,
  setByDeploy: readonly string[],
): boolean | undefined {
  const wanted = requested[setting]
  if (setByDeploy.includes(requested.host) && !wanted) return false
  return current && wanted === (current[setting] ?? false) ? undefined : wanted
}

function changesOf(current: Host | undefined, route: HostRoute): DeployPlan['changes'] {
  const { host, service, login, sticky, stripPrefix } = route
  const origin = current && (current.service ?? current.redirect)
  return [
    ...(current?.service === service
      ? []
      : [{ path: 'host', to: origin === undefined ? host : `${host} (now ${origin})` }]),
    ...(login === undefined || (login ?? undefined) === current?.login
      ? []
      : [{ path: `login of ${host}`, from: current?.login, to: login ?? undefined }]),
    ...describeSwitch(`sticky sessions of ${host}`, current?.sticky, sticky),
    ...describeSwitch(`strip-prefix of ${host}`, current?.stripPrefix, stripPrefix),
    ...describeFileRules(current, route),
  ]
}

function describeSwitch(path: string, current: boolean | undefined, next: boolean | undefined): DeployPlan['changes'] {
  if (next === undefined || next === Boolean(current)) return []
  return [{ path, from: next ? 'off' : 'on', to: next ? 'on' : 'off' }]
}
