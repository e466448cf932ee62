/* The process that examines files loads this, so it imports nothing. */

/** A path, and a digest that is equal exactly if two instances have the same there. A link's digest is {@link LINK_DIGEST} and its target. */
export type ListedFile = [path: string, digest: string]
export const LINK_DIGEST = 'link:'
/** The leader holds the lists of all instances in memory. */
export const LISTED_FILES_MAX = 100_000
