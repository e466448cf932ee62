import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { findForge, isAuthentic, sendCommitStatus, siteOf } from '../../../src/pushes/coordinator/repositories/forge.ts'
import { listBranches } from '../../../src/pushes/coordinator/repositories/git-remote.ts'
import { parseRepositoryUrl } from '../../../src/pushes/coordinator/repositories/repository-url.ts'
import { matchesPattern } from '../../../src/pushes/plan/pushes.ts'
import { fc } from '../../support/fast-check.ts'

const { signal } = new AbortController()

for (const [kind, api, failure] of [
  ['github', '/git/api/v3/repos/team/shop', 'failure'],
  ['gitlab', '/git/api/v4/projects/team%2Fshop', 'failed'],
  ['gitea', '/git/api/v1/repos/team/shop', 'failure'],
] as const) {
  test(`${kind} is recognised by its API, and gets a commit status`, async (t) => {
    const posted: unknown[] = []
    let status = 201
    const server = createServer((request, response) => void respond(request, response))
    const respond = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
      assert.equal(request.headers.authorization, 'Bearer token')
      assert.notEqual(request.url, '/sign-in')
      if (request.method === 'POST') posted.push([request.url, JSON.parse(await text(request))])
      if (!request.url?.startsWith(api)) response.writeHead(302, { location: '/sign-in' }).end()
      else response.writeHead(status, { 'content-type': 'application/json' }).end('{}')
    }
    t.after(() => server.close())
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const site = new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}/git/`)
    const forge = await findForge(parseRepositoryUrl('git@127.0.0.1:team/shop.git'), site, 'token', signal)
    assert.equal(forge?.kind, kind)
    assert.equal(`${siteOf(forge).href}/`, site.href)
    const failed = {
      commit: 'abc',
      branch: 'main',
      state: 'failure',
      name: 'p2p/shop',
      description: 'No',
      link: 'https://a',
    } as const
    const send = () => sendCommitStatus(forge, 'token', failed, signal)
    assert.equal(await send(), undefined)
    const body = {
      state: failure,
      context: 'p2p/shop',
      description: 'No',
      target_url: 'https://a',
      ...(kind === 'gitlab' && { ref: 'main' }),
    }
    assert.deepEqual(posted, [[`${api}/statuses/abc`, body]])
    status = 403
    assert.match((await send()) ?? '', /403\. .* may write commit statuses/)
    status = 502
    await assert.rejects(send(), /502/)
  })
}

/** Sends a status to a forge that gives this response. @returns the description that the forge got, and the reported refusal */
async function sendTo(
  t: TestContext,
  reply: { status: number; headers?: Record<string, string>; body?: string },
  description = 'Failed',
): Promise<{ received: string; refusal: string }> {
  const server = createServer().listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')

  const api = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const status = { commit: 'abc', branch: 'main', state: 'failure', name: 'p2p/shop', link: 'https://a' } as const
  const sent = sendCommitStatus({ kind: 'github', api }, 'token', { ...status, description }, signal)

  const [request, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse]
  const received: string = JSON.parse(await text(request)).description
  response.writeHead(reply.status, reply.headers).end(reply.body)
  return { received, refusal: (await sent) ?? '' }
}

test('a description has no character that GitHub refuses', async (t) => {
  const { received } = await sendTo(t, { status: 201 }, 'Failed: 💥 Error: 👩‍💻 no café ✖ \uD83D')
  assert.equal(received, 'Failed: Error: no café ✖')
})

test('a conflict and a rate limit are temporary', async (t) => {
  await assert.rejects(sendTo(t, { status: 409 }), /409/)
  await assert.rejects(sendTo(t, { status: 403, headers: { 'x-ratelimit-remaining': '0' } }), /rate limit/)
  await assert.rejects(sendTo(t, { status: 403, headers: { 'retry-after': '60' } }), /rate limit/)
  await assert.rejects(sendTo(t, { status: 403, body: '{"message":"secondary rate limit"}' }), /rate limit/)
})

test('the token is blamed only for a denial', async (t) => {
  for (const status of [301, 400, 401, 403, 404, 422]) {
    const { refusal } = await sendTo(t, { status, headers: { 'x-ratelimit-remaining': '10' } })
    assert.match(refusal, new RegExp(`responded with ${status}`))
    assert.equal(refusal.includes('--token'), [401, 403, 404].includes(status), refusal)
  }
})

test('Bitbucket gets a build status for the branch', async (t) => {
  const server = createServer().listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  const api = `http://127.0.0.1:${(server.address() as AddressInfo).port}/2.0/repositories/team/shop`
  const name = `p2p/${'a'.repeat(60)}`
  const status = {
    commit: 'abc',
    branch: 'try',
    state: 'success',
    name,
    description: 'Yes',
    link: 'https://a',
  } as const
  const sent = sendCommitStatus({ kind: 'bitbucket', api }, 'token', status, signal)
  const [request, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse]
  const { key, ...body } = JSON.parse(await text(request))
  response.end()
  assert.deepEqual(
    [await sent, request.url, key.length],
    [undefined, '/2.0/repositories/team/shop/commit/abc/statuses/build', 40],
  )
  assert.deepEqual(body, { state: 'SUCCESSFUL', name, description: 'Yes', url: 'https://a', refname: 'try' })
})

