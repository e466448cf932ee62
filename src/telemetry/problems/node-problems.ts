import type { NodeId } from '../../base/cluster/identity.ts'
import type { EngineOutage, Member } from '../../base/cluster/member.ts'
import { plural } from '../../base/text/plural.ts'
import type { StalePart } from '../../base/system/stale-part.ts'
import type { PendingNode } from '../../pki/contract/enrolment.ts'
import { DAY_MS, HOUR_MS } from '../../base/time.ts'
import { isBelowFloor, OLD_NODE_REMEDY, oldNodeCause } from '../../base/version-floor.ts'
import type { MetricsReport } from '../contract/dashboard-schemas.ts'
import type { Finding } from '../contract/problem.ts'
import { openPortProblems } from './port-problems.ts'
import { spanText } from './wording.ts'

/** A certificate issued to an ACME client, which is responsible for renewing it. */
export interface ServerCertificate {
  names: readonly string[]
  notBeforeMs: number
  notAfterMs: number
}

export interface MachineProblemFacts {
  nodeId: NodeId
  disk: { percent: number; free: number }
  /** Hourly growth of `disk.percent` over the last few hours; 0 if it is not growing. */
  diskPercentPerHour: number
  /** How far the node's clock is behind the coordinator's, in milliseconds; negative if it is ahead. */
  clockBehindMs: number
  certificate: { notBeforeMs: number; notAfterMs: number } | undefined
  noSandbox?: MetricsReport['no_sandbox']
  staleParts?: readonly StalePart[] | undefined
  openPorts?: MetricsReport['open_ports']
  needsReboot?: boolean | undefined
  dockerUpdate?: MetricsReport['docker_update']
}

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
/** On an emptier disk, a fast rate usually comes from one large transfer, or from a file that has since been deleted. */
const DISK_FORECAST_PERCENT_MIN = 25
/**
 * Clock skew that triggers a warning. The threshold is low because the validity of certificates and tokens is checked to the second. By
 * contrast, log timestamps are corrected only once the skew reaches a minute.
 */
const CLOCK_WARNING_MS = 5_000
const CLOCK_ERROR_MS = 60_000

export function memberProblems({ record, status, sinceMs }: Member): Finding[] {
  const { nodeId, engineOutage, softwareVersion } = record
  if (status === 'dead' && isBelowFloor(softwareVersion)) return [oldNodeProblem(nodeId, softwareVersion, sinceMs)]
  if (status === 'alive' && engineOutage) return [engineProblem(nodeId, engineOutage)]
  if (status !== 'dead' && status !== 'suspect') return []
  const isDead = status === 'dead'
  const brief = isDead ? 'is not responding' : 'may be down'
  return [
    {
      id: `node/${nodeId}`,
      cause: isDead ? 'node-down' : 'node-suspect',
      severity: isDead ? 'error' : 'warning',
      title: `Node ${nodeId} ${brief}`,
      brief,
      detail: isDead ? 'No other node can reach it.' : 'Some nodes cannot reach it, and others are probing it.',
      node_id: nodeId,
      sinceMs,
    },
  ]
}

function oldNodeProblem(nodeId: NodeId, version: string, sinceMs: number): Finding {
  return {
    id: `node/${nodeId}`,
    cause: 'node-down',
    severity: 'error',
    title: oldNodeCause(nodeId, version),
    brief: 'runs a release that is too old',
    detail: 'The other nodes refuse it, so it gets no work.',
    remedy: `${OLD_NODE_REMEDY}.`,
    node_id: nodeId,
    sinceMs,
  }
}

function engineProblem(nodeId: NodeId, { reason }: EngineOutage): Finding {
  return {
    id: `engine/${nodeId}`,
    cause: 'engine-down',
    severity: 'error',
    title: `The container engine of ${nodeId} is down`,
    brief: 'has no working container engine',
    detail: `${reason}.`,
    node_id: nodeId,
  }
}

/** Describes a live node whose reports do not arrive. */
export function silentNodeProblem(nodeId: NodeId): Finding {
  return {
    id: `node/${nodeId}/silent`,
    cause: 'node-silent',
    severity: 'warning',
    title: `Node ${nodeId} is not reporting`,
    brief: 'is not reporting',
    detail: 'It is alive, but its reports do not reach this coordinator, so the state of its services is unknown.',
    node_id: nodeId,
  }
}

