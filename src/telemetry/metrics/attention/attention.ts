import type { NodeId } from '../../../base/identity.ts'
import type { MemberStatus } from '../../../base/member.ts'
import { DAY_MS, HOUR_MS } from '../../../base/time.ts'
import type { AttentionItem } from '../../contract/dashboard-schemas.ts'
import { RECENT_MINUTES, type RequestCounts } from '../recent-requests.ts'
import { spanText } from '../../timeline/why/cause.ts'

/** Inputs for detecting problems. Times are Unix milliseconds on the coordinator's clock. */
export interface AttentionFacts {
  nowMs: number
  members: readonly { nodeId: NodeId; status: MemberStatus; sinceMs: number }[]
  services: readonly ServiceFacts[]
  machines: readonly MachineFacts[]
  /** Machines that are asking to join under the name of a live node. */
  claimants?: readonly Claimant[]
  /** The latest certificates of ACME clients that are not nodes, such as printers and web servers. */
  servers: readonly ServerCertificate[]
  /** Problems with gateways and hosts. */
  gatewayAdmin?: readonly Attention[]
  /** Problems with tasks: dead-lettered tasks and backlogs. */
  tasks?: readonly Attention[]
  /** Nodes that are relayed or cannot be reached. */
  paths?: readonly Attention[]
}

/** A certificate issued to an ACME client, which is responsible for renewing it. */
export interface ServerCertificate {
  names: readonly string[]
  notBeforeMs: number
  notAfterMs: number
}

export interface Claimant {
  nodeId: NodeId
  /** Addresses of the existing node and of the machine that claims its name. */
  address: string
  claimantAddress: string
  sinceMs: number
}

/** A service's state across all live nodes. */
export interface ServiceFacts {
  name: string
  wanted: number
  running: number
  healthy: number
  /** Instances that are starting for the first time. They count as a problem only if they exit or time out. */
  starting: number
  /** The nodes on which the service is failing, with reasons. */
  failing: readonly { nodeId: NodeId; reason: string | undefined }[]
  /** RPC calls and failures in the last few minutes. */
  recent?: RequestCounts
}

export interface MachineFacts {
  nodeId: NodeId
  disk: { percent: number; free: number }
  /** Hourly growth of `disk.percent` over the last few hours; 0 if it is not growing. */
  diskPercentPerHour: number
  /** How far the node's clock is behind the coordinator's, in milliseconds; negative if it is ahead. */
  clockBehindMs: number
  certificate: { notBeforeMs: number; notAfterMs: number } | undefined
}

/**
 * An attention item whose start time may not be known yet. `isPassing` marks problems that usually clear within seconds, such as a service
 * starting.
 */
export type Attention = Omit<AttentionItem, 'since'> & { sinceMs?: number; isPassing?: boolean }

/**
 * A certificate with less time left than this should already have been renewed. Renewal starts a month before expiry. For a short-lived
 * certificate, renewal starts after two thirds of its lifetime.
 */
const CERTIFICATE_WARNING_MS = 30 * DAY_MS
const CERTIFICATE_ERROR_MS = 3 * DAY_MS
/**
 * Warning threshold for the certificates of ACME clients. Like nodes, these clients renew a month before expiry, but some of them check only
 * once a week, so this threshold is shorter. A certificate that expired over a week ago is assumed to be abandoned.
 */
const SERVER_WARNING_MS = 20 * DAY_MS
const SERVER_ABANDONED_MS = 7 * DAY_MS
const DISK_WARNING_PERCENT = 90
const DISK_ERROR_PERCENT = 97
/** A warning is shown if a disk is expected to fill up within this many hours, even if it still has free space. */
const DISK_FULL_WARNING_HOURS = 24
/**
 * Clock skew that triggers a warning. The threshold is low because the validity of certificates and tokens is checked to the second. By
 * contrast, log timestamps are corrected only once the skew reaches a minute.
 */
const CLOCK_WARNING_MS = 5_000
const CLOCK_ERROR_MS = 60_000

/** Calls are reported as failing only if most of them fail, because a service also returns errors for its callers' mistakes. */
const CALL_FAILURES_MIN = 10
const CALL_FAILURES_SHARE = 0.5

