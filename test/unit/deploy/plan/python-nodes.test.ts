import assert from 'node:assert/strict'
import { test } from 'node:test'
import { healthOf } from '../../../../src/deploy/plan/instance-health.ts'
import { isEligible, outdatedRemedy, outdatedText, type PlanNode } from '../../../../src/deploy/plan/plan-node.ts'

const DEPLOYMENT = { placement: { labels: {} }, requires: ['pythonServices' as const] }

function nodeWith(facts: Partial<PlanNode>): PlanNode {
  const capacity = { cpus: 1, memoryBytes: 2 ** 30 }
  const state = { status: 'alive', awayForMs: 0, isDraining: false } as const
  return { nodeId: 'a', role: 'worker', labels: {}, capacity, ...state, ...facts }
}

test('a Python service needs a node with Python 3.9 or later', () => {
  for (const python of ['3.9', '3.14', 'unknown']) assert.ok(isEligible(nodeWith({ runtimes: { python } }), DEPLOYMENT))

  const unsuitable: [Partial<PlanNode>, RegExp][] = [
    [{ runtimes: {} }, /has no python3\. Install/],
    [{ runtimes: { python: '3.8' } }, /has only Python 3\.8\. Install/],
    [{ runtimes: { python: '3.12' }, platform: 'win32-x64' }, /runs Windows/],
  ]
  for (const [facts, text] of unsuitable) {
    const node = nodeWith(facts)
    assert.ok(!isEligible(node, DEPLOYMENT))
    assert.match(`${outdatedText(node, DEPLOYMENT)}. ${outdatedRemedy([node], DEPLOYMENT)}`, text)
  }
})

test('only a service whose packages each node installs needs pip', () => {
  const needsPip = { ...DEPLOYMENT, requires: ['pip' as const, 'pythonServices' as const] }
  const node = nodeWith({ runtimes: { python: '3.11' }, lacksPip: true })
  assert.ok(isEligible(node, DEPLOYMENT))
  assert.ok(isEligible(nodeWith({ runtimes: { python: '3.11' } }), needsPip))
  assert.ok(!isEligible(node, needsPip))
  assert.match(`${outdatedText(node, needsPip)}. ${outdatedRemedy([node], needsPip)}`, /no pip\. Install python3-pip/)
})

test('a node that has not been seen yet is not said to lack Python', () => {
  assert.equal(outdatedText(nodeWith({ status: 'dead', isUnseen: true }), DEPLOYMENT), undefined)
})

test('the further requirements that 3.20 stores keep a service off no node', () => {
  const stored = JSON.parse('{ "placement": { "labels": {} }, "requires": ["containers", "env", "scopes"] }')
  assert.ok(isEligible(nodeWith({ features: [] }), stored))
})

test('installing packages counts as fetching, which the deadline of a rollout leaves out', () => {
  const report = { service: 'a', generation: 1, hasArtifact: true, isInstalling: true, instances: [] }
  const health = healthOf(report, { generation: 1, processGeneration: 1, instances: 1 }, undefined, 0)
  assert.deepEqual(health, { kind: 'fetching', reason: 'installing its Python packages' })
})
