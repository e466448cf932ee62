import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../../src/config/index.ts'
import type { Group } from '../../../../src/node/coordinators/group.ts'
import { removeCoordinators } from '../../../../src/node/coordinators/remove.ts'
import type { Roster } from '../../../../src/node/coordinators/roster.ts'
import { settingDigests } from '../../../../src/node/coordinators/shared-settings.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { MemberTable } from '../../../support/member-table.ts'

const config = loadConfig({
  workingDirectory: '/srv',
  environment: {},
  flags: { coordinator_mode: true, node_id: 'a' },
})

/** Removes the leader `a`, whose only standby is unhealthy until the given time. */
async function removeLeader(healthyAtMs: number) {
  const clock = new SimulatedClock()
  const gossip = new MemberTable('a').coordinator('a', { term: 1 }).coordinator('b', { term: 0 })
  const successors: string[] = []
  const leadership = {
    roster: ['a', 'b'].map((nodeId) => ({ nodeId, isVoter: false, state: 'active', address: `${nodeId}:1` })) as Roster,
    term: { isCurrent: () => true, resign: async (_: string, successor: string) => void successors.push(successor) },
    save: async (roster: Roster) => void (leadership.roster = roster),
  }
  const ask = async (nodeId: string) => {
    const hasQuorum = nodeId === 'a' || clock.nowMs() >= healthyAtMs
    return { settings: settingDigests(config), wallMs: 0, hasQuorum, isCandidate: true, problems: [] }
  }
  const group = {
    clock,
    config,
    node: { gossip, control: { serving: {}, authority: { ca: { holder: () => ({}) } } } },
    participant: { stored: { store: 'etcd' }, member: {}, noteRoster: async () => {} },
    leadership,
    signal: new AbortController().signal,
    ask,
  } as unknown as Group
  const removal = removeCoordinators(group, ['a']).then(
    () => assert.fail('a leader cannot finish its own removal'),
    ({ message }: Error) => ({ message, atMs: clock.nowMs() }),
  )
  const [outcome] = await Promise.all([removal, clock.run(60_000)])
  return { ...outcome, successors, states: leadership.roster.map(({ state }) => state) }
}

test('the leader hands over as soon as a successor is healthy', async () => {
  for (const atMs of [0, 3_000, 10_000]) {
    assert.deepEqual(await removeLeader(atMs), {
      message: 'a has handed over to b, which is finishing the removal. Repeat the request to wait for it',
      atMs,
      successors: ['b'],
      states: ['leaving', 'active'],
    })
  }
})

test('removing the leader is refused and changes nothing if no successor is healthy within 10 s', async () => {
  assert.deepEqual(await removeLeader(10_001), {
    message: 'Cannot remove a: No healthy coordinator would remain to lead. Add or start another coordinator first',
    atMs: 10_000,
    successors: [],
    states: ['active', 'active'],
  })
})
