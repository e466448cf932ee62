import assert from 'node:assert/strict'
import { test } from 'node:test'
import { currentMethodsOf } from '../../../../src/base/cluster/member.ts'
import { checkFormerNames } from '../../../../src/service/definition/former-names.ts'
import { defineService, method, type ServiceDefinition } from '../../../../src/service/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryNetwork } from '../support/memory-peers.ts'
import { call, introduce, startNode, turn, VIEWER } from '../support/node.ts'

function billing(result: () => unknown): ServiceDefinition {
  const options = { description: '', handler: result }
  return defineService({
    name: 'billing',
    description: '',
    methods: {
      collect: method({ ...options, public: true, formerNames: ['charge'], concurrency: 1, queue: 0 }),
      settle: method({ ...options, formerNames: ['close'] }),
    },
  })
}

test('a former name reaches its method from any node, with its access rules', async (t) => {
  const shared = { network: new MemoryNetwork(), clock: new ManualClock() }
  const near = await startNode({ ...shared, nodeId: 'near' })
  const far = await startNode({ ...shared, nodeId: 'far', services: [billing(() => 'paid')] })
  t.after(() => Promise.all([near.manager.stop(), far.manager.stop()]))
  introduce(near, far)

  for (const node of [near, far]) {
    assert.equal(await call(node, 'billing/charge'), 'paid')
    await assert.rejects(call(node, 'billing/charge', {}, { caller: VIEWER }), { code: 'P2P_RPC_ACCESS_DENIED' })
  }
  await assert.rejects(call(far, 'billing/close'), { code: 'P2P_RPC_ACCESS_DENIED' })
})

test('all names share one concurrency limit, and lists show only the current one', async (t) => {
  const gate = Promise.withResolvers<string>()
  const node = await startNode({ services: [billing(() => gate.promise)] })
  t.after(() => node.manager.stop())

  const running = call(node, 'billing/charge')
  await turn()
  await assert.rejects(call(node, 'billing/collect'), { code: 'P2P_RPC_OVERLOADED' })
  gate.resolve('paid')
  assert.equal(await running, 'paid')

  const listed = ['collect', 'ping', 'get_service_info']
  assert.deepEqual(node.manager.records().flatMap(currentMethodsOf), listed)
  assert.ok(node.manager.get('billing')?.methods.every(({ name }) => name !== 'charge'))
})

test('a former name must be valid, and belong to one method', () => {
  const check =
    (first: unknown, second: unknown = []) =>
    (): void => {
      const methods = Object.entries({ collect: first, refund: second }).map(([name, formerNames]) => ({
        name,
        options: { description: '', formerNames: formerNames as string[] },
        invoke: () => {},
      }))
      checkFormerNames('billing', methods)
    }

  assert.doesNotThrow(check(['charge'], ['repay']))
  assert.throws(check('charge'), /former names of method collect of service billing must be a list/)
  assert.throws(check(['a/b']), /must be a list of method names/)
  assert.throws(check(['refund']), /former name refund, but a method of that name exists/)
  assert.throws(check(['ping']), /former name ping, but a method of that name exists/)
  assert.throws(check(['charge', 'charge']), /former name charge twice/)
  assert.throws(check(['charge'], ['charge']), /and so does method collect/)
  assert.throws(check(Array.from({ length: 129 }, (_, index) => `name${index}`)), /too many former names \(129/)
})