test('a token signs in with the user name in the URL, with and without git', async (t) => {
  const logins = new Set<string>()
  const server = createServer(({ method, headers: { authorization } }, response) => {
    if (authorization) logins.add(`${method} ${atob(authorization.slice('Basic '.length))}`)
    response.writeHead(401, { 'www-authenticate': 'Basic realm="git"' }).end()
  })
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  for (const name of ['gitlab+deploy-token-7', 'gitlab%2Bdeploy-token-8', 'x-bitbucket-api-token-auth']) {
    const url = `http://${name}@127.0.0.1:${(server.address() as AddressInfo).port}/shop.git`
    await assert.rejects(listBranches({ url, token: 'the-token', hostKeys: [] }, ['main'], signal), /its own user name/)
    for (const method of ['POST', 'GET'])
      assert.ok(logins.has(`${method} ${decodeURIComponent(name)}:the-token`), [...logins].join())
  }
  for (const name of ['the-token', 'glpat-abcdefgh', 'ada:password'])
    assert.throws(() => parseRepositoryUrl(`https://${name}@a.example/b`, 'the-token'), /contains credentials/)
})

test('a webhook is authentic only with the signature of its body, or the secret', async () => {
  // RFC 4231, test case 2.
  const signature = '5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843'
  const check = (headers: Record<string, string>, body = 'what do ya want for nothing?') =>
    isAuthentic({ headers, body: Readable.from([Buffer.from(body)]) }, 'Jefe')
  assert.ok(await check({ 'x-hub-signature-256': `sha256=${signature}` }))
  assert.ok(await check({ 'x-hub-signature': `sha256=${signature}` }))
  assert.ok(await check({ 'x-gitea-signature': signature }))
  assert.ok(await check({ 'x-gitlab-token': 'Jefe' }))
  assert.ok(!(await check({ 'x-gitea-signature': signature }, 'another body')))
  assert.ok(!(await check({ 'x-gitlab-token': 'Jef' })))
  assert.ok(!(await check({})))
})

test('a URL must be encrypted or on loopback, and free of credentials and options', () => {
  for (const url of ['git@a.example:b/c.git', 'ssh://git@[::1]:22/b', 'https://a.example/~b/c', 'git://127.0.0.1/b'])
    parseRepositoryUrl(url)
  for (const url of ['http://a.example/b', 'git://a.example/b'])
    assert.throws(() => parseRepositoryUrl(url), /not encrypted/)
  for (const url of ['https://secret@a.example/b', 'ssh://git:secret@a.example/b'])
    assert.throws(() => parseRepositoryUrl(url), /^(?!.*secret).*contains credentials/s)
  const others = [
    '/srv/b',
    'file:///srv/b',
    'ext::id',
    'ssh://-V/b',
    'git@-V:b',
    'https://a.example\\@b/c',
    'https://a/b?c',
  ]
  for (const url of others) assert.throws(() => parseRepositoryUrl(url), /is not valid/, url)
})

test('a pattern matches like the regular expression with .* for each *', () => {
  const of = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), maxLength: 6 })
  const isSame = (pattern: string, branch: string): boolean =>
    matchesPattern(pattern, branch) === new RegExp(`^${pattern.replaceAll('*', '.*')}$`).test(branch)
  fc.assert(fc.property(of('a', '/', '*'), of('a', '/'), isSame), { numRuns: 2_000 })
})
