import { VERSION } from './version.ts'

/**
 * The previous release, which is the oldest whose nodes and commands this release works with, and the oldest that `p2p upgrade` starts from or
 * returns to. Raise it after each release. See docs/internals/upgrade.md#the-version-floor.
 */
const VERSION_FLOOR = '3.20.0'

/** The header in which a node reports its version to authenticated clients, and the `p2p` command its own to a node. */
export const VERSION_HEADER = 'p2p-version'

const FLOOR_RELEASE = VERSION_FLOOR.replace(/\.0$/, '')
const FLOOR_RANK = rankOf(VERSION_FLOOR)

/** Whether a release is older than the floor. A prerelease counts as its release, and a text that is no version is never older. */
export function isBelowFloor(version: string): boolean {
  return rankOf(version) < FLOOR_RANK
}

/** Every look at a member of the cluster comes here, and `localeCompare` would take longer than a call between nodes. */
function rankOf(version: string): number {
  const [, major, minor, patch] = /^(\d+)\.(\d+)\.(\d+)/.exec(version) ?? []
  return Number(major) * 1e10 + Number(minor) * 1e5 + Number(patch)
}

/** Says why the cluster refuses a node, without a full stop. */
export function oldNodeCause(nodeId: string, version: string): string {
  return `Node ${nodeId} runs ${version}, but ${VERSION} works only with ${FLOOR_RELEASE} or later`
}

/** `p2p upgrade` cannot reach a refused node. */
export const OLD_NODE_REMEDY = `Stop the node, install ${VERSION} on its machine and start it again. It keeps its data`

/** @param subject what runs the old release, such as `The cluster` */
export function oldClusterRefusal(subject: string, version: string): string {
  return (
    `${subject} runs ${version}, but ${VERSION} works only with ${FLOOR_RELEASE} or later. ` +
    `Upgrade to ${FLOOR_RELEASE} first, with the CLI of ${FLOOR_RELEASE}. Or stop all nodes, install ${VERSION} and start them, ` +
    'which keeps all data. See docs/reference/older-releases.md#from-a-release-before-320'
  )
}

export function downgradeRefusal(version: string): string {
  return `Cannot install ${version}, because ${VERSION} works only with ${FLOOR_RELEASE} or later. Choose ${FLOOR_RELEASE} or a later release`
}

/** @param subject names the command and its version */
export function oldCommandRefusal(subject: string): string {
  return `${subject}, but this node runs ${VERSION} and works only with ${FLOOR_RELEASE} or later. To update the CLI: npm install --global p2p-core-${VERSION}.tgz`
}
