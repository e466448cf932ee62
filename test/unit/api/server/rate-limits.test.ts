import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RequestGuard } from '../../../../src/api/server/request-guard.ts'
import { RateLimiter } from '../../../../src/transport/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { jsonBody, nodeConnection, startStubNode, strangerConnection } from '../support/stub-node.ts'

function limitsOf(burst: number) {
  const clock = new ManualClock()
  const limiter = () => new RateLimiter({ clock }, { perMinute: 60, burst })
  return { clock, limits: { rpc: limiter(), health: limiter(), default: limiter(), reads: limiter() } }
}

test('tells a rate-limited anonymous caller when to retry, and accepts the retry', async () => {
  const { clock, limits } = limitsOf(2)
  await using node = await startStubNode({ limits })
  assert.equal((await node.ask('/health')).status, 200)
  assert.equal((await node.ask('/health')).status, 200)
  const refused = await node.ask('/health')
  assert.deepEqual([refused.status, refused.headers.get('retry-after')], [429, '1'])
  assert.deepEqual(refused.json().code, 'P2P_RPC_RATE_LIMITED')
  assert.equal(refused.json().retryable, true)
  clock.advance(1_000)
  assert.equal((await node.ask('/health')).status, 200)
})

test('keeps one bucket per IPv4 address or IPv6 network, regardless of headers', async () => {
  const { limits } = limitsOf(1)
  await using node = await startStubNode({ limits })
  const ask = async (address: string, headers: Record<string, string> = {}): Promise<number> => {
    node.transport.connection = strangerConnection(address)
    return (await node.ask('/health', { headers })).status
  }
  assert.equal(await ask('192.0.2.1'), 200)
  assert.equal(await ask('192.0.2.2'), 200)
  assert.equal(await ask('192.0.2.1', { 'x-forwarded-for': '203.0.113.9', 'x-real-ip': '203.0.113.9' }), 429)
  assert.equal(await ask('2001:db8::1'), 200)
  assert.equal(await ask('2001:db8::2'), 429)
})

test('the three limit classes are independent', async () => {
  const { limits } = limitsOf(1)
  await using node = await startStubNode({ limits })
  const token = await node.tokenFor('viewer')
  assert.equal((await node.ask('/services', { token })).status, 200)
  assert.equal((await node.ask('/services', { token })).status, 429)
  assert.equal((await node.ask('/metrics', { token })).status, 200)
  assert.equal((await node.ask('/rpc', { ...jsonBody({}), token })).status, 200)
  const refused = await node.ask('/rpc', { ...jsonBody({}), token })
  assert.deepEqual([refused.status, refused.headers.get('retry-after')], [429, '1'])
})

test('limits a user across all source addresses', async () => {
  const { limits } = limitsOf(1)
  await using node = await startStubNode({ limits })
  const token = await node.tokenFor('viewer')
  assert.equal((await node.ask('/services', { token })).status, 200)
  node.transport.connection = strangerConnection('198.51.100.1')
  assert.equal((await node.ask('/services', { token: await node.tokenFor('viewer') })).status, 429)
})

test('user limits do not apply to nodes', async () => {
  const { limits } = limitsOf(1)
  await using node = await startStubNode({ limits })
  node.transport.connection = nodeConnection('worker')
  for (let i = 0; i < 5; i++) {
    assert.equal((await node.ask('/rpc', jsonBody({}))).status, 200)
    assert.equal((await node.ask('/cluster/nodes')).status, 200)
    assert.equal((await node.ask('/health')).status, 200)
  }
})

test('limits a flooding node without affecting other nodes or its certificate renewal', async () => {
  const { clock, limits } = limitsOf(1)
  let nodeId = 'rogue'
  const authenticator = { authenticate: async () => ({ kind: 'node', nodeId, role: 'worker' }) as const }
  const gate = new RequestGuard({ clock, authenticator, limits })
  const request = { headers: {}, connection: nodeConnection('worker') }
  for (let i = 0; i < 6_000; i++) await gate.admit('POST /rpc', request)
  for (const key of ['POST /rpc', 'GET /metrics', 'GET /health', undefined] as const) {
    await assert.rejects(gate.admit(key, request), {
      code: 'P2P_RPC_RATE_LIMITED',
      details: { retry_after_s: 1 },
    })
  }
  await gate.admit('POST /internal/cert-request', request)
  clock.advance(1)
  await gate.admit('POST /rpc', request)
  nodeId = 'honest'
  await gate.admit('POST /rpc', request)
})

test('limits guessing of credentials, tokens and paths by address', async () => {
  for (const guess of [
    ['/auth/token', jsonBody({ credential: 'P2PO1-wrong' }), 401],
    ['/services', { token: 'a.b.c' }, 401],
    ['/nope', {}, 401],
  ] as const) {
    const { limits } = limitsOf(2)
    await using node = await startStubNode({ limits })
    const [path, init, status] = guess
    const answers = [await node.ask(path, init), await node.ask(path, init), await node.ask(path, init)]
    assert.deepEqual(
      answers.map((answer) => answer.status),
      [status, status, 429],
      path,
    )
  }
})

test('limits nothing when rate limiting is disabled', async () => {
  await using node = await startStubNode()
  for (let i = 0; i < 20; i++) assert.equal((await node.ask('/health')).status, 200)
})

test('joining has its own limit, which admits a thousand machines behind one address but not a flood', async () => {
  const { clock, limits } = limitsOf(1)
  const authenticator = { authenticate: async () => assert.fail('public routes must not authenticate') }
  const gate = new RequestGuard({ clock, authenticator, limits })
  const request = { headers: {}, connection: strangerConnection() }
  for (let i = 0; i < 1_000; i++) {
    await gate.admit('GET /internal/ca-cert', request)
    await gate.admit('POST /internal/cert-nonce', request)
    await gate.admit('POST /internal/cert-request', request)
  }
  await assert.rejects(gate.admit('POST /internal/cert-nonce', request), { code: 'P2P_RPC_RATE_LIMITED' })
  clock.advance(10)
  await gate.admit('POST /internal/cert-nonce', request)
})

test('page assets have their own limit, which admits several users behind one address but not a flood', async () => {
  const { clock, limits } = limitsOf(1)
  const authenticator = { authenticate: async () => assert.fail('public routes must not authenticate') }
  const gate = new RequestGuard({ clock, authenticator, limits })
  const request = { headers: {}, connection: strangerConnection() }
  await gate.admit('GET /dashboard', request)
  for (let i = 0; i < 500; i++) {
    await gate.admit('GET /dashboard/assets/{file}', request)
    await gate.admit('GET /docs/assets/{file}', request)
  }
  await assert.rejects(gate.admit('GET /dashboard/assets/{file}', request), { code: 'P2P_RPC_RATE_LIMITED' })
  await assert.rejects(gate.admit('GET /dashboard', request), { code: 'P2P_RPC_RATE_LIMITED' })
})

test("a user's polling has its own limit, which neither delays other requests nor applies to anonymous callers", async () => {
  const { clock, limits } = limitsOf(1)
  const reads = new RateLimiter({ clock }, { perMinute: 60, burst: 3 })
  await using node = await startStubNode({ limits: { ...limits, reads } })
  const token = await node.tokenFor('admin')
  const allowed = async (path: string, options = {}): Promise<number> => {
    let count = 0
    while (count < 10 && (await node.ask(path, options)).status !== 429) count++
    return count
  }
  assert.equal(await allowed('/api/templates', { token }), 3)
  assert.equal(await allowed('/api/no-such-route', { token }), 1)
  assert.equal(await allowed('/api/templates'), 1)
})
