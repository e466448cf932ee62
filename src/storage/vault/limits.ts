import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'

/** Longest key, in UTF-8 bytes (base/control-store.ts). */
export const KEY_BYTES_MAX = 512
/** Longest value (base/control-store.ts). */
export const VALUE_BYTES_MAX = 1024 * 1024
/** Maximum total size of the keys and values in one transaction. The same limit applies to a group commit. */
export const TRANSACTION_BYTES_MAX = 4 * 1024 * 1024
/** Maximum total size of all keys and values. They are held in memory, so this also bounds memory use. */
export const STATE_BYTES_MAX = CLUSTER_LIMITS.vault.max
/** Maximum number of transactions waiting for the disk; further ones are refused with P2P_STORAGE_OVERLOADED. */
export const QUEUED_TRANSACTIONS_MAX = 10_000
/** Maximum size of the transactions waiting for the disk. */
export const QUEUED_BYTES_MAX = 64 * 1024 * 1024
/** Number of past commits that are retained, so that a watcher can start from an earlier revision. */
export const HISTORY_COMMITS_MAX = 10_000
/** Maximum total size of the commits retained for watchers. */
export const HISTORY_BYTES_MAX = 16 * 1024 * 1024
/** Maximum size of a frame's body. A length in a file is checked against it before memory is allocated. */
export const FRAME_BODY_BYTES_MAX = 8 * 1024 * 1024
/** Size of a record in a snapshot: small enough to encrypt in about a millisecond. */
export const SNAPSHOT_RECORD_BYTES = 256 * 1024
/** The journal is compacted early once it is larger than both this limit and the snapshot. */
export const JOURNAL_BYTES_MAX = 64 * 1024 * 1024
