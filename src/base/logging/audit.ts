import type { NodeId } from '../cluster/identity.ts'

/** What an action concerns. It is known once the request has been read, so only the record of the outcome has it. */
export interface AuditSubject {
  /** For a route that has several actions, such as `stop`. */
  verb?: string | undefined
  service?: string | undefined
  /** The node that is acted on, rather than the one that writes the record. */
  node?: string | undefined
}

/** A privileged action that is about to be performed. */
export interface AuditAction {
  /** A route such as `POST /api/tokens`, or a method such as `rpc inventory/clear`. */
  act: string
  /** The caller, formatted by `principalLabel`: `person:ada`, `node:worker-1`, `anonymous`. */
  who: string
  /** Access role of the caller. */
  role?: string | undefined
  /** Address of the caller, or the node that forwarded the call. */
  from?: string | undefined
  /** Target of the action, made up of names from the path or parameters. Never contains a value that could be a secret. */
  target?: string | undefined
  traceId?: string | undefined
}

/** Outcome of an action. `refused` means that the access rules denied the action, so it was not performed. */
export type AuditOutcome = 'succeeded' | 'failed' | 'refused'

/** One audit log record. */
export interface AuditRecord extends AuditAction, AuditSubject {
  /** Per-node sequence number, starting at 1, without gaps. */
  seq: number
  /** ISO 8601, UTC. */
  time: string
  /**
   * An `intent` record is written before the action, and an `outcome` record after the action. A `notice` record describes an event in the
   * audit log itself.
   */
  phase: 'intent' | 'outcome' | 'notice'
  outcome?: AuditOutcome | undefined
  /** Set on `outcome` records: the sequence number of the matching `intent` record. */
  intent?: number | undefined
  /** Status or error code, or the text of a notice. */
  detail?: string | undefined
  /** Set in the first record of each file: the MAC of the last record in the previous file. */
  previous?: string | undefined
}

/**
 * Records the outcome of an action. Only the first call counts. Never rejects.
 * @returns resolves once the record would survive the end of the process. It is durable a little later
 */
export type EndAction = (outcome: AuditOutcome, detail?: string, subject?: AuditSubject) => Promise<unknown>

/** Write-ahead log of privileged actions. */
export interface AuditTrail {
  /**
   * Records an action before it is performed. Resolves once the record is durable.
   * @throws {StorageError} P2P_STORAGE_FULL, P2P_STORAGE_FAILED or P2P_STORAGE_CLOSED; the action must not be performed in that case
   */
  begin(action: AuditAction): Promise<EndAction>
  /**
   * Records an action that was not performed. Never throws or blocks. If one source causes a flood of refusals, the refusals are counted
   * instead of being recorded individually.
   * @param outcome use `failed` for actions that anyone may attempt, such as signing in
   */
  refused(action: AuditAction, detail: string, outcome?: 'refused' | 'failed'): void
}

export interface AuditQuery {
  sinceMs?: number | undefined
  untilMs?: number | undefined
  /** Case-insensitive substring match. */
  who?: string | undefined
  act?: string | undefined
  /** Only records before this sequence number. */
  before?: number | undefined
  /** 1 to 1,000. */
  limit: number
}

/** Result of verifying the audit log. */
export interface AuditVerdict {
  records: number
  firstSeq: number | undefined
  lastSeq: number | undefined
  /** Empty if all records are present, in order and unmodified. */
  problems: { file: string; line: number; problem: string }[]
}

/** Read access to the audit log. */
export interface AuditReader {
  /** Newest first. */
  query(query: AuditQuery): Promise<AuditRecord[]>
  /** Re-reads and verifies every record on this node. */
  verify(signal?: AbortSignal): Promise<AuditVerdict>
  readonly mirrors: AuditMirrors
}

/** Mirrors of the other coordinators' audit logs. They are not covered by verification. */
export interface AuditMirrors {
  /** Appends the records that are not stored yet, and resolves once they are durable. */
  add(nodeId: NodeId, records: readonly AuditRecord[]): Promise<void>
  /** Returns the names of the mirrors: `NODE`, and `NODE~2` and so on if the node's log has started again. */
  names(): Promise<string[]>
  /** Newest first. @throws {RpcError} P2P_HTTP_NOT_FOUND */
  query(name: string, query: AuditQuery): Promise<AuditRecord[]>
}

/** Reports records as they are written. */
export interface AuditFeed {
  /** Called with each record once it is durable. @returns a function that removes the listener */
  onRecord(listener: (record: AuditRecord) => void): () => void
}
