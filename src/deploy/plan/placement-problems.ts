import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import { databaseTitle, serverLabel } from '../../base/services/databases.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { ENGINE_LABEL, isOnline } from '../../base/cluster/member.ts'
import { plural } from '../../base/text/plural.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { NodeCapacity } from './node-capacity.ts'
import { isContainer, outdatedRemedy, outdatedText } from './plan-node.ts'
import { GARAGE_LABEL, GARAGE_TITLE } from '../../base/services/buckets.ts'

/** Maximum number of nodes named in one sentence. */
const NAMES_MAX = 3

export interface PlacementProblemsInput {
  deployment: Deployment
  rooms: readonly NodeCapacity[]
  /** Placed instances by node. */
  counts: ReadonlyMap<NodeId, number>
  perNodeMax: number
  wanted: number
  missing: number
}

/** Explains why some instances could not be placed, with the affected nodes and the fix for each cause. */
export function placementProblems(input: PlacementProblemsInput): string[] {
  const { deployment, rooms: capacities, perNodeMax } = input
  if (capacities.length === 0) return [`Cannot place ${deployment.service}: the cluster has no nodes. Add a node.`]

  const byObstacle = Map.groupBy(capacities, (capacity) => firstObstacle(capacity, input))
  const explain = (obstacle: Obstacle, describe: (nodes: Nodes, deployment: Deployment) => string[]): string[] => {
    const nodes = byObstacle.get(obstacle)
    return nodes ? describe(nodes, deployment) : []
  }

  return [
    summaryOf(input),
    ...explain('old-release', explainOldReleases),
    ...explain('wrong-engine', explainWrongEngines),
    ...explain('port-conflict', explainPortConflicts),
    ...explain('missing-labels', explainMissingLabels),
    ...explain('low-capacity', explainLowCapacity),
    ...explain('instance-limit', (nodes) => explainInstanceLimit(nodes, deployment, perNodeMax)),
    ...explain('draining', (nodes) => [`${namesAre(nodes)} being drained. Run p2p undrain ${nodes[0]?.node.nodeId}.`]),
    ...explain('unresponsive', (nodes) => [`${namesAre(nodes)} not responding.`]),
    ...explain('offline', (nodes) => [
      `${namesAre(nodes)} offline. Start ${nodes.length === 1 ? 'it' : 'them'} again.`,
    ]),
  ]
}

type Nodes = readonly NodeCapacity[]

type Obstacle =
  | 'missing-labels'
  | 'offline'
  | 'old-release'
  | 'wrong-engine'
  | 'draining'
  | 'unresponsive'
  | 'instance-limit'
  | 'port-conflict'
  | 'low-capacity'

/** Returns the first reason why a node cannot take another instance, or undefined if it can. */
function firstObstacle(
  capacity: NodeCapacity,
  { deployment, counts, perNodeMax }: PlacementProblemsInput,
): Obstacle | undefined {
  const { node } = capacity
  const platform = deployment.placement.labels[ENGINE_LABEL]

  if (missingLabels(capacity, deployment).length > 0) return 'missing-labels'
  if (!isOnline(node)) return 'offline'
  if (outdatedText(node, deployment) !== undefined) return 'old-release'
  if (isContainer(deployment) && node.labels[ENGINE_LABEL] !== platform) return 'wrong-engine'
  if (node.isDraining) return 'draining'
  if (node.status === 'suspect') return 'unresponsive'
  if ((counts.get(node.nodeId) ?? 0) >= perNodeMax) return 'instance-limit'
  if (capacity.takenPort(deployment)) return 'port-conflict'
  if (!capacity.fits(deployment)) return 'low-capacity'
  return undefined
}

/** Lists the required labels that a node lacks, except a container's engine label, which has its own explanation. */
function missingLabels(capacity: NodeCapacity, deployment: Deployment): string[] {
  const { labels } = deployment.placement
  const { [ENGINE_LABEL]: _platform, ...otherLabels } = labels
  return capacity.missingLabels(isContainer(deployment) ? otherLabels : labels)
}

function summaryOf({ deployment: { service }, wanted, missing }: PlacementProblemsInput): string {
  if (wanted === 0) return `${service} should run on every eligible node, but no node is eligible.`
  return `Cannot place ${missing} of ${plural(wanted, 'instance')} of ${service}.`
}

function explainOldReleases(nodes: Nodes, deployment: Deployment): string[] {
  const reasons = nodes.slice(0, NAMES_MAX).map(({ node }) => outdatedText(node, deployment))
  const remedy = outdatedRemedy(
    nodes.map(({ node }) => node),
    deployment,
  )
  return [`${reasons.join('; ')}. ${remedy}.`]
}

