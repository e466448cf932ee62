import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { CaRotationPhase } from '../../../../src/pki/contract/enrolment.ts'
import { planRotation, type RotationFacts, type RotationNode } from '../../../../src/pki/rotation/plan-rotation.ts'

const ROTATION: RotationFacts = {
  kind: 'root',
  phase: 'distributing',
  oldRoot: 'old',
  newRoot: 'new',
  leftBehind: [],
}

const node = (nodeId: string, facts: Partial<RotationNode> = {}): RotationNode => ({
  nodeId,
  status: 'alive',
  trustedRoots: ['old'],
  hasNewCertificate: false,
  ...facts,
})

test('waits for every node in each phase and lists the nodes that are behind', () => {
  const cases: [CaRotationPhase, Partial<RotationNode>, string, CaRotationPhase][] = [
    ['distributing', { trustedRoots: ['old', 'new'] }, 'trust', 'renewing'],
    ['renewing', { hasNewCertificate: true }, 'certificate', 'dropping'],
    ['dropping', { trustedRoots: ['new'] }, 'drop', 'done'],
  ]
  for (const [phase, followed, missing, next] of cases) {
    const rotation = { ...ROTATION, phase }
    const done = node('a', followed)
    const late = node('b', { status: 'dead' })
    assert.deepEqual(planRotation(rotation, [done, late]), {
      next: undefined,
      waitingFor: [{ node_id: 'b', status: 'dead', missing }],
    })
    assert.deepEqual(planRotation(rotation, [done, node('b', followed)]), { next, waitingFor: [] })
  }
})

test('does not wait for skipped nodes in any phase', () => {
  const rotation = { ...ROTATION, leftBehind: ['b'] }
  assert.equal(planRotation(rotation, [node('a', { trustedRoots: ['new'] }), node('b')]).next, 'renewing')
  assert.equal(planRotation({ ...rotation, phase: 'renewing' }, [node('b')]).next, 'dropping')
})

test('has no root to drop for an issuing CA rotation, and stays done once done', () => {
  const dropping = { ...ROTATION, kind: 'issuing', phase: 'dropping', newRoot: 'old' } as const
  assert.equal(planRotation(dropping, [node('a')]).next, 'done')
  assert.deepEqual(planRotation({ ...ROTATION, phase: 'done' }, [node('a')]), { next: undefined, waitingFor: [] })
})

test('never enters a phase before every node has completed the previous one', () => {
  const ahead = node('a', { trustedRoots: ['new'], hasNewCertificate: true })
  for (const phase of ['distributing', 'renewing', 'dropping'] as const) {
    assert.equal(planRotation({ ...ROTATION, phase }, [ahead, node('b')]).next, undefined, phase)
  }
})
