import type { NodeConfig } from '../config/index.ts'
import type { DrillReport, FoundBackup, Unlock } from '../node/index.ts'

/** A vault and the key that unlocks it. Paths are absolute. */
export interface StorageAccess {
  storagePath: string
  plotFile: string
  unlock: Unlock
}

/** Result of checking every record. */
export interface StorageCheck {
  /** Sequence number of the last complete commit. */
  sequence: number
  entries: number
  sizeBytes: number
  /** Size of a commit that was interrupted by a crash. It is discarded at the next start; no acknowledged write is lost. */
  tornBytes: number
}

export interface StorageEntry {
  key: string
  sizeBytes: number
  revision: number
}

/** Result of importing an archive from version 2 (the Python version). */
export interface ImportReport {
  imported: { from: string; to: string; sizeBytes: number }[]
  /** Recovery key of the vault, when the import created one. */
  recoveryKey: string | undefined
}

export interface PlotFileFacts {
  path: string
  sizeBytes: number
  /** File mode, such as `0600`. */
  mode: string
  /** First 16 hex digits of the SHA-256 of the pattern in the key file. Identifies the file without revealing its contents. */
  fingerprint: string
}

/** Contents of a backup. */
export interface BackupFacts {
  /** Sequence number of the last commit in the backup. */
  revision: number
  entries: number
  sizeBytes: number
  /** Wall-clock time of the backup. Every write acknowledged before this time is included. */
  asOfMs: number
}

/**
 * Operations on the vault and the key file. Only `verify`, `list` and `backup` may open the vault of a running node. All methods throw
 * StorageError on failure.
 */
export interface StorageTools {
  verify(access: StorageAccess): Promise<StorageCheck>
  /** Discards all commits after `toSequence`. */
  repair(access: StorageAccess, toSequence: number): Promise<StorageCheck>
  list(access: StorageAccess, prefix: string): Promise<StorageEntry[]>
  /** Writes an encrypted backup of the vault to a new file. With several coordinators, the backup includes the state in etcd. */
  backup(access: StorageAccess, file: string, config: NodeConfig): Promise<BackupFacts>
  /**
   * Test-restores a backup, or the vault itself if no file is given, without modifying either.
   * @param rootKeyName the configured file name of the root CA key
   */
  drill(access: StorageAccess, file: string | undefined, rootKeyName: string | undefined): Promise<DrillReport>
  /** Creates the vault from a backup. Fails if the vault exists. */
  restore(access: StorageAccess, file: string): Promise<StorageCheck>
  /** Restores the newest backup from the configured locations. @param cluster selects a cluster if several share a location */
  restoreNewest(
    access: StorageAccess,
    backup: Pick<NonNullable<NodeConfig['backup']>, 'places' | 'credentials'>,
    cluster: string | undefined,
  ): Promise<StorageCheck & { found: FoundBackup }>
  /** Changes the vault's key without re-encrypting its data. @returns the new recovery key, if requested */
  rekey(access: StorageAccess, next: NewKey): Promise<string | undefined>
  /** Makes a stopped coordinator the only one, with the state in its own etcd member. @returns the other members */
  recoverCoordinator(config: NodeConfig, unlock: Unlock): Promise<{ removed: string[] }>
  /** Imports a version 2 archive, creating the vault if necessary. */
  importArchive(
    access: StorageAccess,
    archive: { file: string; unlock: Unlock; plotFile: string },
  ): Promise<ImportReport>
  /** Generates a key file, and fails if the file already exists. `onProgress` receives a fraction from 0 to 1. */
  generatePlot(
    file: string,
    onProgress: (fraction: number, text: string) => void,
    signal: AbortSignal,
  ): Promise<PlotFileFacts>
  plotInfo(file: string): Promise<PlotFileFacts>
}

/** A new way to unlock the vault. A key file or password replaces the current key; a new recovery key works alongside the current key. */
export type NewKey = { kind: 'plot'; plotFile: string } | { kind: 'password'; password: string } | { kind: 'recovery' }
