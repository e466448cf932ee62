import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import { isOnline, type MemberStatus, NODE_FEATURES, type NodeFeature } from '../../base/cluster/member.ts'
import type { PeerPath } from '../../base/cluster/peer-paths.ts'
import type { Deployment, Requirement } from '../contract/deployment.ts'

/**
 * The planner's view of a node. If a node has instances but has not been seen since the coordinator started, it must still be listed, as
 * `dead` since startup. Otherwise its instances would be rescheduled immediately.
 */
export interface PlanNode {
  nodeId: NodeId
  role: NodeRole
  /** The node's own labels; the planner adds `role` and `node`. */
  labels: Readonly<Record<string, string>>
  capacity: { cpus: number; memoryBytes: number }
  /** As it was last measured. Absent if that is unknown. */
  freeDiskBytes?: number
  /** The features that the node's release supports. */
  features?: readonly string[] | undefined
  /** Such as `linux-x64`. */
  platform?: string | undefined
  /** The versions that were installed when the node started. */
  runtimes?: Readonly<Record<string, string>> | undefined
  lacksPip?: true
  lacksSandbox?: true
  status: MemberStatus
  /** Set if the node has left only to restart its process, so its services still run. */
  isRestarting?: true
  /** How long the node has been offline; 0 while it is online. */
  awayForMs: number
  /** Set if the node only counts as `dead` because it has not been seen since the coordinator started. */
  isUnseen?: true
  isDraining: boolean
  /** Port that the node itself listens on. */
  port?: number
  /** Set if the node has only loopback addresses. All such nodes are on the same machine and share its ports. */
  isLocal?: boolean
  /** How the node reaches the peers that it cannot dial. */
  paths?: readonly PeerPath[]
  /** The data directories whose backups the node stores. */
  backupsOf?: readonly string[]
  /** Why the node did not accept its latest plan. */
  planFailure?: string
  /** Set while the node is online and its container engine does not respond. */
  engineOutage?: { forMs: number; haveContainersExited: boolean } | undefined
}

/** The services whose only instance is replaced as soon as its node fails, with the nodes that keep their bundle for that. */
export type SpareNodes = ReadonlyMap<string, readonly NodeId[]>

/** An offline node keeps its instances for this long, so that a reboot does not cause rescheduling. So does one whose engine is down. */
export const AWAY_GRACE_MS = 30_000
/** Time for a node to refute its death before its replicas get temporary replacements. */
export const REPLACE_AFTER_MS = 2_000

/** Returns the labels that placement rules match against: the node's own, plus `role` and `node`. */
export function labelsOf(node: PlanNode): Readonly<Record<string, string>> {
  return { ...node.labels, role: node.role, node: node.nodeId }
}

/** Whether instances of the service may run on the node at all. */
export function isEligible(node: PlanNode, deployment: Pick<Deployment, 'placement' | 'requires'>): boolean {
  const own = labelsOf(node)
  const hasLabels = Object.entries(deployment.placement.labels).every(([name, value]) => own[name] === value)
  return !node.isDraining && hasLabels && outdatedText(node, deployment) === undefined
}

/** What a node is asked for: a deployment's requirements, or features of its release. */
interface Needs {
  requires?: readonly (Requirement | NodeFeature)[] | undefined
}

/** Explains why the node's release, or its Python, cannot run the deployment. Returns undefined if it can. */
export function outdatedText(node: PlanNode, { requires }: Needs): string | undefined {
  if (!requires) return undefined

  const missing = missingFeatures(node, requires)
  if (missing.length === 0) {
    if (!requires.includes('pythonServices')) return undefined
    return pythonText(node) ?? (node.lacksPip && requires.includes('pip') ? `${node.nodeId} has no pip` : undefined)
  }

  const names = missing.map((feature) => NODE_FEATURES[feature]).join(' or ')
  // The features of a node that has not been seen since the coordinator started are unknown.
  if (!isOnline(node)) return `${node.nodeId} is offline and is not known to support ${names}`
  return `${node.nodeId} runs an earlier release that does not support ${names}`
}

