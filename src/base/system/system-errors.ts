import { P2PError, StorageError } from '../errors.ts'

/** Returns the `code` of an operating system error (ENOSPC, ENOENT …), or undefined for any other value. */
export function systemCode(error: unknown): string | undefined {
  return error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : undefined
}

/** Whether the disk is full or the user's quota is exhausted. */
export function isDiskFull(error: unknown): boolean {
  const code = systemCode(error)
  return code === 'ENOSPC' || code === 'EDQUOT'
}

/**
 * Whether an existing file could not be read, for example because of the descriptor limit, permissions or a failing disk. This says nothing
 * about the content, so the file must not be treated as corrupt.
 */
export function isUnreadable(error: unknown): boolean {
  const code = systemCode(error)
  return code !== undefined && code !== 'ENOENT' && !(error instanceof P2PError)
}

/**
 * Converts a system error (full disk, missing permissions, too many open files, failing disk) to a {@link P2PError} that suggests a fix. Other
 * errors are returned unchanged. Use this wherever errors are shown to users, because a bare `EROFS` means little to them.
 * @param place the location to name in the message if the error has no path, which happens if the file was already open
 */
export function explainSystemError(error: unknown, place: string): unknown {
  if (error instanceof P2PError) return error
  const named = error instanceof Error && 'path' in error && typeof error.path === 'string' ? error.path : undefined
  const path = named ?? place
  const errorOptions = { cause: error }
  switch (systemCode(error)) {
    case 'ENOSPC':
    case 'EDQUOT':
      return new StorageError(
        'P2P_STORAGE_FULL',
        `No space left on the disk that holds ${path}. Free some space`,
        { path },
        errorOptions,
      )
    case 'EROFS':
      return new StorageError(
        'P2P_STORAGE_PERMISSIONS',
        `${path} is on a read-only file system. Remount it read-write, or choose another location`,
        { path },
        errorOptions,
      )
    case 'EACCES':
    case 'EPERM':
      // Without a path, the error is about something other than a file, such as a signal or a port.
      if (named === undefined) return error
      return new StorageError(
        'P2P_STORAGE_PERMISSIONS',
        `Permission denied for ${path}. Grant this user access (chown, chmod), or choose another location`,
        { path },
        errorOptions,
      )
    case 'EMFILE':
    case 'ENFILE':
      return new StorageError(
        'P2P_STORAGE_FAILED',
        `Cannot open ${path}: too many open files. Raise the limit (ulimit -n, or LimitNOFILE= in the systemd unit)`,
        { path },
        errorOptions,
      )
    case 'EIO':
      return new StorageError(
        'P2P_STORAGE_FAILED',
        `I/O error (EIO) on the disk that holds ${path}. Check the system log and move the files to a healthy disk`,
        { path },
        errorOptions,
      )
    case 'ENOENT':
      // Node.js reports ENOENT when a recursive mkdir fails on a read-only file system.
      if (!(error instanceof Error && 'syscall' in error && error.syscall === 'mkdir')) return error
      return new StorageError(
        'P2P_STORAGE_PERMISSIONS',
        `Cannot create directory ${path}: the file system may be read-only. Remount it read-write, or choose another location`,
        { path },
        errorOptions,
      )
    case undefined:
    default:
      return error
  }
}
