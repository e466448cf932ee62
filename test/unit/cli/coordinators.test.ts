import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import type { ApiCoordinators } from '../../../src/api/types.ts'
import { fakeUser } from './fake-context.ts'
import { problem, stubNode, testAuthority } from './stub-node.ts'

const authority = await testAuthority()

const VIEW: ApiCoordinators = {
  store: 'etcd',
  leader: 'w1',
  term: 7,
  failures_tolerated: 0,
  coordinators: [
    { node_id: 'w1', state: 'leader', address: '10.0.0.2:8001', etcd_version: '3.5.16', problems: [] },
    { node_id: 'w2', state: 'unreachable', address: '10.0.0.3:8001', etcd_version: null, problems: ['Start it'] },
  ],
}

async function cluster(t: TestContext) {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = {
    body: { access_token: 't', token_type: 'bearer', expires_in: 3_600, role: 'admin' },
  }
  node.answers['GET /api/coordinators'] = { body: VIEW }
  mkdirSync(join(user.folder, 'data/coordinator'), { recursive: true })
  const file = { cluster: 'c1', credential: `P2PO1-${'x'.repeat(43)}`, url: node.url, ca_certificate: authority.ca }
  writeFileSync(join(user.folder, 'data/coordinator/operator.json'), JSON.stringify(file))
  const changes = () =>
    node.requests.filter(({ path }) => path.startsWith('/api/coordinators/')).map(({ body }) => body)
  return { user, node, changes }
}

test('lists the leader, the tolerated failures and each problem with its node', async (t) => {
  const { user } = await cluster(t)
  const { output } = await user.run('coordinators')
  assert.match(output, /Leader +w1\nTerm +7\n.*\nFailures tolerated +0/)
  assert.match(output, /w1 +leader +10\.0\.0\.2:8001 +3\.5\.16\nw2 +unreachable[^]*w2: Start it/)
  assert.deepEqual(JSON.parse((await user.run('coordinators', '-o', 'json')).output), VIEW)
})

test('adds nodes and voters, and continues after an interruption', async (t) => {
  const { user, node, changes } = await cluster(t)
  assert.equal((await user.run('coordinators', 'add')).code, 2)
  const responses = [problem('P2P_STORAGE_OUTCOME_UNKNOWN', 503)]
  node.answers['POST /api/coordinators/add'] = () => responses.pop() ?? { body: { ...VIEW, notes: ['Some advice'] } }
  const { code, stderr } = await user.run('coordinators', 'add', 'w1', '--voter', 'pi')
  assert.equal(code, 0, stderr)
  assert.match(stderr, /Retrying\nSome advice/)
  const body = { nodes: ['w1'], voters: ['pi'] }
  assert.deepEqual(changes(), [body, body])
})

test('removes only after confirmation, and does not repeat a refused change', async (t) => {
  const { user, node, changes } = await cluster(t)
  node.answers['POST /api/coordinators/remove'] = problem('P2P_CLUSTER_REFUSED', 409)
  const unconfirmed = await user.run('coordinators', 'remove', 'w2')
  assert.equal(unconfirmed.code, 2)
  assert.match(unconfirmed.stderr, /Remaining: w1\./)
  assert.equal((await user.run('coordinators', 'remove', 'w2', '--yes')).code, 1)
  assert.deepEqual(changes(), [{ nodes: ['w2'] }])
})

test('warns that a revoked or banned standby is still a coordinator', async (t) => {
  const { user, node } = await cluster(t)
  for (const id of ['w2', 'w3']) {
    node.answers[`DELETE /api/nodes/${id}/certificates`] = { body: { revoked: [] } }
    node.answers[`POST /api/nodes/${id}/ban`] = { body: { node_id: id, key_fingerprints: [] } }
    for (const verb of ['revoke', 'ban']) {
      const { code, stderr } = await user.run('nodes', verb, id, '--yes')
      assert.deepEqual([code, stderr.includes(`p2p coordinators remove ${id}`)], [0, id === 'w2'], stderr)
    }
  }
})

