import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RpcError } from '../../../../src/base/errors.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { ServiceRecord } from '../../../../src/base/cluster/member.ts'
import type { LocalMethod } from '../../../../src/service/calls/dispatch/local-method.ts'
import { MethodDispatcher } from '../../../../src/service/calls/dispatch/method-dispatcher.ts'
import { MethodStats } from '../../../../src/service/calls/dispatch/method-stats.ts'
import { Router } from '../../../../src/service/calls/routing/router.ts'
import type { Reply } from '../../../../src/rpc/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { ADMIN, countingRandom, StubMembership, TRACE } from '../support/node.ts'

const RECORD: ServiceRecord = { name: 'ledger', version: '1', description: '', health: 'healthy', methods: ['tell'] }

/** Two nodes, one of which is replacing `ledger` in an update. */
function updated(there: Partial<ServiceRecord>, answer: (reply: Reply) => void): () => Promise<unknown> {
  const clock = new ManualClock()
  const needs = { clock, random: countingRandom, log: silentLogger }
  const membership = new StubMembership('here')
  membership.set({ cluster: 'test', role: 'worker', nodeId: 'there' }, [{ ...RECORD, ...there }])
  const local = new MethodDispatcher(needs, 'here')
  const tell = {
    name: 'ledger/tell',
    descriptor: { name: 'tell', isPublic: true, timeoutMs: 30_000, cacheTtlMs: 0, requiredRole: 'viewer' },
    stats: new MethodStats(),
    isAwaited: () => true,
    forward: (_params: unknown, _call: unknown, reply: Reply) => reply.resolve('here, after a while'),
  }
  local.add([tell as unknown as LocalMethod])
  const remote = { inFlight: () => 0, begin: (_channel: unknown, _call: unknown, reply: Reply) => answer(reply) }
  const others = { peers: { get: () => ({}) }, remote, directory: { get: () => undefined, list: () => [] } }
  const router = new Router({ ...needs, membership, local, ...others } as never, {
    cluster: 'test',
    role: 'worker',
    nodeId: 'here',
  })
  return () => router.call('ledger/tell', {}, { caller: ADMIN, traceId: TRACE, deadlineMs: 10_000 })
}

test('routes a call to another node instead of waiting for a local update', async () => {
  assert.equal(await updated({}, (reply) => reply.resolve('there'))(), 'there')
  assert.equal(await updated({ health: 'stopping', isAwaited: true }, (reply) => reply.resolve('there'))(), 'there')
})

test('waits locally if no other node accepts the call', async () => {
  assert.equal(await updated({ health: 'stopping' }, () => assert.fail('nobody is there'))(), 'here, after a while')
  const refused = new RpcError('P2P_RPC_NO_INSTANCE', 'it has just ended')
  assert.equal(await updated({}, (reply) => reply.reject(refused))(), 'here, after a while')
})
