/* The scenarios of test/faults/node/changes.test.ts kill one node at each step, so this checks which ones the seed chooses. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chooseKills, type Kill } from '../../../faults/support/coordinator-kills.ts'

const ALL = chooseKills(1, Infinity)
const DEFAULT = chooseKills(1, 1)

function valuesOf(kills: readonly Kill[], key: 'name' | 'step' | 'command'): Set<string> {
  return new Set(kills.map((kill) => kill[key]))
}

test('the default seed interrupts every step and every command', () => {
  assert.deepEqual(valuesOf(DEFAULT, 'step'), valuesOf(ALL, 'step'))
  assert.deepEqual(valuesOf(DEFAULT, 'command'), valuesOf(ALL, 'command'))
})

test('the default seed has the kills that are hardest to recover from', () => {
  const hardest = new Set([
    'add, peer ports opened, kill c2',
    'add, c3 stored its seat, kill c3',
    'back to one, seat deleted, kill c1',
    'back to one, c2 deleted its seat, kill c2',
  ])
  assert.deepEqual(hardest.difference(valuesOf(DEFAULT, 'name')), new Set())
})

test('other seeds reach every kill, and so do ten rounds', () => {
  const reached = Array.from({ length: 200 }, (_, seed) => chooseKills(seed, 1)).flat()
  assert.deepEqual(valuesOf(reached, 'name'), valuesOf(ALL, 'name'))
  assert.deepEqual(valuesOf(chooseKills(1, 10), 'name'), valuesOf(ALL, 'name'))
})
