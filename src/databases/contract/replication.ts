/* What the coordinator and the nodes tell each other about a database with several copies. See ADR 57. */
import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import type { NodeId } from '../../base/cluster/identity.ts'

const OFFSET = z.number().nonnegative()
const POSITION = z.object({
  /** For a server without timelines: the run of a primary that the offset belongs to. */
  history: OFFSET.optional(),
  timeline: OFFSET,
  offset: OFFSET,
  /** Less than `offset` if the log ends with an unfinished record, which has to be fetched again. */
  replayed: OFFSET.optional(),
})

export type LogPosition = Internal<typeof POSITION>

export interface DatabaseCopy {
  nodeId: NodeId
  /** Names the data that the node must have. A new ID makes a standby set its data aside and clone the primary. */
  dataId: number
}

export interface Standby extends DatabaseCopy {
  /** Only a `following` standby receives the log, so only it can confirm a commit. A `detached` one has data, and will catch up. */
  state: 'cloning' | 'detached' | 'following'
  /** The primary admits only connections with this ticket, so a new ticket locks out a standby that has an old plan. */
  ticket: number
  generation: number
  /** Set for a former primary. It needs no clone if its log ends before that position. `isRedundant` means that the winner had all its confirmed commits. */
  reuse?: { dataId: number; upTo: LogPosition; isRedundant?: boolean | undefined } | undefined
  /** Set if two other copies have everything that the present data has, so that it need not be kept. */
  discardsData?: boolean | undefined
}

export interface PrimaryChange {
  /** `forced` is a failover for which a user has accepted the loss of commits. */
  kind: 'switchover' | 'failover' | 'forced'
  to?: NodeId | undefined
  /** The end of the stopped primary's log, if its server does not wait for standbys. The winner of a switchover must have reached it. */
  end?: LogPosition | undefined
}

/** The revisions between which no confirmed commit was given up. Redundant data that a clone set aside in that period may be deleted. */
interface LosslessPeriod {
  from: number
  /** The last revision at which the remaining copies were protected, and had been backed up since the last change of primary. */
  to?: number | undefined
  /** Set from a change of primary until a backup covers that time. */
  awaitsBackupOfMs?: number | undefined
}

/** The roles of a database's copies. It is stored before any node learns of it, and every copy receives all of it. */
export interface Replication {
  /** Rises with every change. All IDs and tickets are revisions, which never fall behind the time, so a restored coordinator reuses none. */
  revision: number
  /** The revision at which the last election began, or the data was replaced. Nodes refuse an older one. */
  epoch: number
  /**
   * `adopting`: whatever data the primary has becomes the database. `suspended`: an operation may be replacing that data. No standby runs
   * in either. `stopping`: the primary shuts down for a switchover. `electing`: no standby receives anything, so nothing can be confirmed.
   */
  phase: 'adopting' | 'suspended' | 'serving' | 'stopping' | 'electing'
  primary: DatabaseCopy
  standbys: readonly Standby[]
  /** Whether a commit waits for a standby. */
  isSynchronous: boolean
  /** Whether every confirmed commit is known to be on a `following` standby. Nothing is promoted automatically without this. */
  isProtected: boolean
  /** The primary's last report of whether it confirms only commits that a standby has. */
  isLossless?: boolean | undefined
  losslessPeriod?: LosslessPeriod | undefined
  /** Set while apps wait for new data to be protected. */
  awaitsStandby?: boolean | undefined
  /** Drained nodes whose copies move to other nodes, if there are any. */
  leaving?: readonly NodeId[] | undefined
  change?: PrimaryChange | undefined
  lastChange?: { kind: PrimaryChange['kind']; from: NodeId; to: NodeId; atMs: number } | undefined
}

const STANDBY_LAG = z.object({
  nodeId: z.string().max(63),
  /** Whether it has every commit from before this revision. */
  isCurrent: z.boolean(),
  lagBytes: OFFSET,
  /** The age of the oldest write that it has not replayed. */
  lagMs: OFFSET,
})

export const REPLICA_REPORT = z.object({
  /** The revision that the node had applied before it looked. */
  revision: OFFSET,
  /**
   * `down`: the server does not respond. `paused`: it is unavailable for a reason that a failover would not fix. `missing`: the node lacks the
   * data. `replaced`: a restore or an import has changed it. `waiting`: it is a standby, and receives nothing.
   */
  state: z.enum(['primary', 'streaming', 'waiting', 'cloning', 'stopped', 'paused', 'down', 'missing', 'replaced']),
  /** Of a `waiting` standby that has replayed all that it has, or of a `stopped` primary that does not wait for standbys. */
  position: POSITION.optional(),
  /** The standbys that the primary is streaming to. */
  standbys: z.array(STANDBY_LAG).max(16).optional(),
  /** Of a primary: whether it confirms only commits that a standby has, once it is synchronous. */
  isLossless: z.boolean().optional(),
  /** Of a primary: how long its oldest commit has been waiting for a standby, or how long it has refused writes for lack of one. */
  waitingMs: OFFSET.optional(),
  /** Of a primary that refuses writes, because it has reached its own memory limit. */
  isMemoryFull: z.boolean().optional(),
  /** Of a primary: the tables that a change of primary empties. `names` has the first few. */
  unloggedTables: z.object({ count: OFFSET, names: z.array(z.string().max(200)).max(10) }).optional(),
  /** The disk that holds this copy. `expendableBytes` is set-aside data that a clone may delete without asking. */
  disk: z.object({ freeBytes: OFFSET, dataBytes: OFFSET, expendableBytes: OFFSET }).optional(),
  /** Set while the node is shutting down, and waits for another copy to become the primary. */
  isShuttingDown: z.boolean().optional(),
  /** Where the primary's log begins. Set while a standby is not connected. */
  oldestOffset: OFFSET.optional(),
  /** Of a working primary, this names a setting that leaves commits unprotected. */
  problem: z.string().max(2_048).optional(),
})

export type ReplicaReport = Internal<typeof REPLICA_REPORT>

/** Returns a positive number if the first position is the later one. */
export function comparePositions(a: LogPosition, b: LogPosition): number {
  const histories = a.history === undefined || b.history === undefined ? 0 : a.history - b.history
  return histories || a.timeline - b.timeline || a.offset - b.offset
}

export function standbyOn(replication: Replication | undefined, nodeId: NodeId | undefined): Standby | undefined {
  return replication?.standbys.find((standby) => standby.nodeId === nodeId)
}
