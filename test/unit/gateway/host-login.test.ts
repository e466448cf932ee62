import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { Agent, createServer, type IncomingMessage, request, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { TokenIssuer } from '../../../src/access/coordinator/index.ts'
import { TokenVerifier } from '../../../src/access/tokens/token-verifier.ts'
import type { UserRole } from '../../../src/base/cluster/identity.ts'
import { silentLogger as log } from '../../../src/base/logging/log.ts'
import type { GatewayPlan, Host } from '../../../src/gateway/contract/gateway-admin.ts'
import type { DashboardUser } from '../../../src/gateway/contract/host-sign-ins.ts'
import { CodedSignIns } from '../../../src/gateway/coordinator/host-sign-ins.ts'
import { hashPassword } from '../../../src/gateway/password-hash.ts'
import { AccessCheck } from '../../../src/gateway/process/access-check.ts'
import { UserAdmission } from '../../../src/gateway/process/admission.ts'
import { respondWithPage } from '../../../src/gateway/process/response-page.ts'
import { NodeCalls } from '../../../src/gateway/process/node-calls.ts'
import { systemRandom as random } from '../../../src/platform/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryStore } from '../../support/memory-store.ts'

const PAGE = { accept: 'text/html', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' }
const HOUR_MS = 3_600_000

type Ask = (path: string, headers: Record<string, string>, method: string) => Promise<IncomingMessage>

/** A browser with its cookies for one host and its last response. */
class Browser {
  readonly cookies = new Map<string, string>()
  readonly #ask: Ask

  constructor(ask: Ask) {
    this.#ask = ask
  }

  async open(path: string, headers: Record<string, string> = PAGE, method = 'GET') {
    const cookie = [...this.cookies].map(([name, value]) => `${name}=${value}`).join('; ')
    const answer = await this.#ask(path, { host: 'tool.example', ...(cookie !== '' && { cookie }), ...headers }, method)
    for (const line of answer.headers['set-cookie'] ?? []) {
      const [, name = '', value = ''] = /^([^=]+)=([^;]*)/.exec(line) ?? []
      assert.match(line, /^__Host-[^;]+;.*Path=\/; Secure; HttpOnly; SameSite=Lax$/)
      if (line.includes('Max-Age=0')) this.cookies.delete(name)
      else this.cookies.set(name, value)
    }
    const { statusCode: status, headers: answered } = answer
    return { status, location: answered.location ?? '', body: await text(answer) }
  }
}

/** Starts a gateway's admission check, a backend that echoes the user, and a coordinator. */
async function start(t: TestContext, login: UserRole = 'viewer', passwordHashes: string[] = []) {
  const clock = new ManualClock()
  const tokens = new TokenIssuer({ store: new MemoryStore(), clock, random, log }, { cluster: 'c1' })
  await tokens.start(new AbortController().signal)
  const host = (name: string, more: Partial<Host> = {}): Host => {
    return { name, path: '/', service: 'tool', by: 'test', atMs: 0, ...more }
  }
  const hosts = [host('tool.example', { login }), host('other.example', { login }), host('open.example')]
  const gateway = { nodeId: 'edge-1', httpPort: 80, httpsPort: 443, trustedProxies: [] }
  const keys = () => (JSON.parse(tokens.publicKeys()) as { keys: object[] }).keys
  const signIns = new CodedSignIns(
    {
      clock,
      random,
      keys,
      gatewayAdmin: () => ({ hosts: () => hosts, gateways: () => [gateway] }),
      sign: (assertion) => tokens.signAssertion(assertion),
      endSession: (id, endsMs) => tokens.withdraw([{ id, endsMs }]),
    },
    'c1',
  )
  const questions: NodeCalls = new NodeCalls(clock, (report) => {
    assert.equal(report.type, 'question')
    const { id, method, params } = report as Extract<typeof report, { type: 'question' }>
    const answer =
      method === 'redeem_code' ? signIns.redeem(params as never) : signIns.endSession(Object.values(params)[0])
    answer.then(
      (given) => questions.answer({ type: 'answer', id, answer: given }),
      (error: { code: string; message: string }) => questions.answer({ type: 'answer', id, error }),
    )
  })
  const admission = new UserAdmission({ clock, random, log, questions })
  const follow = (): void => admission.applyFacts({ keys: keys(), revoked: tokens.revokedIds() })
  const plan = {
    gateway,
    hosts: hosts.filter((each) => !each.login),
    guardedHosts: hosts.filter((each) => each.login),
    signIn: { origin: 'https://p2p.example', coordinator: 'c' },
  } as unknown as GatewayPlan
  admission.applyPlan(plan, 'c1')
  follow()
  tokens.onKeysChange(follow)

  const access = new AccessCheck({ admission, clock, random, log })
  const server: Server = createServer((asked, response) => {
    const name = asked.headers.host as string
    const rules = { login, pause: undefined, allowLists: [], passwordHashes }
    void access.refusalOf(rules, { name, address: '192.0.2.1' }, asked, response).then((refusal) => {
      if (refusal) respondWithPage(response, refusal)
      else if (asked.url === '/stream') response.write('begun')
      else if (asked.url === '/authorization') response.end(access.hasOurPassword(asked) ? 'removed' : 'passed')
      else response.end(JSON.stringify(admission.headersOf(asked)))
    })
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const agent = new Agent()
  t.after(() => {
    agent.destroy()
    server.closeAllConnections()
    server.close()
  })
  const ask: Ask = async (path, headers, method) => {
    const { port } = server.address() as AddressInfo
    const [answer] = await once(request({ port, path, headers, method, agent }).end(), 'response')
    return answer as IncomingMessage
  }
  const ada = { name: 'ada', role: 'viewer', sid: 's1', endsMs: clock.wallMs() + HOUR_MS } as const

  /** Opens a page and signs in at the dashboard. @returns the return URL, without its origin */
  async function signIn(visitor: Browser, path = '/', person: DashboardUser = ada): Promise<string> {
    const { status, location } = await visitor.open(path)
    assert.equal(status, 303)
    const [page, fragment] = location.split('#')
    assert.equal(page, 'https://p2p.example/dashboard')
    const visit = Object.fromEntries(new URLSearchParams(fragment)) as { host: string; browser: string; path: string }
    const back = new URL(signIns.begin(person, visit))
    assert.equal(back.origin, 'https://tool.example')
    return back.pathname + back.search
  }
  return { clock, tokens, signIns, signIn, ada, ask, newVisitor: () => new Browser(ask) }
}

test('returns a user to the page after sign-in and identifies the user to the service', async (t) => {
  const { signIn, newVisitor } = await start(t)
  const visitor = newVisitor()
  const { status, location } = await visitor.open(await signIn(visitor, '/d/1?a=%2F&b=%C3%BC'))
  assert.deepEqual([status, location], [303, 'https://tool.example/d/1?a=%2F&b=%C3%BC'])
  const [, user, , role, , assertion] = JSON.parse((await visitor.open('/d/1')).body) as string[]
  assert.deepEqual([user, role], ['ada', 'viewer'])
  assert.equal(assertion, visitor.cookies.get('__Host-p2p_login'))
})

test("hides only the gateway's own password from the service when a host has both a login and a password", async (t) => {
  const { signIn, newVisitor } = await start(t, 'viewer', [await hashPassword('for guests', random)])
  const visitor = newVisitor()
  await visitor.open(await signIn(visitor))
  const fateOf = async (authorization: string) => (await visitor.open('/authorization', { authorization })).body
  assert.equal(await fateOf(`Basic ${btoa('ada:for guests')}`), 'removed')
  assert.equal(await fateOf('Bearer token'), 'passed')
  // Exceed the limit on failed password attempts.
  for (let count = 0; count < 12; count++) assert.equal(await fateOf(`Basic ${btoa('ada:of the app')}`), 'passed')
  assert.equal((await newVisitor().open('/', { authorization: `Basic ${btoa('x:guess')}` })).status, 429)
})

test('accepts a code only once, within a minute, from one browser and for one host', async (t) => {
  const { clock, signIn, newVisitor } = await start(t)
  const first = newVisitor()
  const second = newVisitor()
  await second.open('/')
  const stolen = await signIn(first)
  assert.equal((await second.open(stolen)).status, 403)
  assert.equal((await first.open(stolen)).status, 403, 'a code that another browser has tried is no longer valid')

  const late = await signIn(first)
  clock.advance(60_000)
  assert.equal((await first.open(late)).status, 403)

  assert.equal((await first.open(await signIn(first), { ...PAGE, host: 'other.example' })).status, 403)

  const good = await signIn(first)
  assert.equal((await first.open(good)).status, 303)
  const again = await first.open(good)
  assert.deepEqual(
    [again.status, again.location],
    [303, 'https://tool.example/'],
    'a signed-in user is redirected to the site',
  )
  first.cookies.delete('__Host-p2p_login')
  assert.equal((await first.open(good)).status, 403)
  for (const code of ['', '?code=', '?code=x', `?code=${'A'.repeat(43)}`, `?code=${'%00'.repeat(43)}`]) {
    assert.equal((await first.open(`/.well-known/p2p/signed-in${code}`)).status, 403, code)
  }
})

test('always redirects back to the host, whatever the path contains', async (t) => {
  const { signIns, ada, newVisitor } = await start(t)
  const visitor = newVisitor()
  await visitor.open('/')
  const browser = createHash('sha256')
    .update(visitor.cookies.get('__Host-p2p_browser') as string)
    .digest('base64url')
  for (const path of [
    '//evil.example',
    '/\\evil.example',
    '/%0d%0aset-cookie:a=b',
    '@evil.example',
    '.evil.example',
    '/\r\nx: y',
  ]) {
    const back = new URL(signIns.begin(ada, { host: 'tool.example', browser, path }))
    const { location } = await visitor.open(back.pathname + back.search)
    assert.equal(new URL(location).origin, 'https://tool.example', path)
    visitor.cookies.delete('__Host-p2p_login')
  }
  for (const host of [
    'evil.example',
    'open.example',
    'tool.example:8443',
    'tool.example@evil.example',
    'a/tool.example',
    '',
  ]) {
    assert.throws(() => signIns.begin(ada, { host, browser, path: '/' }), { code: 'P2P_GATEWAY_HOST_INVALID' }, host)
  }
})

test('redirects only page loads to the dashboard', async (t) => {
  const { newVisitor } = await start(t)
  const visitor = newVisitor()
  const others = [
    [{ accept: '*/*' }, 'GET'],
    [{ ...PAGE, 'sec-fetch-mode': 'cors' }, 'GET'],
    [{ ...PAGE, 'sec-fetch-dest': 'iframe' }, 'GET'],
    [PAGE, 'POST'],
  ] as const
  for (const [headers, method] of others) assert.equal((await visitor.open('/', headers, method)).status, 401)
  assert.equal((await visitor.open('/', { ...PAGE, host: 'open.example' })).status, 200)
})

test('rejects an assertion without its browser secret, and any other kind of token', async (t) => {
  const { clock, tokens, signIn, newVisitor } = await start(t)
  const visitor = newVisitor()
  await visitor.open(await signIn(visitor))
  const assertion = visitor.cookies.get('__Host-p2p_login') as string
  const isIn = async (login: string, browser?: string): Promise<boolean> => {
    const cookie = `__Host-p2p_login=${login}${browser === undefined ? '' : `; __Host-p2p_browser=${browser}`}`
    return (await newVisitor().open('/', { cookie })).status === 200
  }
  const browser = visitor.cookies.get('__Host-p2p_browser')
  assert.equal(await isIn(assertion, browser), true)
  assert.equal(await isIn(assertion), false)
  assert.equal(await isIn(assertion, 'A'.repeat(43)), false)
  const { access_token: accessToken } = await tokens.sign({ name: 'ada', role: 'admin' }, 600)
  for (const other of [accessToken, `${assertion.slice(0, -4)}AAAA`, 'a.b.c', '']) {
    assert.equal(await isIn(other, browser), false)
  }
  const verifier = new TokenVerifier({ clock, tokenKeys: () => [tokens.publicKeys()] }, { cluster: () => 'c1' })
  await assert.rejects(verifier.verify(assertion), { code: 'P2P_AUTH_TOKEN_INVALID' })
})

test('closes open connections when their session is revoked or expires', async (t) => {
  const { clock, tokens, signIn, ada, ask, newVisitor } = await start(t)
  const visitor = newVisitor()
  await visitor.open(await signIn(visitor))
  const cookie = [...visitor.cookies].map(([name, value]) => `${name}=${value}`).join('; ')
  const stream = await ask('/stream', { host: 'tool.example', cookie }, 'GET')
  const cut = assert.rejects(text(stream), { code: 'ECONNRESET' })
  await tokens.withdraw([{ id: 's1', endsMs: ada.endsMs }])
  await cut
  assert.equal((await visitor.open('/', { accept: '*/*' })).status, 401)

  await visitor.open(await signIn(visitor, '/', { ...ada, sid: 's2' }))
  assert.equal((await visitor.open('/')).status, 200)
  clock.advance(HOUR_MS)
  assert.equal((await visitor.open('/', { accept: '*/*' })).status, 401)
})

test('denies a user whose role is too low and issues no code', async (t) => {
  const { signIn, ada, newVisitor } = await start(t, 'operator')
  await assert.rejects(signIn(newVisitor()), {
    code: 'P2P_RPC_ACCESS_DENIED',
    message: /requires the operator role, but ada has the viewer role/,
  })
  const visitor = newVisitor()
  await visitor.open(await signIn(visitor, '/', { ...ada, role: 'admin' }))
  assert.equal((await visitor.open('/')).status, 200)
})

test('revokes the session everywhere on sign-out, but not on a cross-site request', async (t) => {
  const { tokens, signIn, newVisitor } = await start(t)
  const visitor = newVisitor()
  await visitor.open(await signIn(visitor))
  const asked = await visitor.open('/.well-known/p2p/logout', { ...PAGE, 'sec-fetch-site': 'cross-site' })
  assert.match(asked.body, /<form method="post"/)
  assert.equal(tokens.isRevoked('s1'), false)
  const own = { ...PAGE, 'sec-fetch-site': 'same-origin' }
  assert.match((await visitor.open('/.well-known/p2p/logout', own, 'POST')).body, /You are signed out/)
  assert.deepEqual([tokens.isRevoked('s1'), visitor.cookies.size], [true, 0])
})
