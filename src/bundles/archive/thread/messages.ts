/** A change to the thread's folder. Paths are relative to it. */
export type FolderChange =
  /** Creates a read-only file, which stays open for `append` until the next change of another type. */
  | { type: 'create'; path: string; isExecutable: boolean }
  /** Writes the next `length` bytes of the batch. */
  | { type: 'append'; length: number }
  /** Removes a file, and its parent directories if they are then empty. */
  | { type: 'remove'; path: string }
  | { type: 'remove-all' }
  /** Fails if anything in the folder was added, removed or changed after this time, in Unix milliseconds. */
  | { type: 'check-unchanged'; sinceMs: number }
  /** Makes all earlier changes durable. */
  | { type: 'sync' }

export interface FolderBatch {
  changes: FolderChange[]
  bytes: Uint8Array
}

/** The response to each batch. */
export interface BatchResult {
  failure?: { message: string; code: string | undefined }
}
