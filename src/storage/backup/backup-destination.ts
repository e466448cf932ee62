import { join } from 'node:path'
import { StorageError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { explainSystemError, systemCode } from '../../base/system/system-errors.ts'
import { createFile } from '../../platform/os/index.ts'

/** A directory or bucket that stores backups. */
export interface BackupDestination {
  /** Lists the file names. */
  list(): Promise<string[]>
  /** Writes a new file atomically: it appears under its name only once it is complete. */
  write(name: string, bytes: Uint8Array): Promise<void>
  read(name: string): Promise<Uint8Array>
  remove(name: string): Promise<void>
}

/** Stores backups in an existing directory. A missing directory is not created, because it usually means that a disk is not mounted. */
export function directoryDestination(files: Files, folder: string): BackupDestination {
  return {
    async list() {
      try {
        return await files.list(folder)
      } catch (cause) {
        if (systemCode(cause) !== 'ENOENT') throw explainSystemError(cause, folder)
        const message = `Directory ${folder} does not exist. Mount its disk or create it`
        throw new StorageError('P2P_STORAGE_NOT_FOUND', message, { path: folder }, { cause })
      }
    },
    async write(name, bytes) {
      const partial = join(folder, `${name}.partial`)
      await files.removeTree(partial)
      await createFile(files, partial, bytes)
      await files.rename(partial, join(folder, name))
      await files.syncDirectory(folder)
    },
    read: (name) => files.readFile(join(folder, name)),
    remove: (name) => files.remove(join(folder, name)),
  }
}
