import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { fakeUser } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const authority = await testAuthority()
const HOST = { host: 'shop.example', service: 'shop', by: 'ada', set_at_ms: 0 }

function gateway(id: string, state: string, plan?: 'pending' | 'unsaved') {
  const problem = plan && { plan_state: plan, plan_problem: `Gateway ${id} is ${plan}` }
  return { node_id: id, http_port: 80, https_port: 443, trusted_proxies: [], state, ...problem }
}

async function cluster(t: TestContext, gateways: () => object[], nodes: object[] = []) {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  writeOperatorFile(user, node.url, authority)
  Object.assign(node.answers, {
    'POST /auth/token': { body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' } },
    'GET /api/hosts': { body: { hosts: [HOST] } },
    'PUT /api/hosts': { body: HOST },
    'PUT /api/gateways/edge': () => ({ body: gateways()[0] }),
    'DELETE /api/hosts/shop.example': { status: 204 },
    'DELETE /api/users/ada': { status: 204 },
    'GET /cluster/nodes': { body: { nodes } },
    'GET /api/gateways': () => ({ body: { gateways: gateways() } }),
  })
  return user
}

for (const words of [
  ['hosts'],
  ['gateways'],
  ['hosts', 'set', 'shop.example', '--allow', '10.0.0.0/8'],
  ['hosts', 'pause', 'shop.example'],
  ['hosts', 'resume', 'shop.example'],
  ['hosts', 'remove', 'shop.example'],
]) {
  test(`p2p ${words.slice(0, 2).join(' ')} names each gateway that has not applied or stored the hosts`, async (t) => {
    const user = await cluster(t, () => [
      gateway('fine', 'running'),
      gateway('full', 'running', 'unsaved'),
      gateway('hung', 'running', 'pending'),
      gateway('lost', 'away', 'pending'),
    ])
    const { code, stderr } = await user.run(...words)
    assert.equal(code, 0, stderr)
    assert.deepEqual(stderr.match(/(?<=^Warning: Gateway )\w+/gm), ['full', 'hung', 'lost'])
  })
}

for (const [about, addresses, settings, advice] of [
  ['a public address', ['172.31.0.10', '203.0.113.1'], {}, /gateways: 203\.0\.113\.1\nTest it now/],
  ['only a private address', ['172.31.0.10'], {}, /gateways: 172\.31\.0\.10\nOnly the local network .* public address/],
  ['a load balancer', ['172.31.0.10'], { proxy_protocol: ['172.31.0.5'] }, /records at the proxy or load balancer/],
] as const) {
  test(`gives DNS advice for a gateway with ${about}`, async (t) => {
    const nodes = [{ node_id: 'edge', address: addresses[0], addresses }]
    const user = await cluster(t, () => [{ ...gateway('edge', 'running'), ...settings }], nodes)
    assert.match((await user.run('hosts', 'set', 'shop.example', '--service', 'shop')).stderr, advice)
  })
}

test('warns if every address may send a PROXY protocol header', async (t) => {
  const user = await cluster(t, () => [gateway('edge', 'running')])
  const add = async (range: string) => (await user.run('gateways', 'add', 'edge', '--proxy-protocol', range)).stderr
  assert.match(await add('0.0.0.0/0'), /can claim any address/)
  assert.doesNotMatch(await add('10.0.0.0/24'), /warning/)
})

test('waits for a gateway to confirm a change before it warns', async (t) => {
  let asked = 0
  const user = await cluster(t, () => [gateway('slow', 'running', ++asked < 3 ? 'pending' : undefined)])
  assert.doesNotMatch((await user.run('hosts', 'pause', 'shop.example')).stderr, /Warning/)
  assert.equal(asked, 3)
})

test('removing a user names each gateway that cannot have learnt of it', async (t) => {
  const user = await cluster(t, () => [gateway('fine', 'running'), gateway('lost', 'away')])
  const { stderr } = await user.run('users', 'remove', 'ada', '--yes')
  assert.deepEqual(stderr.match(/(?<=^Warning: Gateway )\w+/gm), ['lost'])
})

test('p2p hosts default refuses anything but a domain, before it connects', async (t) => {
  for (const text of [
    'https://apps.example',
    'apps.example/x',
    'apps.example:80',
    '192.0.2.1',
    'a b.example',
    'remove',
    '',
  ]) {
    const { code, stderr } = await fakeUser(t).run('hosts', 'default', text)
    assert.notEqual(code, 0)
    assert.match(stderr, /Invalid domain .*apps\.example, not a URL/)
  }
})