function missingFeatures({ features }: PlanNode, requires: readonly string[]): NodeFeature[] {
  return requires.filter((each): each is NodeFeature => Object.hasOwn(NODE_FEATURES, each) && !features?.includes(each))
}

function pythonText({ nodeId, platform, runtimes, isUnseen }: PlanNode): string | undefined {
  if (isUnseen) return undefined
  if (platform?.startsWith('win32')) return `${nodeId} runs Windows, where Python services do not run`

  const version = runtimes?.['python']
  if (version === undefined) return `${nodeId} has no python3`
  return /^3\.[0-8]$/.test(version) ? `${nodeId} has only Python ${version}` : undefined
}

/** Returns the fix for the {@link outdatedText} of these nodes, as a sentence without a full stop. */
export function outdatedRemedy(nodes: readonly PlanNode[], { requires = [] }: Pick<Deployment, 'requires'>): string {
  const isOld = nodes.some((node) => missingFeatures(node, requires).length > 0)
  if (isOld) return 'Run p2p upgrade'
  if (nodes.every((node) => pythonText(node) === undefined)) return 'Install python3-pip, and restart the node'

  const python = requires.includes('pip') ? 'Python 3.9 or later and pip' : 'Python 3.9 or later'
  return `Install ${python} on a Linux or macOS node, and restart that node`
}

/** Whether the node has been offline long enough for its instances to be rescheduled. */
export function isGone(node: PlanNode): boolean {
  return !isOnline(node) && node.awayForMs >= AWAY_GRACE_MS
}

/** Whether the node is known to have stopped, other than for a restart of its process. */
export function isLost(node: PlanNode | undefined): boolean {
  if (!node) return true
  return node.isRestarting || node.isUnseen ? isGone(node) : !isOnline(node)
}

/** Whether the node has failed, but still keeps its instances. A node that has left is usually restarting. */
export function needsReplacements(node: PlanNode): boolean {
  return node.status === 'dead' && !node.isUnseen && node.awayForMs >= REPLACE_AFTER_MS && !isGone(node)
}

export function isPreview({ callsOnly }: Pick<Deployment, 'callsOnly'>): boolean {
  return callsOnly !== undefined
}

export function isContainer({ requires }: Pick<Deployment, 'requires'>): boolean {
  return requires?.includes('containers') === true
}

/** Whether the service is a container, and the node's engine is down. */
export function lacksEngine(node: PlanNode, deployment: Pick<Deployment, 'requires'>): boolean {
  return node.engineOutage !== undefined && isContainer(deployment)
}

/**
 * Whether the node's engine has been down for long enough that the service should move, unless its data is there. A singleton that may still be
 * running stays, because the node cannot stop it, and so no other node could start it.
 */
export function hasLostEngine(node: PlanNode, deployment: Pick<Deployment, 'requires' | 'isSingleton'>): boolean {
  const outage = node.engineOutage
  if (!outage || !isContainer(deployment) || outage.forMs < AWAY_GRACE_MS) return false
  return outage.haveContainersExited || !deployment.isSingleton
}

/** Returns the time until {@link needsReplacements}, {@link isGone} or {@link hasLostEngine} may change, or undefined if only an event can change them. */
export function nextChangeMs(node: PlanNode): number | undefined {
  const outageMs = node.engineOutage?.forMs ?? AWAY_GRACE_MS
  if (outageMs < AWAY_GRACE_MS) return AWAY_GRACE_MS - outageMs
  if (isOnline(node) || isGone(node)) return undefined
  const isEarly = node.status === 'dead' && node.awayForMs < REPLACE_AFTER_MS
  return (isEarly ? REPLACE_AFTER_MS : AWAY_GRACE_MS) - node.awayForMs
}
