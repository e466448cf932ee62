import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { type DeploymentStatus, type HistoryEntry, type RolloutStatus, secretNamesOf } from '../contract/deployment.ts'
import type { DrainState } from '../contract/orchestrator.ts'
import { deploymentOf, type ServicePlan } from '../plan/index.ts'
import { withBestRemedy } from '../plan/data-problem.ts'
import type { DeploymentPreviewNeeds } from './deployment-preview.ts'
import { rolloutStatus, serviceStatus, stillWanted } from './service-status.ts'
import type { DesiredState } from './desired-state.ts'
import { withoutSecretValues } from '../plan/secret-variables.ts'
import { waitAtMost } from '../../base/time.ts'

type DeployedServicesNeeds = Pick<
  DeploymentPreviewNeeds,
  'state' | 'reconciler' | 'membership' | 'artifacts' | 'secrets' | 'features'
>

/** Maximum time to wait for nodes to apply a plan. On removal, a service gets 5 s to finish its calls and 5 s to clean up. */
const APPLY_WAIT_MS_MAX = 15_000
/** An error lists the deployed services only up to this number. */
const NAMED_MAX = 50

/** Reports the deployed services. Changes nothing. */
export class DeployedServices {
  readonly #needs: DeployedServicesNeeds

  constructor(needs: DeployedServicesNeeds) {
    this.#needs = needs
  }

  list(services?: readonly string[]): DeploymentStatus[] {
    const { state, reconciler } = this.#needs
    const plans = services?.flatMap((service) => state.plan(service) ?? []) ?? state.plans()
    const reports = reconciler.reports()
    return plans.map((plan) => this.#statusOf(withoutReleaseCommandOutput(plan), reports))
  }

  wanted(): ReadonlyMap<string, number> {
    const { state, reconciler } = this.#needs
    const reports = reconciler.reports()
    const countOf = (service: string): number => stillWanted(service, reconciler.placement(service).wanted, reports)
    return new Map(state.plans().map((plan) => [plan.service, deploymentOf(plan).job ? 0 : countOf(plan.service)]))
  }

  get(service: string): DeploymentStatus {
    return this.#statusOf(knownPlan(this.#needs.state, service))
  }

  variables(service: string): Readonly<Record<string, string>> {
    return deploymentOf(knownPlan(this.#needs.state, service)).env ?? {}
  }

  drains(): ReadonlyMap<NodeId, DrainState> {
    const { state, reconciler } = this.#needs
    return new Map([...state.drained()].map((nodeId) => [nodeId, reconciler.mayRun(nodeId) ? 'draining' : 'drained']))
  }

  async history(service: string): Promise<HistoryEntry[]> {
    knownPlan(this.#needs.state, service)
    return this.#needs.state.history(service)
  }

  /** Returns the history as users may see it. */
  async shownHistory(service: string): Promise<HistoryEntry[]> {
    const history = await this.history(service)
    return withoutSecretValues(history, ({ artifact }) => this.#needs.artifacts.get(artifact)?.manifest)
  }

  async *follow(service: string, signal: AbortSignal): AsyncGenerator<RolloutStatus, void, undefined> {
    knownPlan(this.#needs.state, service)
    let wake = Promise.withResolvers<void>()
    const unsubscribe = this.onChange(() => wake.resolve())
    const onAbort = (): void => wake.resolve()
    signal.addEventListener('abort', onAbort, { once: true })
    try {
      let shown = ''
      while (!signal.aborted) {
        wake = Promise.withResolvers<void>()
        const plan = this.#needs.state.plan(service)
        if (!plan) return
        const status = rolloutStatus(plan, this.#needs.reconciler.reports())
        const text = JSON.stringify(status)
        if (text !== shown) yield status
        shown = text
        if (status.state !== 'running') return
        await wake.promise
      }
    } finally {
      unsubscribe()
      signal.removeEventListener('abort', onAbort)
    }
  }

  onChange(listener: (changed: readonly string[]) => void): () => void {
    return this.#needs.reconciler.onChange(listener)
  }

  /** Lists the services whose deployments reference the secret. */
  usersOf(secret: string): string[] {
    return this.#needs.state.usersOf(secret)
  }

  /** Returns those of the secrets of which a service uses an earlier value. A one-off job has none, because it would run again. */
  outdatedSecrets(service: string, names: readonly string[]): string[] {
    const plan = this.#needs.state.plan(service)
    if (!plan || deploymentOf(plan).job?.kind === 'once') return []
    const { secretVersions, ...used } = deploymentOf(plan)
    return [...new Set(names)].filter(
      (name) => secretNamesOf(used).includes(name) && secretVersions?.[name] !== this.#needs.secrets.version(name),
    )
  }

  #statusOf(plan: ServicePlan, reports = this.#needs.reconciler.reports()): DeploymentStatus {
    const { reconciler, state } = this.#needs
    const { advice } = reconciler
    const placement = withBestRemedy(plan.service, reconciler.placement(plan.service), advice)
    const artifact = this.#needs.artifacts.get(deploymentOf(plan).artifact)
    return serviceStatus({
      plan,
      reports,
      features: this.#needs.features,
      drained: state.drained(),
      placement,
      advice,
      group: state.index().groups.get(plan.service),
      artifact,
      manifest: artifact?.manifest,
      leases: this.#needs.state.leases().leases,
      isExpected: (nodeId) => isOnline(this.#needs.membership.get(nodeId)),
      leaseObstacle: (nodeId) => reconciler.leaseObstacle(plan.service, nodeId),
    })
  }
}

/** Keeps the list of deployments small, because dashboards receive it after every change. */
function withoutReleaseCommandOutput(plan: ServicePlan): ServicePlan {
  if (!plan.rollout.release?.output) return plan
  const { output: _output, ...release } = plan.rollout.release
  return { ...plan, rollout: { ...plan.rollout, release } }
}

/** @throws {DeployError} P2P_DEPLOY_UNKNOWN_SERVICE */
export function knownPlan(state: DesiredState, service: string): ServicePlan {
  const plan = state.plan(service)
  if (plan) return plan
  const known = state.plans().map((other) => other.service)
  const hint =
    known.length > NAMED_MAX ? 'To list the services: p2p services' : `Deployed services: ${known.join(', ') || 'none'}`
  const message = `Service ${service} is not deployed. ${hint}`
  throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { service })
}

/** Waits, with a timeout, until the nodes' reports meet a condition. @returns whether the condition was met */
export async function untilReported(
  { clock, reconciler }: Pick<DeploymentPreviewNeeds, 'clock' | 'reconciler'>,
  isMet: () => boolean,
): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const check = (): void => {
    if (isMet()) resolve(true)
  }
  const unsubscribe = reconciler.onChange(check)
  check()
  return (await waitAtMost(clock, APPLY_WAIT_MS_MAX, promise).finally(unsubscribe)) ?? false
}
