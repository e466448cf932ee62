import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment, HistoryEntry } from '../contract/deployment.ts'
import { deploymentOf, type ServicePlan } from '../plan/index.ts'
import type { DesiredState } from './desired-state.ts'
import { isSameApartFromSecretValues } from './next-deployment.ts'

/** The bundles that the coordinator retains for one service. */
interface RetainedVersions {
  /** Bundles that are running, are part of a rollout, or may be needed for a rollback. They are never removed. */
  needed: ArtifactDigest[]
  /** The newest versions plus the needed bundles. */
  kept: ArtifactDigest[]
}

/** Finds the bundles to retain. Reading a history takes a request to the store, so each is read again only after its service has changed. */
export class RetainedBundles {
  readonly #state: Pick<DesiredState, 'plans' | 'history'>
  readonly #versionsMax: number
  readonly #ofProjects: () => RetainedVersions
  /** A history changes only together with the plan's rollout. */
  readonly #known = new WeakMap<ServicePlan['rollout'], RetainedVersions & Pick<ServicePlan, 'deployments'>>()

  /**
   * @param versionsMax number of versions of each service to retain, including the current version
   * @param ofProjects returns the bundles of revisions, and those whose deploy has been accepted but has not started
   */
  constructor(state: Pick<DesiredState, 'plans' | 'history'>, versionsMax: number, ofProjects: () => RetainedVersions) {
    this.#ofProjects = ofProjects
    this.#state = state
    this.#versionsMax = versionsMax
  }

  /** Returns the bundles of all services. */
  async all(): Promise<Record<keyof RetainedVersions, ReadonlySet<ArtifactDigest>>> {
    const ofProjects = this.#ofProjects()
    const deployed = await Promise.all(this.#state.plans().map((plan) => this.#of(plan)))
    const services = [...deployed, ofProjects]
    return {
      needed: new Set(services.flatMap(({ needed }) => needed)),
      kept: new Set(services.flatMap(({ kept }) => kept)),
    }
  }

  async #of(plan: ServicePlan): Promise<RetainedVersions> {
    const { service, rollout, deployments } = plan
    const known = this.#known.get(rollout)
    if (known?.deployments === deployments) return known
    const versions = retainedVersions(plan, await this.#state.history(service), this.#versionsMax)
    this.#known.set(rollout, { ...versions, deployments })
    return versions
  }
}

/**
 * Returns the bundles to retain for a service.
 * @param history the service's history, newest first
 * @param versionsMax number of versions to retain, including the current version
 */
function retainedVersions(plan: ServicePlan, history: readonly HistoryEntry[], versionsMax: number): RetainedVersions {
  const earlier = lastOtherVersion(deploymentOf(plan), history)
  const needed = [...plan.deployments, ...(earlier ? [earlier] : [])].map(({ artifact }) => artifact)
  const versions = [...new Set(history.map(({ deployment }) => deployment.artifact))]
  return { needed, kept: [...needed, ...versions.slice(0, versionsMax)] }
}

/**
 * Returns the last successful deployment that differs from the current one. A restart is no difference. A secret's new value counts only if
 * nothing else has ever changed, so that rotating a key after a bad deploy does not hide the version before it.
 */
export function lastOtherVersion(current: Deployment, history: readonly HistoryEntry[]): Deployment | undefined {
  const earlier = history
    .filter(({ deployment, state }) => state === 'succeeded' && deployment.generation < current.generation)
    .map(({ deployment }) => deployment)
  return (
    earlier.find((deployment) => !isSameApartFromSecretValues(deployment, current)) ??
    earlier.find((deployment) =>
      Object.values(current.secrets).some(
        (name) => deployment.secretVersions?.[name] !== current.secretVersions?.[name],
      ),
    )
  )
}
