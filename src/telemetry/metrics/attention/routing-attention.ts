import type { NodeId } from '../../../base/identity.ts'
import type { MemberStatus } from '../../../base/member.ts'
import type { PlanProblem } from '../../../gateway/contract/gateway-admin.ts'
import { type Attention, certificateExpiry, isRenewalOverdue } from './attention.ts'
import { RECENT_MINUTES } from '../recent-requests.ts'

/** A host is reported as failing only if both the number and the fraction of failed requests reach these thresholds. */
const FAILURES_MIN = 10
const FAILURES_WARNING = 0.05
const FAILURES_ERROR = 0.5
/** A gateway is reported if it has not confirmed a change after this long. */
const PLAN_PENDING_MS_MAX = 15_000

/** Inputs for detecting gateway and host problems. */
export interface RoutingFacts {
  nowMs: number
  gateways: readonly GatewayFacts[]
  hosts: readonly HostFacts[]
}

export interface GatewayFacts {
  nodeId: NodeId
  /** Whether the gateway was deliberately taken out of service. */
  isDrained?: boolean
  /** Undefined if the node is no longer a member. */
  status: MemberStatus | undefined
  /** Why the gateway is not accepting requests. */
  problem?: string | undefined
  /** How often the gateway process has crashed recently, and why. */
  crashes?: string | undefined
  plan?: PlanProblem | undefined
}

export interface HostFacts {
  /** The host, formatted for display. */
  host: string
  name: string
  service?: string | undefined
  /** Whether the maintenance page is enabled. */
  isPaused?: boolean
  /** Number of requests and failures in the last few minutes. */
  recent: { requests: number; failures: number }
  certificate?: { beganMs?: number; endsMs?: number; isPublic?: boolean; problem?: string } | undefined
}

/** Lists the problems that stop clients from reaching a service. */
export function routingAttention({ nowMs, gateways, hosts }: RoutingFacts): Attention[] {
  const working = gateways.filter(isWorking)
  return [
    ...gateways.flatMap((gateway) => gatewayAttention(gateway, working, hosts)),
    ...hosts.flatMap(requestAttention),
    // Hosts with the same hostname share a certificate.
    ...new Map(hosts.map((host) => [host.name, host])).values().flatMap((host) => certificateAttention(host, nowMs)),
  ]
}

export function isWorking({ isDrained = false, problem }: GatewayFacts): boolean {
  return !isDrained && problem === undefined
}

/** Describes the recent crashes of a gateway that is running again. */
export function crashProblem(gateway: GatewayFacts): { text: string; remedy: string } | undefined {
  const { nodeId, crashes } = gateway
  if (crashes === undefined || !isWorking(gateway)) return undefined
  return {
    text: `The gateway on ${nodeId} ${sentenceOf(crashes)} Its open connections were lost.`,
    remedy: `Check the machine's memory and the log: p2p logs --node ${nodeId} --level ERROR`,
  }
}

function gatewayAttention(
  gateway: GatewayFacts,
  working: readonly GatewayFacts[],
  hosts: readonly HostFacts[],
): Attention[] {
  const { nodeId, status, problem, plan } = gateway
  const isUnsaved = plan?.state === 'unsaved'
  if (plan && isWorking(gateway) && (isUnsaved || plan.forMs >= PLAN_PENDING_MS_MAX)) {
    return [
      {
        id: `gateway/${nodeId}`,
        severity: isUnsaved ? 'warning' : 'error',
        title: `Gateway ${nodeId} ${isUnsaved ? 'cannot store' : 'has not applied'} the current hosts`,
        detail: sentenceOf(plan.text),
        remedy: `This is retried automatically. Check the node's disk space and its log: p2p logs --node ${nodeId} --level WARNING`,
        node_id: nodeId,
      },
    ]
  }
  const crash = crashProblem(gateway)
  if (crash) {
    const { text: detail, remedy } = crash
    return [
      {
        id: `gateway/${nodeId}`,
        severity: 'warning',
        title: `Gateway ${nodeId} was restarted`,
        detail,
        remedy,
        node_id: nodeId,
      },
    ]
  }
  // A gateway that shut down cleanly may be back soon, so report its absence only if no other gateway is working.
  if (isWorking(gateway) || gateway.isDrained || (status === 'left' && working.length > 0)) return []
  const others = working.map((other) => other.nodeId)
  const [first] = hosts
  const hit = first
    ? ` Clients cannot reach ${first.host}${hosts.length > 1 ? ` and ${hosts.length - 1} more` : ''}.`
    : ''
  const isThere = status === 'alive' || status === 'suspect'
  return [
    {
      id: `gateway/${nodeId}`,
      severity: others.length === 0 ? 'error' : 'warning',
      title: `Gateway ${nodeId} is not accepting requests`,
      detail: `${sentenceOf(problem)}${others.length > 0 ? ` Clients can still use ${others.join(', ')}.` : hit}`,
      remedy: isThere
        ? `The gateway retries automatically. For details: p2p logs --node ${nodeId} --level WARNING`
        : `Restart the machine. To retire the gateway instead, remove its address from DNS and run: p2p gateways remove ${nodeId}`,
      node_id: nodeId,
    },
  ]
}

/** Describes the request failures if they exceed the thresholds. */
export function requestProblem({ recent }: Pick<HostFacts, 'recent'>): { text: string; isMost: boolean } | undefined {
  const { requests, failures } = recent
  const share = requests === 0 ? 0 : failures / requests
  if (failures < FAILURES_MIN || share < FAILURES_WARNING) return undefined
  return {
    text: `${failures} of ${requests} requests (${Math.round(share * 100)} %) failed in the last ${RECENT_MINUTES} minutes.`,
    isMost: share >= FAILURES_ERROR,
  }
}

function requestAttention(facts: HostFacts): Attention[] {
  const { host, service } = facts
  const trouble = requestProblem(facts)
  if (!trouble) return []
  return [
    {
      id: `host/${host}`,
      severity: trouble.isMost ? 'error' : 'warning',
      title: `Requests to ${host} are failing`,
      detail: trouble.text,
      remedy: `Find the cause: p2p why ${host}. View the requests: p2p logs --host ${host} --level WARNING`,
      host,
      ...(service !== undefined && { service, brief: `is returning errors at ${host}` }),
    },
  ]
}

function certificateAttention({ host, name, certificate }: HostFacts, nowMs: number): Attention[] {
  const { beganMs: notBeforeMs, endsMs: notAfterMs, problem } = certificate ?? {}
  if (notBeforeMs === undefined || notAfterMs === undefined) return []
  if (!isRenewalOverdue({ notBeforeMs, notAfterMs }, nowMs)) return []
  return [
    {
      id: `certificate/host/${name}`,
      ...certificateExpiry(name, notAfterMs - nowMs, notAfterMs - notBeforeMs),
      detail: problem === undefined ? 'It should have been renewed by now.' : `Renewal failed: ${sentenceOf(problem)}`,
      remedy: `Find the cause: p2p why ${host}`,
      host,
    },
  ]
}

function sentenceOf(text = 'No reason was reported'): string {
  return /[.!?]$/.test(text) ? text : `${text}.`
}
