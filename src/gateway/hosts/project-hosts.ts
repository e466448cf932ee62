import { P2PError } from '../../base/errors.ts'
import type { DeployPlan } from '../../deploy/contract/deployment.ts'
import type { HostRoute, HostSteps } from '../../deploy/contract/host-steps.ts'
import type { ProjectPlan, ProjectRequest } from '../../deploy/contract/project.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { formatHost, parseHost } from '../host-name.ts'
import { HostTable } from '../host-table.ts'
import type { HostPlanNeeds } from './host-plan-needs.ts'

/** Adds the changes of hosts to a project's plan, and the reasons why the caller may not make them. */
export async function planHosts(
  needs: HostPlanNeeds,
  request: ProjectRequest,
  found: ProjectPlan,
): Promise<{ plan: ProjectPlan; steps: HostSteps }> {
  const yielding = needs.permissions.yieldingServices(request)
  const { existing = [], ofPreviews = [] } = Object.groupBy(needs.admin.hosts(), ({ service = '' }) =>
    yielding.includes(service) ? 'ofPreviews' : 'existing',
  )
  const withoutPreviews = { hosts: () => existing }
  const table = new HostTable(existing)
  const own = [...request.services.map(({ service }) => service), ...found.unlisted]
  const remarks: ({ service: string } & Partial<Pick<DeployPlan, 'changes' | 'refusals' | 'warnings'>>)[] = []
  const first = [] as HostRoute[]
  const last = [] as HostRoute[]
  const listed = [] as HostRoute[]
  const stickyHosts = needs.projects?.stickyHosts(request.project) ?? []
  for (const { service, hosts = [] } of request.services) {
    for (const { host: written, login, sticky: wanted } of hosts) {
      try {
        const place = parseHost(written)
        const host = formatHost(place)
        const current = existing.find((each) => formatHost(each) === host)
        if (listed.some((route) => route.host === host))
          throw new P2PError('P2P_GATEWAY_HOST_TAKEN', `${host} is listed twice: keep one entry`)
        listed.push({ host, service, login, ...(wanted !== undefined && { sticky: wanted }) })
        const sticky = stickyChange(current, wanted, stickyHosts.includes(host))
        const changes = changesOf(current, { host, service, login, sticky })
        if (changes.length === 0 && sticky === undefined) continue
        // Sticky sessions open nothing, so whoever may route the host may set them.
        const change = await needs.permissions.permittedChange(
          { host, service, ...(login !== undefined && { login }) },
          withoutPreviews,
        )
        const displaces = ofPreviews.flatMap((each) => (each.name === place.name ? (each.service ?? []) : []))
        await needs.admin.setHost(change, {
          dryRun: true,
          move: (!current && displaces.length > 0) || own.includes(current?.service ?? ''),
        })
        const served = table.find(place.name, place.path)
        const route = { host, service, login, ...(displaces.length > 0 && { displaces }) }
        const steps = served && served.service !== service ? last : first
        // The previous version may need sticky sessions until it has been replaced, but a new login must not wait.
        const isDeferred = steps === first && current?.sticky && sticky === false
        if (isDeferred) last.push({ host, service, sticky })
        if (!isDeferred) steps.push({ ...route, ...(sticky !== undefined && { sticky }) })
        else if (changes.length > 1) first.push(route)
        const hold = current ? undefined : needs.zones?.holdOf(place.name, request.preview !== undefined)
        remarks.push({
          service,
          changes,
          warnings: displaces
            .map((other) => `it takes ${place.name} from the preview's service ${other}`)
            .concat(hold ?? []),
        })
      } catch (error) {
        if (!(error instanceof P2PError)) throw error
        remarks.push({ service, refusals: [{ code: error.code, message: error.message, key: 'hosts' }] })
      }
    }
  }
  const recorded = needs.projects?.get(request.project)?.hosts ?? []
  const removed = [] as string[]
  const kept = [] as HostRoute[]
  const warnings = [...found.warnings]
  for (const { service = '', ...place } of existing) {
    const host = formatHost(place)
    if (!own.includes(service) || listed.some((route) => route.host === host)) continue
    const isOfUnlisted = found.unlisted.includes(service)
    // A rollback and a push leave the hosts that were added by hand.
    const isFormer =
      recorded.includes(host) || (request.prune && !request.rollback && (!request.push || request.preview))
    const isUnwanted = isOfUnlisted ? request.prune : request.isComplete && isFormer
    const obstacle = isUnwanted ? needs.permissions.removalObstacle(table, existing, place.name) : undefined
    const isRemoved = isUnwanted && obstacle === undefined
    if (obstacle !== undefined) warnings.push(`${host} is not removed, because ${obstacle}: p2p hosts remove ${host}`)
    if (isRemoved) removed.push(host)
    else if (recorded.includes(host)) kept.push({ host, service, ...(stickyHosts.includes(host) && { sticky: true }) })
    if (isRemoved) remarks.push({ service, changes: [{ path: 'host', from: host }] })
    else if (request.isComplete && !request.rollback && !isOfUnlisted && !isUnwanted)
      remarks.push({
        service,
        warnings: [
          `${host} also routes to it. Add it to "hosts", or ${request.push ? `run p2p hosts remove ${host}` : 'use --prune to remove it'}`,
        ],
      })
  }
  const services = found.services.map((plan) => {
    const added = remarks.filter(({ service }) => service === plan.service)
    return {
      ...plan,
      changes: [...plan.changes, ...added.flatMap(({ changes = [] }) => changes)],
      refusals: [...plan.refusals, ...added.flatMap(({ refusals = [] }) => refusals)],
      warnings: [...plan.warnings, ...added.flatMap(({ warnings = [] }) => warnings)],
    }
  })
  return { plan: { ...found, services, warnings }, steps: { first, last, removed, owned: [...listed, ...kept] } }
}

/**
 * Plans the hosts of a single service. They wait for its rollout, except that a first deploy gets those that nothing else serves, because it
 * also keeps its other settings for the next attempt.
 * @throws {P2PError} if the caller may not route one of them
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
  return { first, last }
}

/**
 * Returns undefined if the host's sticky sessions stay as they are. Removing the key undoes only what a deploy has set.
 * @param isFromDeploy whether a deploy turned them on
 */
function stickyChange(
  current: Host | undefined,
  wanted: boolean | undefined,
  isFromDeploy: boolean,
): boolean | undefined {
  if (isFromDeploy && !wanted) return false
  return current && wanted === (current.sticky ?? false) ? undefined : wanted
}

function changesOf(current: Host | undefined, { host, service, login, sticky }: HostRoute): DeployPlan['changes'] {
  const origin = current && (current.service ?? current.redirect)
  return [
    ...(current?.service === service
      ? []
      : [{ path: 'host', to: origin === undefined ? host : `${host} (now ${origin})` }]),
    ...(login === undefined || (login ?? undefined) === current?.login
      ? []
      : [{ path: `login of ${host}`, from: current?.login, to: login ?? undefined }]),
    ...(sticky === undefined || sticky === (current?.sticky ?? false)
      ? []
      : [{ path: `sticky sessions of ${host}`, from: sticky ? 'off' : 'on', to: sticky ? 'on' : 'off' }]),
  ]
}
