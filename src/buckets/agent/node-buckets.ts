import type { NodeId } from '../../base/cluster/identity.ts'
import { DeployError } from '../../base/errors.ts'
import type { AgentBuckets } from '../../deploy/agent/agent-features.ts'
import type { Assignment } from '../../deploy/model.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import { type BucketReport, dutyOf } from '../contract/layout.ts'
import { BucketRunner, type BucketRunnerNeeds } from './bucket-runner.ts'

/** Runs this node's copies of buckets. */
export class NodeBuckets implements AgentBuckets {
  readonly #needs: BucketRunnerNeeds
  readonly #runners = new Map<string, BucketRunner>()

  constructor(needs: BucketRunnerNeeds) {
    this.#needs = needs
  }

  applyPlan(): void {
    for (const { service, deployment } of this.#needs.plan.value?.assignments ?? [])
      if (deployment.bucket) this.#runnerOf(service)
    this.refresh()
    this.peersChanged()
  }

  refresh(): void {
    for (const [service, runner] of this.#runners) {
      if (this.#isBucket(service)) {
        runner.refresh()
        continue
      }
      runner.close()
      this.#runners.delete(service)
      this.#needs.host.setHidden(service, false)
    }
  }

  peersChanged(): void {
    for (const runner of this.#runners.values()) runner.peersChanged()
  }

  prepare(spec: ServiceSpec, signal: AbortSignal): Promise<ServiceSpec> {
    return this.#runnerOf(spec.name).prepare(spec, signal)
  }

  report(service: string): BucketReport | undefined {
    return this.#runners.get(service)?.report()
  }

  routesOf(service: string): BucketRunner | undefined {
    return this.#needs.plan.assignment(service)?.deployment.bucket
      ? this.#runnerOf(service)
      : this.#runners.get(service)
  }

  stop(): void {
    for (const runner of this.#runners.values()) runner.stop()
  }

  /** Returns when the latest multipart upload of an object was completed, if this node knows. */
  completedMsOf(service: string, key: string): number | undefined {
    return this.#runners.get(service)?.uploadTimes.completedMsOf(key)
  }

  /** @throws {DeployError} P2P_DEPLOY_REFUSED */
  requireRunner(service: string): BucketRunner {
    const runner = this.#runners.get(service)
    if (runner) return runner
    throw new DeployError('P2P_DEPLOY_REFUSED', `${this.#needs.nodeId} has no copy of ${service}`)
  }

  /** A copy that has left the plan counts until it has stopped, so that an incomplete one stays hidden. */
  #isBucket(service: string): boolean {
    const assignment = this.#needs.plan.assignment(service)
    if (assignment) return assignment.deployment.bucket !== undefined
    return this.#needs.host.stateOf(service) !== undefined
  }

  #runnerOf(service: string): BucketRunner {
    const runner = this.#runners.get(service) ?? new BucketRunner(service, this.#needs)
    this.#runners.set(service, runner)
    return runner
  }
}

/** See `AgentFeatures.replicaDuty`. */
export function bucketDuty({ deployment, bucketLayout }: Assignment, nodeId: NodeId): string | undefined {
  return deployment.bucket && dutyOf(bucketLayout, nodeId)
}
