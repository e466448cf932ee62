import { place, type Placement, type ServicePlacement } from './place.ts'
import { AWAY_GRACE_MS, type PlanNode, type SpareNodes } from './plan-node.ts'
import { deploymentOf, placeableDeployment, placedInstances, type ServicePlan } from './service-plan.ts'
import type { Deployment } from '../contract/deployment.ts'
import { recordShareOf } from './plan-room.ts'

/** A placement, with lookups that stay valid for as long as it is reused. */
export interface CachedPlacement extends Placement {
  readonly byService: ReadonlyMap<string, ServicePlacement>
  /** The plans that are known to need no work, at the index of their placement. */
  readonly settled: (ServicePlan | undefined)[]
}

/**
 * Places services, and reuses the last result if its inputs have not changed. Every report from a node triggers a reconciliation pass, but few
 * of those passes can affect placement.
 */
export class PlacementCache {
  #last: { plans: readonly ServicePlan[]; nodesText: string; placement: CachedPlacement } | undefined

  place(plans: readonly ServicePlan[], provided: readonly PlanNode[], spares: SpareNodes = new Map()): CachedPlacement {
    // Beyond the grace period, it makes no difference how long a node or its engine has been down.
    const nodes = provided.map(({ awayForMs, engineOutage: outage, ...node }) => ({
      ...node,
      awayForMs: Math.min(awayForMs, AWAY_GRACE_MS),
      engineOutage: outage && { ...outage, forMs: Math.min(outage.forMs, AWAY_GRACE_MS) },
    }))
    const nodesText = JSON.stringify([nodes, [...spares]])
    const last = this.#last
    const isSame =
      last?.nodesText === nodesText &&
      last.plans.length === plans.length &&
      plans.every((plan, i) => hasSamePlacement(plan, last.plans[i] as ServicePlan))
    const placement = isSame ? last.placement : placeAll(plans, nodes, spares)
    this.#last = { plans, nodesText, placement }
    return placement
  }
}

function placeAll(plans: readonly ServicePlan[], nodes: readonly PlanNode[], spares: SpareNodes): CachedPlacement {
  const placement = place({
    deployments: plans.map(placeableDeployment),
    nodes,
    placed: placedInstances(plans),
    spares,
  })
  return {
    ...placement,
    byService: new Map(placement.services.map((service) => [service.service, service])),
    settled: plans.map(() => undefined),
  }
}

function hasSamePlacement(a: ServicePlan, b: ServicePlan): boolean {
  if (a === b) return true
  return (
    isPlacedAlike(deploymentOf(a), deploymentOf(b)) &&
    placeableDeployment(a).isStopped === placeableDeployment(b).isStopped &&
    JSON.stringify(placedInstances([a])) === JSON.stringify(placedInstances([b]))
  )
}

/** The fields that change with new code or a restart, and that placement ignores. */
const IGNORED: ReadonlySet<string> = new Set([
  'artifact',
  'atMs',
  'by',
  'code',
  'generation',
  'processGeneration',
  'reason',
  'secretVersions',
  'source',
  'version',
] satisfies (keyof Deployment)[])

/** Whether the planner cannot tell two versions of a service apart. That is true of most deploys. */
export function isPlacedAlike(a: Deployment, b: Deployment): boolean {
  if (a === b) return true

  const keys = Object.keys({ ...a, ...b }) as (keyof Deployment)[]
  return recordShareOf(a) === recordShareOf(b) && keys.every((key) => IGNORED.has(key) || isSameJson(a[key], b[key]))
}

function isSameJson(a: unknown, b: unknown): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b)
}
