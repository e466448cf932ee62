import { Buffer } from 'node:buffer'
import type { NodeId } from '../../base/cluster/identity.ts'
import { type Holding, limitRefusal, type LimitUse } from '../../base/cluster/limit-use.ts'
import { type Limit, NODE_LIMITS } from '../../base/cluster/limits.ts'
import { type ProjectMembers, withoutPreview } from '../../base/services/project-index.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { PlanNode } from './plan-node.ts'

/** The usual size of a deployment's short fields, such as its bundle, author and source. */
const FIXED_BYTES = 600
/** What a plan needs besides a service's settings: the assignment, the hosts of a site, and a permit for each use. */
const EXTRA_BYTES = { job: 512, service: 1_024, use: 256 }
/** The size of a service in a gossip record: without its name and version, and the most that counts as one service. */
const RECORD_BYTES = { fixed: 74, typical: 110 }

interface Measure {
  limit: Limit
  used: number
  sizeOf: (deployment: Deployment) => number
}

/**
 * Tracks how much of a node's plan and gossip record its services take. A service that is already there always fits,
 * so nothing is stopped for exceeding a limit.
 */
export class PlanRoom {
  readonly #nodeId: NodeId
  readonly #services = new Map<string, Deployment>()
  readonly #measures: readonly Measure[]

  constructor({ nodeId }: PlanNode) {
    this.#nodeId = nodeId
    this.#measures = [
      { limit: NODE_LIMITS.running, used: 0, sizeOf: recordShareOf },
      { limit: NODE_LIMITS.plan, used: 0, sizeOf: planBytesOf },
    ]
  }

  /** Nothing is ever taken out, because a service stays in the plan until it has been handed over. */
  add(deployment: Deployment): void {
    if (this.#services.has(deployment.service)) return

    this.#services.set(deployment.service, deployment)
    for (const measure of this.#measures) measure.used += measure.sizeOf(deployment)
  }

  /** Returns the limit that these services would exceed together, if any. */
  exceededBy(deployments: readonly Deployment[]): Limit | undefined {
    const added = deployments.filter(({ service }) => !this.#services.has(service))
    if (added.length === 0) return undefined

    return this.#measures.find(({ limit, used, sizeOf }) => {
      const growth = added.reduce((sum, deployment) => sum + sizeOf(deployment), 0)
      return growth > 0 && used + growth > limit.max
    })?.limit
  }

  /** Explains why a user may not add or replace a service here. Unlike a failover, that must respect the shares. */
  refusalOf(next: Deployment, members: ProjectMembers | undefined): string | undefined {
    const current = this.#services.get(next.service)
    const refusals = this.#measures.map((measure) => {
      const growth = measure.sizeOf(next) - (current ? measure.sizeOf(current) : 0)
      return limitRefusal(this.#useOf(measure), [[shareHolderOf(next), growth]], members)
    })
    return refusals.find((refusal) => refusal !== undefined)
  }

  limitUses(): LimitUse[] {
    return this.#measures.map((measure) => this.#useOf(measure))
  }

  #useOf({ limit, used, sizeOf }: Measure): LimitUse {
    const holdings = (): Holding[] => [...this.#services.values()].map((each) => [shareHolderOf(each), sizeOf(each)])
    return { limit, used, holdings, nodeId: this.#nodeId }
  }
}

/** Returns the project whose share of a limit a service uses. */
export function shareHolderOf({ project }: Deployment): string | undefined {
  return project && withoutPreview(project)
}

/** Deployments are immutable, and every placement needs the sizes of all of them. */
const knownBytes = new WeakMap<Deployment, number>()

/** Leaves out what changes with every restart or new version, so that those are possible at a limit. */
export function settingsBytesOf(deployment: Deployment): number {
  const known = knownBytes.get(deployment)
  if (known !== undefined) return known

  const { config, env, inherited, secrets, uses, volumes, granted, placement, dependsOn, release, check } = deployment
  // The names of secrets occur again with their versions.
  const settings = [
    config,
    env,
    inherited,
    secrets,
    secrets,
    uses,
    volumes,
    granted,
    placement,
    dependsOn,
    release,
    check,
  ]
  const bytes = FIXED_BYTES + Buffer.byteLength(JSON.stringify([settings, deployment.callsOnly, deployment.keep]))
  knownBytes.set(deployment, bytes)
  return bytes
}

function planBytesOf(deployment: Deployment): number {
  const { job, uses } = deployment
  const permitBytes = uses ? Object.keys(uses).length * EXTRA_BYTES.use : 0
  return settingsBytesOf(deployment) + (job ? EXTRA_BYTES.job : EXTRA_BYTES.service) + permitBytes
}

export function recordShareOf({ job, service, version }: Deployment): number {
  return job ? 0 : Math.max(1, (RECORD_BYTES.fixed + service.length + version.length) / RECORD_BYTES.typical)
}
