import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type MemberStatus } from '../../base/cluster/member.ts'
import type { PlanProblem } from '../../gateway/contract/gateway-admin.ts'
import type { GatewayTraffic } from '../../gateway/contract/host-traffic.ts'
import type { HostStats } from '../contract/dashboard-schemas.ts'
import type { Finding, ProblemCause } from '../contract/problem.ts'
import { RECENT_MINUTES } from '../metrics/recent-requests.ts'
import { textsOf } from './finding-text.ts'
import { certificateExpiry, isRenewalOverdue } from './node-problems.ts'
import { sentence } from './wording.ts'

/** A host is reported as failing only if both the number and the fraction of failed requests reach these thresholds. */
const FAILURES_MIN = 10
const FAILURES_WARNING = 0.05
const FAILURES_ERROR = 0.5
/** A gateway is reported if it has not confirmed a change after this long. */
const PLAN_PENDING_MS_MAX = 15_000

/** Inputs for detecting gateway and host problems. */
export interface RoutingFacts {
  nowMs: number
  gateways: readonly GatewayProblemFacts[]
  hosts: readonly HostFacts[]
  /** The failing or slow pages and routes of each host, the most telling first. */
  sites?: ReadonlyMap<string | undefined, readonly Finding[]>
}

export interface GatewayProblemFacts extends Pick<GatewayTraffic, 'problem' | 'crashes'> {
  nodeId: NodeId
  /** Whether the gateway was deliberately taken out of service. */
  isDrained?: boolean
  /** Undefined if the node is no longer a member. */
  status: MemberStatus | undefined
  plan?: PlanProblem | undefined
}

export interface HostFacts {
  /** The host, formatted for display. */
  host: string
  name: string
  service?: string | undefined
  /** The state of the service's instances. Absent if the host points to another address. */
  instances?: 'running' | 'none-running' | 'none-wanted' | 'unknown-service' | undefined
  /** Whether the maintenance page is enabled. */
  isPaused?: boolean
  /** Number of requests and failures in the last few minutes. */
  recent: { requests: number; failures: number }
  certificate?: { beganMs?: number; endsMs?: number; isPublic?: boolean; problem?: string } | undefined
}

/** Lists the problems that stop clients from reaching a service. */
export function routingProblems({ nowMs, gateways, hosts, sites }: RoutingFacts): Finding[] {
  return [
    ...[...(sites?.values() ?? [])].flat(),
    ...gateways.flatMap((gateway): Finding[] => {
      const found = gatewayProblem(gateway, gateways, hosts)
      if (!found) return []
      // Every gateway serves every host. Without hosts, the detail names none.
      const { detail } = gatewayProblem(gateway, gateways, []) ?? found
      return [
        { ...found, effects: [{ services: [...new Set(hosts.flatMap(({ service }) => service ?? []))], detail }] },
      ]
    }),
    ...hosts.flatMap((host) => [hostProblem(host, gateways) ?? [], certificateProblem(host, nowMs) ?? []].flat()),
  ]
}

/** The value of `trouble.what` for each cause. Any other cause means that no instance is available. */
const TROUBLES: Partial<Record<ProblemCause, NonNullable<HostStats['trouble']>['what']>> = {
  'no-gateway': 'gateway',
  'requests-failing': 'requests',
  'page-failing': 'requests',
  'route-failing': 'requests',
  'route-regressed': 'requests',
  slow: 'requests',
  'gateway-crashed': 'crash',
  'host-certificate': 'certificate',
  'certificate-pending': 'certificate',
}

/** Presents the first problem that a client's request would run into. */
export function hostState(
  host: HostFacts,
  { gateways, nowMs, sites }: RoutingFacts,
): Pick<HostStats, 'state' | 'trouble'> {
  if (host.isPaused) return { state: 'paused' }
  const own = hostProblem(host, gateways)
  const found =
    (own && own.cause !== 'requests-failing' ? own : (sites?.get(host.host)?.[0] ?? own)) ??
    gateways.map(crashProblem).find((crash) => crash !== undefined) ??
    certificateProblem(host, nowMs)
  if (!found) return { state: 'well' }
  const { cause, impact } = found
  const { detail: text, remedy, parts } = textsOf(found)
  return {
    state: impact === 'site-down' || own?.impact === 'site-down' ? 'down' : 'degraded',
    trouble: { what: TROUBLES[cause] ?? 'instance', cause, text, remedy, parts },
  }
}

function isWorking({ isDrained = false, problem }: GatewayProblemFacts): boolean {
  return !isDrained && problem === undefined
}

/** Describes the recent crashes of a gateway that is running again. */
function crashProblem(gateway: GatewayProblemFacts): Finding | undefined {
  const { nodeId, crashes } = gateway
  if (crashes === undefined || !isWorking(gateway)) return undefined
  return {
    id: `gateway/${nodeId}`,
    cause: 'gateway-crashed',
    severity: 'warning',
    title: `Gateway ${nodeId} was restarted`,
    detail: `The gateway on ${nodeId} ${sentence(crashes)} Its open connections were lost.`,
    node_id: nodeId,
  }
}

