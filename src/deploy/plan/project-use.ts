import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { Amounts } from '../contract/project-limits.ts'
import { isEligible, type PlanNode } from './plan-node.ts'

/** What an instance counts at least if it reserves no memory, so that a new one is not free. */
const UNRESERVED_MB = 32

/** The resources that follow from a deployment. */
export const CLAIMED = ['memoryMb', 'cpus', 'instances'] as const
export type Claimed = (typeof CLAIMED)[number]
/** What a service counts against its project's limits. */
export type ServiceUse = Record<Claimed, number>
/** By service. */
export type UseByService = ReadonlyMap<string, ServiceUse>
/** The mean use of a service's instances. */
export type MeanUse = Omit<ServiceUse, 'instances'>

type Claimant = Pick<Deployment, 'count' | 'placement' | 'database' | 'bucket' | 'reserve' | 'isStopped'>

/** Counts a job as if it were running. A drain or an outage frees nothing, because it ends without a deploy. */
export function instancesOf({ count, placement, database, bucket }: Claimant, nodes: readonly PlanNode[]): number {
  if (count !== 'every') return count * ((database ?? bucket)?.copies ?? 1)
  return Math.max(1, nodes.filter((node) => isEligible({ ...node, isDraining: false }, { placement })).length)
}

/** @param versions what the service runs or may soon run. The largest counts. */
export function claimOf(versions: readonly Claimant[], nodes: readonly PlanNode[], used?: MeanUse): ServiceUse {
  const claims = versions.map((deployment): ServiceUse => {
    const { reserve, isStopped } = deployment
    const instances = isStopped ? 0 : instancesOf(deployment, nodes)
    return {
      instances,
      memoryMb: instances * Math.ceil(Math.max(reserve.memoryMb || UNRESERVED_MB, used?.memoryMb ?? 0)),
      cpus: instances * Math.max(reserve.cpus, used?.cpus ?? 0),
    }
  })
  return eachResource((resource) => Math.max(0, ...claims.map((claim) => claim[resource])))
}

export function totalOf(claims: UseByService): ServiceUse {
  return eachResource((resource) => claims.values().reduce((sum, claim) => sum + claim[resource], 0))
}

/** Rounds cores to thousandths, as the planner does, so that 0.1 and 0.2 fit into 0.3. */
function eachResource(amountOf: (resource: Claimed) => number): ServiceUse {
  const cpus = Math.round(amountOf('cpus') * 1_000) / 1_000
  return { memoryMb: amountOf('memoryMb'), cpus, instances: amountOf('instances') }
}

export interface LimitJudgement {
  /** `ifInterrupted` is set if only a change that fails halfway would reach the amount. */
  refused: { resource: Claimed; amount: number; ifInterrupted: boolean }[]
  /** The services that fit only once those in `shrinking` have changed. */
  growing: string[]
  shrinking: string[]
}

/**
 * A change must end within each limit, or no further over it than before. A change of several services may fail after one has grown and before
 * another has shrunk. That must not add up, so no service grows while the project is above its ceiling.
 * @param ceilings the limits, or more where an admin has set a limit below the use
 */
export function judgeChange(
  limits: Amounts,
  ceilings: Amounts,
  before: UseByService,
  after: UseByService,
): LimitJudgement {
  const verdict: LimitJudgement = { refused: [], growing: [], shrinking: [] }
  const from = totalOf(before)
  const to = totalOf(after)
  const services = [...new Set([...before.keys(), ...after.keys()])]
  for (const resource of CLAIMED) {
    const growthOf = (service: string): number =>
      (after.get(service)?.[resource] ?? 0) - (before.get(service)?.[resource] ?? 0)
    const growing = services.filter((service) => growthOf(service) > 0)
    const peak = eachResource(() => growing.reduce((sum, service) => sum + growthOf(service), from[resource]))[resource]
    const allowed = Math.max(limits[resource] ?? Infinity, from[resource])
    if (peak <= allowed) continue
    if (to[resource] > allowed) verdict.refused.push({ resource, amount: to[resource], ifInterrupted: false })
    else if (from[resource] > (ceilings[resource] ?? Infinity))
      verdict.refused.push({ resource, amount: peak, ifInterrupted: true })
    verdict.growing.push(...growing)
    verdict.shrinking.push(...services.filter((service) => growthOf(service) < 0))
  }
  return verdict
}

/** Whether a change gives a project a further place to store data. Starting a service does not, and may be needed to delete some. */
export function addsStorage(before: Deployment | undefined, after: Deployment, nodes: readonly PlanNode[]): boolean {
  if (!before || instancesOf(after, nodes) > Math.max(1, instancesOf(before, nodes))) return true
  const known = Object.values(before.volumes ?? {}).map(({ name }) => name)
  return Object.values(after.volumes ?? {}).some(({ name }) => !known.includes(name))
}

export interface MeasuredInstance {
  service: string
  nodeId: NodeId
  id: string
  memoryMb: number
  cpus: number
}

/**
 * Chooses the instance to restart if a project really uses more memory than it may: the one that is furthest above its reservation. Production
 * is spared if the previews account for the excess.
 */
export function instanceToRestart<Instance extends MeasuredInstance & { reservedMb: number; isPreview: boolean }>(
  instances: readonly Instance[],
  ceilingMb: number,
): Instance | undefined {
  if (memoryOf(instances) <= ceilingMb) return undefined
  const production = instances.filter(({ isPreview }) => !isPreview)
  const candidates = memoryOf(production) > ceilingMb ? production : instances.filter(({ isPreview }) => isPreview)
  const unreserved = ({ memoryMb, reservedMb }: Instance): number => memoryMb - reservedMb
  return candidates.filter((each) => unreserved(each) > 0).sort((a, b) => unreserved(b) - unreserved(a))[0]
}

export function memoryOf(instances: readonly MeasuredInstance[]): number {
  return Math.ceil(instances.reduce((sum, { memoryMb }) => sum + memoryMb, 0))
}
