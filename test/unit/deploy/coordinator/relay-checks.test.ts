import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { relayWarnings } from '../../../../src/deploy/coordinator/relay-checks.ts'
import type { PlanNode, ServicePlan } from '../../../../src/deploy/plan/index.ts'

function node(nodeId: string, relayedTo: string[] = []): PlanNode {
  return {
    nodeId,
    role: nodeId === 'cloud' ? 'coordinator' : 'worker',
    labels: {},
    capacity: { cpus: 1, memoryBytes: 1 },
    status: 'alive',
    awayForMs: 0,
    isDraining: false,
    paths: relayedTo.map((other) => ({ nodeId: other, state: 'relayed', relay: 'cloud' })),
  }
}

const BEHIND_NAT = [node('cloud'), node('home', ['office']), node('office')]
const deployed = (service: string, fields: object = {}): Deployment =>
  ({ service, count: 1, generation: 1, placement: { labels: {} }, ...fields }) as unknown as Deployment
const planOf = (current: Deployment, ...nodeIds: string[]): ServicePlan =>
  ({
    service: current.service,
    generation: 1,
    deployments: [current],
    nodes: nodeIds.map((nodeId) => ({ nodeId })),
  }) as unknown as ServicePlan

test('warns about a singleton only if it needs witnesses that one relay connects it to', () => {
  const warnings = (nodes: PlanNode[], holder: string, labels = {}): string[] => {
    const deployment = deployed('mailer', { isSingleton: true, placement: { labels } })
    return relayWarnings({ deployment, placed: [holder], plans: [], nodes })
  }
  assert.match(warnings(BEHIND_NAT, 'office').join(), /^This singleton stops on office while cloud is down/)
  assert.deepEqual(warnings(BEHIND_NAT, 'cloud'), [])
  assert.deepEqual(warnings(BEHIND_NAT, 'home', { node: 'home' }), [])
  assert.deepEqual(warnings([...BEHIND_NAT, node('public')], 'home'), [])
  assert.equal(warnings([...BEHIND_NAT, { ...node('public'), status: 'dead' }], 'home').length, 1)
  assert.deepEqual(warnings([...BEHIND_NAT, node('a', ['office']), node('b', ['office'])], 'home'), [])
})

test('warns about a used service that only one relay leads to, whichever end is deployed', () => {
  const app = deployed('app', { uses: { db: 'db:sql' } })
  const db = deployed('db')
  const warnings = (deployment: Deployment, nodeId: string, other: ServicePlan, nodes = BEHIND_NAT): string[] =>
    relayWarnings({ deployment, placed: [nodeId], plans: [other], nodes })
  const expected = /^app on home cannot reach db while cloud is down/
  assert.match(warnings(app, 'home', planOf(db, 'office')).join(), expected)
  assert.match(warnings(db, 'office', planOf(app, 'home')).join(), expected)
  assert.deepEqual(warnings(app, 'home', planOf(db, 'office', 'home')), [])
  assert.deepEqual(warnings(app, 'home', planOf(db, 'cloud')), [])
  assert.deepEqual(warnings(app, 'home', planOf(db, 'office'), [...BEHIND_NAT, node('public')]), [])
})
