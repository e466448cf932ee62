import type { NodeId } from '../../base/cluster/identity.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { UpgradeStatus, RolloutNodeState, RolloutStatus } from '../../deploy/contract/deployment.ts'

/** The name of the npm package. Upgrades appear under this name in the list of rollouts. */
export const PACKAGE_NAME = 'p2p-core'

/** The coordinators' built-in service that upgrades P2P Core on all nodes. */
export const UPGRADES_SERVICE = 'upgrades'
/** The built-in service that switches a node to another release. */
export const UPGRADE_AGENT_SERVICE = 'program'

/** The stored state of one P2P Core upgrade. */
export interface Upgrade extends UpgradeStatus {
  /** Unique key by which nodes recognise the upgrade. */
  key: string
  digest: ArtifactDigest
  /** Groups of nodes that are upgraded together, in order. */
  waves: NodeId[][]
  /** Set when nodes restart without waiting for their jobs and commands. */
  interrupts?: true
  /** Unix milliseconds. */
  startedAtMs: number
  endedAtMs?: number
}

/** A node's report on its release. */
export interface ReleaseReport {
  nodeId: NodeId
  /** The running version. */
  version: string
  /** State of the last upgrade that the node was asked to perform. */
  upgrade?: { key: string; state: RolloutNodeState; reason?: string } | undefined
}

/** Converts an upgrade to a rollout status, so that both are displayed the same way. */
export function upgradeStatus(upgrade: Upgrade): RolloutStatus {
  const { number, version, fromVersion, nodes, state, reason, startedAtMs, endedAtMs } = upgrade
  return {
    service: PACKAGE_NAME,
    generation: number,
    fromVersion,
    toVersion: version,
    state,
    reason,
    done: nodes.filter((node) => node.state === 'done').length,
    wanted: nodes.length,
    nodes,
    startedAtMs,
    endedAtMs,
  }
}
