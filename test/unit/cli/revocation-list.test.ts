import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { test, type TestContext } from 'node:test'
import type { NodeRole } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { CertificateAuthority } from '../../../src/pki/coordinator/index.ts'
import { createCsr, generateNodeKey } from '../../../src/pki/x509/csr.ts'
import { systemClock as clock, systemRandom as random } from '../../../src/platform/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { fakeUser } from './fake-context.ts'
import { type StubNode, stubNode, writeOperatorFile } from './stub-node.ts'

const { signal } = new AbortController()
const REVOKE = 'DELETE /api/tokens/t1'
const TOKEN = { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' }
const addressOf = ({ port }: StubNode): string => `127.0.0.1:${port}`
const downloads = ({ requests }: StubNode) => requests.filter(({ path }) => path.startsWith('/internal/crl'))

/** Signs in to a cluster with a real CA and two coordinators, whose certificates name no address. */
async function start(t: TestContext) {
  const ca = new CertificateAuthority({ store: new MemoryStore(), clock, random, log: silentLogger })
  await ca.start(signal)
  const certify = async (nodeId: string, role: NodeRole = 'coordinator') => {
    const key = await generateNodeKey()
    const csr = await ca.readCsr(createCsr(key, nodeId))
    const issued = await ca.issue({ csr, identity: { nodeId, role }, dnsNames: [], ipAddresses: [] })
    const keyPem = key.export({ type: 'pkcs8', format: 'pem' }) as string
    return { ca: issued.trustPem, cert: issued.certificateChainPem, key: keyPem }
  }
  const authority = await certify('leader')
  const leader = await stubNode(t, authority)
  const banned = await stubNode(t, await certify('banned'))
  const user = fakeUser(t)
  const coordinators = { 'p2p-coordinators': [banned, leader].map(addressOf).join(', ') }
  leader.answers['POST /auth/token'] = { body: TOKEN, headers: coordinators }
  banned.answers['POST /auth/token'] = { body: TOKEN }
  banned.answers[REVOKE] = { status: 204 }
  writeOperatorFile(user, leader.url, authority)
  assert.equal((await user.run('login')).code, 0)

  /** Returns the CA's current lists, by the path at which a leader serves them. */
  const lists = async (): Promise<[string, Uint8Array][]> => {
    const rootKey = new X509Certificate(authority.ca).publicKey.export({ type: 'spki', format: 'der' })
    const rootId = Buffer.from(await crypto.subtle.digest('SHA-256', new Uint8Array(rootKey))).toString('hex')
    return Promise.all([rootId, ca.issuingId].map(async (id) => [`/internal/crl?issuer=${id}`, await ca.crl(id)]))
  }
  /** Runs an ordinary command while the leader serves these lists. */
  const runWith = async (version: string, served: [string, Uint8Array][]): Promise<void> => {
    for (const [path, body] of served) leader.answers[`GET ${path}`] = { body }
    leader.answers[REVOKE] = { status: 204, headers: { 'p2p-revocations': version } }
    const { code, stderr } = await user.run('token', 'revoke', 't1')
    assert.equal(code, 0, stderr)
  }
  return { ca, user, leader, banned, lists, runWith }
}

test('sends nothing to a revoked coordinator, whichever command connects', async (t) => {
  const { ca, user, banned, lists, runWith } = await start(t)
  assert.equal((await user.run('token', 'revoke', 't1', '--url', banned.url)).code, 0)
  await ca.revokeNode('banned')
  await runWith('1', await lists())
  banned.requests.length = 0
  user.environment['P2P_USER_PASSWORD'] = 'correct horse battery staple'
  for (const words of [
    ['token', 'revoke', 't1', '--url', banned.url],
    ['logs', '--follow', '--url', banned.url],
    ['login', banned.url],
    ['login', banned.url, '--name', 'ada', '--profile', 'other'],
  ]) {
    const { code, stderr } = await user.run(...words)
    assert.equal(code, 77, stderr)
    assert.match(stderr, /presented a revoked certificate.*P2P_PKI_REVOKED/s)
  }
  assert.deepEqual(banned.requests, [])
})

test('passes over a revoked coordinator during a failover', async (t) => {
  const { ca, user, leader, banned, lists, runWith } = await start(t)
  await ca.revokeNode('banned')
  await runWith('1', await lists())
  const refusal = { code: 'P2P_HTTP_COORDINATOR_ONLY', details: { leader: addressOf(banned) } }
  let asked = 0
  leader.answers[REVOKE] = () => (asked++ === 0 ? { status: 403, body: refusal } : { status: 204 })
  assert.equal((await user.run('token', 'revoke', 't1')).code, 0)
  assert.deepEqual([asked, banned.requests], [2, []])
})

test('downloads the lists once for each version, without a token, and never returns to an older list', async (t) => {
  const { ca, user, leader, banned, lists, runWith } = await start(t)
  const older = await lists()
  await ca.revokeNode('banned')
  await runWith('1', await lists())
  await runWith('1', await lists())
  assert.deepEqual(
    downloads(leader).map(({ authorization }) => authorization),
    [undefined, undefined],
  )
  await runWith('0', older)
  assert.equal(downloads(leader).length, 4)
  await user.run('logout')
  assert.equal((await user.run('token', 'revoke', 't1', '--url', banned.url)).code, 77)
})

test('ignores a list with an invalid signature, and does not download it again at once', async (t) => {
  const { ca, user, leader, banned, lists, runWith } = await start(t)
  await ca.revokeNode('banned')
  const forged = (await lists()).map(([path, der], index): [string, Uint8Array] => [
    path,
    index === 0 ? der : Uint8Array.from(der).with(der.length - 1, (der.at(-1) as number) ^ 1),
  ])
  await runWith('1', forged)
  await runWith('1', forged)
  assert.equal(downloads(leader).length, 2)
  assert.equal((await user.run('token', 'revoke', 't1', '--url', banned.url)).code, 0)
})
