import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { Lease, LeaseReport, PlanReport } from '../model.ts'
import { isPinnedToData } from './data-problem.ts'
import { isRunning } from './instance-health.ts'
import { AWAY_GRACE_MS, isGone, type PlanNode, isEligible } from './plan-node.ts'
import { deploymentOf, type ServicePlan } from './service-plan.ts'

/** With four witnesses, a singleton keeps running while any two of them are unreachable. */
const WITNESSES_MAX = 4

/** The coordinator's record of every lease that may still allow a singleton to run, as plain JSON. It outlives a service's removal. */
export interface LeaseTable {
  /** A revoked lease is in no plan, but stays here until the nodes' reports prove that it has expired. */
  leases: readonly (Lease & { isRevoked?: true })[]
  /** Number of restores from a backup that this table accounts for. */
  recovery: number
  /** Nodes that have not reported since the last restore. They may hold leases that the backup does not contain. */
  unheard: readonly NodeId[]
  /** Services whose holder has proved its lease since the last restore, which rules out any other holder. */
  proven: readonly string[]
}

export const NO_LEASES: LeaseTable = { leases: [], recovery: 0, unheard: [], proven: [] }

export interface LeaseInput {
  /** Must include every singleton's plan. Other plans are ignored. */
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  /** Latest report from each online node. */
  reports: ReadonlyMap<NodeId, PlanReport>
  /** Whether the node's report describes the newest plan that was ever issued to it. */
  isCurrent(nodeId: NodeId): boolean
  /** Every node that has been a member or has been sent a plan. */
  knownNodes: readonly NodeId[]
  recovery: number
  /** Time since this coordinator took over. */
  uptimeMs: number
  newId(): string
}

/** Number of witnesses that must renew a lease. Together with the holder, they are a majority. */
export function quorumOf({ witnesses }: Lease): number {
  return Math.ceil(witnesses.length / 2)
}

/**
 * Revokes, forgets and grants leases. All leases of a service have the same holder: another node gets one only after the previous leases are
 * proven to have expired. The proof consists of reports, not of elapsed time, so it does not depend on which coordinator collects it.
 * @see docs/adr/0025-singletons.md
 */
export function stepLeases(before: LeaseTable, input: LeaseInput): LeaseTable {
  const table = afterRestore(before, input)
  const desired = new Map(input.plans.map((plan) => [plan.service, desiredHolder(plan, table, input)]))
  const leases = table.leases
    .map((lease) => (isNeeded(lease, desired.get(lease.service), table, input) ? lease : revoked(lease)))
    .filter((lease) => !lease.isRevoked || !hasExpired(lease, input))
  for (const plan of input.plans) {
    const { service } = plan
    const holder = desired.get(service)
    if (holder === undefined || !input.reports.get(holder)?.leases) continue
    if (leaseBlocker({ ...table, leases }, service, holder, input.reports) !== undefined) continue
    const active = leases.filter((lease) => lease.service === service && !lease.isRevoked)
    const [current] = active
    const witnesses = witnessesFor(plan, holder, current, input)
    // The witnesses are changed by a second lease for the same holder, one change at a time. A coordinator that has only just taken over does
    // not know all nodes yet, so it adds witnesses but drops none.
    const mayChange = input.uptimeMs >= AWAY_GRACE_MS || current?.witnesses.every((one) => witnesses.includes(one))
    const isOutdated =
      active.length === 1 &&
      (current?.recovery !== table.recovery || (mayChange && current.witnesses.join() !== witnesses.join()))
    if (!current || isOutdated) leases.push({ id: input.newId(), service, holder, witnesses, recovery: table.recovery })
  }
  return { ...table, leases }
}

/** Returns the leases that belong in a node's plan, or undefined if the node has no part in any lease, not even a revoked one. */
export function leasesOf({ leases }: LeaseTable, nodeId: NodeId): Lease[] | undefined {
  const own = leases.filter(({ holder, witnesses }) => [holder, ...witnesses].includes(nodeId))
  return own.length > 0 ? own.filter(({ isRevoked }) => !isRevoked) : undefined
}

