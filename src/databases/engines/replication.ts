/* What a server must offer for `copies: 3`. Which copy has which role is decided in deploy/. See ADR 57. */
import { hash } from 'node:crypto'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { LogPosition } from '../contract/replication.ts'

/**
 * The server's library must also define these functions, and its `start` must follow $P2P_PRIMARY_HOST and $P2P_PRIMARY_PORT:
 *
 *   prepare_clone             deletes the files, and prints the size of the primary's in bytes, if it responds
 *   clone                     replaces the files with the primary's
 *   demote TIMELINE OFFSET    makes a stopped primary a standby, and prints `demoted`, if its files prove that its log ends before that position
 */
export interface ServerReplication {
  oldestMajor: number
  /** What a failover can lose, if anything. */
  mayLose?: string
  /** Set if each copy has to be told of a new password. */
  hasLocalAccounts?: true
  /** The settings that can break replication or its guarantee. */
  settingRules: readonly SettingRule[]
  connect(access: ServerAccess): Promise<ServerConnection>
}

/** Names and values are in lower case, and names have `_` for `-`. A setting without `allows` cannot be changed at all. */
interface SettingRule {
  name: RegExp
  allows?: [describedAs: string, isAllowed: (value: string) => boolean]
}

export interface ServerAccess {
  /** On this node's loopback interface. */
  port: number
  /** The service's variables, which may name its admin. */
  env: Readonly<Record<string, string>>
  password: string
  /** Calls a function of the library. */
  call: (...words: string[]) => Promise<string>
  /** Closes the connection. */
  signal: AbortSignal
}

export interface ServerState {
  /** Changes if the server has created its files anew. */
  identity: string
  isPrimary: boolean
  /** Whether it is receiving from a primary. */
  isStreaming: boolean
  isSynchronous: boolean
  /** Set if it confirms writes before a standby has them, and its offsets start again when it restarts. It then needs `recordHistory` and `endLog`. */
  isAsynchronous?: boolean
  /** Set while a primary's commits wait for a standby, or it refuses writes for lack of one. */
  blocked?: 'waiting' | 'refusing' | undefined
  /** Set while it refuses writes, because it has reached its own memory limit. */
  isMemoryFull?: true | undefined
  /** Set if it runs with other settings than the user's, which it needed as a standby. */
  needsRestart?: boolean
  /** Set if a standby replays nothing until it restarts, as after its primary has raised a limit. */
  isStalled?: boolean
  /** The end of a primary's log. */
  offset: number
  /** Changes when data is written, also on a standby. A server without it never counts as idle. */
  writeMark?: string
  /** Those that a primary streams to. `offset` is how much of the log each has stored. */
  standbys: readonly { name: string; offset: number; lagBytes: number; lagMs: number }[]
  /** Describes commits that a setting leaves unprotected. */
  caveat?: string | undefined
}

/** What takes longer to find out than a {@link ServerState}. */
export interface DataSurvey {
  dataBytes: number
  /** The tables that are not replicated. */
  unloggedTables: readonly string[]
}

export interface ServerConnection {
  inspect(): Promise<ServerState>
  survey(): Promise<DataSurvey>
  /** Returns how far a standby's log reaches, once it receives nothing and has replayed all that it has. */
  finalPosition(): Promise<LogPosition | undefined>
  /** Returns the earliest position from which a standby can catch up. */
  oldestOffset(): Promise<number>
  promote(): Promise<void>
  /** Writes out what a shutdown would have to. */
  checkpoint?(): Promise<void>
  /**
   * Stores a primary's history and offset in its data, so that a copy still knows them after a restart.
   * @param isNew set before the first write of that history. It must then succeed although the server refuses writes, and it undoes `endLog`
   */
  recordHistory?(history: number, isNew: boolean): Promise<void>
  /** Stops a primary's writes. @returns the offset at which its log ends */
  endLog?(): Promise<number>
  setSynchronous(isOn: boolean): Promise<void>
  /** Keeps the log that exactly these standbys still need, up to a limit. */
  keepLogFor(names: readonly string[]): Promise<void>
}

export interface ReplicaServer extends Omit<ServerConnection, 'survey' | 'endLog' | 'checkpoint'> {
  restart(): Promise<void>
}

/** The server works, but refuses the node for a reason that another copy would share, such as a changed password. */
export class ServerRefusal extends Error {}

/** Returns the name under which a primary knows the standby on a node. */
export function standbyName(nodeId: NodeId): string {
  return `p2p_standby_${hash('sha256', nodeId).slice(0, 12)}`
}

/** Returns the first setting that a database with copies cannot have, and the values that it could have. */
export function conflictingSetting(
  { settingRules }: ServerReplication,
  settings: Readonly<Record<string, string | number | boolean>>,
): { name: string; allowed: string | undefined } | undefined {
  for (const [name, value] of Object.entries(settings)) {
    const rule = settingRules.find((each) => each.name.test(name.toLowerCase().replaceAll('-', '_')))
    const [allowed, isAllowed] = rule?.allows ?? []
    if (rule && !isAllowed?.(String(value).toLowerCase())) return { name, allowed }
  }
  return undefined
}
