import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../../src/config/index.ts'
import { checkAddition } from '../../../../src/node/coordinators/add-checks.ts'
import type { Group } from '../../../../src/node/coordinators/group.ts'
import { settingDigests } from '../../../../src/node/coordinators/shared-settings.ts'
import { survey } from '../../../../src/node/coordinators/status.ts'
import { systemClock as clock } from '../../../../src/platform/index.ts'
import { MemberTable } from '../../../support/member-table.ts'

const config = loadConfig({
  workingDirectory: '/srv',
  environment: {},
  flags: { coordinator_mode: true, node_id: 'a' },
})

/** `a` leads, the addition of `b` was interrupted, and `c` is a worker. Every node that is alive is ready. */
function groupWith(statusOfB: 'alive' | 'dead', certificate = {}): Group {
  const services = [{ name: 'system', methods: ['coordinate'] }] as never
  const gossip = new MemberTable('a')
    .coordinator('a', { services, term: 1 })
    .set('b', { services }, statusOfB)
    .set('c', { services })
  const roster = [
    { nodeId: 'a', isVoter: false, state: 'active', address: 'a.test:8001' },
    { nodeId: 'b', isVoter: false, state: 'joining', address: 'b.test:8001' },
  ]
  const authority = { ca: { holder: () => certificate } }
  const control = { serving: { deployments: { admin: { deployments: { list: () => [] } } } }, authority }
  const report = { settings: settingDigests(config), hasQuorum: true, isCandidate: true, peers: [], problems: [] }
  const ask = async () => ({ ...report, wallMs: clock.wallMs() })
  return { clock, config, node: { gossip, control }, participant: {}, leadership: { roster }, ask } as unknown as Group
}

const add = (group: Group, ...nodes: string[]) => checkAddition(group, 'external-etcd', { nodes, voters: [] })

test('refuses to add a node while a half-added member is down', async () => {
  await assert.rejects(add(groupWith('dead'), 'c'), {
    code: 'P2P_CLUSTER_REFUSED',
    message: /^Cannot add c: b has not finished joining and does not respond.*p2p coordinators remove b$/,
  })
  await assert.rejects(add(groupWith('dead'), 'b', 'c'), { message: /b is not running/ })
  const revoked = await survey(groupWith('dead', { revoked_at_ms: 1 }))
  assert.equal(revoked[1]?.problems[0]?.text, 'Its certificate is revoked. Run: p2p coordinators remove b')
})

test('does not blame the network for a node that stops during the checks', async () => {
  const group = groupWith('alive')
  const ask = async (nodeId: string, action: string) => {
    if (action === 'reach' && nodeId === 'b') throw new Error('connection closed')
    if (action === 'reach') return [null]
    const report = await group.ask(nodeId, 'status', {})
    return { ...report, etcdVersion: '3.4.23', peers: [{ host: `${nodeId}.test`, port: 8101 }] }
  }
  await assert.rejects(checkAddition({ ...group, ask } as Group, 'etcd', { nodes: ['b', 'c'], voters: [] }), {
    message: /^Cannot add b, c: b did not respond \(connection closed\)\. Start it and try again$/,
  })
})

test('finishes a half-added member whose etcd does not listen, unless its address has changed', async () => {
  const group = groupWith('alive')
  const peerOf = (host: string) => ({ host, port: 8101 })
  const entries = [...(group.leadership?.roster ?? []), { nodeId: 'c', isVoter: true, state: 'active' }]
  const roster = entries.map((entry) => ({ ...entry, peer: peerOf(entry.nodeId) }))
  const addAt = (host: string) => {
    const ask = async (nodeId: string, action: string, { peers = [] }: { peers?: { host: string }[] }) => {
      if (action === 'reach') return peers.map((peer) => (peer.host === host ? 'connection refused' : null))
      return { ...(await group.ask(nodeId, 'status', {})), peers: [peerOf(host)] }
    }
    const interrupted = { ...group, leadership: { roster }, ask } as unknown as Group
    return checkAddition(interrupted, 'etcd', { nodes: ['b'], voters: [] })
  }
  assert.deepEqual((await addAt('b'))[0]?.peer, peerOf('b'))
  await assert.rejects(addAt('elsewhere'), { message: /a cannot reach b: connection refused/ })
})

test('adds a node, or finishes the half-added member, while that member responds', async () => {
  for (const nodeId of ['b', 'c']) {
    const [entry] = await add(groupWith('alive'), nodeId)
    assert.deepEqual([entry?.nodeId, entry?.state], [nodeId, 'joining'])
  }
})
