import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NODE_LIMITS } from '../../../../src/base/cluster/limits.ts'
import { REPLICATION_PLANNER } from '../../../../src/databases/plan/replicated-plan.ts'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { changeTo, place, type PlanNode, reconcile, type ServicePlan } from '../../../../src/deploy/plan/index.ts'
import { indexPlans } from '../../../../src/deploy/plan/plan-index.ts'
import { AWAY_GRACE_MS, REPLACE_AFTER_MS } from '../../../../src/deploy/plan/plan-node.ts'
import { PLAN_BYTES_MAX } from '../../../../src/deploy/signed-plan.ts'
import { fc } from '../../../support/fast-check.ts'
import { deployment, node } from './fixture.ts'

const batch = fc.record({
  size: fc.constantFrom(5, 60, 250),
  configBytes: fc.constantFrom(0, 2_000, 60_000),
  kind: fc.constantFrom('single', 'replicated', 'job', 'grouped', 'preview'),
})

function fieldsOf(kind: string, group: string): Partial<Deployment> {
  if (kind === 'job') return { job: { kind: 'cron', schedule: '0 3 * * *', timeZone: 'UTC', retries: 0 } }
  if (kind === 'grouped') return { network: group }
  if (kind === 'preview') return { callsOnly: [] }
  return { count: kind === 'replicated' ? 2 : 1 }
}

function runningPlans(deployments: Deployment[], nodes: PlanNode[]): ServicePlan[] {
  const { services } = place({ deployments, nodes, placed: [] })
  return deployments.map((each, index) => {
    const plan = changeTo(undefined, each, 0)
    const planned = [...(services[index]?.nodes ?? [])].map(([nodeId, instances]) => ({
      nodeId,
      instances,
      generation: 1,
    }))
    return { ...plan, rollout: { ...plan.rollout, state: 'succeeded' }, nodes: planned }
  })
}

/** Runs the planner, and checks that each survivor can take its plan and keeps its services. */
function checkedPass(before: ServicePlan[], nodes: PlanNode[]): ServicePlan[] {
  const input = { elapsedMs: 0, wallMs: 0, reports: new Map(), services: new Map(), replication: REPLICATION_PLANNER }
  const { plans, placements } = reconcile({ ...input, plans: before, nodes })
  const earlier = indexPlans(before).assignments
  const current = indexPlans(plans).assignments

  for (const { nodeId } of nodes.filter(({ status }) => status === 'alive')) {
    const assignments = current.get(nodeId) ?? []
    assert.ok(JSON.stringify(assignments).length < PLAN_BYTES_MAX)
    assert.ok(assignments.filter((each) => !each.deployment.job).length <= NODE_LIMITS.running.max)

    const kept = new Set(assignments.map(({ service }) => service))
    for (const { service } of earlier.get(nodeId) ?? []) assert.ok(kept.has(service), `${nodeId} lost ${service}`)
  }

  for (const { service } of plans.filter((plan) => plan.nodes.length === 0))
    assert.match(placements.get(service)?.problems.join(' ') ?? '', /lacks room for another service|is offline/)
  return plans
}

test('no sequence of lost nodes gives a survivor more than its plan, report and gossip record can hold', () => {
  const batches = fc.array(batch, { minLength: 2, maxLength: 4 })
  const property = fc.property(batches, fc.integer({ min: 2, max: 4 }), (chosen, count) => {
    const nodes = Array.from({ length: count }, (_, index) => node(`n${index}`))
    const deployments = chosen.flatMap(({ size, configBytes, kind }, number) => {
      const config = { text: 'x'.repeat(configBytes) }
      return Array.from({ length: size }, (_, index) =>
        deployment({ service: `s${number}-${index}`, config, ...fieldsOf(kind, `g${number}-${index >> 1}`) }),
      )
    })

    let plans = runningPlans(deployments, nodes)
    for (const lost of nodes.slice(1)) {
      for (const awayForMs of [REPLACE_AFTER_MS, AWAY_GRACE_MS]) {
        Object.assign(lost, { status: 'dead', awayForMs })
        plans = checkedPass(plans, nodes)
      }
    }
  })
  fc.assert(property, { numRuns: 15 })
})

test('a node that is already over its limit keeps its services, and new ones go elsewhere', () => {
  const deployments = Array.from({ length: 251 }, (_, index) => deployment({ service: `s${index}` }))
  const placed = deployments.slice(1).map(({ service }) => ({ service, nodeId: 'full', instances: 1 }))
  const nodes = [
    node('full', { capacity: { cpus: 1_000, memoryBytes: 2 ** 50 } }),
    node('other', { role: 'coordinator' }),
  ]

  const [added, ...kept] = place({ deployments, nodes, placed }).services
  assert.deepEqual(added?.nodes, new Map([['other', 1]]))
  assert.ok(kept.every((service) => service.nodes.has('full')))
})
