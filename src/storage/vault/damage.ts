import { StorageError } from '../../base/errors.ts'

/** Location of corruption in a file. */
export interface DamagePlace {
  path: string
  /** Bytes from the start of the file. */
  offset: number
}

/** The last intact commit before the corruption. A repair can keep everything up to it. */
export interface LastGood {
  lastGoodSeq: number
  lastGoodRevision: number
}

/**
 * Creates the error for a corrupt or tampered vault. The message gives the location and the recovery options.
 * @param lastGood absent if there is no intact commit before the corruption
 */
export function damagedError(place: DamagePlace, what: string, lastGood?: LastGood, cause?: unknown): StorageError {
  const { path, offset } = place
  const repair = lastGood
    ? `, or run "p2p storage repair --to-seq ${lastGood.lastGoodSeq}" to keep everything up to revision ${lastGood.lastGoodRevision}`
    : ''
  const message =
    `${path} is damaged at byte ${offset}: ${what}. Nothing was changed. ` +
    `To recover, run "p2p storage restore" with a backup or the previous generation (.previous)${repair}`
  return new StorageError('P2P_STORAGE_DAMAGED', message, { path, offset, ...lastGood }, { cause })
}

/** Path of the previous generation, which is kept until the next snapshot replaces it. */
export function previousPath(path: string): string {
  return `${path}.previous`
}

/** Path of the next generation while it is being written. It becomes the vault once it is complete, verified and durable. */
export function nextPath(path: string): string {
  return `${path}.new`
}
