export const NODE_MAJOR_MIN = 24

/** Whether `version`, as in `process.versions.node`, is at least `major.minor`. */
export function isNodeAtLeast(version: string, major: number, minor: number): boolean {
  const [actualMajor = 0, actualMinor = 0] = version.split('.').map(Number)
  return actualMajor > major || (actualMajor === major && actualMinor >= minor)
}

/**
 * Whether this Node.js version has a bug in which `node:http2` stops reading while it writes. The bug deadlocks two peers that both send bulk
 * data. It was fixed in Node.js 24.22 and 26.9, but not in any version of Node.js 25.
 */
export function hasHttp2Deadlock(version: string): boolean {
  return !isNodeAtLeast(version, 24, 22) || (isNodeAtLeast(version, 25, 0) && !isNodeAtLeast(version, 26, 9))
}

/** The newest Node.js versions with security fixes. Each release of P2P Core reviews them (docs/internals/checklists/release.md). */
const PATCHED_VERSIONS = ['24.22.3', '26.13.1']
const EFFECT = 'anyone who can connect may crash a gateway or a node, or read its memory (CVE-2026-123863 and others)'

export interface NodejsFlaw {
  /** The oldest version without it. A major version that is no longer maintained is fixed only by the next one. */
  fixedIn: string
  /** A sentence on what the flaw allows. */
  detail: string
  /** Moves a cluster to a Node.js version without the flaw. */
  command: string
}

/** Describes the security flaws of a version, as in `process.versions.node`, that were known when this release was made. */
export function nodejsFlaw(version: string): NodejsFlaw | undefined {
  const major = Number.parseInt(version, 10)
  const fixedIn = PATCHED_VERSIONS.find((patched) => Number.parseInt(patched, 10) >= major)
  if (fixedIn === undefined || version.localeCompare(fixedIn, 'en', { numeric: true }) >= 0) return undefined

  const command = `p2p upgrade --nodejs ${Number.parseInt(fixedIn, 10)}`
  return { fixedIn, detail: `Before Node.js ${fixedIn}, ${EFFECT}.`, command }
}
