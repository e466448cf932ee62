/*
 * Decides which copy of a database is the primary. A commit is confirmed once one following standby has it. So if all of those have been
 * detached, the old primary can confirm nothing more, and the one with the longest log has every confirmed commit. No step relies on a clock.
 */
import type { NodeId } from '../../base/cluster/identity.ts'
import {
  comparePositions,
  type LogPosition,
  type PrimaryChange,
  type Replication,
  type Standby,
} from '../contract/replication.ts'
import { isDiskFull } from './copies-verdict.ts'
import {
  type CopyFacts,
  currentReport,
  followers,
  isRunningStandby,
  lagOf,
  newStandby,
  nextRevision,
  type Reports,
} from './copy-facts.ts'
import { stepStandbys } from './step-standbys.ts'

/** A server on a live node gets this long to restart, because a failover costs a clone. */
const PRIMARY_DOWN_MS_MAX = 15_000
/** After this, a switchover stops waiting for the shutdown, and an election returns to a primary that is still there. */
export const PHASE_MS_MAX = 30_000
/** Writes would pause until a standby has replayed its lag. */
const SWITCHOVER_LAG_MAX = { bytes: 64 * 2 ** 20, ms: 10_000 }

/** Makes a node's data the database. The standbys keep theirs until it has started. */
export function beginReplication(
  nodeId: NodeId,
  awaitsStandby: boolean,
  wallMs: number,
  before?: Replication,
): Replication {
  const revision = nextRevision(before ?? { revision: 0 }, wallMs)
  return {
    revision,
    epoch: revision,
    phase: 'adopting',
    primary: { nodeId, dataId: revision },
    standbys: before?.standbys ?? [],
    isSynchronous: false,
    isProtected: false,
    awaitsStandby,
  }
}

/** Stops the standbys for an operation. They have every commit until it replaces the data. */
export function suspend(replication: Replication, wallMs: number): Replication {
  if (replication.phase === 'suspended' || replication.phase === 'adopting') return replication
  return enter(replication, 'suspended', wallMs)
}

/** Rules out a failover, which would undo a restore. */
export function beforeSwap(replication: Replication, wallMs: number): Replication {
  return { ...suspend(replication, wallMs), isProtected: false }
}

/** Lets the primary confirm commits alone. Otherwise those in progress would hang when the standbys are removed. */
export function withoutWaiting(replication: Replication, wallMs: number): Replication {
  return { ...enter(replication, replication.phase, wallMs), isSynchronous: false, isProtected: false }
}

/** A restored coordinator may not know the latest roles, so it promotes nothing until a standby has caught up with this primary again. */
export function afterRecovery(replication: Replication, wallMs: number): Replication {
  const next = enter(replication, replication.change ? 'serving' : replication.phase, wallMs)
  return { ...next, isProtected: false, losslessPeriod: undefined }
}

export function beginChange(replication: Replication, change: PrimaryChange, wallMs: number): Replication {
  return enter(replication, change.kind === 'switchover' ? 'stopping' : 'electing', wallMs, change)
}

/** @returns the same object if nothing is to change */
export function stepReplication(replication: Replication, facts: CopyFacts): Replication {
  const { phase, primary, standbys, change } = replication
  const { wallMs } = facts
  const { state, position } = currentReport(replication, facts, primary.nodeId) ?? {}
  if (state === 'replaced' && change?.kind !== 'forced')
    return beginReplication(primary.nodeId, true, wallMs, replication)
  switch (phase) {
    case 'adopting': {
      if (state !== 'primary') return replication
      const next = enter(replication, 'serving', wallMs)
      return { ...next, standbys: standbys.map((standby) => newStandby(standby, next.revision)) }
    }
    case 'suspended': {
      // The standbys have to run again before one of them can be elected.
      const needsFailover = replication.isProtected && hasPrimaryFailed(replication, facts)
      return state === 'primary' || needsFailover ? enter(replication, 'serving', wallMs) : replication
    }
    case 'serving':
      return serve(replication, facts)
    case 'stopping':
      if (state === 'stopped') return enter(replication, 'electing', wallMs, change && { ...change, end: position })
      if (!facts.isLost(primary.nodeId) && facts.revisionMs < PHASE_MS_MAX) return replication
      return beginChange(replication, { ...change, kind: 'failover' }, wallMs)
    case 'electing':
      return elect(replication, facts)
  }
}

