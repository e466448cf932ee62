import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MemberTable } from '../../../support/member-table.ts'
import { jsonBody, startStubNode } from '../support/stub-node.ts'

function threeCoordinators(): MemberTable {
  return new MemberTable('a')
    .coordinator('a', { term: 0 })
    .coordinator('b', { term: 1 }, 'dead')
    .coordinator('c', { term: 2 })
}

test('a standby names the leader and redirects the dashboard and the download of the CLI to it', async () => {
  await using node = await startStubNode({ membership: threeCoordinators() })
  const refusal = await node.ask('/api/secrets', { token: await node.tokenFor('admin') })
  assert.equal(refusal.json().code, 'P2P_HTTP_COORDINATOR_ONLY')
  assert.match(refusal.json().detail, /^a is a standby .* the leader, c, at c\.test:8001$/)
  assert.equal(refusal.json().details.leader, 'c.test:8001')
  const page = await node.ask('/dashboard/nodes?tab=1', { redirect: 'manual' })
  assert.equal(page.status, 302)
  assert.equal(page.headers.get('location'), 'https://c.test:8001/dashboard/nodes?tab=1')
  const cli = await node.ask('/install/cli?architecture=x64', {
    token: await node.tokenFor('admin'),
    redirect: 'manual',
  })
  assert.equal(cli.headers.get('location'), 'https://c.test:8001/install/cli?architecture=x64')
})

test('without a leader, the error names the missing coordinators and the cause', async () => {
  const membership = threeCoordinators().coordinator('c', { term: 0 })
  await using node = await startStubNode({ membership, leaderBlocker: () => 'etcd has no quorum' })
  const refusal = await node.ask('/api/secrets', { token: await node.tokenFor('admin') })
  assert.equal(refusal.status, 503)
  assert.equal(refusal.headers.get('p2p-no-leader'), 'true')
  assert.equal(refusal.json().code, 'P2P_CLUSTER_NO_LEADER')
  assert.match(refusal.json().detail, /p2p coordinators recover.*Unreachable coordinators: b\..*etcd has no quorum/)
})

test('only signed-in callers get the list of coordinators, which follows the leader', async () => {
  const membership = threeCoordinators()
  await using node = await startStubNode({ membership })
  const token = await node.tokenFor('viewer')
  const listed = async (...request: Parameters<typeof node.ask>) =>
    (await node.ask(...request)).headers.get('p2p-coordinators')
  const all = 'c.test:8001, a.test:8001, b.test:8001'
  assert.equal(await listed('/api/status', { token }), all)
  assert.equal(await listed('/rpc', { ...jsonBody({ jsonrpc: '2.0', id: 1, method: 'a/b' }), token }), all)
  assert.equal(await listed('/auth/token', jsonBody({ credential: node.credential })), all)
  assert.equal(await listed('/api/status'), null)
  membership.coordinator('a', { term: 3 })
  assert.equal(await listed('/api/status', { token }), 'a.test:8001, c.test:8001, b.test:8001')
})

test('lists every address, and names the public address of the leader to a client that used one', async () => {
  const membership = threeCoordinators()
  await using node = await startStubNode({ membership })
  const token = await node.tokenFor('viewer')
  const addresses = ['c.test:8001', 'c.vpn:8001', 'c.example:8001']
  membership.coordinator('c', { term: 2, addresses, publicAddresses: ['c.example:8001'] })
  const { headers } = await node.ask('/api/status', { token })
  assert.equal(headers.get('p2p-coordinators'), 'c.test:8001, a.test:8001, b.test:8001, c.example:8001, c.vpn:8001')
  assert.equal(headers.get('p2p-leader'), 'c.test:8001')
  assert.equal(headers.get('p2p-no-leader'), null)

  membership.coordinator('a', { term: 0, publicAddresses: [new URL(node.url).host] })
  assert.equal((await node.ask('/api/status', { token })).headers.get('p2p-leader'), 'c.example:8001')
  assert.equal(
    (await node.ask('/dashboard', { redirect: 'manual' })).headers.get('location'),
    'https://c.example:8001/dashboard',
  )
})

const STATE = { store: 'etcd' as const, leader: null, term: 0, failures_tolerated: 0, coordinators: [] }

test('a survivor names the recovery to anyone, but the coordinators only to authenticated callers', async () => {
  const own = `P2PO1-${'a'.repeat(43)}`
  await using node = await startStubNode({
    membership: threeCoordinators().coordinator('c', { term: 0 }),
    tokenIssuer: undefined,
    leaderlessView: () => STATE,
    leaderBlocker: () => 'etcd has no quorum',
    ownOperatorCredential: async () => own,
  })
  const signIn = (credential: string) => node.ask('/auth/token', jsonBody({ credential }))
  for (const refusal of [await node.ask('/acme/directory'), await signIn(`P2PO1-${'b'.repeat(43)}`)]) {
    assert.match(refusal.json().detail, /^This node knows no leader.*p2p coordinators recover --help$/)
    assert.equal(refusal.json().details, undefined)
  }
  for (const refusal of [await signIn(own), await node.ask('/api/secrets', { token: await node.tokenFor('admin') })]) {
    assert.deepEqual(refusal.json().details.state, STATE)
    assert.ok(refusal.json().details.coordinators.includes('b.test:8001'))
  }
})

test('a survivor lists the members for a login that has expired, but not for a forged one', async () => {
  await using node = await startStubNode({ leaderlessView: () => STATE })
  const token = await node.tokenFor('viewer')
  node.clock.advance(13 * 3_600_000)
  const expired = (await node.ask('/api/coordinators', { token })).json()
  assert.deepEqual([expired.code, expired.details.state], ['P2P_AUTH_TOKEN_EXPIRED', STATE])
  const forged = await node.ask('/api/coordinators', { token: token.replace(/[^.]+$/, 'A'.repeat(86)) })
  assert.deepEqual([forged.status, forged.json().details], [401, undefined])
})
