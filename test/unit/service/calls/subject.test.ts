import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Subject } from '../../../../src/base/cluster/identity.ts'
import { ActiveSubjects } from '../../../../src/service/calls/dispatch/active-subjects.ts'
import { defineService, method, type ServiceProxy } from '../../../../src/service/sdk/index.ts'
import { MemoryNetwork } from '../support/memory-peers.ts'
import { call, introduce, startNode, turn, VIEWER } from '../support/node.ts'

const ADA: Subject = { user: 'ada', tenant: 'acme', language: 'de' }

test('propagates the subject to nested calls, streams and events on any node', async () => {
  const seen: Record<string, Subject | undefined> = {}
  const front = defineService({
    name: 'front',
    version: '1',
    description: '',
    methods: {
      own: method({
        description: '',
        public: true,
        requiredRole: 'viewer',
        handler: (_, { service }) => order(service.proxy),
      }),
      customer: method({
        description: '',
        public: true,
        requiredRole: 'viewer',
        handler: (_, { service }) => order(service.proxy, { subject: ADA }),
      }),
    },
  })
  const order = async (proxy: ServiceProxy, options?: { subject: Subject }): Promise<void> => {
    for await (const _item of await proxy.orders.place({}, options)) continue
  }
  const orders = defineService({
    name: 'orders',
    version: '1',
    description: '',
    methods: {
      place: method({
        description: '',
        public: true,
        stream: true,
        async *handler(_, { subject, service }) {
          seen.orders = subject
          yield service.proxy.stock.reserve()
          void service.events.publish('orders.placed')
        },
      }),
    },
  })
  const stock = defineService({
    name: 'stock',
    version: '1',
    description: '',
    initialize({ events, proxy }) {
      events.subscribe('orders.placed', async (_data, { subject }) => {
        seen.event = subject
        await proxy.stock.reserve({ again: true })
      })
    },
    methods: {
      reserve: method({
        description: '',
        public: true,
        handler(params, { subject }) {
          seen['again' in (params as object) ? 'afterEvent' : 'stock'] = subject
        },
      }),
    },
  })
  const network = new MemoryNetwork()
  const near = await startNode({ nodeId: 'near', network, services: [front, stock] })
  const far = await startNode({ nodeId: 'far', network, services: [orders] })
  introduce(near, far)
  for (const [name, subject] of [
    ['front/own', { user: 'vic' }],
    ['front/customer', ADA],
  ] as const) {
    await call(near, name, {}, { caller: VIEWER })
    for (let i = 0; i < 10; i++) await turn()
    assert.deepEqual(seen, { orders: subject, stock: subject, event: subject, afterEvent: subject })
  }
  await Promise.all([near.manager.stop(), far.manager.stop()])
})

test('lets a service act only for the subjects whose calls it is handling', () => {
  const subjects = new ActiveSubjects('shop', false)
  const denied = {
    code: 'P2P_RPC_ACCESS_DENIED',
    message: /shop may not call on behalf of user ada, tenant acme, language de/,
  }
  assert.throws(() => subjects.check(ADA), denied)
  const ends = [subjects.lend({ ...ADA }), subjects.lend(ADA)]
  subjects.check(ADA)
  subjects.check(undefined)
  assert.throws(() => subjects.check({ user: 'ada' }), { code: 'P2P_RPC_ACCESS_DENIED' })
  ends[0]?.()
  subjects.check(ADA)
  ends[1]?.()
  assert.throws(() => subjects.check(ADA), denied)
  new ActiveSubjects('front', true).check(ADA)
})
