/* The key `serve` maps URL paths to folders of volumes, which the node serves in the program's place. */

export const SERVED_PATH_LENGTH_MAX = 128
export const SERVED_PATHS_MAX = 16

/** A URL path other than the root. Its characters need no percent-encoding. */
export const SERVED_PATH = /^(\/[\w~-][\w.~-]*)+\/?$/
/** A volume's name, optionally followed by a folder in it. */
export const SERVED_FOLDER = /^[A-Za-z_][\w.-]{0,62}(\/(?!\.)[^/\\\p{Cc}]+)*\/?$/u

export interface ServedFolder {
  /** The URL path, which ends in a slash. */
  prefix: string
  volume: string
  /** The segments of the folder's path in the volume. */
  subfolder: string[]
}

/** Parses the key `serve`. Longer paths come first, so that the first match is the closest. */
export function servedFolders(serve: Readonly<Record<string, string>> = {}): ServedFolder[] {
  const folders = Object.entries(serve).map(([path, folder]) => {
    const [volume = '', ...subfolder] = folder.split('/').filter(Boolean)
    return { prefix: path.endsWith('/') ? path : `${path}/`, volume, subfolder }
  })
  return folders.sort((a, b) => b.prefix.length - a.prefix.length)
}

/** @param path undefined for a request that only the program can answer, such as a POST */
export function isServedPath(prefixes: readonly string[], path: string | undefined): boolean {
  return path !== undefined && prefixes.some((prefix) => path.startsWith(prefix))
}

/** Returns as much of a request's path as {@link isServedPath} needs. That part is short, and valid in a header. */
export function comparableStart(path: string): string {
  return path.slice(0, SERVED_PATH_LENGTH_MAX + 1).replace(/[^\w./~-].*/s, '')
}
