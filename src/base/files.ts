/** An open file. Offsets and lengths are bytes. */
export interface OpenFile {
  /** Reads up to `length` bytes at `offset`; fewer at the end of the file. */
  read(offset: number, length: number): Promise<Uint8Array>
  /** Writes all of `bytes` at `offset`. Not durable before `sync`. */
  write(offset: number, bytes: Uint8Array): Promise<void>
  /** Resolves when everything written is on stable storage (fdatasync). Must not be retried after a failure. */
  sync(): Promise<void>
  truncate(length: number): Promise<void>
  size(): Promise<number>
  close(): Promise<void>
}

/**
 * `rw` opens or creates the file (mode 0600). `wx` creates it and fails with EEXIST if it exists. `journal` is like `rw`, but is faster if
 * every write is followed by `sync`.
 */
export type OpenMode = 'r' | 'rw' | 'wx' | 'journal'

/** Metadata of a file. `mode` holds the permission bits; on Windows it is always 0o600. */
export interface FileFacts {
  sizeBytes: number
  mode: number
  modifiedMs: number
}

/**
 * The file system interface of the storage layer. The simulator's implementation loses unsynced data. Failures are unmodified Node.js system
 * errors (`code` ENOENT, EEXIST, ENOSPC, EACCES …).
 */
export interface Files {
  open(path: string, mode: OpenMode): Promise<OpenFile>
  readFile(path: string): Promise<Uint8Array>
  facts(path: string): Promise<FileFacts | undefined>
  list(directory: string): Promise<string[]>
  /** Creates the directory and its parents with mode 0700. */
  makeDirectory(path: string): Promise<void>
  /** Renames a file or directory. An existing file at the destination is replaced. */
  rename(from: string, to: string): Promise<void>
  remove(path: string): Promise<void>
  /** Recursively removes a directory or file. Does nothing if the path does not exist. Not atomic. */
  removeTree(path: string): Promise<void>
  /** Sets a file's permission bits. Does nothing on Windows. */
  setMode(path: string, mode: number): Promise<void>
  /** Makes creations, renames and removals inside the directory durable. */
  syncDirectory(path: string): Promise<void>
  /**
   * Acquires the exclusive lock at `path`. The lock is released when its process exits.
   * @returns a function that releases it, or undefined if another process (or another caller in this process) holds the lock
   */
  lock(path: string): Promise<(() => Promise<void>) | undefined>
}
