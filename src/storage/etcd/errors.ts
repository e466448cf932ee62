import { type ErrorDetails, StorageError } from '../../base/errors.ts'

/** etcd did not serve a request. */
export function etcdUnavailable(message: string, details: ErrorDetails = {}, cause?: unknown): StorageError {
  return new StorageError('P2P_CLUSTER_ETCD_UNAVAILABLE', message, details, { cause })
}

/** A precondition for using etcd is not met, and retrying will not help. */
export function refusalError(message: string, details: ErrorDetails = {}): StorageError {
  return new StorageError('P2P_CLUSTER_REFUSED', message, details)
}

/** @param reason a lower-case clause that explains why the term is over */
export function noLeader(reason: string): StorageError {
  const message = `This coordinator is no longer the leader: ${reason}. Nothing was changed. Retry in a few seconds`
  return new StorageError('P2P_CLUSTER_NO_LEADER', message)
}

export function outcomeUnknown(reason: string): StorageError {
  const message = `etcd did not confirm the change: ${reason}. It may or may not have been stored. Check before you repeat it`
  return new StorageError('P2P_STORAGE_OUTCOME_UNKNOWN', message)
}
