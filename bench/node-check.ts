/*
 * Measures `p2p nodes check` on simulated nodes: its duration, and how long it blocks the event loop. The baseline is one run of the planner.
 *
 *   node --conditions=source bench/node-check.ts [--nodes 200] [--projects 64] [--rounds 7]
 */
import { parseArgs } from 'node:util'
import type { ArtifactFacts } from '../src/bundles/index.ts'
import type { Deployment } from '../src/deploy/contract/deployment.ts'
import { ClusterCheck } from '../src/machines/coordinator/cluster-check.ts'
import { storesData } from '../src/deploy/plan/data-affinity.ts'
import { changeTo, NO_LEASES, place, type PlanNode, type ServicePlan } from '../src/deploy/plan/index.ts'
import { placedInstances } from '../src/deploy/plan/service-plan.ts'
import { systemClock as clock } from '../src/platform/index.ts'
import { deployment, medianOf, node } from './planner.ts'

const TARGET_MS = 2_000

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

/** Every service reserves memory and every tenth project is a preview, which is placed again for each node. */
function project(index: number, webCount: number): Deployment[] {
  const name = `p${index}`
  const common = { project: name, ...(index % 10 === 9 && { callsOnly: [] }) }
  const uses = { db: `${name}-db:sql` }
  const volumes = { uploads: { name: 'uploads', directory: `${name}_volumes`, folder: 'uploads' } }
  return [
    { ...deployment(`${name}-db`, 1), ...common, usesDataDirectory: true },
    { ...deployment(`${name}-files`, 1), ...common, volumes },
    { ...deployment(`${name}-web`, webCount), ...common, uses },
    { ...deployment(`${name}-worker`, 1), ...common, uses },
  ]
}

export async function benchNodeCheck(options: { nodes: number; projects: number; rounds: number }, webCount: number) {
  const nodes = Array.from(
    { length: options.nodes },
    (_, i): PlanNode => ({ ...node(`n${i}`), role: i < 3 ? 'coordinator' : 'worker' }),
  )
  const deployments = Array.from({ length: options.projects }, (_, i) => project(i, webCount)).flat()
  const { services } = place({ deployments, nodes, placed: [] })
  const plans = deployments.map((each, i): ServicePlan => {
    const at = [...(services[i]?.nodes ?? [])].map(([nodeId, instances]) => ({ nodeId, instances, generation: 1 }))
    return { ...changeTo(undefined, each, 0), nodes: at, ...(storesData(each) && { data: at }) }
  })
  const stores = [{ to: 'node:n0', latest: new Date(0).toISOString() }]
  const data = plans.flatMap(({ service: name, data: places }) =>
    places
      ? {
          name,
          kind: 'volume' as const,
          stores,
          services: [name],
          nodes: places.map(({ nodeId }) => nodeId),
          hasData: true,
        }
      : [],
  )
  const byService = new Map(plans.map((plan) => [plan.service, plan]))
  const check = new ClusterCheck({
    clock,
    state: { plans: () => plans, plan: (service) => byService.get(service), leases: () => NO_LEASES },
    reconciler: {
      planNodes: () => nodes,
      holdersOf: () => [],
      spares: () => new Map(),
      hasHeardFromNodes: () => true,
      reports: () => new Map(),
    },
    artifacts: { get: () => ({}) as ArtifactFacts },
    backups: () => ({ backedUpData: () => data, defaults: { settings: undefined, isPossible: false } }),
    router: () => ({ list: () => [], gateways: () => ['n0', 'n1'] }),
    neededForControl: () => [],
    bucketStatusOf: () => ({ copies: [] }),
    scopes: { places: { databaseOf: () => undefined, holdsTasks: () => false }, canQueueTasks: () => false },
    sharedDatabase: { obstacle: () => undefined },
    settings: { growthOf: () => undefined, declinesBackups: () => false },
  })
  const checkMs: number[] = []
  const plannerMs: number[] = []
  const turnsMs: number[] = []
  let down = 0
  for (let round = 0; round < options.rounds; round++) {
    const startedMs = clock.nowMs()
    const watch = (sinceMs: number): NodeJS.Immediate =>
      setImmediate(() => {
        turnsMs.push(cpuMs() - sinceMs)
        turn = watch(cpuMs())
      })
    let turn = watch(cpuMs())
    down = (await check.run()).flatMap((row) => row.stays_down).length
    clearImmediate(turn)
    const checkedMs = clock.nowMs()
    place({ deployments, nodes, placed: placedInstances(plans) })
    checkMs.push(checkedMs - startedMs)
    plannerMs.push(clock.nowMs() - checkedMs)
  }
  return { down, checkMs, plannerMs, turnsMs }
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: {
      nodes: { type: 'string', default: '200' },
      projects: { type: 'string', default: '64' },
      rounds: { type: 'string', default: '7' },
    },
  })
  const options = { nodes: Number(values.nodes), projects: Number(values.projects), rounds: Number(values.rounds) }
  for (const webCount of [3, 30]) {
    const { checkMs, plannerMs, turnsMs } = await benchNodeCheck(options, webCount)
    const p99 = turnsMs.toSorted((a, b) => a - b)[Math.floor(turnsMs.length * 0.99)] ?? 0
    console.log(
      `${options.nodes} nodes, ${options.projects * (webCount + 3)} instances: check ${medianOf(checkMs)} ms (target ${TARGET_MS}), one placement ${medianOf(plannerMs)} ms, CPU time per turn of the event loop p99 ${p99.toFixed(1)} ms, n=${checkMs.length}`,
    )
  }
}
