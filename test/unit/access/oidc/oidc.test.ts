import assert from 'node:assert/strict'
import { createHmac } from 'node:crypto'
import { test } from 'node:test'
import { generateKeyPair, type JWTPayload, SignJWT } from 'jose'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { createFetchJson } from '../../../../src/access/oidc/oidc-fetch.ts'
import { createOidc, type OidcOptions } from '../../../../src/access/oidc/oidc.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { UNRECORDED } from '../support/unrecorded.ts'
import { startUserServices } from '../support/start-user-services.ts'
import { startStubNode } from '../../api/support/stub-node.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { CLIENT, type StubProvider, startProvider } from '../support/stub-provider.ts'
import { StorageError } from '../../../../src/base/errors.ts'
import { StubAudit } from '../../api/support/stub-audit.ts'
import { grantText } from '../../../../src/base/cluster/identity.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'

const REDIRECT = 'https://node.example:8001/auth/oidc/callback'
const isRefused = { code: 'P2P_AUTH_OIDC_REFUSED' }
const isUnavailable = { code: 'P2P_AUTH_OIDC_UNAVAILABLE' }

function oidcAt(provider: StubProvider, clock: ManualClock, options: Partial<OidcOptions> = {}, log = silentLogger) {
  return createOidc(
    { clock, random: systemRandom, log, fetchJson: createFetchJson({ ca: provider.ca }) },
    {
      issuer: provider.issuer,
      clientId: CLIENT.id,
      clientSecret: () => CLIENT.secret,
      nameClaim: 'preferred_username',
      roleClaim: 'realm_access.roles',
      roles: { devs: 'operator', bosses: 'admin' },
      scopes: ['openid', 'profile', 'email'],
      ...options,
    },
  )
}

async function started(options: Partial<OidcOptions> = {}) {
  const clock = new ManualClock()
  const provider = await startProvider(() => clock.wallMs())
  provider.claims = { preferred_username: 'Ada', realm_access: { roles: ['all', 'devs'] } }
  const log = new RecordingLogger()
  const oidc = oidcAt(provider, clock, options, log)
  /** Runs the whole sign-in flow, as a browser would. */
  const signIn = async () => {
    const { address } = await oidc.begin(REDIRECT)
    return oidc.finish(answerOf(provider.visit(address)))
  }
  return { clock, provider, oidc, log, signIn, [Symbol.asyncDispose]: () => provider[Symbol.asyncDispose]() }
}

function answerOf(back: URL) {
  const part = (name: string): string => back.searchParams.get(name) as string
  return { state: part('state'), code: part('code'), issuer: part('iss') }
}

test('a user gets a prefixed name and the highest mapped role', async () => {
  await using flow = await started()
  const { issuer } = flow.provider
  assert.deepEqual(await flow.signIn(), { issuer, subject: '4711', name: 'oidc:ada', role: 'operator' })
  flow.provider.claims = { sub: '4711', realm_access: { roles: ['devs', 'bosses'] } }
  const { name, role } = await flow.signIn()
  assert.deepEqual([name, role], ['oidc:4711', 'admin'], 'falls back to the subject without the claim')
})

test('groups give roles in projects, and no group raises the role of another', async () => {
  await using flow = await started({
    roles: {
      all: 'viewer',
      ops: 'operator',
      shop: { role: 'operator', projects: ['shop'] },
      audit: { role: 'viewer', projects: ['payroll', 'shop'] },
    },
  })
  for (const [groups, expected] of [
    ['audit', 'viewer of payroll, shop'],
    ['audit all', 'viewer'],
    ['shop audit', 'operator of shop; viewer of payroll'],
    ['shop audit all', 'operator of shop; viewer of all projects'],
    ['shop ops', 'operator'],
  ] as const) {
    flow.provider.claims = { preferred_username: 'ada', realm_access: { roles: groups.split(' ') } }
    assert.equal(grantText(await flow.signIn()), expected)
  }
})