/** Forgets a node's leases, because a user has confirmed that the node will never run again. */
export function withoutNode(table: LeaseTable, nodeId: NodeId): LeaseTable {
  return {
    ...table,
    leases: table.leases.filter(({ holder }) => holder !== nodeId),
    unheard: table.unheard.filter((other) => other !== nodeId),
  }
}

/** Explains why `holder` cannot get a lease yet. @returns undefined if it can */
export function leaseBlocker(
  { leases, unheard, proven }: LeaseTable,
  service: string,
  holder: NodeId,
  reports: LeaseInput['reports'],
): string | undefined {
  const remedy = (nodeId: NodeId): string =>
    `If ${nodeId} is permanently gone, run: p2p call orchestrator/confirm_node_lost node_id=${nodeId}`
  const [silent] = unheard
  if (silent !== undefined && !proven.includes(service)) {
    return `${silent} has not reported since the restore and may be running this singleton. ${remedy(silent)}`
  }
  const other = leases.find((lease) => lease.service === service && lease.holder !== holder)
  if (other && !reports.has(other.holder)) {
    const absent = other.witnesses.filter((nodeId) => !reports.has(nodeId))
    if (absent.length < quorumOf(other)) return `waiting for the singleton lease of ${other.holder} to expire`
    const backed = absent.length > 0 ? ` with the support of ${absent.join(', ')}` : ''
    return `${other.holder} is not responding and may still be running this singleton${backed}. ${remedy(other.holder)}`
  }
  // This also covers the instances of an earlier version that was not a singleton.
  const busy = [...reports].find(
    ([nodeId, { assignments }]) =>
      nodeId !== holder && assignments.some((report) => report.service === service && isRunning(report)),
  )
  const previous = other?.holder ?? busy?.[0]
  return previous === undefined ? undefined : `waiting for this singleton to stop on ${previous}`
}

/** Returns the node that should run the singleton now. While a service changes nodes, its plan lists both. */
function desiredHolder(plan: ServicePlan, { leases }: LeaseTable, input: LeaseInput): NodeId | undefined {
  const planned = plan.nodes.filter(({ generation }) => deploymentOf(plan, generation).isSingleton)
  const running = planned.filter(({ runId }) => runId !== undefined)
  const candidates = (running.length > 0 ? running : planned).map(({ nodeId }) => nodeId)
  const current = leases.find(({ service, isRevoked }) => service === plan.service && !isRevoked)?.holder
  return candidates.find((nodeId) => nodeId === current) ?? candidates.find((nodeId) => input.reports.has(nodeId))
}

function isNeeded(lease: Lease, desired: NodeId | undefined, { leases }: LeaseTable, input: LeaseInput): boolean {
  const { service, holder } = lease
  const newest = leases.findLast((other) => other.service === service && !other.isRevoked) ?? lease
  const isReplaced = newest.id !== lease.id && (stateOn(holder, newest, input) ?? 'listed') !== 'listed'
  if (isReplaced) return false
  if (holder === desired) return true
  // A node that follows its plans stops the service by itself. It keeps the lease until then, so that a slow shutdown is not cut short.
  const acceptsPlans = input.nodes.find(({ nodeId }) => nodeId === holder)?.planFailure === undefined
  return acceptsPlans && stateOn(holder, lease, input) === 'used'
}

function revoked(lease: Lease): LeaseTable['leases'][number] {
  return { ...lease, isRevoked: true }
}

