/**
 * Whether an absolute path is `directory` or below it. Symbolic links are not resolved. A path that does not begin with a slash is read as
 * a Windows path, because a coordinator checks the paths of nodes on any platform.
 */
export function isWithin(path: string, directory: string): boolean {
  const isPosix = path.startsWith('/')
  if (isPosix !== directory.startsWith('/')) return false
  const inner = segmentsOf(path, isPosix)
  return segmentsOf(directory, isPosix).every((segment, index) => segment === inner[index])
}

/** Like {@link isWithin}, for normalised paths with slashes, which may be relative. An empty `top` holds every path. */
export function isAtOrBelow(path: string, top: string): boolean {
  return top === '' || path === top || path.startsWith(`${top}/`)
}

function segmentsOf(path: string, isPosix: boolean): string[] {
  const segments: string[] = []
  for (const segment of isPosix ? path.split('/') : path.toLowerCase().split(/[/\\]/)) {
    if (segment === '..') {
      // The drive of a Windows path is its root.
      if (isPosix || segments.length > 1) segments.pop()
    } else if (segment !== '' && segment !== '.') segments.push(segment)
  }
  return segments
}