test('fetches name and role from UserInfo if the ID token lacks them, and requires the same subject', async () => {
  await using flow = await started({ scopes: ['openid', 'groups'] })
  const { provider } = flow
  assert.equal(new URL((await flow.oidc.begin(REDIRECT)).address).searchParams.get('scope'), 'openid groups')
  await flow.signIn()
  assert.ok(!provider.asked.includes('GET /team/userinfo'), 'the token has all the claims')
  provider.claims = {}
  provider.userInfo = { sub: '4711', preferred_username: 'ada', realm_access: { roles: ['bosses'] } }
  const { name, role } = await flow.signIn()
  assert.deepEqual([name, role], ['oidc:ada', 'admin'])
  provider.claims = { realm_access: { roles: ['devs'] } }
  assert.equal((await flow.signIn()).role, 'operator', 'signed claims take precedence')
  provider.userInfo = { ...provider.userInfo, sub: '4712' }
  await assert.rejects(flow.signIn(), isRefused)
  provider.userInfo = undefined
  assert.equal((await flow.signIn()).name, 'oidc:4711', 'a missing name does not fail the sign-in')
  provider.claims = {}
  await assert.rejects(flow.signIn(), isUnavailable)
})

test('says that the role claim is absent, and logs the names of the claims but no values', async () => {
  await using flow = await started()
  // Keycloak's default ID token has no roles.
  flow.provider.claims = { preferred_username: 'ada', address: { locality: 'Marylebone' } }
  flow.provider.userInfo = { sub: '4711', nickname: 'countess' }
  await assert.rejects(flow.signIn(), { ...isRefused, message: /realm_access\.roles claim is absent.*ID token/ })
  const received = flow.log.matching(/role claim is absent/)[0]?.fields?.['received'] as string[]
  for (const name of ['preferred_username', 'address.locality', 'nickname']) assert.ok(received.includes(name), name)
  assert.doesNotMatch(flow.log.text(), /Marylebone|countess/)
  flow.provider.claims = { realm_access: { roles: ['guests'] } }
  await assert.rejects(flow.signIn(), /does not map to a role/)
})

test('explains a claim that is missing because of too many groups or an unverified address', async () => {
  for (const [roleClaim, claims, message] of [
    ['groups', { _claim_names: { groups: 'src1' } }, /too many groups/],
    ['email', { email: 'ada@corp.test', email_verified: false }, /has not verified your email address/],
  ] as const) {
    await using flow = await started({ roleClaim })
    flow.provider.claims = claims
    flow.provider.userInfo = { sub: '4711' }
    await assert.rejects(flow.signIn(), { ...isRefused, message })
  }
})

test('an email address grants a role only if the provider has verified it', async () => {
  await using flow = await started({ roleClaim: 'email', roles: { 'boss@corp.test': 'admin' } })
  flow.provider.claims = { preferred_username: 'eve', email: 'boss@corp.test', email_verified: false }
  await assert.rejects(flow.signIn(), isRefused)
  flow.provider.claims = { ...flow.provider.claims, email_verified: true }
  assert.equal((await flow.signIn()).role, 'admin')
})

test('a renamed user keeps their identity, and no user gets the name of another', async () => {
  const store = new MemoryStore()
  let { signIns } = await startUserServices({ store })
  const open = async (subject: string, name: string, issuer = 'https://id.test') => {
    const options = { from: '192.0.2.7', kind: 'browser', ...UNRECORDED } as const
    return (await signIns.byProvider({ issuer, subject, name, role: 'viewer' }, options)).name
  }
  const sessionsOf = async (name: string) => {
    const sessions = await store.range('auth/sessions/')
    return sessions.filter(({ value }) => JSON.parse(Buffer.from(value).toString()).name === name).length
  }
  assert.equal(await open('1', 'oidc:ada'), 'oidc:ada')
  ;({ signIns } = await startUserServices({ store }))
  assert.equal(await open('2', 'oidc:ada'), 'oidc:ada-2', 'a later user with the same name gets a suffix')
  assert.equal(await open('1', 'oidc:ada.smith'), 'oidc:ada')
  assert.equal(await open('3', 'oidc:ada'), 'oidc:ada-3')
  assert.equal(await open('1', 'oidc:ada', 'https://new.test'), 'oidc:ada', 'names start afresh with another provider')
  assert.equal(await sessionsOf('oidc:ada'), 3)

  // An earlier release identified users by name only, so it left sessions but no subjects.
  for (const { key } of await store.range('auth/provider-people/')) {
    await store.transact({ operations: [{ type: 'delete', key }] })
  }
  ;({ signIns } = await startUserServices({ store }))
  assert.equal(await open('1', 'oidc:ada'), 'oidc:ada')
  assert.equal(await sessionsOf('oidc:ada'), 4, 'it is the same user')
})

