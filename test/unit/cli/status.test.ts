import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { parse } from 'yaml'
import { fakeUser, NOW_MS } from './fake-context.ts'
import { problem, stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const authority = await testAuthority()

const NODE = {
  node_id: 'c1',
  role: 'coordinator',
  cluster: 'home',
  version: '3.4.0',
  status: 'healthy',
  started_at: new Date(NOW_MS).toISOString(),
  addresses: ['10.0.0.1:8001'],
  services: { total: 4, healthy: 4, degraded: 0 },
  members: { alive: 2, suspected: 0, dead: 0, left: 0 },
  certificate: { serial: 'ab' },
}
const CALM = { ...NODE, attention: [], problems: [], cluster_status: 'healthy' }

function deployed(service: string, healthy: number, wanted: number, more: object = {}): object {
  return {
    deployment: { service, version: '1' },
    healthy,
    running: healthy,
    wanted,
    instances: [],
    problems: [],
    ...more,
  }
}

/** A leader that runs none of the applications itself. */
async function cluster(t: TestContext) {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  const record = { status: 'healthy', version: '1' }
  const deployments = [
    deployed('shop-web', 2, 2),
    deployed('shop-db', 1, 1),
    deployed('shop-report', 0, 1, { job: { runs: [] } }),
    deployed('wiki', 1, 3),
    deployed('mail', 0, 1),
    deployed('blog', 1, 1),
    deployed('old', 0, 0, { deployment: { service: 'old', is_stopped: true, by: 'person:ada' } }),
  ]
  const hosts = ['shop-web', 'blog'].map((service) => ({ host: `${service}.example`, service }))
  node.answers = {
    'POST /auth/token': { body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'viewer' } },
    'GET /api/status': { body: CALM },
    'GET /api/deployments': { body: { deployments } },
    'GET /api/projects': { body: { projects: [{ name: 'shop', services: ['shop-db', 'shop-web', 'shop-report'] }] } },
    'GET /api/hosts': { body: { hosts } },
    'GET /cluster/nodes': {
      body: {
        nodes: [
          { node_id: 'w1', status: 'alive', services: { system: record, local: record } },
          { node_id: 'w2', status: 'dead', services: { lost: record } },
        ],
      },
    },
  }
  writeOperatorFile(user, node.url, authority)
  const json = async (...words: string[]) => {
    const { code, output, stderr } = await user.run('status', '-o', 'json', ...words)
    assert.equal(code, 0, stderr)
    return JSON.parse(output) as Record<string, unknown> & { applications?: { name: string; status: string }[] }
  }
  return { user, node, json }
}

test('lists the applications of the whole cluster, worst first, and exits with 0', async (t) => {
  const { user } = await cluster(t)
  const { code, output } = await user.run('status')
  assert.equal(code, 0)
  assert.match(output, /^Applications +1 lost, 1 failing, 1 degraded, 3 healthy, 1 stopped$/m)
  const rows = output.split('\n\n')[1]?.split('\n') ?? []
  assert.deepEqual(
    rows.map((row) => row.replaceAll(/ +/g, ' ').trim()),
    [
      'APPLICATION STATUS HEALTHY HOSTS',
      'lost lost 0/1 -',
      'mail failing 0/1 -',
      'wiki degraded 1/3 -',
      'blog healthy 1/1 blog.example',
      'local healthy 1/1 -',
      'shop healthy 3/3 shop-web.example',
      'old stopped - -',
    ],
  )
})

test("keeps every field of the node's status in JSON and YAML", async (t) => {
  const { user, json } = await cluster(t)
  const { applications, ...rest } = await json()
  assert.deepEqual(rest, CALM)
  assert.deepEqual(applications?.at(-2), {
    name: 'shop',
    kind: 'project',
    status: 'healthy',
    healthy: 3,
    wanted: 3,
    services: ['shop-db', 'shop-web', 'shop-report'],
    hosts: ['shop-web.example'],
  })
  assert.deepEqual(parse((await user.run('status', '-o', 'yaml')).output), { ...CALM, applications })
})

test('an application with healthy instances is not healthy while its site is down or its job fails', async (t) => {
  const { node, json } = await cluster(t)
  const attention = [
    { title: 'No gateway serves blog.example', host: 'blog.example', impact: 'site-down' },
    { title: 'Job shop-report failed', service: 'shop-report', impact: 'indirect' },
    { title: 'mail is backed up late', service: 'mail', impact: 'indirect' },
  ]
  node.answers['GET /api/status'] = { body: { ...CALM, attention } }
  const statuses = Object.fromEntries((await json()).applications?.map(({ name, status }) => [name, status]) ?? [])
  assert.deepEqual([statuses['blog'], statuses['shop'], statuses['mail']], ['failing', 'degraded', 'failing'])
})

test("a standby's status includes the leader's view of the cluster", async (t) => {
  const { node, json } = await cluster(t)
  const standby = await stubNode(t, authority)
  standby.answers['GET /api/status'] = { body: { ...NODE, node_id: 'c2' } }
  const details = { leader: `127.0.0.1:${node.port}` }
  standby.answers['GET /api/projects'] = problem('P2P_HTTP_COORDINATOR_ONLY', 421, { details })
  const { applications, ...rest } = await json('--url', standby.url)
  assert.deepEqual(rest, { ...CALM, node_id: 'c2' })
  assert.equal(applications?.length, 7)
})

test('says why the applications are unknown, and still shows the node', async (t) => {
  const { user, node, json } = await cluster(t)
  node.answers['GET /api/status'] = { body: NODE }
  for (const [code, status] of [
    ['P2P_HTTP_COORDINATOR_ONLY', 421],
    ['P2P_RPC_ACCESS_DENIED', 403],
    ['P2P_CLUSTER_NO_LEADER', 503],
  ] as const) {
    node.answers['GET /api/projects'] = problem(code, status)
    const { applications_unknown: reason, ...rest } = await json()
    assert.deepEqual(rest, NODE, code)
    assert.equal(typeof reason, 'string', code)
    const { output } = await user.run('status')
    assert.match(output, /^Status +healthy \(this node only;.*\nApplications +unknown: \S[\s\S]*^Node +c1/m, code)
  }
})

test('does not wait for a leader if the node knows none', async (t) => {
  const { node, json } = await cluster(t)
  node.answers['GET /api/status'] = { body: NODE, headers: { 'p2p-no-leader': '1' } }
  assert.match(String((await json())['applications_unknown']), /knows no leader/)
  assert.equal(node.requests.at(-1)?.path, '/api/status')
})

test('names the nodes without a sandbox, and still calls the cluster healthy', async (t) => {
  const { user, node } = await cluster(t)
  node.answers['GET /api/status'] = { body: { ...CALM, nodes_without_sandbox: ['w1', 'w2'] } }
  const { code, output } = await user.run('status')
  assert.equal(code, 0)
  assert.match(output, /^Status +healthy$/m)
  assert.match(output, /^Sandbox +none on w1, w2, so programs are not confined: run p2p doctor there$/m)
})