/** Says why no standby can be proven to have every confirmed commit. */
export function failoverObstacle(replication: Replication, facts: Reports): string | undefined {
  if (!replication.isProtected) return 'no standby is known to have caught up with it'
  const absent = followers(replication).find(({ nodeId }) => !isRunningStandby(facts.report(nodeId)))
  if (!absent) return undefined
  const state = facts.report(absent.nodeId)?.state === 'missing' ? 'has lost its data' : 'is not running'
  return `the standby on ${absent.nodeId} ${state}, and may have been the only one with the latest commits`
}

/** Whether a failover waits only for standbys that are starting, as they do after an operation has stopped them. */
export function areStandbysStarting(
  replication: Replication,
  facts: Reports & { isOnline(nodeId: NodeId): boolean; revisionMs: number | undefined },
): boolean {
  const isRecent = replication.phase === 'suspended' || (facts.revisionMs ?? Infinity) < PHASE_MS_MAX
  const mayStart = ({ nodeId }: Standby): boolean => facts.isOnline(nodeId) && facts.report(nodeId)?.state !== 'missing'
  return replication.isProtected && isRecent && followers(replication).every(mayStart)
}

/** Says why a switchover would not be quick. */
export function switchoverObstacle(replication: Replication, facts: Reports): string | undefined {
  if (replication.change) return 'its primary is already changing'
  if (facts.report(replication.primary.nodeId)?.state !== 'primary') return 'its primary is not running'
  if (!replication.isProtected) return 'no standby has caught up yet'
  const behind = followers(replication).find(({ nodeId }) => {
    const lag = lagOf(replication, facts, nodeId)
    return !lag || lag.lagBytes > SWITCHOVER_LAG_MAX.bytes || lag.lagMs > SWITCHOVER_LAG_MAX.ms
  })
  return behind && `the standby on ${behind.nodeId} has not caught up`
}

function enter(
  replication: Replication,
  phase: Replication['phase'],
  wallMs: number,
  change?: PrimaryChange,
): Replication {
  const revision = nextRevision(replication, wallMs)
  return { ...replication, revision, phase, change, ...(phase === 'electing' && { epoch: revision }) }
}

function hasPrimaryFailed(replication: Replication, facts: CopyFacts): boolean {
  const { nodeId } = replication.primary
  const isMissing = currentReport(replication, facts, nodeId)?.state === 'missing'
  return facts.isLost(nodeId) || isMissing || facts.downForMs(nodeId) >= PRIMARY_DOWN_MS_MAX
}

function serve(replication: Replication, facts: CopyFacts): Replication {
  const { nodeId } = replication.primary
  const report = currentReport(replication, facts, nodeId)
  if (report?.state !== 'primary') {
    const failsOver = hasPrimaryFailed(replication, facts) && failoverObstacle(replication, facts) === undefined
    return failsOver ? beginChange(replication, { kind: 'failover' }, facts.wallMs) : replication
  }
  const next = stepStandbys(replication, report, facts)
  if (next !== replication || switchoverObstacle(replication, facts)) return next
  // A user decides whether to leave a full disk, because the same writes may fill the next one.
  const own = report.isShuttingDown ? 3 : Number(facts.shouldYield(nodeId))
  const candidates = own === 0 ? [] : followers(replication).map((standby) => standby.nodeId)
  const [to] = inTurn(candidates, facts).sort((a, b) => unfitness(a, facts) - unfitness(b, facts))
  // An election needs every follower, so it could not finish while one of them shuts down.
  if (to === undefined || unfitness(to, facts) >= own || candidates.some((each) => facts.report(each)?.isShuttingDown))
    return replication
  return beginChange(replication, { kind: 'switchover', to }, facts.wallMs)
}

/** Every other database prefers the last of equal successors, so that a machine's primaries do not all move to one node. */
function inTurn<T>(successors: readonly T[], facts: CopyFacts): T[] {
  return successors.length > 1 && facts.positionOnNode() % 2 === 1 ? successors.toReversed() : [...successors]
}

