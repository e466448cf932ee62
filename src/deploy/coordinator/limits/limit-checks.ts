import type { Deployment, DeployPlan } from '../../contract/deployment.ts'
import { amountText, type Resource, RESOURCES } from '../../contract/project-limits.ts'
import { deploymentOf, lastGood, type ServicePlan } from '../../plan/index.ts'
import {
  addsStorage,
  type ServiceUse,
  CLAIMED,
  claimOf,
  judgeChange,
  totalOf,
  type LimitJudgement,
} from '../../plan/project-use.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { Reconciler } from '../reconciler.ts'
import { ceilingsOf, type LimitStore } from './limit-store.ts'
import type { DiskUsage, ProjectUsage } from './usage-meter.ts'
import type { ProjectMembers } from '../../../base/services/project-index.ts'
import { serviceLimitRefusals } from './service-limits.ts'
import { LastResult } from '../../../base/last-result.ts'

export interface LimitChecksNeeds {
  state: DesiredState
  records: Pick<ProjectStore, 'all' | 'revisions'>
  reconciler: Pick<Reconciler, 'planNodes'>
  store: LimitStore
  members?: ProjectMembers | undefined
  originalOf: (project: string) => string | undefined
}

export interface LimitedChange {
  project: string | undefined
  /** For a preview, which has no record before its first deploy. */
  original?: string | undefined
  deployments: readonly Deployment[]
  removed?: readonly string[]
}

export type LimitVerdict = Omit<LimitJudgement, 'refused'> & Pick<DeployPlan, 'refusals'>

/** Counts what projects use, and decides whether a change fits their limits. A preview counts towards its original. */
export class LimitChecks {
  /** The latest measurements by project, which `StoredLimits` keeps current. */
  readonly usage = new Map<string, ProjectUsage>()
  readonly disks = new Map<string, DiskUsage>()
  readonly #needs: LimitChecksNeeds
  readonly #byOwner = new LastResult<Map<string, ServicePlan[]>>()

  constructor(needs: LimitChecksNeeds) {
    this.#needs = needs
  }

  ownerOf(project: string): string {
    return this.#needs.originalOf(project) ?? project
  }