/** Lists the current problems without duplicates, sorted by severity and then by ID. */
export function attentionOf(facts: AttentionFacts): Attention[] {
  const items = [
    ...facts.members.flatMap(memberAttention),
    ...(facts.claimants ?? []).map(claimantAttention),
    ...facts.services.flatMap(serviceAttention),
    ...facts.services.flatMap(callAttention),
    ...facts.machines.flatMap((machine) => [
      ...certificateAttention(machine, facts.nowMs),
      ...diskAttention(machine),
      ...clockAttention(machine),
    ]),
    ...facts.servers
      .toSorted((a, b) => a.notAfterMs - b.notAfterMs)
      .flatMap((server) => serverAttention(server, facts)),
    ...(facts.gatewayAdmin ?? []),
    ...(facts.tasks ?? []),
    ...(facts.paths ?? []),
  ]
  items.sort((a, b) => RANKS[a.severity] - RANKS[b.severity] || (a.id < b.id ? -1 : 1))
  // Several servers may share a name. Report the certificate that expires first.
  const told = new Set<string>()
  return items.filter(({ id }) => !told.has(id) && told.add(id))
}

const RANKS = { error: 0, warning: 1, info: 2 } as const

function memberAttention({ nodeId, status, sinceMs }: AttentionFacts['members'][number]): Attention[] {
  if (status !== 'dead' && status !== 'suspect') return []
  const isDead = status === 'dead'
  return [
    {
      id: `node/${nodeId}`,
      severity: isDead ? 'error' : 'warning',
      title: isDead ? `Node ${nodeId} is not responding` : `Node ${nodeId} may be down`,
      brief: isDead ? 'is not responding' : 'may be down',
      detail: isDead ? 'No other node can reach it.' : 'Some nodes cannot reach it, and others are probing it.',
      remedy: `Check that the machine is running and connected; the node rejoins automatically. To remove it permanently: p2p nodes remove ${nodeId}`,
      node_id: nodeId,
      sinceMs,
    },
  ]
}

function claimantAttention({ nodeId, address, claimantAddress, sinceMs }: Claimant): Attention {
  return {
    id: `copy/${nodeId}`,
    severity: 'warning',
    title: `Two machines claim to be ${nodeId}`,
    detail: `${nodeId} is running at ${address}. The machine at ${claimantAddress} was refused and may be a clone.`,
    remedy: `Give the refused machine a different node_id and restart it. To replace the existing node with that machine instead, run: p2p nodes approve ${nodeId}`,
    node_id: nodeId,
    sinceMs,
  }
}

function serviceAttention({ name, wanted, running, healthy, starting, failing }: ServiceFacts): Attention[] {
  const [first] = failing
  if (first) {
    const others = failing.length > 1 ? ` and ${failing.length - 1} more` : ''
    return [
      {
        id: `service/${name}`,
        severity: healthy === 0 ? 'error' : 'warning',
        title: `Service ${name} is failing on ${first.nodeId}${others}`,
        brief: 'is failing',
        detail: first.reason ?? 'It reported a failure without a reason.',
        remedy:
          "Check the service's logs from the time of the failure. Restart the service, or roll it back if it was just deployed.",
        node_id: first.nodeId,
        service: name,
      },
    ]
  }
  if (running + starting >= wanted) return []
  return [
    {
      id: `service/${name}`,
      severity: running === 0 ? 'error' : 'warning',
      title: `Service ${name} is running ${running} of ${wanted} instances`,
      brief: `is running ${running} of ${wanted} instances`,
      detail: `${wanted - running} more should be running.`,
      remedy: "Open the service's page to see why the other instances have not started.",
      service: name,
      isPassing: true,
    },
  ]
}

function callAttention({ name, wanted, recent }: ServiceFacts): Attention[] {
  const { requests = 0, failures = 0 } = recent ?? {}
  if (wanted === 0 || failures < CALL_FAILURES_MIN || failures < requests * CALL_FAILURES_SHARE) return []
  return [
    {
      id: `service/${name}/calls`,
      severity: 'error',
      title: `Calls to ${name} are failing`,
      brief: 'is returning errors',
      detail: `${failures} of ${requests} calls (${Math.round((failures / requests) * 100)} %) failed in the last ${RECENT_MINUTES} minutes.`,
      remedy: `View the errors: p2p logs ${name} --level WARNING`,
      service: name,
    },
  ]
}

function certificateAttention({ nodeId, certificate }: MachineFacts, nowMs: number): Attention[] {
  if (!certificate) return []
  const { notBeforeMs, notAfterMs } = certificate
  const leftMs = notAfterMs - nowMs
  const lifeMs = notAfterMs - notBeforeMs
  if (leftMs > Math.min(CERTIFICATE_WARNING_MS, lifeMs / 3)) return []
  return [
    {
      id: `certificate/${nodeId}`,
      ...certificateExpiry(nodeId, leftMs, lifeMs),
      brief: leftMs > 0 ? `certificate expires ${inTime(leftMs)}` : 'certificate has expired',
      detail: 'It should have been renewed by now.',
      remedy: `To see why renewal is failing, search the log of ${nodeId} for "certificate".`,
      node_id: nodeId,
    },
  ]
}

