import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FAULTS, faultsFrom, run } from '../support/linearizability.ts'
import { prepareCoordinators } from '../support/linearizability/coordinators.ts'
import { findViolation, type Recorded } from '../support/linearizability/history.ts'
import { Scope, skip } from '../../e2e/support/etcd.ts'
import { SEED } from '../../support/seed.ts'

const read = (value: string, startMs: number, endMs: number): Recorded => ({ type: 'read', value, startMs, endMs })
const write = (from: string, value: string, startMs: number, endMs = Infinity): Recorded => ({
  type: 'write',
  from,
  value,
  startMs,
  endMs,
})

test('the checker accepts overlapping operations, and unknown writes that took effect late or never', () => {
  assert.equal(findViolation([write('', 'a', 0, 10), read('a', 1, 5), read('', 2, 6)]), undefined)
  assert.equal(findViolation([write('', 'a', 0), read('', 5, 6), write('a', 'b', 7), read('b', 8, 9)]), undefined)
  assert.equal(findViolation([write('', 'lost', 0), write('', 'a', 1, 2), read('a', 3, 4)]), undefined)
})

test('the checker finds stale reads, lost writes and values from nowhere', () => {
  const violationIn = (...history: Recorded[]): string => findViolation(history) ?? ''
  assert.match(violationIn(write('', 'a', 0, 1), read('', 2, 3)), /must precede/)
  assert.match(violationIn(write('', 'a', 0, 10), read('a', 1, 2), read('', 3, 4)), /must precede/)
  assert.match(violationIn(read('a', 0, 1), write('', 'a', 2)), /must precede/)
  assert.match(violationIn(write('', 'a', 0, 1), write('', 'b', 0, 1)), /replaced twice/)
  assert.match(violationIn(read('a', 0, 1)), /rejected or never sent/)
  assert.match(violationIn(write('b', 'a', 0, 1), write('a', 'b', 0, 1)), /do not descend/)
})

test('three coordinators are linearizable across faults, but only with fencing', {
  skip: skip || process.platform !== 'linux',
}, async () => {
  await using scope = new Scope()
  const seed = SEED + 6
  const coordinators = await prepareCoordinators(scope)
  const fenced = await run(coordinators, { seed, faults: faultsFrom(seed, FAULTS.length), isFenced: true })
  assert.equal(fenced.violation, undefined, `seed ${seed}`)
  assert.equal(fenced.failovers.length, 4)
  // The run stops at the first violation, which usually takes one or two faults.
  const unfenced = await run(coordinators, { seed, faults: faultsFrom(seed, 50, ['revoke-lease']), isFenced: false })
  assert.notEqual(unfenced.violation, undefined)
})
