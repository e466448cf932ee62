import assert from 'node:assert/strict'
import { test } from 'node:test'
import { serveAcme } from '../../../../src/api/index.ts'
import type { AuditAction, AuditTrail } from '../../../../src/base/logging/audit.ts'
import type { NodeRole } from '../../../../src/base/cluster/identity.ts'
import type { SendAction } from '../../../../src/node/coordinators/actions.ts'
import { forwardAcme, forwardedCall } from '../../../../src/node/coordinators/forward-acme.ts'
import type { AcmeCall } from '../../../../src/pki/contract/acme.ts'
import { MemberTable } from '../../../support/member-table.ts'
import { StubAcme } from '../../api/support/stub-acme.ts'
import { startStubNode } from '../../api/support/stub-node.ts'

const { signal } = new AbortController()
const POST = {
  kind: 'post',
  base: 'https://a.test:8001',
  path: '/acme/new-order',
  from: '127.0.0.1',
  traceId: 't',
  isSameHost: true,
  body: {},
} satisfies AcmeCall

const standbyOfB = (addresses = ['b.test:8001']) =>
  new MemberTable('a').coordinator('a', { term: 0 }).coordinator('b', { term: 2, addresses })

function leaderWith(acme: StubAcme, role: NodeRole = 'coordinator'): SendAction {
  return (async (_nodeId: string, _action: string, params: unknown) =>
    serveAcme({ acme }, forwardedCall(JSON.parse(JSON.stringify(params)), { nodeId: 'a', role }), signal)) as SendAction
}

test('a standby serves every ACME resource under its own URL', async () => {
  const acme = new StubAcme()
  const membership = standbyOfB()
  await using node = await startStubNode({
    membership,
    forwardAcme: (call) => forwardAcme(membership, leaderWith(acme), call),
  })
  const base = new URL((await node.ask('/acme/directory')).json().newNonce).origin
  assert.doesNotMatch(base, /b\.test/)
  assert.equal((await node.ask('/acme/new-nonce', { method: 'HEAD' })).headers.get('replay-nonce'), 'a-nonce')
  assert.deepEqual((await node.ask('/acme/renewal-info/a.b')).json(), { certificateId: 'a.b' })
  const headers = { 'content-type': 'application/jose+json' }
  const posted = await node.ask('/acme/order/o1/finalize', { method: 'POST', headers, body: '{"payload":"x"}' })
  assert.deepEqual([posted.json(), posted.headers.get('replay-nonce')], [{ status: 'valid' }, 'another'])
  const [{ request, body } = assert.fail('nothing was forwarded')] = acme.posted
  assert.deepEqual([request.base, request.path, body], [base, '/acme/order/o1/finalize', { payload: 'x' }])

  membership.coordinator('b', { term: 2 }, 'dead')
  assert.equal((await node.ask('/acme/directory')).status, 503)
})

test("a challenge may target loopback only if the client is on the leader's machine", async () => {
  const acme = new StubAcme()
  await forwardAcme(standbyOfB(), leaderWith(acme), POST)
  await forwardAcme(standbyOfB(['a.test:8002']), leaderWith(acme, 'worker'), POST)
  await forwardAcme(standbyOfB(['a.test:8002']), leaderWith(acme), POST)
  assert.deepEqual(
    acme.posted.map(({ request }) => request.isSameHost),
    [false, false, true],
  )
})

test('asks for a retry if the leader fails', async () => {
  const failing = (reason: Error) => forwardAcme(standbyOfB(), () => Promise.reject(reason), POST)
  await assert.rejects(failing(new Error('the channel closed')), { code: 'P2P_CLUSTER_NO_LEADER' })
})

test('the leader audits the path that it serves, whatever route the forwarding node claims', async () => {
  const acme = new StubAcme()
  const audited: string[] = []
  const begin = async ({ act, target }: AuditAction) => void audited.push(`${act} ${target}`)
  const forward = (path: string) => {
    const params = { ...POST, path, route: '/acme/new-order', target: 'other' }
    const call = forwardedCall(params, { nodeId: 'w', role: 'worker' })
    return serveAcme({ acme, audit: { begin } as unknown as AuditTrail }, call, signal)
  }
  await forward('/acme/order/o1/finalize')
  assert.deepEqual(audited, ['POST /acme/order/{id}/finalize o1'])
  for (const path of [
    '/acme/order/o1/finalize/',
    '/acme/revoke-cert/x',
    '/x/new-account',
    'https://key-change/acme/directory',
  ])
    assert.equal((await forward(path)).status, 404, path)
  assert.equal(acme.posted.length, 1)
})
