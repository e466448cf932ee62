import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../../src/config/index.ts'
import { addCoordinators } from '../../../../src/node/coordinators/add.ts'
import type { Group } from '../../../../src/node/coordinators/group.ts'
import { settingDigests } from '../../../../src/node/coordinators/shared-settings.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { MemberTable } from '../../../support/member-table.ts'

const config = loadConfig({
  workingDirectory: '/srv',
  environment: {},
  flags: { coordinator_mode: true, node_id: 'a' },
})

/** Adds `b`, which is a coordinator already, and whose etcd fails for the given number of status requests. */
async function addAgain(failures: number) {
  const clock = new SimulatedClock()
  const gossip = new MemberTable('a').coordinator('a', { term: 1 }).coordinator('b', { term: 0 })
  const roster = ['a', 'b'].map((nodeId) => ({ nodeId, isVoter: false, state: 'active', address: `${nodeId}:8001` }))
  const ask = async (nodeId: string) => {
    const isFine = nodeId === 'a' || failures-- <= 0
    const problems = isFine ? [] : [{ kind: 'etcd', text: 'The etcd data is missing' }]
    return { settings: settingDigests(config), wallMs: 0, hasQuorum: isFine, isCandidate: isFine, problems }
  }
  const group = {
    clock,
    config,
    node: { gossip, control: { serving: { gateways: {} }, authority: { recovery: {} } } },
    participant: { stored: { store: 'external-etcd' } },
    leadership: { roster },
    signal: new AbortController().signal,
    ask,
  } as unknown as Group
  const [changed] = await Promise.all([addCoordinators(group, { nodes: ['b'], voters: [] }), clock.run(60_000)])
  return changed
}

test('adding a member again fails with its problem if it stays unhealthy', async () => {
  await assert.rejects(addAgain(Infinity), {
    code: 'P2P_CLUSTER_REFUSED',
    message: 'Cannot add b: b is already a member, but is not healthy. The etcd data is missing',
  })
})

test('adding a member again succeeds if it is healthy or recovers', async () => {
  for (const failures of [0, 2]) assert.equal((await addAgain(failures)).failures_tolerated, 1)
})

/** Finishes the addition of `b`. After it has joined, it responds only to the status requests that `responds` accepts, counted from 0. */
async function add(responds: (request: number) => boolean) {
  const clock = new SimulatedClock()
  const gossip = new MemberTable('a').coordinator('a', { term: 1 }).coordinator('b', { term: 0 })
  const leadership = {
    roster: [
      { nodeId: 'a', isVoter: false, state: 'active', address: 'a:8001' },
      { nodeId: 'b', isVoter: false, state: 'joining', address: 'b:8001' },
    ],
    term: { isCurrent: () => true, store: { get: async () => undefined } },
    save: async (roster: never) => void (leadership.roster = roster),
  }
  let requests: number | undefined
  const ask = async (nodeId: string, action: string) => {
    if (action === 'join') requests = 0
    if (nodeId === 'b' && action === 'status' && requests !== undefined && !responds(requests++))
      throw new Error('timed out')
    const settings = settingDigests(config)
    return { settings, wallMs: clock.wallMs(), hasQuorum: true, isCandidate: true, problems: [], peers: [] }
  }
  const group = {
    clock,
    config,
    log: { info: () => {} },
    node: {
      gossip,
      peers: new Map([['b', { peer: { role: 'coordinator' } }]]),
      control: {
        serving: { gateways: {}, deployments: { admin: { deployments: { list: () => [] } } } },
        authority: { recovery: {}, ca: { holder: () => undefined } },
      },
    },
    participant: { client: {}, stored: { store: 'external-etcd' }, noteRoster: async () => {} },
    leadership,
    signal: new AbortController().signal,
    ask,
  } as unknown as Group
  const [changed] = await Promise.all([addCoordinators(group, { nodes: ['b'], voters: [] }), clock.run(60_000)])
  return changed
}

test('adding a member succeeds whichever single status request it misses', async () => {
  for (const missed of [0, 1, 2, 3]) assert.equal((await add((request) => request !== missed)).coordinators.length, 2)
})

test('adding a member fails if it stops responding after it has joined', async () => {
  await assert.rejects(
    add(() => false),
    { code: 'P2P_CLUSTER_ETCD_UNAVAILABLE', message: /^Failed to add b: It does not respond \(timed out\)/ },
  )
})
