import { type Holding, limitRefusal, type LimitUse } from '../../../base/cluster/limit-use.ts'
import { CLUSTER_LIMITS } from '../../../base/cluster/limits.ts'
import type { ProjectMembers } from '../../../base/services/project-index.ts'
import type { Deployment } from '../../contract/deployment.ts'
import { deploymentOf } from '../../plan/index.ts'
import { settingsBytesOf, shareHolderOf } from '../../plan/plan-room.ts'
import type { DesiredState } from '../desired-state.ts'

type State = Pick<DesiredState, 'plan' | 'plans' | 'settingsBytes'>

interface ServiceLimitUse extends LimitUse {
  sizeOf: (deployment: Deployment) => number
}

/** @param pending the new services of accepted deploys, which have no plans yet */
export function serviceLimitUses(state: State, pending: readonly Deployment[] = []): ServiceLimitUse[] {
  const measures: ServiceLimitUse[] = [
    { limit: CLUSTER_LIMITS.services, used: state.plans().length, sizeOf: () => 1 },
    { limit: CLUSTER_LIMITS.settings, used: state.settingsBytes, sizeOf: settingsBytesOf },
  ]
  const all = (): Deployment[] => [...state.plans().map((plan) => deploymentOf(plan)), ...pending]

  return measures.map(({ limit, used, sizeOf }) => ({
    limit,
    sizeOf,
    used: pending.reduce((sum, deployment) => sum + sizeOf(deployment), used),
    holdings: () => all().map((deployment) => [shareHolderOf(deployment), sizeOf(deployment)]),
  }))
}

/** Explains why the cluster has no room for a change of services. */
export function serviceLimitRefusals(
  { state, members }: { state: State; members?: ProjectMembers | undefined },
  change: { deployments: readonly Deployment[]; removed: readonly string[]; pending: readonly Deployment[] },
): string[] {
  const { deployments, removed, pending } = change
  const replaced = [...deployments.map(({ service }) => service), ...removed]
    .flatMap((service) => state.plan(service) ?? [])
    .map((plan) => deploymentOf(plan))

  return serviceLimitUses(state, pending).flatMap((use) => {
    const added = deployments.map((each): Holding => [shareHolderOf(each), use.sizeOf(each)])
    const freed = replaced.map((each): Holding => [shareHolderOf(each), -use.sizeOf(each)])
    return limitRefusal(use, [...added, ...freed], members) ?? []
  })
}
