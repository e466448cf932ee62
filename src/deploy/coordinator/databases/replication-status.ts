import { DATABASE_COPIES } from '../../../base/databases.ts'
import type { NodeId } from '../../../base/identity.ts'
import { serverOf } from '../../../data/index.ts'
import type { ReplicationStatus } from '../../contract/database-schemas.ts'
import type { ReplicaReport, Replication } from '../../contract/replication.ts'
import type { AssignmentReport } from '../../model.ts'
import { deploymentOf, healthyCount, placesOf, type ServicePlan } from '../../plan/index.ts'
import { followers, lagOf, type Reports, streamingStandbys } from '../../plan/replication/copy-facts.ts'
import { copyNodes } from '../../plan/replication/replicated-plan.ts'
import { failoverObstacle, PHASE_MS_MAX } from '../../plan/replication/step-replication.ts'
import { REPLACE_STANDBY_AFTER_MS } from '../../plan/replication/step-standbys.ts'

type Copy = ReplicationStatus['copies'][number]

/** A busy or restarting server misses a query now and then. */
const SILENCE_MS_MAX = 10_000

const STATES: Readonly<Record<ReplicaReport['state'], Copy['state']>> = {
  primary: 'serving',
  streaming: 'connecting',
  waiting: 'connecting',
  cloning: 'cloning',
  stopped: 'stopped',
  paused: 'starting',
  replaced: 'starting',
  down: 'starting',
  missing: 'failing',
}

/** Describes the copies of a database, even if it has only one. @returns undefined for other services */
export function replicationStatus(
  plan: ServicePlan,
  reportOf: (nodeId: NodeId) => AssignmentReport | undefined,
  isOnline: (nodeId: NodeId) => boolean,
): ReplicationStatus | undefined {
  const { database } = deploymentOf(plan)
  if (!database) return undefined
  const { replication } = plan
  const isRunning = plan.nodes.length > 0
  const reports: Reports = { report: (nodeId) => reportOf(nodeId)?.replica }
  const copies = (replication ? copyNodes(replication) : placesOf([plan])).map((nodeId, index): Copy => {
    const copy = { nodeId, role: index === 0 ? 'primary' : 'standby' } as const
    if (!isOnline(nodeId) || !isRunning) return { ...copy, state: isOnline(nodeId) ? 'stopped' : 'offline' }
    const lag = replication && lagOf(replication, reports, nodeId)
    return lag
      ? { ...copy, state: 'streaming', lagBytes: lag.lagBytes, lagMs: lag.lagMs }
      : { ...copy, ...stateOf(reportOf(nodeId), replication, plan.replicationTimers?.downMs[nodeId]) }
  })
  if (!replication) return { copies, failuresTolerated: 0 }
  const problem = isRunning ? problemOf(plan, replication, copies, reports) : undefined
  return {
    copies,
    failuresTolerated: isRunning && !problem ? 1 : 0,
    problem,
    change: replication.change?.kind,
    lastChange: replication.lastChange,
    mayLose: serverOf(database.kind).replication?.mayLose,
  }
}

function stateOf(
  report: AssignmentReport | undefined,
  replication: Replication | undefined,
  downForMs = Infinity,
): Pick<Copy, 'state' | 'problem'> {
  const { state, problem } = report?.replica ?? {
    state: !replication && healthyCount(report, undefined) > 0 ? 'primary' : 'down',
  }
  if (state === 'missing' || report?.lacksData) return { state: 'failing', problem: 'its data is missing' }
  if (state !== 'down' && state !== 'paused') return { state: STATES[state], problem }
  const crashed = report?.instances.find((each) => each.state === 'backoff' || each.state === 'failed')
  const failure = report?.isStoppedHere
    ? 'a user has stopped it'
    : (report?.failure ?? crashed?.reason ?? (downForMs < SILENCE_MS_MAX ? undefined : problem))
  return failure === undefined ? { state: 'starting' } : { state: 'failing', problem: failure }
}

