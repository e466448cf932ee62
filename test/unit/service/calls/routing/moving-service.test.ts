import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RpcError } from '../../../../../src/base/errors.ts'
import { silentLogger } from '../../../../../src/base/logging/log.ts'
import type { ServiceRecord } from '../../../../../src/base/cluster/member.ts'
import type { Reply } from '../../../../../src/rpc/index.ts'
import { MethodDispatcher } from '../../../../../src/service/calls/dispatch/method-dispatcher.ts'
import { ExpectedServices } from '../../../../../src/service/calls/routing/expected-services.ts'
import { Router } from '../../../../../src/service/calls/routing/router.ts'
import { ManualClock } from '../../../../support/manual-clock.ts'
import { ADMIN, countingRandom, StubMembership, TRACE, turn } from '../../support/node.ts'

const LEDGER: ServiceRecord = { name: 'ledger', version: '1', description: '', health: 'healthy', methods: ['tell'] }

/** Calls a service that gossip shows on w1. The test decides what gossip says later, and how each node responds. */
function startCall() {
  const clock = new ManualClock()
  const needs = { clock, random: countingRandom, log: silentLogger }
  const membership = new StubMembership('c1')
  const advertise = (nodeId: string, ...services: ServiceRecord[]): void =>
    membership.set({ cluster: 'test', role: 'worker', nodeId }, services)
  advertise('w1', LEDGER)
  const pending = new Map<string, Reply>()
  const remote = { inFlight: () => 0, begin: (node: string, _call: unknown, reply: Reply) => pending.set(node, reply) }
  const others = { peers: { get: (node: string) => node }, directory: { get: () => undefined, list: () => [] } }
  const local = new MethodDispatcher(needs, 'c1')
  const expected = new ExpectedServices(clock)
  const self = { cluster: 'test', role: 'coordinator', nodeId: 'c1' } as const
  const router = new Router({ ...needs, ...others, membership, local, remote, expected } as never, self)
  router.follow()
  const result = router.call('ledger/tell', {}, { caller: ADMIN, traceId: TRACE, deadlineMs: 15_000 }).catch(String)
  const respond = async (node: string, respondWith: (reply: Reply) => void): Promise<void> => {
    await turn()
    const reply = pending.get(node) ?? assert.fail(`${node} was not called`)
    pending.delete(node)
    respondWith(reply)
    await turn()
  }
  return {
    result,
    advertise,
    accept: (node: string) => respond(node, (reply) => reply.resolve(node)),
    refuse: (node: string) =>
      respond(node, (reply) => reply.reject(new RpcError('P2P_RPC_METHOD_NOT_FOUND', `not on ${node}`))),
    wait: async (ms: number) => {
      clock.advance(ms)
      await turn()
    },
  }
}

test('follows a service back to a node that has refused the call', async () => {
  const { result, advertise, accept, refuse } = startCall()
  advertise('w1')
  advertise('w2', LEDGER)
  await refuse('w1')
  advertise('w1', LEDGER)
  await refuse('w2')
  await accept('w1')
  assert.equal(await result, 'w1')
})

test('keeps waiting while gossip still shows the service on the node that has refused the call', async () => {
  const { result, advertise, accept, refuse, wait } = startCall()
  await refuse('w1')
  await wait(3_000)
  advertise('w1')
  await wait(500)
  advertise('w2', LEDGER)
  await accept('w2')
  assert.equal(await result, 'w2')
})

test('gives up a second after gossip shows that the service is gone, or if gossip stays silent', async () => {
  const removed = startCall()
  await removed.refuse('w1')
  removed.advertise('w1')
  await removed.wait(1_000)
  assert.match(String(await removed.result), /not on w1/)
  const silent = startCall()
  await silent.refuse('w1')
  await silent.wait(5_000)
  assert.match(String(await silent.result), /not on w1/)
})

for (const arrival of ['before', 'after'])
  test(`outlasts late records of the old node, which arrive ${arrival} each refusal`, async () => {
    const { result, advertise, accept, refuse } = startCall()
    for (let record = 0; record < 4; record++) {
      if (arrival === 'before') advertise('w1', LEDGER)
      await refuse('w1')
      if (arrival === 'after') advertise('w1', LEDGER)
    }
    await refuse('w1')
    advertise('w1')
    advertise('w2', LEDGER)
    await accept('w2')
    assert.equal(await result, 'w2')
  })

test('gives up when three nodes have refused the call', async () => {
  const { result, advertise, refuse } = startCall()
  advertise('w2', LEDGER)
  await refuse('w1')
  advertise('w3', LEDGER)
  await refuse('w2')
  advertise('w4', LEDGER)
  await refuse('w3')
  assert.match(String(await result), /not on w3/)
})
