import { Buffer } from 'node:buffer'
import type { Deployment } from '../contract/deployment.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { place } from './place.ts'
import type { PlanNode } from './plan-node.ts'
import { placeableDeployment, placedInstances, type ServicePlan } from './service-plan.ts'

/** Deployed services and the nodes they could run on. */
export interface Layout {
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
}

/** A node whose plan would exceed the maximum size. */
export interface OverfullPlan {
  nodeId: NodeId
  bytes: number
  /** Services in its plan, largest first. */
  services: readonly { service: string; bytes: number }[]
}

/** Estimated size of the fields that the request does not set: numbers, author, time and reason. */
const REMARKS_BYTES = 512

/** Finds a node whose plan would grow beyond `bytesMax` as a result of the change. @returns undefined if there is none */
export function overfullPlan(before: Layout, after: Layout, bytesMax: number): OverfullPlan | undefined {
  // Placement is irrelevant if one node could hold every service.
  if (after.plans.reduce((sum, plan) => sum + bytesOfPlan(plan), 0) <= bytesMax) return undefined
  const held = heldByNode(after)
  let earlier: ReadonlyMap<NodeId, number> | undefined
  for (const [nodeId, services] of held) {
    const bytes = sumOf(services)
    if (bytes <= bytesMax) continue
    earlier ??= new Map([...heldByNode(before)].map(([id, parts]) => [id, sumOf(parts)]))
    if (bytes <= (earlier.get(nodeId) ?? 0)) continue
    return { nodeId, bytes, services: services.toSorted((a, b) => b.bytes - a.bytes) }
  }
  return undefined
}

/** Returns the size of each service in each node's plan once placement has settled. */
function heldByNode({ plans, nodes }: Layout): Map<NodeId, { service: string; bytes: number }[]> {
  const { services } = place({ deployments: plans.map(placeableDeployment), nodes, placed: placedInstances(plans) })
  const held = new Map<NodeId, { service: string; bytes: number }[]>()
  for (const [i, { service, nodes: targets }] of services.entries()) {
    const bytes = bytesOfPlan(plans[i] as ServicePlan)
    for (const nodeId of targets.keys()) held.set(nodeId, [...(held.get(nodeId) ?? []), { service, bytes }])
  }
  return held
}

/** During a rollout a node may have any of several generations, so the largest one counts. */
function bytesOfPlan({ deployments }: ServicePlan): number {
  return deployments.reduce((max, deployment) => Math.max(max, bytesOf(deployment)), 0)
}

/** Cache of deployment sizes. Deployments are immutable, and every command needs the size of most of them. */
const known = new WeakMap<Deployment, number>()

function bytesOf(deployment: Deployment): number {
  const measured = known.get(deployment)
  if (measured !== undefined) return measured
  const requested = {
    ...deployment,
    generation: 0,
    processGeneration: 0,
    secretVersions: {},
    by: '',
    atMs: 0,
    reason: '',
  }
  const bytes = Buffer.byteLength(JSON.stringify(requested)) + REMARKS_BYTES
  known.set(deployment, bytes)
  return bytes
}

function sumOf(parts: readonly { bytes: number }[]): number {
  return parts.reduce((sum, { bytes }) => sum + bytes, 0)
}
