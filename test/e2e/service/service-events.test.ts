import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { eventually } from '../support/node-process.ts'
import { service, startServices } from '../support/service-node.ts'

const PUBLIC = `description: 'x', public: true`

test('services in separate processes publish and receive balanced and broadcast events', async (t) => {
  const hear = (name: string) =>
    service(
      name,
      `heard: method({ ${PUBLIC}, handler: () => heard })`,
      `initialize({ events }) {
        events.subscribe('orders.*', (data, event) => void heard.push({ data, topic: event.topic, from: event.from.service }))
        events.subscribe('flush', () => void heard.push({ topic: 'flush' }), { delivery: 'all' })
      }`,
    ).replace('export default', 'const heard: object[] = []\nexport default')
  const node = await startServices(t, {
    'billing/main.ts': hear('billing'),
    'stock/main.ts': hear('stock'),
    'shop/main.ts': service(
      'shop',
      `order: method({ ${PUBLIC}, handler: (params, { service }) => { service.events.publish('orders.created', params); service.events.publish('flush'); service.events.publish('other', 1) } }),
      wrong: method({ ${PUBLIC}, handler: (_, { service }) => service.events.publish('no topic') })`,
    ),
  })
  await node.manager.settled()
  await node.until(() => node.manager.records().filter(({ events }) => events?.length === 2).length === 2)
  await node.call('shop/order', { id: 7 })
  for (const name of ['billing', 'stock']) {
    let heard: unknown[] = []
    // The call takes the same path as the preceding events, so at most one retry should be needed.
    for (let i = 0; i < 100 && heard.length < 2; i++) heard = (await node.call(`${name}/heard`)) as unknown[]
    assert.deepEqual(heard, [{ data: { id: 7 }, topic: 'orders.created', from: 'shop' }, { topic: 'flush' }])
  }
  await assert.rejects(node.call('shop/wrong'), { code: 'P2P_RPC_SERVICE_FAILED', message: /Invalid topic "no topic"/ })
  await node.manager.host.stop('stock')
  assert.deepEqual(node.manager.records().find(({ name }) => name === 'stock')?.events, undefined)
})

test('queued events are handled once each after a service restarts, is updated or crashes', async (t) => {
  const slow = (version: string) =>
    service(
      'mailer',
      `die: method({ ${PUBLIC}, handler: () => { setTimeout(() => process.exit(3)) } })`,
      `initialize({ events, dataDirectory }) {
        events.subscribe<number>('mails', async (mail) => {
          await new Promise((sent) => setTimeout(sent, 5))
          appendFileSync(dataDirectory + '/sent', mail + '\\n')
        })
      }`,
    ).replace('export default', `// ${version}\nimport { appendFileSync } from 'node:fs'\nexport default`)
  const node = await startServices(t, {
    'mailer/main.ts': slow('1'),
    'mailer/manifest.json': '{"restart":{"backoffMs":10}}',
    'shop/main.ts': service(
      'shop',
      `send: method({ ${PUBLIC}, handler: ({ from }, { service }) => { for (let n = 0; n < 200; n++) service.events.publish('mails', from + n) } })`,
    ),
  })
  await node.manager.settled()
  const sent = (): number[] => {
    const file = join(node.state, 'services/mailer/data/sent')
    return existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n').map(Number) : []
  }
  await node.call('shop/send', { from: 0 })
  await node.manager.host.restart('mailer')
  await node.call('shop/send', { from: 200 })
  node.write({ 'mailer/main.ts': slow('2') })
  await node.manager.host.restart('mailer')
  await node.call('shop/send', { from: 400 })
  await node.call('mailer/die')
  const lost = () => node.log.filter(({ message }) => message === 'Event handler failed').length
  const all = await eventually(
    async () => sent(),
    (found) => found.length + lost() === 600,
  )
  assert.equal(new Set(all).size, all.length)
  assert.ok(lost() <= 1, 'only the event being handled during the crash is lost')
})
