import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment, HistoryEntry } from '../contract/deployment.ts'
import { deploymentOf, type ServicePlan } from '../plan/index.ts'
import type { DesiredState } from './desired-state.ts'
import { isSameApartFromSecretValues } from './next-deployment.ts'
import { goodVersions, type Revision } from './projects/project-store.ts'
import { bundlesOf } from './projects/revisions.ts'
import { Semaphore } from '../../base/async/semaphore.ts'

/** The revision that runs, and the one before it. */
const REVISIONS_NEEDED = 2

/** The bundles that the coordinator retains for one service or project. */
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
  readonly #ofProjects: () => RetainedVersions[]
  /** A history changes only together with the plan's rollout. */
  readonly #known = new WeakMap<ServicePlan['rollout'], RetainedVersions & Pick<ServicePlan, 'deployments'>>()
  /** A new leader reads every history, and its writes must not queue behind those requests. */
  readonly #reads = new Semaphore(8)
  readonly #ofRevisions = new WeakMap<readonly Revision[], RetainedVersions>()

  /**
   * @param versionsMax number of versions of each service to retain, including the current version
   * @param ofProjects returns the bundles of revisions, and those whose deploy has been accepted but has not started
   */
  constructor(
    state: Pick<DesiredState, 'plans' | 'history'>,
    versionsMax: number,
    ofProjects: () => RetainedVersions[],
  ) {
    this.#ofProjects = ofProjects
    this.#state = state
    this.#versionsMax = versionsMax
  }

  /** Returns the bundles of all services. */
  async all(): Promise<Record<keyof RetainedVersions, ReadonlySet<ArtifactDigest>>> {
    const parts = this.#ofProjects()
    const unread: ServicePlan[] = []
    for (const plan of this.#state.plans()) {
      const known = this.#known.get(plan.rollout)
      if (known?.deployments === plan.deployments) parts.push(known)
      else unread.push(plan)
    }
    parts.push(...(await Promise.all(unread.map((plan) => this.#reads.run(() => this.#read(plan))))))

    const all = { needed: new Set<ArtifactDigest>(), kept: new Set<ArtifactDigest>() }
    for (const { needed, kept } of parts) {
      for (const digest of needed) all.needed.add(digest)
      for (const digest of kept) all.kept.add(digest)
    }
    return all
  }

  /** Returns the bundles of a project's revisions, newest first. */
  ofRevisions(revisions: readonly Revision[]): RetainedVersions {
    const known = this.#ofRevisions.get(revisions)
    if (known) return known

    const needed = bundlesOf(revisions, REVISIONS_NEEDED)
    // The next upload is sent as a patch of the last source, and a change of variables may build the running one again.
    const sources = revisions
      .flatMap(({ builds = [] }, age) => builds.filter(({ artifact = '' }) => age === 0 || needed.includes(artifact)))
      .map(({ source }) => source)
    const rehearsed = goodVersions(revisions)
      .slice(0, REVISIONS_NEEDED)
      .flatMap((each) => each.rehearsed?.bundles ?? [])
    const versions = { needed, kept: [...needed, ...sources, ...rehearsed, ...bundlesOf(revisions, this.#versionsMax)] }
    this.#ofRevisions.set(revisions, versions)
    return versions
  }

  async #read(plan: ServicePlan): Promise<RetainedVersions> {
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
