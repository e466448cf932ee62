import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { before, test, type TestContext } from 'node:test'
import { createServer as createTlsServer } from 'node:tls'
import { type FakeUser, fakeUser, NOW_MS } from './fake-context.ts'
import { problem, type StubNode, stubNode, type TestAuthority, testAuthority, writeOperatorFile } from './stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const REVOKE = 'DELETE /api/tokens/t1'
const addressOf = ({ port }: { port: number }): string => `127.0.0.1:${port}`
const count = (node: StubNode, key: string): number =>
  node.requests.filter(({ method, path }) => `${method} ${path}` === key).length
const standbyOf = (leader: { port: number }) =>
  problem('P2P_HTTP_COORDINATOR_ONLY', 403, { details: { leader: addressOf(leader), coordinators: [] } })

/** Signs in at `first`, which lists itself and the others as coordinators. */
async function signedIn(t: TestContext, first: StubNode, ...others: { port: number }[]): Promise<FakeUser> {
  const user = fakeUser(t)
  first.answers['POST /auth/token'] = {
    body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' },
    headers: { 'p2p-coordinators': [first, ...others].map(addressOf).join(', ') },
  }
  writeOperatorFile(user, first.url, authority)
  assert.equal((await user.run('login')).code, 0)
  return user
}

async function listening(t: TestContext, server: ReturnType<typeof createServer>): Promise<{ port: number }> {
  const sockets: Socket[] = []
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return server.address() as AddressInfo
}

test('passes over a frozen coordinator, and sends later commands straight to the leader', async (t) => {
  const old = await stubNode(t, authority)
  const next = await stubNode(t, authority)
  const frozen = await listening(t, createServer())
  const user = await signedIn(t, old, frozen, next)
  old.answers[REVOKE] = standbyOf(frozen)
  next.answers[REVOKE] = { status: 204 }
  for (let i = 0; i < 2; i++) assert.equal((await user.run('token', 'revoke', 't1')).code, 0)
  assert.equal(count(next, REVOKE), 2)
  assert.equal(old.requests.at(-1)?.path, '/api/tokens/t1')
})

test("an agent's configuration keeps working while its first coordinator is frozen", async (t) => {
  const first = await stubNode(t, authority)
  const next = await stubNode(t, authority)
  const admin = await signedIn(t, first, next)
  const { env } = JSON.parse((await admin.run('mcp', '--print', 'config')).output).mcpServers.p2p
  assert.deepEqual([env.P2P_URL, env.P2P_FALLBACK_URLS], [first.url, next.url])

  next.answers['GET /internal/ca-cert'] = { body: { ca_certificate: authority.ca } }
  next.answers['GET /auth/session'] = { body: { name: 'assistant', role: 'viewer', program: 'agent' } }
  next.answers['GET /api/status'] = { body: { cluster: 'c1' } }
  next.answers['GET /api/deployments/shop/history'] = { body: { history: [] } }
  const frozen = await listening(t, createServer())
  const agent = fakeUser(t)
  agent.environment = { ...env, P2P_URL: `https://${addressOf(frozen)}`, P2P_TOKEN: 'P2PP1-agent' }
  const { code, stderr } = await agent.run('history', 'shop')
  assert.equal(code, 0, stderr)
})

test('prefers the leader to a coordinator that knows none, but accepts its answer if nobody leads', async (t) => {
  const isolated = await stubNode(t, authority)
  const other = await stubNode(t, authority)
  const user = await signedIn(t, isolated, other)
  const view = (leader: string | null) => ({ store: 'etcd', leader, term: 2, failures_tolerated: 0, coordinators: [] })
  isolated.answers['GET /api/coordinators'] = { body: view(null), headers: { 'p2p-no-leader': 'true' } }
  other.answers['GET /api/coordinators'] = { body: view('other') }
  const leader = async (...flags: string[]) =>
    JSON.parse((await user.run('coordinators', '-o', 'json', ...flags)).output).leader

  other.answers['GET /health/leader'] = problem('P2P_CLUSTER_NO_LEADER', 503)
  assert.equal(await leader(), null)
  other.answers['GET /health/leader'] = { body: {} }
  assert.equal(await leader('--url', isolated.url), null)
  assert.equal(await leader(), 'other')
})

test('waits for an election, and gives up after 15 s with the reason of each coordinator', async (t) => {
  const a = await stubNode(t, authority)
  const b = await stubNode(t, authority)
  const user = await signedIn(t, a, b)
  a.answers[REVOKE] = problem('P2P_CLUSTER_NO_LEADER', 503)
  b.answers[REVOKE] = () => (count(b, REVOKE) === 3 ? { status: 204 } : problem('P2P_CLUSTER_NO_LEADER', 503))
  assert.equal((await user.run('token', 'revoke', 't1')).code, 0)
  const { code, stderr } = await user.run('token', 'revoke', 't1')
  assert.equal(code, 75)
  assert.match(stderr, /No leader responded within 15 s/)
  for (const { url } of [a, b]) assert.ok(stderr.includes(url), stderr)
  assert.match(stderr, /with: p2p coordinators/)

  for (const node of [a, b]) node.answers['GET /api/coordinators'] = problem('P2P_CLUSTER_NO_LEADER', 503)
  const listed = await user.run('coordinators')
  assert.match(listed.stderr, /No leader responded within 15 s/)
  assert.doesNotMatch(listed.stderr, /with: p2p coordinators/)
})

