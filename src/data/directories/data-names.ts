import type { BytePath } from './data-entries.ts'

/** Name prefix for the directory that holds a service's data while it is being sent to another node. The move ID is appended. */
export const ASIDE = 'data-moving-'
/** Name prefix for the directory with the packed volumes of a move. */
export const PACKED = `${ASIDE}packed-`
/** Name prefix for incomplete incoming data. The move ID is appended. */
export const ARRIVING = 'data-arriving'
/** Name that an unused directory has while it is being deleted. */
export const DELETED = `${ARRIVING}-deleted`
/**
 * Name of the directory that keeps the previous contents of the data directory after incoming data has replaced them. Older contents have a
 * number appended.
 */
export const REPLACED = 'data-replaced'
/**
 * Prefix added to `ARRIVING` and `REPLACED` when the data directory is on a separate disk. Both directories must then be created inside the
 * data directory.
 */
export const INSIDE = '.p2p-'
/** Name of the tar file that holds container volumes during a move. Such a move transfers no other file. */
export const PACKED_VOLUMES = `${INSIDE}volumes.tar`
/** Every new ext4 file system has this directory, so it does not count as service data. */
export const LOST_AND_FOUND = 'lost+found'

/** Whether a top-level entry was created by the file system or by a move, rather than by the service. */
export function isOfDisk(path: BytePath): boolean {
  return path === LOST_AND_FOUND || path.startsWith(INSIDE + ARRIVING) || path.startsWith(INSIDE + REPLACED)
}

/** Whether a top-level entry is unused data or a temporary file of this node. */
export function isLeftOver(path: BytePath): boolean {
  return path.startsWith(INSIDE) && isOfDisk(path)
}