/** Rates how bad a place for the primary a copy is, from 0. */
function unfitness(nodeId: NodeId, facts: CopyFacts): number {
  const report = facts.report(nodeId)
  return report?.isShuttingDown ? 3 : isDiskFull(report) ? 2 : Number(facts.shouldYield(nodeId))
}

function elect(replication: Replication, facts: CopyFacts): Replication {
  const { primary, standbys, change } = replication
  const isForced = change?.kind === 'forced'
  const isLate = facts.revisionMs >= PHASE_MS_MAX
  const mayAnswer = ({ nodeId, state }: Standby): boolean =>
    state !== 'cloning' &&
    !facts.isLost(nodeId) &&
    facts.report(nodeId)?.state !== 'missing' &&
    (!isLate || facts.report(nodeId)?.position !== undefined)
  const asked = isForced ? standbys.filter(mayAnswer) : followers(replication)
  const answers = asked.flatMap((standby) => {
    const { position } = currentReport(replication, facts, standby.nodeId) ?? {}
    return position ? { standby, position } : []
  })
  const rank = ({ nodeId }: Standby): number => (nodeId === change?.to ? -1 : unfitness(nodeId, facts))
  const [winner] = inTurn(answers, facts).sort(
    (a, b) => comparePositions(b.position, a.position) || rank(a.standby) - rank(b.standby),
  )
  // Nothing has been promoted, so the old primary may simply continue.
  const former = currentReport(replication, facts, primary.nodeId)
  const canResume = former?.state === 'stopped'
  // A switchover turns into a failover if the primary's node is lost, as when all machines are shut down. That node may be back.
  const end = change?.end ?? (canResume && change?.to !== undefined ? former.position : undefined)
  if (winner && answers.length === asked.length) {
    if (!end || comparePositions(winner.position, end) >= 0) return promote(replication, winner, asked, facts)
    if (canResume) return enter(replication, 'serving', facts.wallMs)
    const hasFailed = isLate || facts.isLost(primary.nodeId)
    return hasFailed ? promote({ ...replication, change: { kind: 'failover' } }, winner, asked, facts) : replication
  }
  const givesUp = isForced ? asked.length === 0 : canResume && (isLate || !asked.every(mayAnswer))
  return givesUp ? enter(replication, 'serving', facts.wallMs) : replication
}

function promote(
  replication: Replication,
  { standby: winner, position }: { standby: Standby; position: LogPosition },
  compared: readonly Standby[],
  { wallMs, generation }: CopyFacts,
): Replication {
  const { primary: old, change } = replication
  const kind = change?.kind ?? 'failover'
  const next = enter(replication, 'serving', wallMs)
  const { revision } = next
  // A clone in progress may be ahead of the winner. A detached standby is not, if the winner has every confirmed commit.
  const isBehind = (standby: Standby): boolean =>
    compared.includes(standby) || (kind !== 'forced' && standby.state === 'detached')
  // The winner has passed the position at which an earlier primary was replaced, or the database would not have been protected.
  const renewed = (standby: Standby): Standby => ({
    ...newStandby(standby, revision),
    reuse: kind === 'forced' ? undefined : standby.reuse,
  })
  const others = replication.standbys
    .filter((standby) => standby !== winner)
    .map((standby) => (isBehind(standby) ? { ...standby, ticket: revision } : renewed(standby)))
  const isRedundant = kind !== 'forced' && replication.isLossless === true
  const reuse = isRedundant || kind === 'switchover' ? { dataId: old.dataId, upTo: position, isRedundant } : undefined
  return {
    ...next,
    primary: { nodeId: winner.nodeId, dataId: winner.dataId },
    standbys: [...others, { ...newStandby({ nodeId: old.nodeId, generation }, revision), reuse }],
    isSynchronous: kind !== 'forced' || compared.length > 1,
    isProtected: false,
    awaitsStandby: false,
    losslessPeriod: isRedundant
      ? { from: revision, ...replication.losslessPeriod, awaitsBackupOfMs: wallMs }
      : undefined,
    lastChange: { kind, from: old.nodeId, to: winner.nodeId, atMs: wallMs },
  }
}
