import type { PlanReport } from '../../../../src/deploy/model.ts'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { changeTo, type PlanNode, reconcile, type ServicePlan } from '../../../../src/deploy/plan/index.ts'
import { type DatabaseEvidence, isStoppedFirst } from '../../../../src/deploy/plan/free-connections.ts'
import { REPLICATION_PLANNER } from '../../../../src/databases/plan/replicated-plan.ts'

/** Creates a plain deployment. */
export function deployment(fields: Partial<Deployment> = {}): Deployment {
  const generation = fields.generation ?? 1
  return {
    service: 'shop',
    generation,
    processGeneration: generation,
    artifact: 'a'.repeat(64),
    version: `1.${generation}.0`,
    count: 1,
    placement: { labels: {} },
    update: { kind: 'rolling', batch: 1 },
    healthyMs: 5_000,
    deadlineMs: 30_000,
    config: {},
    secrets: {},
    granted: { net: false, childProcess: false, read: [], write: [] },
    dependsOn: [],
    reserve: { memoryMb: 0, cpus: 0 },
    isStopped: false,
    by: 'person:ada',
    atMs: 0,
    reason: 'test',
    ...fields,
  }
}

export const GIB = 1_073_741_824

export function node(nodeId: string, fields: Partial<PlanNode> = {}): PlanNode {
  return {
    nodeId,
    role: 'worker',
    labels: {},
    capacity: { cpus: 4, memoryBytes: 8 * GIB },
    status: 'alive',
    awayForMs: 0,
    isDraining: false,
    ...fields,
  }
}

export function nodes(count: number, fields: Partial<PlanNode> = {}): PlanNode[] {
  return Array.from({ length: count }, (_, i) => node(`n${i + 1}`, fields))
}

/** How a service behaves on a model node. */
export type Behaviour =
  'healthy' | 'crash' | 'failing' | 'slow' | 'no-artifact' | 'refused' | 'stopped-here' | 'old-stopping'

/** Model nodes that apply their plans instantly, and a minimal coordinator around the planner. The test controls time. */
export class Cluster {
  readonly nodes: Map<string, PlanNode>
  /** Keyed by `node/processGeneration`, with `*` for every node. The default is healthy. */
  readonly behaviour = new Map<string, Behaviour>()
  /** Nodes that hold the service's data. */
  readonly data = new Set<string>()
  /** Overrides fields in the report of every instance. */
  instance: Partial<PlanReport['assignments'][number]['instances'][number]> = {}
  plan: ServicePlan
  wallMs = 1_700_000_000_000
  slowdown = 1
  databases: DatabaseEvidence | undefined
  changed = 0
  problems: string[] = []
  nextMs: number | undefined
  readonly services = new Map<string, { running: number; healthy: number }>()

  constructor(list: readonly PlanNode[], first: Deployment) {
    this.nodes = new Map(list.map((each) => [each.nodeId, each]))
    this.plan = changeTo(undefined, first, this.wallMs)
    this.pass(0)
  }

  change(next: Deployment): void {
    this.plan = changeTo(this.plan, next, this.wallMs)
    this.pass(0)
  }

  set(nodeId: string, fields: Partial<PlanNode>): void {
    this.nodes.set(nodeId, { ...(this.nodes.get(nodeId) as PlanNode), ...fields })
  }

  /** Runs one pass. The result is round-tripped through JSON, as it would be when stored. */
  pass(elapsedMs: number): void {
    this.wallMs += elapsedMs
    for (const each of this.nodes.values()) {
      const engineOutage = each.engineOutage && { ...each.engineOutage, forMs: each.engineOutage.forMs + elapsedMs }
      this.nodes.set(each.nodeId, { ...each, awayForMs: each.awayForMs + elapsedMs, engineOutage })
    }
    const { plans, changed, placements, nextMs } = reconcile({
      elapsedMs,
      wallMs: this.wallMs,
      slowdown: this.slowdown,
      plans: [this.plan],
      nodes: [...this.nodes.values()],
      reports: this.reports(),
      services: this.services,
      databaseEvidence: () => this.databases,
      replication: REPLICATION_PLANNER,
    })
    this.plan = JSON.parse(JSON.stringify(plans[0])) as ServicePlan
    this.changed += changed.size
    this.problems = placements.get(this.plan.service)?.problems ?? []
    this.nextMs = nextMs
  }

  /** Advances time, running one pass per second. */
  run(seconds: number): this {
    for (let i = 0; i < seconds; i++) this.pass(1_000)
    return this
  }

  /** `n1:2 n3:1`: generations in the nodes' plans. */
  get generations(): string {
    return this.plan.nodes.map(({ nodeId, generation }) => `${nodeId}:${generation}`).join(' ')
  }

  /** `n1 n2`: the instance count on each node. */
  get counts(): string {
    return this.plan.nodes.map(({ nodeId, instances }) => `${nodeId}:${instances}`).join(' ')
  }

  get states(): string {
    return this.plan.rollout.nodes.map(({ nodeId, state }) => `${nodeId}:${state}`).join(' ')
  }

  reports(): Map<string, PlanReport> {
    return new Map(
      [...this.nodes.values()]
        .filter(({ status }) => status === 'alive' || status === 'suspect')
        .map(({ nodeId }) => [nodeId, this.#report(nodeId)]),
    )
  }

  #report(nodeId: string): PlanReport {
    const planned = this.plan.nodes.find((each) => each.nodeId === nodeId)
    const { service, deployments } = this.plan
    const of = deployments.find(({ generation }) => generation === planned?.generation)
    if (!planned || !of) return { nodeId, revision: 1, assignments: [] }
    const process = of.processGeneration
    const how = this.behaviour.get(`${nodeId}/${process}`) ?? this.behaviour.get(`*/${process}`) ?? 'healthy'
    const isPaused = isStoppedFirst(this.plan.rollout, of.generation) && how !== 'old-stopping'
    const isStarted = !isPaused && how !== 'no-artifact' && how !== 'refused' && how !== 'stopped-here'
    return {
      nodeId,
      revision: 1,
      assignments: [
        {
          service,
          generation: of.generation,
          hasArtifact: how !== 'no-artifact',
          instances: Array.from({ length: isStarted ? planned.instances : 0 }, (_, i) => ({
            id: `${service}#${i}`,
            generation: process,
            state: how === 'slow' ? 'starting' : how === 'crash' ? 'backoff' : 'running',
            health: how === 'failing' ? 'failing' : 'healthy',
            restarts: how === 'crash' ? 1 : 0,
            ...(how === 'old-stopping' && { generation: process - 1, state: 'stopping' as const }),
            ...(how === 'crash' && { reason: 'exit code 1 (main.ts:3)' }),
            ...(how === 'failing' && { reason: 'the disk is full' }),
            ...this.instance,
          })),
          ...(this.data.has(nodeId) && { hasData: true }),
          ...(how === 'refused' && { failure: 'it asks for the network, which was not granted' }),
          ...(how === 'stopped-here' && { isStoppedHere: true }),
        },
      ],
    }
  }
}
