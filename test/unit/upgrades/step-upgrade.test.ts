import assert from 'node:assert/strict'
import { suite, test } from 'node:test'
import { prepareUpgrade } from '../../../src/upgrades/plan/prepare-upgrade.ts'
import { stepUpgrade, upgradeWaves, withReport, withState } from '../../../src/upgrades/plan/step-upgrade.ts'
import type { RolloutNodeState } from '../../../src/deploy/contract/deployment.ts'
import type { Upgrade } from '../../../src/upgrades/contract/upgrade.ts'
import { serviceRecord, StubMembers } from '../deploy/members.ts'

const WAVES = [['w1'], ['w2', 'w3'], ['c1']]

function upgrade(states: Record<string, RolloutNodeState> = {}): Upgrade {
  return {
    key: 'u1',
    number: 1,
    digest: 'b'.repeat(64),
    version: '4.0.1',
    fromVersion: '4.0.0',
    waves: WAVES,
    nodes: WAVES.flat().map((nodeId) => ({ nodeId, state: states[nodeId] ?? 'waiting' })),
    state: 'running',
    by: 'person:admin',
    startedAtMs: 1,
  }
}

const report = (nodeId: string, state: RolloutNodeState, key = 'u1') => ({
  nodeId,
  version: '4.0.0',
  upgrade: { key, state, reason: `${state} there` },
})

suite('the order of an upgrade', () => {
  test('upgrades one worker, then batches of workers, then each coordinator with the leader last', () => {
    const node = (nodeId: string, role: 'worker' | 'coordinator') => ({ nodeId, role })
    const nodes = [
      node('a-leads', 'coordinator'),
      ...['w3', 'w1', 'w4', 'w2'].map((id) => node(id, 'worker')),
      node('c2', 'coordinator'),
    ]
    const waves = upgradeWaves(nodes, { batch: 2, leader: 'a-leads' })
    assert.deepEqual(waves, [['w1'], ['w2', 'w3'], ['w4'], ['c2'], ['a-leads']])
    assert.deepEqual(upgradeWaves([node('a-leads', 'coordinator')], { batch: 5, leader: 'a-leads' }), [['a-leads']])
  })

  test('starts each wave after the previous wave is done, and succeeds after the last', () => {
    const asked = (states: Record<string, RolloutNodeState>) => stepUpgrade(upgrade(states), 9).ask
    assert.deepEqual(asked({}), ['w1'])
    assert.deepEqual(asked({ w1: 'watching' }), [])
    assert.deepEqual(asked({ w1: 'done' }), ['w2', 'w3'])
    assert.deepEqual(asked({ w1: 'done', w2: 'done', w3: 'starting' }), [])
    assert.deepEqual(asked({ w1: 'done', w2: 'done', w3: 'done' }), ['c1'])
    const { upgrade: ended } = stepUpgrade(upgrade({ w1: 'done', w2: 'done', w3: 'done', c1: 'done' }), 9)
    assert.deepEqual([ended.state, ended.endedAtMs], ['succeeded', 9])
  })

  test('starts no more nodes after a failure, and fails once those in progress finish', () => {
    const failing = withReport(upgrade({ w1: 'done', w2: 'watching', w3: 'waiting' }), report('w2', 'returned'))
    const { upgrade: ended, ask } = stepUpgrade(failing, 9)
    assert.deepEqual(ask, [])
    assert.deepEqual([ended.state, ended.reason], ['failed', 'w2: returned there'])
    const other = withReport(upgrade({ w1: 'done', w2: 'watching', w3: 'fetching' }), report('w2', 'failed'))
    assert.equal(stepUpgrade(other, 9).upgrade.state, 'running')
    assert.equal(stepUpgrade(withReport(other, report('w3', 'done')), 9).upgrade.state, 'failed')
  })

  test('resends the request to a node that lost it, but treats a reported result as final', () => {
    const forgotten = withReport(upgrade({ w1: 'fetching' }), report('w1', 'done', 'another'))
    assert.deepEqual(stepUpgrade(forgotten, 9).ask, ['w1'])
    const untouched = upgrade({ w1: 'done' })
    assert.deepEqual(withReport(untouched, { nodeId: 'w1', version: '4.0.0' }), untouched)
    assert.deepEqual(withState(untouched, 'w1', 'failed', 'late'), untouched)
    assert.deepEqual(withReport(untouched, report('stranger', 'done')), untouched)
  })
})

suite('upgrade checks', () => {
  function members(): StubMembers {
    const found = new StubMembers('c1', () => 0)
    const services = [serviceRecord('program')]
    found.set('c1', 'coordinator', { services })
    found.set('w1', 'worker', { services })
    found.set('w2', 'worker', { services, status: 'dead' })
    found.set('w3', 'worker', { status: 'dead' })
    Object.assign(found.get('w3')?.record ?? {}, { softwareVersion: '3.19.2' })
    return found
  }
  const plan = (request: { version?: string; nodes?: string[]; force?: boolean }) =>
    prepareUpgrade({ version: '4.0.1', batch: 1, force: false, ...request }, members().members(), 'c1')

  test('skips and lists nodes that are offline or too old to upgrade', () => {
    const { waves, leftOut, refusals, fromVersion } = plan({})
    assert.deepEqual([waves, refusals, fromVersion], [[['w1'], ['c1']], [], '4.0.0'])
    assert.deepEqual(
      leftOut.map(({ nodeId }) => nodeId),
      ['w2', 'w3'],
    )
    assert.match(leftOut[0]?.why ?? '', /is dead/)
    assert.match(leftOut[1]?.why ?? '', /runs 3\.19\.2, which is too old/)
  })

  test('refuses rather than skips explicitly requested nodes', () => {
    assert.match(plan({ nodes: ['w2'] }).refusals[0]?.message ?? '', /w2 is dead/)
    assert.match(plan({ nodes: ['w3'] }).refusals[0]?.message ?? '', /w3 .*too old/)
    assert.match(plan({ nodes: ['w9'] }).refusals[0]?.message ?? '', /unknown node w9/)
    assert.deepEqual(plan({ nodes: ['w1'] }).waves, [['w1']])
  })

  test('refuses a release below the version floor once, even with force', () => {
    for (const force of [false, true]) {
      const messages = plan({ version: '3.19.2', force }).refusals.map(({ message }) => message)
      assert.match(messages.join('\n'), /^Cannot install 3\.19\.2, .* Choose 3\.20 or a later release$/)
    }
  })

  test('requires force for an older or identical version', () => {
    const older = plan({ version: '3.20.0' })
    assert.match(older.refusals[0]?.message ?? '', /3\.20\.0 is older than 4\.0\.0 on node \S+: use --force/)
    assert.deepEqual(plan({ version: '3.20.0', force: true }).refusals, [])
    assert.match(plan({ version: '4.0.0' }).refusals[0]?.message ?? '', /no nodes need upgrading/)
    assert.deepEqual(plan({ version: '4.0.0', force: true }).waves, [['w1'], ['c1']])
    // A release candidate comes before its release.
    assert.equal(plan({ version: '4.0.0-rc.1' }).refusals.length, 2)
  })
})
