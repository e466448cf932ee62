import type { NodeId } from '../../../base/cluster/identity.ts'
import { MINUTE_MS } from '../../../base/time.ts'
import { INSTANCE_USAGE } from '../../contract/limit-schemas.ts'
import { deploymentOf, type ServicePlan } from '../../plan/index.ts'
import { instancesOf, type MeanUse, type MeasuredInstance, memoryOf } from '../../plan/project-use.ts'
import { runningStandbys } from '../../plan/service-plan.ts'
import type { ClusterUnusedData } from '../cluster-unused-data.ts'
import type { DesiredState } from '../desired-state.ts'
import type { Reconciler } from '../reconciler.ts'
import { type AgentCallNeeds, callAgent } from '../call-agent.ts'

const MB = 1_048_576
const CALL_TIMEOUT_MS = 4_000
/** CPU use is averaged over about this long, because every start is a spike. */
const CPU_WINDOW_MS = MINUTE_MS

export interface UsageMeterNeeds extends AgentCallNeeds {
  state: DesiredState
  reconciler: Pick<Reconciler, 'planNodes'>
  unusedData: Pick<ClusterUnusedData, 'listAll'>
}

export interface ProjectUsage {
  atMs: number
  instances: readonly MeasuredInstance[]
  means: ReadonlyMap<string, MeanUse>
  /** Whether every node has responded. */
  isComplete: boolean
  notes: readonly string[]
}

export interface DiskUsage {
  diskMb: number
  notes: readonly string[]
}

/** Asks the nodes what a project's instances and data use. The metrics would not do: they are sums, and up to 10 s old. */
export class UsageMeter {
  readonly #needs: UsageMeterNeeds
  readonly #stopped = new AbortController()

  constructor(needs: UsageMeterNeeds) {
    this.#needs = needs
  }

  stop(): void {
    this.#stopped.abort(new Error('The coordinator stopped leading'))
  }

  /** Never rejects. */
  async measure(plans: readonly ServicePlan[], last: ProjectUsage | undefined): Promise<ProjectUsage> {
    const { clock, reconciler } = this.#needs
    const placed = plans.flatMap((plan) =>
      [...plan.nodes, ...runningStandbys(plan)].map(({ nodeId }) => ({ nodeId, plan })),
    )
    const found: MeasuredInstance[] = []
    const notes = new Set<string>()
    let isComplete = true
    const asking = [...Map.groupBy(placed, ({ nodeId }) => nodeId)].map(async ([nodeId, here]) => {
      try {
        const services = here.map(({ plan }) => plan.service)
        const { instances } = INSTANCE_USAGE.parse(await this.#call(nodeId, 'measure_instances', { services }))
        for (const { service, id, memory_bytes: bytes, cpu_percent: percent = 0 } of instances) {
          if (bytes === undefined) notes.add(`${nodeId} cannot measure ${service}, which counts what it reserves`)
          else found.push({ service, nodeId, id, memoryMb: bytes / MB, cpus: percent / 100 })
        }
      } catch {
        isComplete = false
        notes.add(`${nodeId} does not respond, so the instances there are not measured`)
      }
    })
    await Promise.all(asking)
    const atMs = clock.nowMs()
    const nodes = reconciler.planNodes()
    const weight = Math.min(1, (atMs - (last?.atMs ?? -Infinity)) / CPU_WINDOW_MS)
    const instances: MeasuredInstance[] = []
    const means = new Map<string, MeanUse>()
    for (const plan of plans) {
      // During a rollout, an old instance does not count in addition to its replacement.
      const own = found
        .filter(({ service }) => service === plan.service)
        .sort((a, b) => b.memoryMb - a.memoryMb)
        .slice(0, instancesOf(deploymentOf(plan), nodes))
      if (own.length === 0) continue
      instances.push(...own)
      const cpus = own.reduce((sum, each) => sum + each.cpus, 0) / own.length
      const earlier = last?.means.get(plan.service)?.cpus ?? 0
      means.set(plan.service, { memoryMb: memoryOf(own) / own.length, cpus: earlier + weight * (cpus - earlier) })
    }
    return { atMs, instances, means, isComplete, notes: [...notes].sort() }
  }

  /**
   * Measures data directories, including unused ones.
   * @param limitedAs returns the project whose disk limit covers a project, if any
   */
  async measureDisks(limitedAs: (project: string) => string | undefined): Promise<Map<string, DiskUsage>> {
    const { state, unusedData } = this.#needs
    const ownerOf = ({ project, directory }: { project?: string | undefined; directory: string }) => {
      const own = project ?? (state.plan(directory) ? undefined : state.formerProjectOf(directory))
      return own === undefined ? undefined : limitedAs(own)
    }
    const { directories } = await unusedData.listAll((row) => ownerOf(row) !== undefined)
    const sizes = new Map<string, DiskUsage>()
    for (const [project, rows] of Map.groupBy(directories, ownerOf)) {
      if (project === undefined) continue
      let bytes = 0
      const notes: string[] = []
      for (const { directory, node_id: nodeId, state: kind, size_bytes: sizeBytes } of rows) {
        const standbys = kind === 'in-use' ? (state.plan(directory)?.replication?.standbys.length ?? 0) : 0
        bytes += (sizeBytes ?? 0) * (1 + standbys)
        if (sizeBytes === null && kind !== 'lost')
          notes.push(`The data of ${directory} on ${nodeId} could not be measured`)
      }
      sizes.set(project, { diskMb: Math.ceil(bytes / MB), notes })
    }
    return sizes
  }

  async restart({ nodeId, id }: MeasuredInstance, reason: string): Promise<void> {
    await this.#call(nodeId, 'reclaim_memory', { id, reason })
  }

  #call(nodeId: NodeId, method: string, params: object): Promise<unknown> {
    return callAgent(this.#needs, nodeId, method, params, CALL_TIMEOUT_MS, this.#stopped.signal)
  }
}
