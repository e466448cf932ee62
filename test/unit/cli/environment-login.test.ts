import assert from 'node:assert/strict'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, test, type TestContext } from 'node:test'
import { rootFingerprint } from '../../../src/client/session/sign-in/sign-in-by-name.ts'
import { fakeUser } from './fake-context.ts'
import { problem, stubNode, type TestAuthority, testAuthority } from './stub-node.ts'

const TOKEN = 'P2PP1-secret'
const HISTORY = 'GET /api/deployments/shop/history'

let authority: TestAuthority
let other: TestAuthority
before(async () => {
  authority = await testAuthority()
  other = await testAuthority()
})

async function runner(t: TestContext, server = authority) {
  const user = fakeUser(t)
  const node = await stubNode(t, server)
  const headers = { 'p2p-revocations': '1', 'p2p-coordinators': `127.0.0.1:${node.port}, localhost:${node.port}` }
  node.answers['GET /internal/ca-cert'] = { body: { ca_certificate: server.ca } }
  node.answers['GET /internal/crl'] = problem('P2P_PKI_REQUEST_UNKNOWN', 404)
  node.answers['GET /auth/session'] = { body: { name: 'ci', role: 'viewer', program: 'deploy' }, headers }
  node.answers['GET /api/status'] = { body: { cluster: 'c1' }, headers }
  node.answers[HISTORY] = { body: { history: [] }, headers }
  user.environment = { P2P_URL: node.url, P2P_TOKEN: `${TOKEN}\n`, P2P_FINGERPRINT: rootFingerprint(authority.ca) }
  const run = async (...more: string[]) => {
    const outcome = await user.run('history', 'shop', ...more)
    assert.doesNotMatch(outcome.stderr, /P2PP1-secret/)
    return outcome
  }
  return { user, node, run, tokens: () => node.requests.flatMap(({ authorization }) => authorization ?? []) }
}

test('three variables are enough, and nothing is written', async (t) => {
  const { user, node, run } = await runner(t)
  const { code, stderr } = await run()
  assert.equal(code, 0, stderr)
  assert.equal(node.requests.at(-1)?.authorization, `Bearer ${TOKEN}`)
  assert.equal(node.requests.filter(({ path }) => path.startsWith('/internal/crl')).length, 1)
  assert.deepEqual(readdirSync(user.folder), [])
})

test('names a variable that is missing or malformed, and sends no token', async (t) => {
  const { user, run, tokens } = await runner(t)
  const complete = user.environment
  const cases: [change: Record<string, string | undefined>, message: RegExp][] = [
    [{ P2P_URL: undefined }, /P2P_URL is empty or not set/],
    [{ P2P_TOKEN: '' }, /P2P_TOKEN is empty or not set/],
    [{ P2P_FINGERPRINT: '' }, /P2P_FINGERPRINT is empty or not set/],
    [{ P2P_TOKEN: `"${TOKEN}"` }, /P2P_TOKEN is not a service account token/],
    [{ P2P_FINGERPRINT: 'abc' }, /Invalid P2P_FINGERPRINT/],
    [{ P2P_FINGERPRINT: rootFingerprint(other.ca) }, /different cluster.*not sent.*P2P_FINGERPRINT/],
  ]
  for (const [change, message] of cases) {
    user.environment = { ...complete, ...change }
    const { code, stderr } = await run()
    assert.match(stderr, message)
    assert.notEqual(code, 0)
  }
  assert.deepEqual(tokens(), [])
})

test('sends no token to another server that returns the right root certificate', async (t) => {
  const { node, run, tokens } = await runner(t, other)
  for (const body of [{ ca_certificate: authority.ca }, { ca_certificate: `${authority.ca}\n${other.ca}` }, '<html>']) {
    node.answers['GET /internal/ca-cert'] = { body }
    assert.match((await run()).stderr, /P2P_PKI_UNTRUSTED_COORDINATOR/)
  }
  assert.deepEqual(tokens(), [])
})

test('a fallback that is unreachable or of another cluster gets no token, and is named if none works', async (t) => {
  const { user, node, run, tokens } = await runner(t)
  const stranger = await runner(t, other)
  const closed = 'https://127.0.0.1:1'
  const environment = { ...user.environment, P2P_URL: closed }

  user.environment = { ...environment, P2P_FALLBACK_URLS: stranger.node.url }
  assert.match((await run()).stderr, /Cannot reach https:\/\/127.0.0.1:1\b.*\n.*belongs to a different cluster/)

  user.environment = { ...environment, P2P_FALLBACK_URLS: `${stranger.node.url}, ${node.url}` }
  assert.match((await run('--url', closed)).stderr, /P2P_CLI_UNREACHABLE/)
  assert.deepEqual(tokens(), [])
  assert.equal((await run()).code, 0)
  assert.deepEqual(stranger.tokens(), [])

  user.environment = { ...environment, P2P_FALLBACK_URLS: 'http://b:8001' }
  assert.match((await run()).stderr, /Invalid URL in P2P_FALLBACK_URLS "http:\/\/b:8001"/)
})

test('explains a token that is rejected at the start or later', async (t) => {
  const { node, run } = await runner(t)
  for (const route of [HISTORY, 'GET /auth/session']) {
    node.answers[route] = problem('P2P_AUTH_TOKEN_INVALID', 401)
    const { code, stderr } = await run()
    assert.match(stderr, /rejected P2P_TOKEN.*p2p users reset/)
    assert.equal(code, 77)
  }
})

test('uses a stored login only with --profile, or if incomplete variables agree with it', async (t) => {
  const { user, run, tokens } = await runner(t)
  const { P2P_FINGERPRINT: fingerprint = '' } = user.environment
  writeFileSync(join(user.folder, 'token'), 'P2PP1-stored')
  assert.equal((await user.run('login', '--token-file', 'token', '--fingerprint', fingerprint)).code, 0)
  assert.deepEqual([(await run()).code, tokens().at(-1)], [0, `Bearer ${TOKEN}`])
  assert.deepEqual([(await run('--profile', 'default')).code, tokens().at(-1)], [0, 'Bearer P2PP1-stored'])
  user.environment = { P2P_TOKEN: TOKEN }
  assert.equal((await run()).code, 77)
  user.environment = { P2P_TOKEN: 'P2PP1-stored' }
  assert.equal((await run()).code, 0)
})