test('names a malformed or repeated node before it sends anything', async (t) => {
  const { user, node } = await cluster(t)
  const cases: [string[], RegExp][] = [
    [['add', 'w1,w2'], /"w1,w2" is not a node ID.*separated by spaces/],
    [['add', 'w1', '--voter', 'w1'], /w1 is named twice/],
    [['remove', 'w2', 'w2', '--yes'], /w2 is named twice/],
  ]
  for (const [words, message] of cases) {
    const { code, stderr } = await user.run('coordinators', ...words)
    assert.equal(code, 2)
    assert.match(stderr, message)
  }
  assert.deepEqual(node.requests, [])
})

test('shows the members although signing in needs a leader, and never advises running itself', async (t) => {
  const { user, node } = await cluster(t)
  const state = { ...VIEW, leader: null }
  node.answers['POST /auth/token'] = problem('P2P_CLUSTER_NO_LEADER', 503, { details: { state } })
  const shown = await user.run('coordinators', '-o', 'json')
  assert.deepEqual([shown.code, JSON.parse(shown.output)], [0, state])
  assert.match(shown.stderr, /only which members are reachable/)

  node.answers['POST /auth/token'] = problem('P2P_CLUSTER_NO_LEADER', 503)
  const failed = await user.run('coordinators')
  assert.equal(failed.code, 75)
  assert.doesNotMatch(failed.stderr, /with: p2p coordinators/)
})

test('warns that a removed, revoked or banned node is no longer a gateway', async (t) => {
  const { user, node } = await cluster(t)
  node.answers['GET /api/gateways'] = { body: { gateways: [], former: [{ node_id: 'edge', has_rejoined: false }] } }
  for (const id of ['edge', 'w3']) {
    node.answers[`DELETE /api/nodes/${id}`] = { body: { revoked: [] } }
    node.answers[`DELETE /api/nodes/${id}/certificates`] = { body: { revoked: [] } }
    node.answers[`POST /api/nodes/${id}/ban`] = { body: { node_id: id, key_fingerprints: [] } }
    for (const verb of ['remove', 'revoke', 'ban']) {
      const { code, stderr } = await user.run('nodes', verb, id, '--yes')
      assert.deepEqual([code, stderr.includes(`p2p gateways add ${id}`)], [0, id === 'edge'], stderr)
    }
  }
})

test('shows the members with an expired login that cannot be renewed without a leader', async (t) => {
  const { user, node } = await cluster(t)
  const state = { ...VIEW, leader: null }
  node.answers['POST /auth/token'] = {
    body: { access_token: 'old', token_type: 'bearer', expires_in: 1, role: 'admin' },
  }
  assert.equal((await user.run('login')).code, 0)
  node.answers['POST /auth/token'] = problem('P2P_CLUSTER_NO_LEADER', 503)
  node.answers['GET /api/coordinators'] = problem('P2P_AUTH_TOKEN_EXPIRED', 401, { details: { state } })
  const shown = await user.run('coordinators', '-o', 'json')
  assert.deepEqual([shown.code, JSON.parse(shown.output)], [0, state])
})

test('says what is lost with a node before it is removed', async (t) => {
  const { user, node } = await cluster(t)
  const directories = [
    { name: 'db', node_id: 'w2', has_data: true, cover: { state: 'elsewhere' }, restore_node: 'w1' },
    { name: 'files', node_id: 'w2', has_data: true, cover: { state: 'unavailable', node_id: 'w2' } },
    { name: 'cache', node_id: 'w1', has_data: true, cover: { state: 'unavailable', node_id: 'w2' } },
  ]
  node.answers['GET /api/backups'] = { body: { directories } }
  const { code, stderr } = await user.run('nodes', 'remove', 'w2')
  assert.equal(code, 2)
  assert.match(
    stderr,
    /restore db --node w1\n.*only copy of files.*\n.*stores the backups of cache.*\n.*--replace w2\n/,
  )

  node.answers['POST /api/repairs/plan'] = { body: { directories: [{ name: 'db', advice: 'Use the standby' }] } }
  const advised = (await user.run('nodes', 'remove', 'w2')).stderr
  assert.match(advised, /primary of db\. Use the standby\n.*only copy of files/)
  assert.doesNotMatch(advised, /backups restore/)
})