test('uses a new state, nonce and challenge each time, and requests S256', async () => {
  await using flow = await started()
  const addresses = [await flow.oidc.begin(REDIRECT), await flow.oidc.begin(REDIRECT)].map(
    ({ address }) => new URL(address),
  )
  for (const name of ['state', 'nonce', 'code_challenge']) {
    const [first, second] = addresses.map(({ searchParams }) => searchParams.get(name))
    assert.match(first as string, /^[\w-]{43}$/)
    assert.notEqual(first, second)
  }
  const { searchParams } = addresses[0] as URL
  const fixed = ['response_type', 'code_challenge_method', 'client_id', 'redirect_uri', 'scope'].map((name) =>
    searchParams.get(name),
  )
  assert.deepEqual(fixed, ['code', 'S256', CLIENT.id, REDIRECT, 'openid profile email'])
})

test('a state works once within ten minutes, and an invented one is rejected', async () => {
  await using flow = await started()
  const begin = async () => answerOf(flow.provider.visit((await flow.oidc.begin(REDIRECT)).address))
  const answer = await begin()
  await flow.oidc.finish(answer)
  await assert.rejects(flow.oidc.finish(answer), isRefused)
  await assert.rejects(flow.oidc.finish({ ...(await begin()), state: 'x'.repeat(43) }), isRefused)
  const late = await begin()
  flow.clock.advance(600_000)
  await assert.rejects(flow.oidc.finish(late), isRefused)
})

test('rejects a code from another sign-in and a response from another provider', async () => {
  await using flow = await started()
  const begin = async () => answerOf(flow.provider.visit((await flow.oidc.begin(REDIRECT)).address))
  const mine = await begin()
  const theirs = await begin()
  await assert.rejects(flow.oidc.finish({ ...mine, code: theirs.code }), isRefused, 'PKCE and nonce')
  await assert.rejects(flow.oidc.finish({ ...(await begin()), issuer: 'https://evil.example' }), isRefused)
  await assert.rejects(flow.oidc.finish({ ...(await begin()), code: 'guess' }), isRefused)
})

test('rejects an unsigned or HMAC token, and one with the wrong key, subject, client or time', async () => {
  await using flow = await started()
  const encoded = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url')
  const kid = flow.provider.publicJwk.kid as string
  const foreign = await generateKeyPair('ES256')
  const forgeries: Record<string, (claims: JWTPayload) => Promise<string> | string> = {
    none: (claims) => `${encoded({ alg: 'none' })}.${encoded(claims)}.`,
    // Algorithm confusion: the public key is used as an HMAC secret.
    confused: (claims) => {
      const text = `${encoded({ alg: 'HS256', kid })}.${encoded(claims)}`
      return `${text}.${createHmac('sha256', JSON.stringify(flow.provider.publicJwk)).update(text).digest('base64url')}`
    },
    foreign: (claims) => new SignJWT(claims).setProtectedHeader({ alg: 'ES256', kid }).sign(foreign.privateKey),
    client: (claims) => flow.provider.sign({ ...claims, aud: 'another' }),
    'two clients without azp': (claims) => flow.provider.sign({ ...claims, aud: [CLIENT.id, 'another'] }),
    azp: (claims) => flow.provider.sign({ ...claims, azp: 'another' }),
    issuer: (claims) => flow.provider.sign({ ...claims, iss: 'https://evil.example' }),
    nonce: (claims) => flow.provider.sign({ ...claims, nonce: 'x'.repeat(43) }),
    'no nonce': ({ nonce: _left, ...claims }) => flow.provider.sign(claims),
    garbage: () => 'a.b.c',
  }
  for (const [name, forge] of Object.entries(forgeries)) {
    flow.provider.forge = forge
    await assert.rejects(flow.signIn(), isRefused, name)
  }
  flow.provider.forge = undefined
  assert.equal((await flow.signIn()).name, 'oidc:ada')
})

test('rejects a user without a mapped role or a valid name', async () => {
  await using flow = await started()
  const claims: JWTPayload[] = [
    {},
    { realm_access: { roles: [] } },
    { realm_access: { roles: ['constructor', '__proto__'] } },
    { realm_access: 'devs' },
    { 'realm_access.roles': ['devs'], sub: '../../x', preferred_username: 'operator:x' },
  ]
  for (const wrong of claims) {
    flow.provider.claims = { preferred_username: 'ada', ...wrong }
    flow.provider.userInfo = { sub: wrong.sub ?? '4711' }
    await assert.rejects(flow.signIn(), isRefused, JSON.stringify(wrong))
  }
})

