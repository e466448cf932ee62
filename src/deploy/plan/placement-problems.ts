import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import { databaseTitle, serverLabel } from '../../base/services/databases.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { ENGINE_LABEL, isOnline } from '../../base/cluster/member.ts'
import { plural } from '../../base/text/plural.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { NodeCapacity } from './node-capacity.ts'
import { isContainer, outdatedText } from './plan-node.ts'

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
export function placementProblems({
  deployment,
  rooms,
  counts,
  perNodeMax,
  wanted,
  missing,
}: PlacementProblemsInput): string[] {
  const { placement, service } = deployment
  if (rooms.length === 0) return [`Cannot place ${service}: the cluster has no nodes. Add a node.`]
  const absent: NodeCapacity[] = []
  const suspected: NodeCapacity[] = []
  const draining: NodeCapacity[] = []
  const full: NodeCapacity[] = []
  const small: NodeCapacity[] = []
  const taken: string[] = []
  const outdated: string[] = []
  const unlabelled = new Map<string, NodeCapacity[]>()
  const { [ENGINE_LABEL]: platform, ...others } = placement.labels
  const needsEngine = isContainer(deployment)
  const wrongEngine: NodeCapacity[] = []
  for (const capacity of rooms) {
    const missingLabels = capacity.missingLabels(needsEngine ? others : placement.labels).join(', ')
    const tooOld = outdatedText(capacity.node, deployment)
    if (missingLabels !== '') unlabelled.set(missingLabels, [...(unlabelled.get(missingLabels) ?? []), capacity])
    else if (!isOnline(capacity.node)) absent.push(capacity)
    else if (tooOld !== undefined) outdated.push(tooOld)
    else if (needsEngine && capacity.node.labels[ENGINE_LABEL] !== platform) wrongEngine.push(capacity)
    else if (capacity.node.isDraining) draining.push(capacity)
    else if (capacity.node.status === 'suspect') suspected.push(capacity)
    else if ((counts.get(capacity.node.nodeId) ?? 0) >= perNodeMax) full.push(capacity)
    else if (capacity.takenPort(deployment)) taken.push(usedCapacityText(capacity, deployment))
    else if (!capacity.fits(deployment)) small.push(capacity)
  }
  const causes = [
    wanted === 0
      ? `${service} should run on every eligible node, but no node is eligible.`
      : `Cannot place ${missing} of ${plural(wanted, 'instance')} of ${service}.`,
  ]
  if (outdated.length > 0) causes.push(`${outdated.slice(0, NAMES_MAX).join('; ')}. Run p2p upgrade.`)
  for (const [engine, nodes] of Map.groupBy(wrongEngine, ({ node }) => node.labels[ENGINE_LABEL])) {
    const subject = `${names(nodes)} ${nodes.length === 1 ? 'has' : 'have'}`
    causes.push(
      engine === undefined
        ? `${subject} no container engine. Install and start Docker or Podman, and set container_engine in the node's configuration.`
        : `${subject} an engine for ${engine}, but the image is for ${platform}. Deploy with --platform ${engine}.`,
    )
  }
  causes.push(...taken.slice(0, NAMES_MAX))
  if (taken.length > NAMES_MAX) causes.push(`The same applies to ${taken.length - NAMES_MAX} more nodes.`)
  if (taken.length > 0) {
    causes.push('Change one of the ports under `ports` (0 means any free port), or add a node.')
  }
  for (const [labels, without] of unlabelled) {
    const subject = `${names(without)} ${without.length === 1 ? 'has' : 'have'}`
    causes.push(
      deployment.database && labels === `${serverLabel(deployment.database)}=true`
        ? `${subject} no ${databaseTitle(deployment.database)}. Install it, and restart the node.`
        : `${subject} no label ${labels}. Add the label to a suitable node's configuration, or require different labels.`,
    )
  }
  for (const capacity of small.slice(0, NAMES_MAX)) {
    causes.push(`${capacity.node.nodeId} lacks ${capacity.lack(deployment).join(' and ')}.`)
  }
  if (small.length > NAMES_MAX) causes.push(`${small.length - NAMES_MAX} more nodes lack capacity.`)
  if (small.length > 0) causes.push('Add a node, stop another service, or lower `memory` or `cpus`.')
  if (full.length > 0 && deployment.count !== 'every') {
    const why = deployment.job ? 'A job runs at most once per node' : `The limit is ${perNodeMax} per node (perNodeMax)`
    const remedy = perNodeMax < DEPLOYED_SERVICE.perNodeMax ? 'Raise the limit or add a node' : 'Add a node'
    causes.push(`${why}, and ${names(full)} ${pluralVerb(full)} at that limit. ${remedy}.`)
  }
  if (draining.length > 0)
    causes.push(`${names(draining)} ${pluralVerb(draining)} being drained. Run p2p undrain ${firstNames(draining)}.`)
  if (suspected.length > 0) causes.push(`${names(suspected)} ${pluralVerb(suspected)} not responding.`)
  if (absent.length > 0)
    causes.push(`${names(absent)} ${pluralVerb(absent)} offline. Start ${absent.length === 1 ? 'it' : 'them'} again.`)
  return causes
}

/** Describes a port conflict, for example `Port 9090 on worker-1 is in use by shop.` */
function usedCapacityText(capacity: NodeCapacity, deployment: Deployment): string {
  const { port, service, nodeId } = capacity.takenPort(deployment) as NonNullable<ReturnType<NodeCapacity['takenPort']>>
  const holder =
    service === undefined
      ? 'the node itself'
      : service === deployment.service
        ? 'another instance of this service'
        : service
  const where = nodeId === capacity.node.nodeId ? '' : ` on ${nodeId}, which is on the same machine`
  return `Port ${port} on ${capacity.node.nodeId} is in use by ${holder}${where}.`
}

function names(capacities: readonly NodeCapacity[]): string {
  const listed = capacities.slice(0, NAMES_MAX).map(({ node }) => node.nodeId)
  const more = capacities.length - listed.length
  return more > 0 ? `${listed.join(', ')} and ${more} more` : listed.join(' and ').replace(/ and (?=.* and )/g, ', ')
}

function pluralVerb(capacities: readonly NodeCapacity[]): string {
  return capacities.length === 1 ? 'is' : 'are'
}

function firstNames(capacities: readonly NodeCapacity[]): string {
  return (capacities[0] as NodeCapacity).node.nodeId
}
