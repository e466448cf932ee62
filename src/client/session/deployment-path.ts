/**
 * Timeout for plan and deploy requests. The coordinator unpacks a new bundle and loads its code to discover its methods. With thousands of
 * files on a slow disk, this can take minutes.
 */
export const PREPARATION_MS_MAX = 600_000
