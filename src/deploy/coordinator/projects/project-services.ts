import type { OperationTarget } from '../../contract/operation.ts'
import { deploymentOf, neededBy, type ServicePlan, startOrder } from '../../plan/index.ts'
import type { DeploymentPreviewNeeds } from '../deployment-preview.ts'

export function projectTarget(project: string): OperationTarget {
  return { scope: 'project', subject: project }
}

/** Listing the projects would otherwise search all plans once for each. */
const byProject = new WeakMap<readonly ServicePlan[], Map<string | undefined, ServicePlan[]>>()

export function unorderedPlansOf(project: string | undefined, plans: readonly ServicePlan[]): readonly ServicePlan[] {
  const groups = byProject.get(plans) ?? Map.groupBy(plans, (plan) => deploymentOf(plan).project)
  byProject.set(plans, groups)
  return groups.get(project) ?? []
}

/** Returns the plans of a project's services, each after those that it depends on. */
export function plansOf(project: string, plans: readonly ServicePlan[]): ServicePlan[] {
  return inOrder(unorderedPlansOf(project, plans), (plan) => neededBy(deploymentOf(plan)))
}

export function servicesOf(project: string, plans: readonly ServicePlan[]): string[] {
  return plansOf(project, plans).map(({ service }) => service)
}

/** Includes the containers without a project that have its name and network, because its next deploy adopts them. */
export function ownedServices(
  { state, artifacts }: Pick<DeploymentPreviewNeeds, 'state' | 'artifacts'>,
  project: string,
): string[] {
  const adopted = unorderedPlansOf(undefined, state.plans()).filter((plan) => {
    const deployment = deploymentOf(plan)
    const network = artifacts.get(deployment.artifact)?.manifest.container?.network?.name
    return network === project && plan.service.startsWith(`${project}-`)
  })
  return [...servicesOf(project, state.plans()), ...adopted.map(({ service }) => service)]
}

/** A cycle keeps the given order. The plan of one of its services refuses it. */
export function inOrder<Item extends { service: string }>(
  items: readonly Item[],
  needed: (item: Item) => string[],
): Item[] {
  const found = startOrder(
    items.map((item) => ({
      service: item.service,
      dependsOn: needed(item).map((service) => ({ service, healthy: false })),
    })),
  )
  if ('cycle' in found) return [...items]
  return items.toSorted((a, b) => found.order.indexOf(a.service) - found.order.indexOf(b.service))
}

/** Describes each service that stays and needs one of those that would be removed. */
export function stillNeeded(removed: readonly string[], plans: readonly ServicePlan[]): string[] {
  return plans
    .filter(({ service }) => !removed.includes(service))
    .flatMap((plan) =>
      [...new Set(neededBy(deploymentOf(plan)))]
        .filter((name) => removed.includes(name))
        .map(
          (name) =>
            `${name} cannot be removed, because ${plan.service} needs it: change or remove ${plan.service} first`,
        ),
    )
}