/** Whether a server's certificate is overdue for renewal. */
export function isRenewalOverdue(
  { notBeforeMs, notAfterMs }: Pick<ServerCertificate, 'notBeforeMs' | 'notAfterMs'>,
  nowMs: number,
): boolean {
  return notAfterMs - nowMs <= Math.min(SERVER_WARNING_MS, (notAfterMs - notBeforeMs) / 5)
}

function serverAttention(server: ServerCertificate, { servers, nowMs }: AttentionFacts): Attention[] {
  const { names, notBeforeMs, notAfterMs } = server
  const leftMs = notAfterMs - nowMs
  const lifeMs = notAfterMs - notBeforeMs
  if (!isRenewalOverdue({ notBeforeMs, notAfterMs }, nowMs) || leftMs < -SERVER_ABANDONED_MS) return []
  const [name = 'a server'] = names
  const id = `certificate/server/${name}`
  const isCovered = servers.some(
    (other) => !isRenewalOverdue(other, nowMs) && names.every((one) => other.names.includes(one)),
  )
  if (isCovered) {
    return [
      {
        id,
        ...certificateExpiry(name, leftMs, lifeMs),
        severity: 'warning',
        detail:
          'Another certificate for this name is still valid. It may belong to a second server or a replacement ACME client.',
        remedy: `Check whether a server still uses the old certificate, and whether that server's ACME client is running. If the certificate is unused, run: p2p alerts ack ${id}`,
      },
    ]
  }
  return [
    {
      id,
      ...certificateExpiry(name, leftMs, lifeMs),
      detail: 'Its ACME client should have renewed it by now.',
      remedy: `On the machine that serves ${name}, check that the ACME client (such as lego or certbot) runs daily, and read its output.`,
    },
  ]
}

export function certificateExpiry(
  whose: string,
  leftMs: number,
  lifeMs: number,
): Pick<Attention, 'severity' | 'title'> {
  return {
    severity: leftMs <= Math.min(CERTIFICATE_ERROR_MS, lifeMs / 10) ? 'error' : 'warning',
    title:
      leftMs > 0 ? `The certificate of ${whose} expires ${inTime(leftMs)}` : `The certificate of ${whose} has expired`,
  }
}

function diskAttention({ nodeId, disk, diskPercentPerHour }: MachineFacts): Attention[] {
  const hoursLeft = diskPercentPerHour > 0 ? (100 - disk.percent) / diskPercentPerHour : Number.POSITIVE_INFINITY
  if (disk.percent < DISK_WARNING_PERCENT && hoursLeft > DISK_FULL_WARNING_HOURS) return []
  const full =
    Number.isFinite(hoursLeft) && hoursLeft < 30 * 24
      ? ` At this rate it will be full ${inTime(hoursLeft * HOUR_MS)}.`
      : ''
  return [
    {
      id: `disk/${nodeId}`,
      severity: disk.percent >= DISK_ERROR_PERCENT ? 'error' : 'warning',
      title: `The disk of ${nodeId} is ${Math.floor(disk.percent)} % full`,
      brief: `disk is ${Math.floor(disk.percent)} % full`,
      detail: `${(disk.free / 2 ** 30).toFixed(1)} GiB free.${full}`,
      remedy: 'Free up space, or enlarge the file system that holds state_directory.',
      node_id: nodeId,
    },
  ]
}

function clockAttention({ nodeId, clockBehindMs }: MachineFacts): Attention[] {
  const offMs = Math.abs(clockBehindMs)
  if (offMs < CLOCK_WARNING_MS) return []
  const off = offMs < 120_000 ? `${Math.round(offMs / 1_000)} s` : spanText(offMs)
  return [
    {
      id: `clock/${nodeId}`,
      severity: offMs >= CLOCK_ERROR_MS ? 'error' : 'warning',
      title: `The clock of ${nodeId} is ${off} ${clockBehindMs > 0 ? 'behind' : 'ahead'}`,
      brief: `clock is ${off} ${clockBehindMs > 0 ? 'behind' : 'ahead'}`,
      detail:
        "The difference is measured against this coordinator's clock. Certificates and tokens can be verified only if the time is correct.",
      remedy: 'Enable time synchronisation (NTP) on both machines.',
      node_id: nodeId,
    },
  ]
}

/** Formats a time span as `in 3 days`, `in 5 hours`, `in 20 minutes` or `in a minute`. */
function inTime(ms: number): string {
  const days = Math.floor(ms / DAY_MS)
  const hours = Math.floor(ms / HOUR_MS)
  if (days >= 2) return `in ${days} days`
  const minutes = Math.round(ms / 60_000)
  if (hours >= 2) return `in ${hours} hours`
  return minutes >= 2 ? `in ${minutes} minutes` : 'in a minute'
}
