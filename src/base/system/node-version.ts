/** Whether `version`, as in `process.versions.node`, is at least `major.minor`. */
export function isNodeAtLeast(version: string, major: number, minor: number): boolean {
  const [actualMajor = 0, actualMinor = 0] = version.split('.').map(Number)
  return actualMajor > major || (actualMajor === major && actualMinor >= minor)
}

/**
 * Whether this Node.js version has a bug in which `node:http2` stops reading while it writes. The bug deadlocks two peers that both send bulk
 * data. It was fixed in Node.js 24.22 and 26.9, but not in any release of Node.js 25.
 */
export function hasHttp2Deadlock(version: string): boolean {
  return !isNodeAtLeast(version, 24, 22) || (isNodeAtLeast(version, 25, 0) && !isNodeAtLeast(version, 26, 9))
}

/** Text that explains the effect of {@link hasHttp2Deadlock} to a user, and how to fix it. */
export const HTTP2_DEADLOCK = {
  effect:
    'has an HTTP/2 bug that slows down gateways and can stall large transfers to and from nodes that run an earlier release',
  fix: 'upgrade to the latest Node.js 24 (24.22 or later), or to 26.9 or later',
} as const
