import { DATABASE_COPIES } from '../../base/services/databases.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { serverOf } from '../engines/engines.ts'
import type { ReplicationStatus } from '../contract/database-schemas.ts'
import { type ReplicaReport, type Replication, standbyOn } from '../contract/replication.ts'
import type { AssignmentReport } from '../../deploy/model.ts'
import { isDiskFull, predictWrites } from '../plan/copies-verdict.ts'
import { deploymentOf, healthyCount, placesOf, type ServicePlan } from '../../deploy/plan/index.ts'
import { followers, lagOf, type Reports, streamingStandbys } from '../plan/copy-facts.ts'
import { copyNodes } from '../plan/replicated-plan.ts'
import { failoverObstacle, PHASE_MS_MAX } from '../plan/step-replication.ts'
import { REPLACE_STANDBY_AFTER_MS } from '../plan/step-standbys.ts'
import { copyRisks, roomRemedy, roomRisk } from './copy-risks.ts'

type Copy = ReplicationStatus['copies'][number]
type Problem = ReplicationStatus['problem']

/** A busy or restarting server misses a query now and then. */
const SILENCE_MS_MAX = 10_000

/** A commit that has waited this long is reported. It is an outage at once if a copy is unwell, and otherwise after the longer time. */
const WAITING_MS = { reported: 5_000, outage: 30_000 }
/** A promotion gives the former primary's next data an ID within this time of its own. */
const SAME_STEP_MS = 1_000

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
  const { service, replication } = plan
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
  const primary = isRunning ? reports.report(replication.primary.nodeId) : undefined
  const { waitingMs = 0 } = primary?.state === 'primary' ? primary : {}
  const writesWaitingMs = waitingMs >= WAITING_MS.reported ? waitingMs : undefined
  const problem = isRunning
    ? withWaiting(service, problemOf(plan, replication, copies, reports), writesWaitingMs)
    : undefined
  const withOutlook = (copy: Copy): Copy => ({
    ...copy,
    ...(isDiskFull(reports.report(copy.nodeId)) && { isDiskFull: true }),
    ...(roomRisk(service, copy, copies, reports) && { lacksRoom: true }),
    writesIfLost: predictWrites(plan, reports, (other) => other !== copy.nodeId && isOnline(other)).writes,
  })
  return {
    copies: isRunning ? copies.map(withOutlook) : copies,
    failuresTolerated: isRunning && !problem ? 1 : 0,
    problem,
    writesWaitingMs,
    switchoverWarning: unloggedText(service, primary),
    change: replication.change?.kind,
    lastChange: replication.lastChange,
    mayLose: serverOf(database.kind).replication?.mayLose,
  }
}

/** Names the tables that a change of primary would empty, if there are any. */
export function unloggedText(service: string, primary: ReplicaReport | undefined): string | undefined {
  const { count = 0, names = [] } = primary?.unloggedTables ?? {}
  if (count === 0) return undefined
  const more = count > names.length ? ` and ${count - names.length} more` : ''
  return `A change of primary empties the unlogged ${count === 1 ? 'table' : 'tables'} of ${service}: ${names.join(', ')}${more}. To keep a table's rows, first run ALTER TABLE … SET LOGGED`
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
  const failure =
    report?.isStoppedHere && replication?.phase !== 'stopping'
      ? 'a user has stopped it'
      : (report?.failure ?? crashed?.reason ?? (downForMs < SILENCE_MS_MAX ? undefined : problem))
  return failure === undefined ? { state: 'starting' } : { state: 'failing', problem: failure }
}

/** The first problem decides the kind and the cause. Nothing else matters while there is no primary. */
function problemOf(plan: ServicePlan, replication: Replication, copies: readonly Copy[], reports: Reports): Problem {
  const own = roleProblem(plan, replication, copies, reports)
  if (copies[0]?.state !== 'serving' || replication.change) return own
  const risks = copyRisks(plan, copies, reports)
  // Room and settings can wait until the copies are well.
  const urgent = risks.filter(({ cause }) => cause === 'disk' || cause === 'lag')
  // A full disk may be why a copy never finishes starting.
  const ranked = own?.kind === 'changing' ? [...urgent, own] : own ? [own, ...urgent] : risks
  const [first] = ranked
  const all = (part: 'text' | 'remedy'): string => [...new Set(ranked.map((each) => each[part]))].join('. ')
  const cause = own?.cause ?? (own ? urgent : risks)[0]?.cause
  return first && { kind: first.kind, ...(cause && { cause }), text: all('text'), remedy: all('remedy') }
}

function withWaiting(service: string, problem: Problem, waitingMs: number | undefined): Problem {
  if (waitingMs === undefined) return problem
  const isWell = !problem || problem.cause === 'memory' || problem.cause === 'room' || problem.cause === 'settings'
  const text = `Writes have been waiting for a standby for ${spanText(waitingMs)}`
  const kind = (isWell || problem.kind === 'changing') && waitingMs < WAITING_MS.outage ? 'changing' : 'no-standby'
  if (!isWell) return { ...problem, kind, text: `${text}. ${problem.text}` }
  return {
    kind,
    cause: 'lag',
    text,
    remedy: `Check the standbys' network links and disks, and read their logs: p2p logs ${service}`,
  }
}

function roleProblem(
  { service, replicationTimers: timers }: ServicePlan,
  replication: Replication,
  copies: readonly Copy[],
  reports: Reports,
): Problem {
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
  const { from, kind, atMs = 0 } = replication.lastChange ?? {}
  // A failover is news only until the former primary has been cloned.
  const former = standbyOn(replication, from)
  const isUnrepaired = former?.state === 'cloning' && former.dataId <= atMs + SAME_STEP_MS
  const hasFailedOver = kind !== 'switchover' && primary.state === 'serving' && isUnrepaired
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
      remedy: 'Start, add or undrain a node that can run it. That node gets a copy automatically',
    }
  }
  const isBeingReplaced = streaming > 0 && standbys.filter((copy) => !isBroken(copy)).length >= DATABASE_COPIES - 1
  if (isBeingReplaced)
    return { kind: 'unprotected', text, remedy: `Another node is taking the place of ${broken.nodeId}. ${wait}` }
  const rebuild =
    broken.role === 'standby' ? `. If its data is damaged: p2p db rebuild ${service} ${broken.nodeId}` : ''
  // The clone's script reports this only as text.
  const lacksRoom = /clone needs|No space left/.test(broken.problem ?? '')
  const remedy =
    broken.state === 'offline'
      ? `Start or replace ${broken.nodeId}. After ${REPLACE_STANDBY_AFTER_MS / 60_000} minutes offline, another suitable node takes its place, if there is one`
      : lacksRoom
        ? roomRemedy(service, broken.nodeId)
        : `Read its log: p2p logs ${service} --node ${broken.nodeId}${rebuild}`
  const cause = lacksRoom && ({ cause: 'disk' } as const)
  if (!replication.isSynchronous || !standbys.every(isBroken)) return { kind: 'unprotected', ...cause, text, remedy }
  return {
    kind: 'no-standby',
    ...cause,
    text,
    remedy: `${remedy}. To write without a standby, remove "copies" and deploy`,
  }
}

function isBroken({ state }: Copy): boolean {
  return state === 'offline' || state === 'failing'
}

function copyText({ role, nodeId, state, problem }: Copy): string {
  return `The ${role} on ${nodeId} is ${state}${problem === undefined ? '' : `: ${problem.replace(/\.$/, '')}`}`
}
