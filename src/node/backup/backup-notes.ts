import { readFileSync } from 'node:fs'
import { utf8 } from '../../base/binary/bytes.ts'
import type { Files } from '../../base/files.ts'
import { replaceFile } from '../../platform/os/index.ts'

/**
 * Record of manual backup actions. It is stored next to the vault instead of inside it, because the backup commands may run while the node
 * holds the vault's lock.
 */
export interface BackupNotes {
  /** Wall time of the last `p2p storage backup`. */
  backupMs?: number
  /** Wall time at which the recovery key was last verified against the vault or a backup. */
  recoveryKeyMs?: number
  /** File name of the backup used in the most recent restore. */
  restoredFrom?: string
}

const notesPath = (vaultPath: string): string => `${vaultPath}.notes`

export function readBackupNotes(vaultPath: string): BackupNotes {
  try {
    return JSON.parse(readFileSync(notesPath(vaultPath), 'utf8')) as BackupNotes
  } catch {
    return {}
  }
}

/** Updates the notes. Write errors are ignored, because the backup itself is still valid. */
export async function updateBackupNotes(files: Files, vaultPath: string, done: BackupNotes): Promise<void> {
  const path = notesPath(vaultPath)
  const text = JSON.stringify({ ...readBackupNotes(vaultPath), ...done })
  try {
    if ((await files.facts(vaultPath)) === undefined) return
    await replaceFile(files, path, utf8(text), { isSynced: false })
  } catch {
    // For example, the disk is read-only.
  }
}