test('picks up rotated keys, and reports an unreachable or mismatched provider', async () => {
  await using flow = await started()
  await flow.signIn()
  await flow.signIn()
  const asked = () => flow.provider.asked.filter((path) => path.endsWith('/jwks')).length
  assert.equal(asked(), 1)
  await flow.provider.rotate()
  await flow.signIn()
  await flow.provider.rotate()
  await flow.signIn()
  assert.equal(asked(), 3, 'also under the old key ID')
  for (const metadata of [
    { issuer: 'https://evil.example' },
    { token_endpoint: 'http://127.0.0.1/token' },
    { jwks_uri: 1 },
  ]) {
    flow.provider.metadata = metadata
    await assert.rejects(oidcAt(flow.provider, flow.clock).begin(REDIRECT), isUnavailable)
  }
  flow.provider.metadata = { issuer: `${flow.provider.issuer}/` }
  const other = { ...isUnavailable, message: /its issuer is https:.*\/team\/, but oidc.issuer is https:.*\/team$/ }
  await assert.rejects(oidcAt(flow.provider, flow.clock).begin(REDIRECT), other)
  flow.provider.metadata = {}
  const untrusting = createOidc(
    { clock: flow.clock, random: systemRandom, log: silentLogger, fetchJson: createFetchJson() },
    {
      issuer: flow.provider.issuer,
      clientId: 'x',
      clientSecret: () => undefined,
      nameClaim: 'n',
      roleClaim: 'r',
      roles: {},
      scopes: [],
    },
  )
  await assert.rejects(untrusting.begin(REDIRECT), isUnavailable, 'its certificate is not trusted')
})

test('tolerates minutes of clock skew, and reports both times beyond that', async () => {
  await using flow = await started()
  const nowS = flow.clock.wallMs() / 1_000
  for (const aheadS of [-420, 120]) {
    flow.provider.claims = { ...flow.provider.claims, iat: nowS + aheadS, nbf: nowS + aheadS, exp: nowS + aheadS + 300 }
    await flow.signIn()
  }
  for (const aheadS of [-900, 900]) {
    flow.provider.claims = { ...flow.provider.claims, iat: nowS + aheadS, nbf: nowS + aheadS, exp: nowS + aheadS + 300 }
    const time = new Date((nowS + aheadS) * 1_000).toISOString().slice(0, 16)
    const message = new RegExp(`its clock reads ${time}:\\d\\dZ, but this node's clock reads `)
    await assert.rejects(flow.signIn(), { ...isUnavailable, message })
  }
})

test('reports a wrong client secret as a configuration error, not a user error', async () => {
  await using flow = await started({ clientSecret: () => 'another' })
  await assert.rejects(flow.signIn(), {
    ...isUnavailable,
    message: /rejected oidc.client_id or the configured client secret/,
  })
})

test('names the endpoint that fails during a sign-in', async () => {
  await using flow = await started()
  const { provider } = flow
  const signInWith = async (metadata: StubProvider['metadata']) => {
    provider.metadata = metadata
    const oidc = oidcAt(provider, flow.clock)
    return oidc.finish(answerOf(provider.visit((await oidc.begin(REDIRECT)).address)))
  }
  await assert.rejects(signInWith({ jwks_uri: `${provider.issuer}/gone` }), {
    ...isUnavailable,
    message: /\/team\/gone returned no keys/,
  })
  await using untrusted = await startProvider(() => flow.clock.wallMs())
  await assert.rejects(signInWith({ token_endpoint: `${untrusted.issuer}/token` }), {
    ...isUnavailable,
    message: new RegExp(`^Request to the OpenID Connect provider at ${new URL(untrusted.issuer).host} failed`),
  })
  await assert.rejects(oidcAt(provider, flow.clock, { issuer: `${provider.issuer}/typo` }).begin(REDIRECT), {
    ...isUnavailable,
    message: /typo\/.well-known\/openid-configuration returned no provider metadata \(status 404\)/,
  })
})