/** Whether the holder has given the lease up, or so many witnesses have stopped backing it that the rest are no quorum. */
function hasExpired(lease: Lease, input: LeaseInput): boolean {
  const hasDropped = (nodeId: NodeId): boolean =>
    input.reports.get(nodeId)?.leases !== undefined &&
    input.isCurrent(nodeId) &&
    stateOn(nodeId, lease, input) === undefined
  if (hasDropped(lease.holder)) return true
  const backing = lease.witnesses.filter((nodeId) => !hasDropped(nodeId) || input.reports.get(nodeId)?.isJustStarted)
  return backing.length < quorumOf(lease)
}

function stateOn(nodeId: NodeId, { id }: Lease, { reports }: LeaseInput): LeaseReport['state'] | undefined {
  return reports.get(nodeId)?.leases?.find((lease) => lease.id === id)?.state
}

/** A lease has no witnesses, and so never lapses, if no other node could take the service over automatically. */
export function needsWitnesses(
  deployment: Deployment,
  data: ServicePlan['data'],
  holder: NodeId,
  nodes: readonly PlanNode[],
): boolean {
  const others = nodes.filter(({ nodeId }) => nodeId !== holder)
  const isPinned = isPinnedToData(deployment) && data?.some(({ nodeId }) => nodeId === holder)
  const isOnlyCoordinator =
    nodes.some(({ nodeId, role }) => nodeId === holder && role === 'coordinator') &&
    others.every(({ role }) => role !== 'coordinator')
  const hasSuccessor = others.some((node) => isEligible(node, deployment))
  return !isPinned && !isOnlyCoordinator && hasSuccessor
}

/** Chooses the witnesses, preferring coordinators and then the present witnesses. */
function witnessesFor(plan: ServicePlan, holder: NodeId, current: Lease | undefined, input: LeaseInput): NodeId[] {
  if (!needsWitnesses(deploymentOf(plan), plan.data, holder, input.nodes)) return []
  const others = input.nodes.filter(({ nodeId }) => nodeId !== holder)
  const isWitness = ({ nodeId }: PlanNode): boolean => current?.witnesses.includes(nodeId) ?? false
  const rank = (node: PlanNode): number => (node.role === 'coordinator' ? 0 : isWitness(node) ? 1 : 2)
  return others
    .filter((node) =>
      isOnline(node) && input.reports.has(node.nodeId)
        ? input.reports.get(node.nodeId)?.leases !== undefined
        : isWitness(node) && !isGone(node),
    )
    .sort((a, b) => rank(a) - rank(b))
    .slice(0, WITNESSES_MAX)
    .map(({ nodeId }) => nodeId)
    .sort()
}

/**
 * Rebuilds the table from the nodes' reports after a restore, because the leases in a backup may have been replaced since. A lease stays in
 * force only if its holder currently holds it.
 */
function afterRestore(before: LeaseTable, { recovery, knownNodes, reports }: LeaseInput): LeaseTable {
  const table = before.recovery === recovery ? before : { ...NO_LEASES, recovery, unheard: knownNodes }
  if (table.unheard.length === 0) return table
  const found = table.unheard.flatMap((nodeId) =>
    (reports.get(nodeId)?.leases ?? []).map(({ state, ...lease }) => ({
      lease,
      isHeld: lease.holder === nodeId && state !== 'listed',
    })),
  )
  const leases = new Map(table.leases.map((lease) => [lease.id, lease]))
  const proven = new Set(table.proven)
  for (const { lease } of found.filter(({ isHeld, lease }) => isHeld && !table.proven.includes(lease.service))) {
    for (const { id, service, holder } of leases.values()) {
      if (service === lease.service && holder !== lease.holder) leases.delete(id)
    }
    leases.set(lease.id, lease)
    proven.add(lease.service)
  }
  for (const { lease } of found) {
    if (!proven.has(lease.service) && !leases.has(lease.id)) leases.set(lease.id, revoked(lease))
  }
  const unheard = table.unheard.filter((nodeId) => !reports.has(nodeId))
  return { leases: [...leases.values()], recovery, unheard, proven: unheard.length > 0 ? [...proven] : [] }
}
