import type { LogPosition } from './replication.ts'

/** What a node stores about its copy. */
export interface ReplicaMark {
  epoch: number
  dataId: number
  state: 'cloning' | 'complete' | 'replaced'
  /** See `ServerState.identity`. */
  identity?: string
  /** The last history that this copy has begun as a primary. See `ServerState.isAsynchronous`. */
  history?: number | undefined
  /** Where the log of that history ends, from a switchover until the server is the primary again. */
  end?: LogPosition | undefined
  /** The ID that this data had as a primary's, if it became a standby's without a clone. */
  demotedFrom?: number | undefined
  /** Set-aside data whose confirmed commits were all on the next primary. An import clears this list, because that data may be in use again. */
  redundant?: readonly RedundantData[] | undefined
}

export interface RedundantData {
  /** See `StoredDirectory.key`. */
  key: string
  /** The ID of the data that has replaced it. */
  dataId: number
  setAsideMs: number
}