function gatewayProblem(
  gateway: GatewayProblemFacts,
  all: readonly GatewayProblemFacts[],
  hosts: readonly HostFacts[],
): Finding | undefined {
  const { nodeId, status, problem, plan, isDrained } = gateway
  const about = { id: `gateway/${nodeId}`, node_id: nodeId }
  const isUnsaved = plan?.state === 'unsaved'
  if (plan && isWorking(gateway) && (isUnsaved || plan.forMs >= PLAN_PENDING_MS_MAX)) {
    return {
      ...about,
      cause: 'gateway-outdated',
      severity: isUnsaved ? 'warning' : 'error',
      title: `Gateway ${nodeId} ${isUnsaved ? 'cannot store' : 'has not applied'} the current hosts`,
      detail: sentence(plan.text),
    }
  }
  if (problem === undefined) return crashProblem(gateway)
  const others = all.filter(isWorking).map((other) => other.nodeId)
  // A gateway that shut down cleanly may be back soon, so report its absence only if no other gateway is working.
  if (isDrained || (status === 'left' && others.length > 0)) return undefined
  const [first] = hosts
  const hit = first
    ? ` Clients cannot reach ${first.host}${hosts.length > 1 ? ` and ${hosts.length - 1} more` : ''}.`
    : ''
  return {
    ...about,
    cause: 'gateway-down',
    severity: others.length === 0 ? 'error' : 'warning',
    title: `Gateway ${nodeId} is not accepting requests`,
    detail: `${sentence(problem)}${others.length > 0 ? ` Clients can still use ${others.join(', ')}.` : hit}`,
    causedBy: [`node/${nodeId}`],
    ...(!isOnline({ status }) && {
      remedy: `Restart the machine. To retire the gateway instead, remove its address from DNS and run: p2p gateways remove ${nodeId}`,
    }),
  }
}

function hostProblem(facts: HostFacts, gateways: readonly GatewayProblemFacts[]): Finding | undefined {
  const { host, service, instances = 'running', isPaused, recent } = facts
  if (isPaused) return undefined
  const about = { id: `host/${host}`, host }
  const down = { ...about, severity: 'error', impact: 'site-down', title: `${host} is down`, brief: 'is down' } as const
  if (!gateways.some(isWorking)) {
    const shown = gateways.find(({ isDrained }) => !isDrained) ?? gateways[0]
    const detail = shown
      ? sentence(
          `Gateway ${shown.nodeId} is not accepting requests: ${shown.isDrained ? 'it is drained' : shown.problem}`,
        )
      : 'No gateway is configured.'
    return { ...down, cause: 'no-gateway', detail, causedBy: gateways.map(({ nodeId }) => `gateway/${nodeId}`) }
  }
  const ofService = service !== undefined && {
    service,
    causedBy: [`service/${service}`, `deploy/${service}`, `service/${service}/ends`],
  }
  if (instances !== 'running') {
    const [cause, detail] = (
      {
        'none-running': ['no-instance', `No instance of ${service} is running.`],
        'none-wanted': ['stopped', `No instance of ${service} is running: it is stopped or scaled to 0.`],
        'unknown-service': ['service-missing', `No node is running ${service}.`],
      } as const
    )[instances]
    return { ...down, ...ofService, cause, detail }
  }
  const { requests, failures } = recent
  if (failures < FAILURES_MIN || failures < requests * FAILURES_WARNING) return undefined
  const isMost = failures >= requests * FAILURES_ERROR
  return {
    ...about,
    ...ofService,
    ...(ofService && {
      causedBy: [
        ...ofService.causedBy,
        `page/${host}`,
        `regression/${host}`,
        `route/${host}`,
        `hanging/${host}`,
        `slow/${host}`,
      ],
    }),
    cause: 'requests-failing',
    severity: isMost ? 'error' : 'warning',
    impact: isMost ? 'site-down' : 'site-degraded',
    title: `Requests to ${host} are failing`,
    brief: 'is returning errors',
    detail: `${failures} of ${requests} requests (${Math.round((failures / requests) * 100)} %) failed in the last ${RECENT_MINUTES} minutes.`,
  }
}

/** Hosts with the same hostname share a certificate, and therefore this problem's ID. */
function certificateProblem({ host, name, service, certificate = {} }: HostFacts, nowMs: number): Finding | undefined {
  const { beganMs: notBeforeMs, endsMs: notAfterMs, problem, isPublic } = certificate
  const about = { id: `certificate/host/${name}`, cause: 'host-certificate', host, servedBy: service } as const
  if (notBeforeMs !== undefined && notAfterMs !== undefined && isRenewalOverdue({ notBeforeMs, notAfterMs }, nowMs)) {
    return {
      ...about,
      ...certificateExpiry(name, notAfterMs - nowMs, notAfterMs - notBeforeMs),
      ...(notAfterMs <= nowMs && { impact: 'site-degraded' }),
      detail: problem === undefined ? 'It should have been renewed by now.' : `Renewal failed: ${sentence(problem)}`,
    }
  }
  if (problem === undefined) return undefined
  return {
    ...about,
    id: `${about.id}/pending`,
    cause: 'certificate-pending',
    severity: 'warning',
    title: isPublic ? `The certificate of ${name} has a problem` : `${name} has no publicly trusted certificate`,
    detail: isPublic ? `Certificate problem: ${problem}` : `No publicly trusted certificate yet: ${problem}`,
  }
}