test('redirects back to the dashboard with an error if the provider is unreachable', async () => {
  const clock = new ManualClock()
  await using provider = await startProvider(() => clock.wallMs())
  provider.metadata = { issuer: 'https://another.test' }
  await using node = await startStubNode({ oidc: oidcAt(provider, clock) })
  const answer = await node.ask('/auth/oidc/start', { redirect: 'manual' })
  assert.deepEqual([answer.status, answer.headers.get('location')], [302, '/dashboard#oidc=unavailable'])
})

test('a browser returns from the provider with a session, but only if it has the state cookie', async () => {
  const clock = new ManualClock()
  await using provider = await startProvider(() => clock.wallMs())
  provider.claims = { preferred_username: 'ada', realm_access: { roles: ['devs'] } }
  const audit = new StubAudit()
  await using node = await startStubNode({ oidc: oidcAt(provider, clock), audit })
  assert.deepEqual((await node.ask('/auth/methods')).json(), {
    password: true,
    passkey: false,
    oidc: { issuer: provider.issuer },
  })
  const begin = async () => {
    const answer = await node.ask('/auth/oidc/start', { redirect: 'manual' })
    assert.equal(answer.status, 302)
    const setCookie = answer.headers.get('set-cookie') ?? ''
    assert.match(setCookie, /^p2p_oidc=[\w-]{43}; Max-Age=600; Path=\/auth\/oidc; HttpOnly; Secure; SameSite=Lax$/)
    const back = provider.visit(answer.headers.get('location') as string)
    assert.equal(back.origin, `https://${new URL(node.url).host}`)
    return { cookie: setCookie.split(';')[0] as string, path: back.pathname + back.search }
  }
  const finish = async (path: string, cookie: string) => {
    const answer = await node.ask(path, { redirect: 'manual', headers: { cookie } })
    const session = answer.headers.getSetCookie().find((text) => text.startsWith('p2p_session='))
    return { status: answer.status, location: answer.headers.get('location'), session: session?.split(';')[0] }
  }
  const { cookie, path } = await begin()
  const outside = { status: 302, location: '/dashboard#oidc=refused', session: undefined }
  assert.deepEqual(await finish(path, ''), outside, 'a planted sign-in of another user')
  assert.deepEqual(await finish('/auth/oidc/callback?error=access_denied', cookie), outside)
  const state = new URL(path, node.url).searchParams.get('state')
  for (const [error, fragment] of [
    ['access_denied', 'denied'],
    ['temporarily_unavailable', 'unavailable'],
    ['invalid_scope', 'refused'],
    ['constructor', 'refused'],
  ]) {
    const told = await finish(`/auth/oidc/callback?error=${error}&state=${state}`, cookie)
    assert.deepEqual(told, { ...outside, location: `/dashboard#oidc=${fragment}` })
  }
  audit.failure = new StorageError('P2P_STORAGE_FULL', 'The audit trail cannot be written')
  const unrecorded = await begin()
  assert.deepEqual(await finish(unrecorded.path, unrecorded.cookie), {
    status: 507,
    location: null,
    session: undefined,
  })
  audit.failure = undefined
  audit.written.length = 0
  const inside = await finish(path, cookie)
  assert.deepEqual([inside.status, inside.location], [302, '/dashboard'])
  const own = await node.ask('/auth/session', { headers: { cookie: inside.session as string } })
  assert.deepEqual([own.json().name, own.json().role], ['oidc:ada', 'operator'])
  assert.deepEqual(await finish(path, cookie), outside, 'a second time')
  const act = 'GET /auth/oidc/callback'
  assert.deepEqual(audit.written, [
    `intent ${act} person:oidc:ada`,
    `succeeded ${act} 302 oidc:ada`,
    `failed ${act} anonymous 302 P2P_AUTH_OIDC_REFUSED`,
  ])
  const account = await node.ask('/auth/account', { headers: { cookie: inside.session as string } })
  assert.equal(account.json().is_user, false)
  const token = await node.tokenFor('admin')
  const whoIsIn = async () => (await node.ask('/api/users', { token })).json().signed_in_by_provider
  const [listed] = await whoIsIn()
  assert.deepEqual([listed.name, listed.role, listed.sessions], ['oidc:ada', 'operator', 1])
  assert.equal((await node.ask('/api/users/oidc:ada', { method: 'DELETE', token })).status, 204)
  assert.equal((await node.ask('/auth/session', { headers: { cookie: inside.session as string } })).status, 401)
  assert.deepEqual(await whoIsIn(), [])
})