test('does not wait for a dead leader again while the standbys elect its successor', async (t) => {
  const standby = await stubNode(t, authority)
  let dials = 0
  const dead = await listening(
    t,
    createServer(() => dials++),
  )
  const user = await signedIn(t, standby, dead)
  standby.answers[REVOKE] = () =>
    count(standby, REVOKE) === 5 ? { status: 204 } : problem('P2P_CLUSTER_NO_LEADER', 503)
  assert.equal((await user.run('token', 'revoke', 't1')).code, 0)
  assert.equal(dials, 1)
})

test('finds the leader behind many unreachable addresses, which it dials together', async (t) => {
  const old = await stubNode(t, authority)
  const next = await stubNode(t, authority)
  const held: Socket[] = []
  const closed = await listening(
    t,
    createServer((socket) => socket.destroy()),
  )
  let wereOpenTogether = false
  const hold = (socket: Socket): void => {
    held.push(socket.resume())
    wereOpenTogether ||= held.filter(({ destroyed }) => !destroyed).length > 1
  }
  const silent = await Promise.all([1, 2, 3].map(() => listening(t, createServer(hold))))
  const user = await signedIn(t, old, closed, ...silent, next)
  old.answers[REVOKE] = problem('P2P_HTTP_STOPPING', 503)
  next.answers[REVOKE] = { status: 204 }
  assert.equal((await user.run('token', 'revoke', 't1')).code, 0)
  assert.equal(count(next, REVOKE), 1)
  assert.ok(wereOpenTogether)
})

test('repeats a read whose connection breaks, but never a change', async (t) => {
  const a = await stubNode(t, authority)
  const b = await stubNode(t, authority)
  const breaking = await listening(
    t,
    createTlsServer(authority, (socket) => socket.on('error', () => {}).once('data', () => socket.destroy())),
  )
  const user = await signedIn(t, a, breaking, b)
  a.answers[REVOKE] = a.answers['GET /api/tokens'] = standbyOf(breaking)
  b.answers[REVOKE] = { status: 204 }
  b.answers['GET /api/tokens'] = { body: { tokens: [] } }
  const { code, stderr } = await user.run('token', 'revoke', 't1')
  assert.equal(code, 75)
  assert.match(stderr, /may have taken effect/)
  assert.equal(count(b, REVOKE), 0)
  assert.equal((await user.run('token', 'list')).code, 0)
})

test('does not repeat a change whose outcome is unknown', async (t) => {
  const a = await stubNode(t, authority)
  const b = await stubNode(t, authority)
  const user = await signedIn(t, a, b)
  a.answers[REVOKE] = problem('P2P_STORAGE_OUTCOME_UNKNOWN', 503)
  assert.equal((await user.run('token', 'revoke', 't1')).code, 75)
  assert.deepEqual([count(a, REVOKE), count(b, REVOKE)], [1, 0])
})

test('--url uses another node only if the chosen one names the leader', async (t) => {
  const a = await stubNode(t, authority)
  const b = await stubNode(t, authority)
  const user = await signedIn(t, a, b)
  b.answers[REVOKE] = { status: 204 }
  a.answers[REVOKE] = problem('P2P_HTTP_STOPPING', 503)
  assert.notEqual((await user.run('token', 'revoke', 't1', '--url', a.url)).code, 0)
  assert.equal(user.nowMs, NOW_MS, 'the command did not wait')
  a.answers[REVOKE] = standbyOf(b)
  assert.equal((await user.run('token', 'revoke', 't1', '--url', a.url)).code, 0)
  assert.equal(count(b, REVOKE), 1)
})

test('logs --follow resumes on another coordinator by time, and prints each line once', async (t) => {
  const a = await stubNode(t, authority)
  const b = await stubNode(t, authority)
  const user = await signedIn(t, a, b)
  const line = (seq: number) => ({
    timestamp: `2026-01-02T03:04:0${seq}.000Z`,
    node_id: 'w',
    level: 'INFO',
    logger_name: 'app',
    message: `line ${seq}`,
    fields: {},
    seq,
  })
  const stream = (id: number, lines: object[]) => ({
    body: `event: lines\nid: ${id}\ndata: ${JSON.stringify(lines)}\n\n`,
    headers: { 'content-type': 'text/event-stream' },
  })
  a.answers['GET /api/logs'] = { body: { logs: [line(1)], total: 1, latest_cursor: 900 } }
  a.answers['GET /api/logs/events'] = ({ headers }) =>
    headers['last-event-id'] ? problem('P2P_HTTP_STOPPING', 503) : stream(901, [line(2)])
  b.answers['GET /api/logs/events'] = ({ headers }) => {
    if (headers['last-event-id']) user.stop.abort()
    return stream(3, headers['last-event-id'] ? [] : [line(1), line(2), line(3)])
  }
  const { output } = await user.run('logs', '--follow')
  assert.deepEqual(output.match(/line \d/g), ['line 1', 'line 2', 'line 3'])
  assert.equal(b.requests[0]?.path, '/api/logs/events?after=0&since=2026-01-02T03%3A04%3A01.000Z')
  assert.deepEqual(
    b.requests.map(({ headers }) => headers['last-event-id']),
    [undefined, '3'],
  )
})
