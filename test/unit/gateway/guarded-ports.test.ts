import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member } from '../../../src/base/cluster/member.ts'
import { RpcError } from '../../../src/base/errors.ts'
import type { Host } from '../../../src/gateway/contract/gateway-admin.ts'
import { type GuardedPortsNeeds, openPortProblem } from '../../../src/gateway/coordinator/guarded-ports.ts'

const host = (path: string, service: string, settings: Partial<Host> = {}): Host => ({
  name: 'shop.example',
  path,
  service,
  by: 'ada',
  atMs: 0,
  ...settings,
})

/** One node runs `web` and `docs`. */
function clusterWith(checkPorts: GuardedPortsNeeds['checkPorts']): GuardedPortsNeeds {
  const member = { status: 'alive', record: { nodeId: 'a', services: [{ name: 'web' }, { name: 'docs' }] } }
  return { membership: { members: () => [member as unknown as Member] }, checkPorts }
}

const docsIsOpen = clusterWith(async (_, { service }) => (service === 'docs' ? { refusal: 'docs is open' } : {}))

test('a rule is refused for the services of the paths that inherit it', async () => {
  const hosts = [host('/', 'web'), host('/docs', 'docs')]
  for (const rule of [{ login: 'viewer' }, { passwordHash: 'x' }, { allow: ['10.0.0.0/8'] }] as const) {
    assert.equal(await openPortProblem(docsIsOpen, hosts, host('/', 'web', rule)), 'docs is open')
    assert.equal(await openPortProblem(docsIsOpen, [host('/', 'web', rule)], host('/docs', 'docs')), 'docs is open')
  }
  assert.equal(await openPortProblem(docsIsOpen, hosts, host('/admin', 'web', { passwordHash: 'x' })), undefined)
})

test('an open port does not block a new password, a deny list or a pause', async () => {
  const guarded = [host('/', 'docs', { passwordHash: 'old' })]
  assert.equal(await openPortProblem(docsIsOpen, guarded, host('/', 'docs', { passwordHash: 'new' })), undefined)

  for (const remedy of [{ deny: ['203.0.113.7'] }, { pause: {} }])
    assert.equal(await openPortProblem(docsIsOpen, [host('/', 'docs')], host('/', 'docs', remedy)), undefined)
})

test('a node of 3.20 blocks nothing, but a silent node is not taken for a closed port', async () => {
  const failing = (code: RpcError['code']) => clusterWith(() => Promise.reject(new RpcError(code, 'no answer')))
  const changed = host('/', 'web', { login: 'viewer' })

  assert.equal(await openPortProblem(failing('P2P_RPC_METHOD_NOT_FOUND'), [], changed), undefined)
  await assert.rejects(openPortProblem(failing('P2P_RPC_DEADLINE_EXCEEDED'), [], changed), /no answer/)
})
