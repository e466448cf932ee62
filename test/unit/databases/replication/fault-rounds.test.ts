/* The scenarios of test/faults/databases/database-copies.test.ts play only a few rounds each, so this checks what their generator can produce. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { EFFECTS, overlappingFaults, SEED_OFFSETS, type Step } from '../../../faults/support/copies/rounds.ts'

const ROUNDS = overlappingFaults(1, 5_000).map(({ steps }) => steps)
const PAIRS = ROUNDS.map((steps) => [steps[0], steps.at(-1)] as [Step, Step])

test('the second fault starts while the first lasts, and on a machine that is on', () => {
  for (const [first, second] of PAIRS) {
    assert.notEqual(first, second)
    assert.notEqual(EFFECTS[first.fault], 'instant')
    if (EFFECTS[first.fault] === 'off' && second.fault !== 'shutdown of all machines')
      assert.notEqual(first.target, second.target)
  }
})

test('every pair of faults occurs, with the primary first, second and not at all', () => {
  const lasting = ['power cut', 'emptied disk', 'clean shutdown', 'partition', 'slow link', 'small disk', 'full disk']
  const role = ({ fault, target }: Step): string => `${fault} of ${target === 0 ? 'primary' : 'standby'}`
  const found = new Set(PAIRS.filter(([a, b]) => a.target !== b.target).map((pair) => pair.map(role).join()))
  for (const first of lasting)
    for (const second of [...lasting, 'crashed server', 'shutdown of all machines'])
      for (const [a, b] of [
        ['primary', 'standby'],
        ['standby', 'primary'],
        ['standby', 'standby'],
      ])
        assert.ok(found.has(`${first} of ${a},${second} of ${b}`), `${first} of ${a}, then ${second} of ${b}`)
})

test('the default seed gives each kind of database its hardest faults', () => {
  const texts = Object.values(SEED_OFFSETS).map((offset) =>
    overlappingFaults(1 + offset, 2).map(({ steps }) =>
      steps.map(({ fault, target }) => `${fault} ${target}`).join(', '),
    ),
  )
  assert.deepEqual(texts, [
    ['slow link 1, power cut 2', 'small disk 0, power cut 0'],
    ['partition 1, crashed server 0, power cut 0', 'slow link 1, clean shutdown 0'],
    ['full disk 2, power cut 0', 'power cut 2, emptied disk 0'],
  ])
})