function problemOf(
  { service, replicationTimers: timers }: ServicePlan,
  replication: Replication,
  copies: readonly Copy[],
  reports: Reports,
): ReplicationStatus['problem'] {
  const [primary, ...standbys] = copies as [Copy, ...Copy[]]
  const wait = `Wait for that to finish. If it does not, see: p2p logs ${service}`
  const { state: reported } = reports.report(primary.nodeId) ?? {}
  if (isBroken(primary) && reported !== 'paused') {
    const isSlow = replication.phase === 'electing' && (timers?.revisionMs ?? 0) > PHASE_MS_MAX
    const unproven = replication.change?.kind === 'forced' ? undefined : failoverObstacle(replication, reports)
    const obstacle = unproven ?? (isSlow ? 'a standby has not finished replaying its log' : undefined)
    if (obstacle === undefined)
      return { kind: 'changing', text: `${copyText(primary)}. A standby is taking over`, remedy: wait }
    // A new leader has not heard from the standbys yet.
    if ((timers?.downMs[primary.nodeId] ?? Infinity) < SILENCE_MS_MAX)
      return { kind: 'changing', text: copyText(primary), remedy: wait }
    const canForce = replication.standbys.some(
      ({ state }, index) => state !== 'cloning' && !isBroken(standbys[index] as Copy),
    )
    return {
      kind: 'no-primary',
      text: `${copyText(primary)}. Nothing is promoted, because ${obstacle}`,
      remedy: `Bring back ${copies
        .filter(isBroken)
        .map(({ nodeId }) => nodeId)
        .join(
          ' or ',
        )}. ${canForce ? `To continue with the best standby instead, which may lack confirmed commits: p2p db failover ${service} --accept-loss` : `If the data is lost, restore it: p2p backups restore ${service} --node NODE`}`,
    }
  }
  if (replication.change) return { kind: 'changing', text: 'Another copy is becoming the primary', remedy: wait }
  const streaming = streamingStandbys(replication, reports).length
  const isWhole = streaming >= DATABASE_COPIES - 1 && streaming === followers(replication).length
  // Until the planner is idle, a switchover may be about to begin.
  if (primary.state === 'serving' && isWhole && replication.isProtected && timers?.isIdle !== false) return undefined
  const pending = copies.filter(({ state }) => state !== 'serving' && state !== 'streaming')
  const { from, kind } = replication.lastChange ?? {}
  const hasFailedOver =
    kind !== 'switchover' && primary.state === 'serving' && pending.some(({ nodeId }) => nodeId === from)
  const text =
    [...(hasFailedOver ? [`It has failed over to ${primary.nodeId}`] : []), ...pending.map(copyText)].join('. ') ||
    'Its standbys are catching up'
  const broken = pending.find(isBroken)
  if (!broken || (streaming === 0 && !pending.every(isBroken))) {
    const lacksNode = timers?.isIdle && pending.length === 0 && copies.length < DATABASE_COPIES
    if (!lacksNode) return { kind: 'changing', text, remedy: wait }
    return {
      kind: 'unprotected',
      text: `It has ${copies.length} of ${DATABASE_COPIES} copies`,
      remedy: 'Add or undrain a node that can run it',
    }
  }
  const isBeingReplaced = streaming > 0 && standbys.filter((copy) => !isBroken(copy)).length >= DATABASE_COPIES - 1
  if (isBeingReplaced)
    return { kind: 'unprotected', text, remedy: `Another node is taking the place of ${broken.nodeId}. ${wait}` }
  const rebuild =
    broken.role === 'standby' ? `. If its data is damaged: p2p db rebuild ${service} ${broken.nodeId}` : ''
  const remedy =
    broken.state === 'offline'
      ? `Start or replace ${broken.nodeId}. After ${REPLACE_STANDBY_AFTER_MS / 60_000} minutes offline, another suitable node takes its place, if there is one`
      : `Read its log: p2p logs ${service} --node ${broken.nodeId}${rebuild}`
  if (!replication.isSynchronous || !standbys.every(isBroken)) return { kind: 'unprotected', text, remedy }
  return { kind: 'no-standby', text, remedy: `${remedy}. To write without a standby, remove "copies" and deploy` }
}

function isBroken({ state }: Copy): boolean {
  return state === 'offline' || state === 'failing'
}

function copyText({ role, nodeId, state, problem }: Copy): string {
  return `The ${role} on ${nodeId} is ${state}${problem === undefined ? '' : `: ${problem.replace(/\.$/, '')}`}`
}