function explainWrongEngines(nodes: Nodes, { placement }: Deployment): string[] {
  const platform = placement.labels[ENGINE_LABEL]
  const byEngine = Map.groupBy(nodes, ({ node }) => node.labels[ENGINE_LABEL])

  return Array.from(byEngine, ([engine, group]) => {
    const subject = `${names(group)} ${hasOrHave(group)}`
    if (engine === undefined)
      return `${subject} no container engine. Install and start Docker or Podman, and set container_engine in the node's configuration.`
    return `${subject} an engine for ${engine}, but the image is for ${platform}. Deploy with --platform ${engine}.`
  })
}

function explainPortConflicts(nodes: Nodes, deployment: Deployment): string[] {
  const sentences = nodes.slice(0, NAMES_MAX).map((capacity) => portConflictText(capacity, deployment))
  if (nodes.length > NAMES_MAX) sentences.push(`The same applies to ${nodes.length - NAMES_MAX} more nodes.`)
  return [...sentences, 'Change one of the ports under `ports` (0 means any free port), or add a node.']
}

function explainMissingLabels(nodes: Nodes, deployment: Deployment): string[] {
  const { database } = deployment
  const byLabels = Map.groupBy(nodes, (capacity) => missingLabels(capacity, deployment).join(', '))

  return Array.from(byLabels, ([labels, group]) => {
    const subject = `${names(group)} ${hasOrHave(group)}`
    const lacksOnlyServer = database && labels === `${serverLabel(database)}=true`
    if (lacksOnlyServer) return `${subject} no ${databaseTitle(database)}. Install it, and restart the node.`
    if (labels === `${GARAGE_LABEL}=true`) return `${subject} no ${GARAGE_TITLE}. Install it, and restart the node.`
    return `${subject} no label ${labels}. Add the label to a suitable node's configuration, or require different labels.`
  })
}

function explainLowCapacity(nodes: Nodes, deployment: Deployment): string[] {
  const sentences = nodes
    .slice(0, NAMES_MAX)
    .map((capacity) => `${capacity.node.nodeId} lacks ${capacity.lack(deployment).join(' and ')}.`)
  if (nodes.length > NAMES_MAX) sentences.push(`${nodes.length - NAMES_MAX} more nodes lack capacity.`)

  const remedies = nodes.map(
    ({ plan }) =>
      plan.exceededBy([deployment])?.remedy ?? 'Add a node, stop another service, or lower `memory` or `cpus`',
  )
  return [...sentences, ...new Set(remedies.map((remedy) => `${remedy}.`))]
}

function explainInstanceLimit(nodes: Nodes, deployment: Deployment, perNodeMax: number): string[] {
  // A service that runs on every node is meant to reach the limit on each.
  if (deployment.count === 'every') return []

  const why = deployment.job ? 'A job runs at most once per node' : `The limit is ${perNodeMax} per node (perNodeMax)`
  const remedy = perNodeMax < DEPLOYED_SERVICE.perNodeMax ? 'Raise the limit or add a node' : 'Add a node'
  return [`${why}, and ${namesAre(nodes)} at that limit. ${remedy}.`]
}

/** Describes a port conflict, for example `Port 9090 on worker-1 is in use by shop.` */
function portConflictText(capacity: NodeCapacity, deployment: Deployment): string {
  const { port, service, nodeId } = capacity.takenPort(deployment) as NonNullable<ReturnType<NodeCapacity['takenPort']>>
  let holder = service ?? 'the node itself'
  if (service === deployment.service) holder = 'another instance of this service'

  const where = nodeId === capacity.node.nodeId ? '' : ` on ${nodeId}, which is on the same machine`
  return `Port ${port} on ${capacity.node.nodeId} is in use by ${holder}${where}.`
}

function names(capacities: readonly NodeCapacity[]): string {
  const listed = capacities.slice(0, NAMES_MAX).map(({ node }) => node.nodeId)
  const more = capacities.length - listed.length
  return more > 0 ? `${listed.join(', ')} and ${more} more` : listed.join(' and ').replace(/ and (?=.* and )/g, ', ')
}

function namesAre(nodes: Nodes): string {
  return `${names(nodes)} ${nodes.length === 1 ? 'is' : 'are'}`
}

function hasOrHave(nodes: Nodes): string {
  return nodes.length === 1 ? 'has' : 'have'
}