  plansOf(owner: string): ServicePlan[] {
    const plans = this.#needs.state.plans()
    const byOwner = this.#byOwner.get([plans], () =>
      Map.groupBy(plans, (plan) => this.ownerOf(deploymentOf(plan).project ?? '')),
    )
    return [...(byOwner.get(owner) ?? [])]
  }

  /**
   * Also counts the version to which a rollout may return, and what accepted deploys have yet to roll out.
   * @param changing a project whose running deploy, if any, is about to be replaced
   */
  claimsOf(owner: string, changing?: string): Map<string, ServiceUse & { project: string }> {
    const { reconciler } = this.#needs
    const pending = this.#accepted((name) => name !== changing && this.ownerOf(name) === owner)
    const versions = this.plansOf(owner).flatMap((plan) => [deploymentOf(plan), lastGood(plan) ?? []].flat())
    const nodes = reconciler.planNodes()
    return new Map(
      [...Map.groupBy([...versions, ...pending], ({ service }) => service)].map(([service, all]) => [
        service,
        { ...claimOf(all, nodes, this.usage.get(owner)?.means.get(service)), project: all[0]?.project ?? owner },
      ]),
    )
  }

  /** Checks the limits of the project, and those of the cluster. */
  check(change: LimitedChange): LimitVerdict {
    const { project, deployments, removed = [] } = change
    const { state } = this.#needs
    const pending = this.#accepted((name) => name !== project).filter(({ service }) => !state.plan(service))
    const messages = serviceLimitRefusals(this.#needs, { deployments, removed, pending })

    const verdict = this.#checkProject(change)
    const refusals = messages.map((message) => ({ code: 'P2P_DEPLOY_INVALID', message }))
    return { ...verdict, refusals: [...refusals, ...verdict.refusals] }
  }

  /** Returns the services of the deploys that are running. */
  #accepted(includes: (project: string) => boolean): Deployment[] {
    const { records } = this.#needs
    return records.all().flatMap(({ name }) => {
      const [latest] = records.revisions(name)
      return latest?.state === 'running' && includes(name) ? latest.deployments : []
    })
  }

  #checkProject({ project, original, deployments, removed = [] }: LimitedChange): LimitVerdict {
    const { state, store, reconciler } = this.#needs
    const owner = original ?? (project && this.ownerOf(project))
    const record = owner === undefined ? undefined : store.get(owner)
    if (owner === undefined || !record) return { refusals: [], growing: [], shrinking: [] }
    const { limits } = record
    const nodes = reconciler.planNodes()
    const before = this.claimsOf(owner, project)
    const after = new Map<string, ServiceUse>([...before].filter(([service]) => !removed.includes(service)))
    for (const next of deployments)
      after.set(next.service, claimOf([next], nodes, this.usage.get(owner)?.means.get(next.service)))
    const { refused, ...order } = judgeChange(limits, ceilingsOf(record), before, after)
    const hasPreviews = owner !== project || before.values().some((claim) => claim.project !== owner)
    const users = hasPreviews ? `${owner} and its previews use` : `${owner} uses`
    const refusal = (resource: Resource, used: number, effect: string, fix: string) => ({
      code: 'P2P_DEPLOY_REFUSED',
      message: `${limitText(owner, resource, limits[resource] ?? 0)}; ${users} ${amountText(resource, used)}, and ${effect}. ${fix}, or ${raiseAdvice(owner, resource)}`,
    })
    const refusals = refused.map(({ resource, amount, ifInterrupted }) =>
      refusal(
        resource,
        totalOf(before)[resource],
        `this change would make it ${amountText(resource, amount)}${ifInterrupted ? ' if it failed halfway' : ''}`,
        ifInterrupted ? 'Shrink or remove services first, in a separate deploy' : REDUCE[resource],
      ),
    )
    const { diskMb = 0 } = this.disks.get(owner) ?? {}
    const added = deployments.filter((next) => addsStorage(state.deployment(next.service), next, nodes))
    if (diskMb > (limits.diskMb ?? Infinity) && added.length > 0) {
      const effect = `this change would add instances or volumes to ${added.map(({ service }) => service).join(', ')}`
      refusals.push(refusal('diskMb', diskMb, effect, REDUCE.diskMb))
    }
    return { refusals, ...order }
  }

  /** Estimates whether a project would be within its limits with these services, before their bundles exist. */
  wouldFit(
    project: string,
    services: readonly (Pick<Deployment, 'service' | 'count'> & Deployment['reserve'])[],
  ): boolean {
    const owner = this.ownerOf(project)
    const { limits } = this.#needs.store.get(owner) ?? {}
    if (!limits) return true

    const nodes = this.#needs.reconciler.planNodes()
    const claims = new Map<string, ServiceUse>(this.claimsOf(owner, project))
    for (const { service, count, ...reserve } of services) {
      const version = { count, reserve, placement: { labels: {} }, isStopped: false }
      claims.set(service, claimOf([version], nodes, this.usage.get(owner)?.means.get(service)))
    }

    const total = totalOf(claims)
    const { diskMb = 0 } = this.disks.get(owner) ?? {}
    return diskMb <= (limits.diskMb ?? Infinity) && CLAIMED.every((each) => total[each] <= (limits[each] ?? Infinity))
  }

  /** Returns what no single instance of a project may exceed. */
  instanceLimitsOf(project: string | undefined): Deployment['projectLimits'] {
    const record = project === undefined ? undefined : this.#needs.store.get(this.ownerOf(project))
    const { memoryMb, cpus } = record ? ceilingsOf(record) : {}
    return memoryMb === undefined && cpus === undefined ? undefined : { memoryMb, cpus }
  }

  /** Gives new processes the current limits. Running ones keep theirs, so that a change of the limits restarts nothing. */
  withInstanceLimits({ projectLimits: _earlier, ...next }: Deployment): Deployment {
    const plan = this.#needs.state.plan(next.service)
    const same = plan?.deployments.find(({ processGeneration }) => processGeneration === next.processGeneration)
    const projectLimits = same ? same.projectLimits : this.instanceLimitsOf(next.project)
    return projectLimits ? { ...next, projectLimits } : next
  }
}

export const REDUCE: Record<Resource, string> = {
  memoryMb: 'Reserve or use less memory',
  cpus: 'Reserve or use less CPU',
  instances: 'Run fewer instances',
  diskMb: 'Delete data that is no longer needed (see p2p volumes)',
}

export function limitText(project: string, resource: Resource, limit: number): string {
  const amount = resource === 'instances' ? limit : amountText(resource, limit)
  return `the ${namesOf(resource).noun} limit of the project ${project} is ${amount}`
}

export function raiseAdvice(project: string, resource: Resource): string {
  const command = `p2p projects limit ${project}`
  return `ask an admin to raise the limit: ${command} ${namesOf(resource).flag}`
}

function namesOf(resource: Resource): (typeof RESOURCES)[number] {
  return RESOURCES.find((each) => each.resource === resource) as (typeof RESOURCES)[number]
}
