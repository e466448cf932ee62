import { StorageError } from '../errors.ts'

/** Where an unconfirmed state came from: a backup, a snapshot of an external etcd, or the etcd member of a surviving coordinator. */
export const RECOVERY_SOURCES = ['backup', 'snapshot', 'survivor'] as const
export type RecoverySource = (typeof RECOVERY_SOURCES)[number]

/** For messages: what happened to the state, and what to call its origin. */
export const RECOVERY_WORDS: Readonly<Record<RecoverySource, { event: string; origin: string }>> = {
  backup: { event: 'restored from a backup', origin: 'backup' },
  snapshot: { event: 'restored from an etcd snapshot', origin: 'snapshot' },
  survivor: { event: 'recovered from a surviving coordinator', origin: 'recovered state' },
}

/**
 * Tracks whether the control state was restored from a backup and is awaiting confirmation. Until the state is confirmed, the coordinator
 * makes no changes, and only the coordinator's operator has access.
 */
export interface Recovery {
  /**
   * Wall time at which the recovery began. A recovery begins when the coordinator's state is restored from a backup, or turns out to be older
   * than the state on the nodes. Undefined if no confirmation is pending.
   */
  readonly pendingSinceMs: number | undefined
  /** Like `pendingSinceMs`, but remains set after the recovery has been confirmed. Undefined if there has never been a recovery. */
  readonly restoredAtMs: number | undefined
  /** Number of recoveries so far. */
  readonly number: number
  /** Source of the latest recovery. Only a backup also replaces the node's own entries, such as the plans that it runs and serves. */
  readonly source: RecoverySource
  /** The `number` of the latest recovery from a backup, or 0. */
  readonly backupNumber: number
  begin(source?: RecoverySource): Promise<void>
  /** Completes the recovery by confirming the restored state. */
  end(): Promise<void>
  /**
   * Calls the listener when a recovery has begun or ended.
   * @returns a function that removes the listener
   */
  onChange(listener: () => void): () => void
}

/**
 * @param what the operation that is blocked, phrased as the start of a sentence
 * @throws {StorageError} P2P_STORAGE_UNCONFIRMED
 */
export function requireConfirmed(
  recovery: (Pick<Recovery, 'pendingSinceMs'> & Partial<Pick<Recovery, 'source'>>) | undefined,
  what: string,
): void {
  if (recovery?.pendingSinceMs === undefined) return
  const message = `${what}, because the cluster state was ${RECOVERY_WORDS[recovery.source ?? 'backup'].event} and has not been confirmed. The operator must review and confirm it with "p2p recovery"`
  throw new StorageError('P2P_STORAGE_UNCONFIRMED', message)
}
