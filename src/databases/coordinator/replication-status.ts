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
import { areStandbysStarting, failoverObstacle, PHASE_MS_MAX } from '../plan/step-replication.ts'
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
  bestSourceText: ObservedDatabase['bestSourceText'] = () => undefined,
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
    ? withWaiting(service, problemOf({ plan, replication, copies, reports, bestSourceText }), writesWaitingMs)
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
function problemOf(database: ObservedDatabase): Problem {
  const { plan, replication, copies, reports } = database
  const own = roleProblem(database)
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

/** A running database with copies: its planned state, and what its nodes report. */
interface ObservedDatabase {
  plan: ServicePlan
  replication: Replication
  /** The primary comes first, followed by the standbys in the order of `replication.standbys`. */
  copies: readonly Copy[]
  reports: Reports
  /** See `LostDataAdvice.bestSourceText`. */
  bestSourceText: () => string | undefined
}

/** Explains why a database lacks a serving primary or a full set of streaming standbys, if it does. */
function roleProblem(database: ObservedDatabase): Problem {
  const { plan, replication, copies, reports } = database
  const primary = copies[0] as Copy

  // A primary that its node has stopped on purpose, as for a backup, comes back without a failover.
  const isPaused = reports.report(primary.nodeId)?.state === 'paused'
  if (isBroken(primary) && !isPaused) return brokenPrimaryProblem(database, primary)
  if (replication.change) return changeInProgress(plan, 'Another copy is becoming the primary')
  if (primary.state === 'serving' && isFullyProtected(database)) return undefined

  const unready = copies.filter(({ state }) => state !== 'serving' && state !== 'streaming')
  const lacksNode = plan.replicationTimers?.isIdle && unready.length === 0 && copies.length < DATABASE_COPIES
  if (lacksNode) return missingCopyProblem(copies)

  const text = unreadyCopiesText(replication, primary, unready)
  const broken = unready.find(isBroken)
  const isAnyStarting = unready.some((copy) => !isBroken(copy))
  const awaitsFirstStandby = isAnyStarting && streamingStandbys(replication, reports).length === 0
  if (!broken || awaitsFirstStandby) return changeInProgress(plan, text)

  return brokenCopyProblem(database, broken, text)
}

/** Reports that a standby is taking over, or why none can and what a user can do about it. */
function brokenPrimaryProblem(database: ObservedDatabase, primary: Copy): Problem {
  const { plan } = database
  const obstacle = promotionObstacle(database)
  if (obstacle === undefined) return changeInProgress(plan, `${copyText(primary)}. A standby is taking over`)

  // A new leader has not heard from the standbys yet.
  const downMs = plan.replicationTimers?.downMs[primary.nodeId] ?? Infinity
  if (downMs < SILENCE_MS_MAX) {
    const broken = database.copies.filter(isBroken)
    if (broken.length === 1) return changeInProgress(plan, copyText(primary))

    // Waiting helps only if one of them is about to report.
    return { kind: 'changing', text: broken.map(copyText).join('. '), remedy: noPrimaryRemedy(database) }
  }

  const text = `${copyText(primary)}. Nothing is promoted, because ${obstacle}`
  return { kind: 'no-primary', text, remedy: noPrimaryRemedy(database) }
}

/** Explains why no standby is being promoted, or returns undefined if the failover is making progress. */
function promotionObstacle({ plan, replication, copies, reports }: ObservedDatabase): string | undefined {
  const isOnline = (nodeId: NodeId): boolean => copies.some((copy) => copy.nodeId === nodeId && !isBroken(copy))
  const revisionMs = plan.replicationTimers?.revisionMs
  if (areStandbysStarting(replication, { ...reports, isOnline, revisionMs })) return undefined

  // A user who forces a failover has accepted that commits may be lost.
  if (replication.change?.kind !== 'forced') {
    const obstacle = failoverObstacle(replication, reports)
    if (obstacle !== undefined) return obstacle
  }

  const isElectionSlow = replication.phase === 'electing' && (revisionMs ?? 0) > PHASE_MS_MAX
  return isElectionSlow ? 'a standby has not finished replaying its log' : undefined
}

function noPrimaryRemedy({ replication, copies, bestSourceText }: ObservedDatabase): string {
  // An unfinished clone fails for lack of a primary, and could not replace it.
  const isComplete = ({ nodeId }: Copy): boolean => standbyOn(replication, nodeId)?.state !== 'cloning'
  const brokenNodes = copies.filter((copy) => isBroken(copy) && isComplete(copy)).map(({ nodeId }) => nodeId)
  return [`Bring back ${brokenNodes.join(' or ')}`, bestSourceText()].filter(Boolean).join('. ')
}

/** Whether there are enough standbys, all of them are streaming, and the planner has nothing left to do. */
function isFullyProtected({ plan, replication, reports }: ObservedDatabase): boolean {
  // Until the planner is idle, a switchover may be about to begin.
  if (!replication.isProtected || plan.replicationTimers?.isIdle === false) return false

  const streaming = streamingStandbys(replication, reports).length
  return streaming >= DATABASE_COPIES - 1 && streaming === followers(replication).length
}

function missingCopyProblem(copies: readonly Copy[]): Problem {
  return {
    kind: 'unprotected',
    text: `It has ${copies.length} of ${DATABASE_COPIES} copies`,
    remedy: 'Start, add or undrain a node that can run it. That node gets a copy automatically',
  }
}

/** Describes the copies that neither serve nor stream, preceded by a recent failover if there was one. */
function unreadyCopiesText(replication: Replication, primary: Copy, unready: readonly Copy[]): string {
  const sentences = unready.map(copyText)
  if (primary.state === 'serving' && isRecoveringFromFailover(replication))
    sentences.unshift(`It has failed over to ${primary.nodeId}`)

  return sentences.length > 0 ? sentences.join('. ') : 'Its standbys are catching up'
}

/** A failover is worth reporting only until the former primary has been cloned. */
function isRecoveringFromFailover(replication: Replication): boolean {
  const { lastChange } = replication
  if (!lastChange || lastChange.kind === 'switchover') return false

  const formerPrimary = standbyOn(replication, lastChange.from)
  return formerPrimary?.state === 'cloning' && formerPrimary.dataId <= lastChange.atMs + SAME_STEP_MS
}

/** Decides whether a broken copy only leaves the database unprotected or also blocks its writes, and gives the fix. */
function brokenCopyProblem(database: ObservedDatabase, broken: Copy, text: string): Problem {
  const { plan, replication, copies, reports } = database
  const workingStandbys = copies.slice(1).filter((copy) => !isBroken(copy))

  const isAnyStreaming = streamingStandbys(replication, reports).length > 0
  const isBeingReplaced = isAnyStreaming && workingStandbys.length >= DATABASE_COPIES - 1
  if (isBeingReplaced) {
    const remedy = `Another node is taking the place of ${broken.nodeId}. ${waitRemedy(plan)}`
    return { kind: 'unprotected', text, remedy }
  }

  const blocksWrites = replication.isSynchronous && workingStandbys.length === 0
  const kind = blocksWrites ? 'no-standby' : 'unprotected'
  let remedy = brokenCopyRemedy(plan, broken)
  if (blocksWrites) remedy += '. To write without a standby, set "copies: 1" and deploy'

  if (lacksDiskSpace(broken)) return { kind, cause: 'disk', text, remedy }
  return { kind, text, remedy }
}

function brokenCopyRemedy({ service }: ServicePlan, copy: Copy): string {
  const { nodeId, role, state } = copy
  if (state === 'offline')
    return `Start or replace ${nodeId}. After ${REPLACE_STANDBY_AFTER_MS / 60_000} minutes offline, another suitable node takes its place, if there is one`
  if (lacksDiskSpace(copy)) return roomRemedy(service, nodeId)

  const readLog = `Read its log: p2p logs ${service} --node ${nodeId}`
  return role === 'standby' ? `${readLog}. If its data is damaged: p2p db rebuild ${service} ${nodeId}` : readLog
}

function lacksDiskSpace({ problem = '' }: Copy): boolean {
  // The clone's script reports this only as text.
  return /clone needs|No space left/.test(problem)
}

/** Creates a problem that should resolve without a user's help. */
function changeInProgress(plan: ServicePlan, text: string): Problem {
  return { kind: 'changing', text, remedy: waitRemedy(plan) }
}

function waitRemedy({ service }: ServicePlan): string {
  return `Wait for that to finish. If it does not, see: p2p logs ${service}`
}

function isBroken({ state }: Copy): boolean {
  return state === 'offline' || state === 'failing'
}

function copyText({ role, nodeId, state, problem }: Copy): string {
  return `The ${role} on ${nodeId} is ${state}${problem === undefined ? '' : `: ${problem.replace(/\.$/, '')}`}`
}
