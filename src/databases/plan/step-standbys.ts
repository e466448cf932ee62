/* Keeps two standbys behind a working primary. It changes one thing at a time, and the primary must answer each revision before the next. */
import type { ReplicaReport, Replication, Standby } from '../contract/replication.ts'
import {
  type CopyFacts,
  currentReport,
  followers,
  isRunningStandby,
  newStandby,
  nextRevision,
  streamingStandbys,
} from './copy-facts.ts'
import { DATABASE_COPIES } from '../../base/services/databases.ts'

const STANDBYS = DATABASE_COPIES - 1
/** Until it is detached, an absent standby prevents a failover. */
const DETACH_AFTER_MS = 30_000
/** A reboot should not cost a clone. */
export const REPLACE_STANDBY_AFTER_MS = 10 * 60_000

/** @param primary its answer to the present revision */
export function stepStandbys(replication: Replication, primary: ReplicaReport, facts: CopyFacts): Replication {
  const revision = nextRevision(replication, facts.wallMs)
  const change =
    protect(replication, primary) ??
    replication.standbys.map((standby) => stepStandby(replication, standby, facts, revision)).find(Boolean) ??
    resize(replication, facts, revision) ??
    admitApps(replication, facts) ??
    (replication.isLossless === primary.isLossless ? undefined : { isLossless: primary.isLossless }) ??
    releaseOldData(replication, facts, revision)
  return change ? { ...replication, ...change, revision } : replication
}

/** Sets a standby's data aside, and clones the primary. */
export function rebuildStandby(replication: Replication, standby: Standby, wallMs: number): Replication {
  const revision = nextRevision(replication, wallMs)
  return { ...replication, ...replaced(replication, standby, newStandby(standby, revision)), revision }
}

type Change = Partial<Replication> | undefined

/** A standby that stops following may be the only one with some commits, until another has caught up. */
function replaced({ standbys, isProtected }: Replication, standby: Standby, next: Standby | []): Change {
  return {
    standbys: standbys.flatMap((each) => (each === standby ? next : each)),
    isProtected: isProtected && standby.state !== 'following',
  }
}

function protect(replication: Replication, { standbys = [] }: ReplicaReport): Change {
  const hasCaughtUp = followers(replication).some(({ nodeId }) =>
    standbys.some((each) => each.nodeId === nodeId && each.isCurrent),
  )
  if (replication.isProtected || !hasCaughtUp) return undefined
  return replication.isSynchronous ? { isProtected: true, awaitsStandby: false } : { isSynchronous: true }
}

function stepStandby(replication: Replication, standby: Standby, facts: CopyFacts, revision: number): Change {
  const { nodeId, state, dataId, ticket, generation } = standby
  const report = currentReport(replication, facts, nodeId)
  const { oldestOffset = 0 } = facts.report(replication.primary.nodeId) ?? {}
  const hasOther = streamingStandbys(replication, facts).some((other) => other !== standby)
  if (report?.state === 'missing') return replaced(replication, standby, newStandby(standby, revision))
  if (state !== 'following')
    return isRunningStandby(report)
      ? replaced(replication, standby, { nodeId, dataId, ticket, generation, state: 'following' })
      : undefined
  if (report?.position && (report.position.replayed ?? report.position.offset) < oldestOffset)
    return replaced(replication, standby, { ...newStandby(standby, revision), discardsData: hasOther })
  if (hasOther && facts.downForMs(nodeId) >= DETACH_AFTER_MS)
    return replaced(replication, standby, { ...standby, state: 'detached', ticket: revision })
  return undefined
}

/** A standby goes only after its replacement is streaming. */
function resize(replication: Replication, facts: CopyFacts, revision: number): Change {
  const { standbys } = replication
  const stays = ({ nodeId }: Standby): boolean =>
    !facts.shouldLeave(nodeId) && !(facts.isLost(nodeId) && facts.downForMs(nodeId) >= REPLACE_STANDBY_AFTER_MS)
  const kept = streamingStandbys(replication, facts).filter(stays).slice(0, STANDBYS)
  const surplus = kept.length === STANDBYS && standbys.find((standby) => !kept.includes(standby))
  if (surplus) return replaced(replication, surplus, [])
  const nodeId = standbys.filter(stays).length < STANDBYS ? facts.spareNode() : undefined
  if (nodeId === undefined) return undefined
  return { standbys: [...standbys, newStandby({ nodeId, generation: facts.generation }, revision)] }
}

/** Lets nodes delete a former primary's data, once its commits are on two other copies and in a backup. */
function releaseOldData(replication: Replication, facts: CopyFacts, revision: number): Change {
  const { from, awaitsBackupOfMs } = replication.losslessPeriod ?? {}
  if (from === undefined || awaitsBackupOfMs === undefined || !replication.isProtected) return undefined
  const isSafe = streamingStandbys(replication, facts).length > 0 && (facts.backedUpMs() ?? 0) >= awaitsBackupOfMs
  return isSafe ? { losslessPeriod: { from, to: revision } } : undefined
}

/** Apps do not wait for a standby that is not coming. */
function admitApps({ awaitsStandby, standbys }: Replication, facts: CopyFacts): Change {
  const isComing = ({ nodeId }: Standby): boolean => !facts.isLost(nodeId) && facts.downForMs(nodeId) < DETACH_AFTER_MS
  return awaitsStandby && !standbys.some(isComing) ? { awaitsStandby: false } : undefined
}
