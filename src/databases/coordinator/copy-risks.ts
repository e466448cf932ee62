/* Words what is wrong with copies that may well be running: full disks or memory, lag, too little room for a clone, and unsafe settings. */
import { formatBytes } from '../../base/binary/bytes.ts'
import { cloneBytes } from '../../base/services/databases.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { spanText } from '../../base/text/relative-time.ts'
import type { ReplicationStatus } from '../contract/database-schemas.ts'
import { behindForMs, isDiskFull } from '../plan/copies-verdict.ts'
import type { ServicePlan } from '../../deploy/plan/index.ts'
import type { Reports } from '../plan/copy-facts.ts'

type Copy = ReplicationStatus['copies'][number]
type Problem = NonNullable<ReplicationStatus['problem']>

/** Operations wait this long for a standby that is behind. After that, it is a problem for a user. */
const CATCH_UP_MS_MAX = 60_000

/** Lists the risks, worst first. */
export function copyRisks(plan: ServicePlan, copies: readonly Copy[], reports: Reports): Problem[] {
  const { service } = plan
  return [
    ...copies.flatMap((copy) => diskRisk(service, copy, copies, reports) ?? []),
    ...copies.flatMap((copy) => lagRisk(plan, copy, reports) ?? []),
    ...copies.flatMap((copy) => memoryRisk(service, copy, reports) ?? []),
    ...copies.flatMap((copy) => roomRisk(service, copy, copies, reports) ?? []),
    ...copies.flatMap((copy) => settingsRisk(copy) ?? []),
  ]
}

export function roomRemedy(service: string, nodeId: NodeId): string {
  return `Free up space on ${nodeId}, or enlarge its disk. To list the old data that you can delete: p2p data ${service}`
}

function diskRisk(service: string, copy: Copy, copies: readonly Copy[], reports: Reports): Problem | undefined {
  const { nodeId, role } = copy
  const report = reports.report(nodeId)
  if (!report?.disk || !isDiskFull(report)) return undefined
  const freeOn = (other: Copy): number => reports.report(other.nodeId)?.disk?.freeBytes ?? 0
  const [to] = copies
    .filter((other) => other.state === 'streaming' && !isDiskFull(reports.report(other.nodeId)))
    .sort((a, b) => freeOn(b) - freeOn(a))
  const switchover =
    role === 'primary' && to
      ? `Move the primary to a node with free space: p2p db switchover ${service} --to ${to.nodeId}. `
      : ''
  const effect = role === 'primary' ? 'so writes can fail' : 'so it cannot keep storing commits'
  return {
    kind: 'unprotected',
    cause: 'disk',
    text: `The disk of the ${role} on ${nodeId} is full (${formatBytes(report.disk.freeBytes)} free), ${effect}`,
    remedy: switchover + roomRemedy(service, nodeId),
  }
}

function lagRisk(plan: ServicePlan, { nodeId, lagBytes = 0, lagMs = 0 }: Copy, reports: Reports): Problem | undefined {
  const forMs = behindForMs(plan, reports, nodeId)
  if (forMs === undefined) return undefined
  const isLasting = forMs >= CATCH_UP_MS_MAX
  return {
    kind: isLasting ? 'unprotected' : 'changing',
    cause: 'lag',
    text: `The standby on ${nodeId} is ${formatBytes(lagBytes)}${lagMs >= 1_000 ? ` and ${spanText(lagMs)}` : ''} behind, so without another copy, writes would wait until it has caught up`,
    remedy: `Wait for ${nodeId} to catch up. If its lag does not shrink, check its network link, disk and CPU: p2p why ${nodeId}`,
  }
}

/** Any copy may have to be cloned: the primary after a failover, and a standby after a long absence. Its present data is kept meanwhile. */
export function roomRisk(service: string, copy: Copy, copies: readonly Copy[], reports: Reports): Problem | undefined {
  const { nodeId, state } = copy
  const report = reports.report(nodeId)
  const size = reports.report(copies[0]?.nodeId ?? '')?.disk?.dataBytes
  if (!report?.disk || size === undefined || isDiskFull(report) || (state !== 'serving' && state !== 'streaming'))
    return undefined
  const needed = cloneBytes(size)
  const available = report.disk.freeBytes + report.disk.expendableBytes
  if (available >= needed) return undefined
  return {
    kind: 'unprotected',
    cause: 'room',
    text: `${nodeId} has no room for the clone that it may need after a failure: that takes ${formatBytes(needed)}, and ${formatBytes(available)} are available`,
    remedy: roomRemedy(service, nodeId),
  }
}

function memoryRisk(service: string, { nodeId, state }: Copy, reports: Reports): Problem | undefined {
  if (state !== 'serving' || !reports.report(nodeId)?.isMemoryFull) return undefined
  return {
    kind: 'unprotected',
    cause: 'memory',
    text: `The primary on ${nodeId} has reached its maxmemory, so writes fail`,
    remedy: `Raise "memory" or the setting maxmemory of ${service} and deploy, or delete keys`,
  }
}

function settingsRisk({ state, problem }: Copy): Problem | undefined {
  if (state !== 'serving' || problem === undefined) return undefined
  const [effect, ...fix] = problem.replace(/\.$/, '').split('. ')
  return {
    kind: 'unprotected',
    cause: 'settings',
    text: `A failover can lose confirmed commits, because ${effect}`,
    remedy: fix.join('. ') || 'Remove that setting',
  }
}