/** Reports a machine that asks to join under the name of a live node. @param holder the member with that name */
export function duplicateProblems(waiting: PendingNode, holder: Member | undefined): Finding[] {
  if (holder?.status !== 'alive') return []
  const { nodeId, addresses } = holder.record
  return [
    {
      id: `copy/${nodeId}`,
      cause: 'node-duplicate',
      severity: 'warning',
      title: `Two machines claim to be ${nodeId}`,
      detail: `${nodeId} is running at ${addresses[0] ?? ''}. The machine at ${waiting.remote_address} was refused and may be a clone.`,
      node_id: nodeId,
      sinceMs: waiting.requested_at_ms,
    },
  ]
}

export function machineProblems(machine: MachineProblemFacts, nowMs: number): Finding[] {
  return [
    ...certificateProblems(machine, nowMs),
    ...diskProblems(machine),
    ...clockProblems(machine),
    ...sandboxProblems(machine),
    ...openPortProblems(machine),
    ...installationProblems(machine),
    ...rebootProblems(machine),
    ...dockerUpdateProblems(machine),
  ]
}

function certificateProblems({ nodeId, certificate }: MachineProblemFacts, nowMs: number): Finding[] {
  if (!certificate) return []
  const { notBeforeMs, notAfterMs } = certificate
  const leftMs = notAfterMs - nowMs
  const lifeMs = notAfterMs - notBeforeMs
  if (leftMs > Math.min(CERTIFICATE_WARNING_MS, lifeMs / 3)) return []
  return [
    {
      id: `certificate/${nodeId}`,
      cause: 'node-certificate',
      ...certificateExpiry(nodeId, leftMs, lifeMs),
      brief: leftMs > 0 ? `certificate expires ${inTime(leftMs)}` : 'certificate has expired',
      detail: 'It should have been renewed by now.',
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

/** Reports the overdue certificates of ACME clients. Several servers may share a name, so the certificate that expires first comes first. */
export function serverProblems(servers: readonly ServerCertificate[], nowMs: number): Finding[] {
  return servers
    .filter((server) => isRenewalOverdue(server, nowMs) && nowMs - server.notAfterMs <= SERVER_ABANDONED_MS)
    .sort((a, b) => a.notAfterMs - b.notAfterMs)
    .map(({ names, notBeforeMs, notAfterMs }) => {
      const [name = 'a server'] = names
      const id = `certificate/server/${name}`
      const isCovered = servers.some(
        (other) => !isRenewalOverdue(other, nowMs) && names.every((one) => other.names.includes(one)),
      )
      return {
        id,
        cause: 'server-certificate',
        ...certificateExpiry(name, notAfterMs - nowMs, notAfterMs - notBeforeMs),
        detail: 'Its ACME client should have renewed it by now.',
        ...(isCovered && {
          severity: 'warning',
          detail:
            'Another certificate for this name is still valid. It may belong to a second server or a replacement ACME client.',
          remedy: `Check whether a server still uses the old certificate, and whether that server's ACME client is running. If the certificate is unused, run: p2p alerts ack ${id}`,
        }),
      }
    })
}

export function certificateExpiry(whose: string, leftMs: number, lifeMs: number): Pick<Finding, 'severity' | 'title'> {
  return {
    severity: leftMs <= Math.min(CERTIFICATE_ERROR_MS, lifeMs / 10) ? 'error' : 'warning',
    title:
      leftMs > 0 ? `The certificate of ${whose} expires ${inTime(leftMs)}` : `The certificate of ${whose} has expired`,
  }
}

function diskProblems({ nodeId, disk, diskPercentPerHour }: MachineProblemFacts): Finding[] {
  const hoursLeft = diskPercentPerHour > 0 ? (100 - disk.percent) / diskPercentPerHour : Number.POSITIVE_INFINITY
  if (disk.percent < DISK_FORECAST_PERCENT_MIN) return []
  if (disk.percent < DISK_WARNING_PERCENT && hoursLeft > DISK_FULL_WARNING_HOURS) return []
  const full =
    Number.isFinite(hoursLeft) && hoursLeft < 30 * 24
      ? ` At this rate it will be full ${inTime(hoursLeft * HOUR_MS)}.`
      : ''
  return [
    {
      id: `disk/${nodeId}`,
      cause: 'disk',
      severity: disk.percent >= DISK_ERROR_PERCENT ? 'error' : 'warning',
      title: `The disk of ${nodeId} is ${Math.floor(disk.percent)} % full`,
      brief: `disk is ${Math.floor(disk.percent)} % full`,
      detail: `${(disk.free / 2 ** 30).toFixed(1)} GiB free.${full}`,
      remedy: 'Free up space, or enlarge the file system that holds state_directory.',
      node_id: nodeId,
    },
  ]
}

function clockProblems({ nodeId, clockBehindMs }: MachineProblemFacts): Finding[] {
  const offMs = Math.abs(clockBehindMs)
  if (offMs < CLOCK_WARNING_MS) return []
  const off = offMs < 120_000 ? `${Math.round(offMs / 1_000)} s` : spanText(offMs)
  return [
    {
      id: `clock/${nodeId}`,
      cause: 'clock',
      severity: offMs >= CLOCK_ERROR_MS ? 'error' : 'warning',
      title: `The clock of ${nodeId} is ${off} ${clockBehindMs > 0 ? 'behind' : 'ahead'}`,
      brief: `clock is ${off} ${clockBehindMs > 0 ? 'behind' : 'ahead'}`,
      detail:
        "The difference is measured against this coordinator's clock. Certificates and tokens can be verified only if the time is correct.",
      node_id: nodeId,
    },
  ]
}

/** The sandbox is optional, so its absence is a warning only where programs run unconfined although bubblewrap was installed for them. */
function sandboxProblems({ nodeId, noSandbox, staleParts }: MachineProblemFacts): Finding[] {
  if (!noSandbox) return []
  const { is_installed: isInstalled, reason, remedy, programs } = noSandbox
  // An outdated unit can break bubblewrap, so it is the first thing to fix.
  const unit = isInstalled ? staleParts?.find(({ part }) => part === 'unit') : undefined
  const effect =
    programs > 0 ? `It runs ${plural(programs, 'program')} unconfined` : 'Programs would run unconfined there'
  return [
    {
      id: `sandbox/${nodeId}`,
      cause: 'no-sandbox',
      severity: isInstalled && programs > 0 ? 'warning' : 'info',
      title: `Node ${nodeId} has no working sandbox`,
      brief: 'has no working sandbox',
      detail: `${effect}, because ${reason}.`,
      remedy: `On ${nodeId}, ${unit?.remedy ?? remedy}${isInstalled ? '' : '. Then restart the node'}`,
      node_id: nodeId,
      ...(unit && { causedBy: [`installation/${nodeId}/unit`] }),
    },
  ]
}

/** Every `p2p upgrade` leaves the command behind, which does the node no harm, so that is not a warning. */
const STALE_PARTS: Readonly<Record<StalePart['part'], Pick<Finding, 'severity'> & { brief: string }>> = {
  release: { severity: 'warning', brief: 'does not run its installed release' },
  command: { severity: 'info', brief: 'has the CLI of another release installed' },
  unit: { severity: 'warning', brief: 'has an outdated systemd unit' },
}

function installationProblems({ nodeId, staleParts = [] }: MachineProblemFacts): Finding[] {
  return staleParts.map(({ part, detail, remedy }) => ({
    id: `installation/${nodeId}/${part}`,
    cause: 'stale-installation',
    ...STALE_PARTS[part],
    title: `Node ${nodeId} ${STALE_PARTS[part].brief}`,
    detail: `${detail}.`,
    remedy: `On ${nodeId}, ${remedy}`,
    node_id: nodeId,
    // During a package upgrade, the files change a moment before the node does.
    isTransient: part === 'release',
  }))
}

function rebootProblems({ nodeId, needsReboot }: MachineProblemFacts): Finding[] {
  if (!needsReboot) return []
  return [
    {
      id: `reboot/${nodeId}`,
      cause: 'needs-reboot',
      severity: 'info',
      title: `Node ${nodeId} needs a reboot`,
      brief: 'needs a reboot',
      detail: 'An installed update takes effect only after a reboot.',
      node_id: nodeId,
    },
  ]
}

function dockerUpdateProblems({ nodeId, dockerUpdate }: MachineProblemFacts): Finding[] {
  const packages = dockerUpdate?.packages ?? []
  if (packages.length === 0) return []

  const versions = packages.map(({ name, available }) => `${name} ${available}`).join(', ')
  return [
    {
      id: `docker-update/${nodeId}`,
      cause: 'docker-update',
      severity: 'info',
      title: `Node ${nodeId} needs an update of Docker`,
      brief: 'needs an update of Docker',
      detail: `An update of Docker is available (${versions}), and installing it restarts every container.`,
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
