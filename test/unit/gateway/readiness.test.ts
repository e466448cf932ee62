import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { GatewayPlan, Host } from '../../../src/gateway/contract/gateway-admin.ts'
import { GatewayReadiness } from '../../../src/gateway/process/readiness.ts'
import { systemRandom as random } from '../../../src/platform/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const host = (service: string): Host => ({ name: `${service}.example`, path: '/', service, by: 'test', atMs: 0 })
const SHOP = host('shop')
const BLOG = host('blog')
const REDIRECT: Host = { name: 'old.example', path: '/', redirect: 'https://shop.example', by: 'test', atMs: 0 }

/** The nodes `up` and `refusing` answer probes as their names say. Any other node never answers. */
function start() {
  const clock = new ManualClock()
  const probed: string[] = []
  const readiness = new GatewayReadiness({
    clock,
    random,
    async probe(_service, { nodeId }) {
      probed.push(nodeId)
      if (nodeId === 'refusing') throw new Error('refused')
      if (nodeId !== 'up') await new Promise(() => {})
    },
  })
  return {
    probed,
    isReady: () => readiness.isReady(),
    apply: (hosts: Host[], nodes: Record<string, string[]>, isCutOff = false): void => {
      const services = Object.entries(nodes).map(([service, ids]) => [
        service,
        ids.map((nodeId) => ({ nodeId, addresses: [], version: '1' })),
      ])
      const plan = { hosts } as unknown as GatewayPlan
      readiness.applySettings({ cluster: 'test', plan, services: Object.fromEntries(services), isCutOff })
    },
    pass: async (seconds: number): Promise<void> => {
      for (let second = 0; second < seconds; second++) {
        clock.advance(1_000)
        await setImmediate()
      }
    },
  }
}

test('stays ready while one instance of one service is reachable', async () => {
  const { apply, pass, isReady } = start()
  apply([SHOP, BLOG, host('wiki')], { shop: ['refusing', 'a', 'b', 'c', 'd'], blog: ['up'] })
  for (let second = 0; second < 60; second++) {
    assert.ok(isReady(), `after ${second} s`)
    await pass(1)
  }
})

for (const nodes of [[], ['refusing'], ['silent']]) {
  test(`outlasts a restart, then fails, and recovers (instances on: ${nodes[0] ?? 'no node'})`, async () => {
    const { apply, pass, isReady } = start()
    apply([SHOP], { shop: ['up'] })
    assert.ok(isReady())
    await pass(4)
    apply([SHOP], { shop: nodes })
    await pass(15)
    assert.ok(isReady())
    await pass(1)
    assert.ok(!isReady())
    apply([SHOP], { shop: ['up'] })
    await pass(1)
    assert.ok(isReady())
  })
}

test('without instances, is ready only for pages that no other gateway could serve better', () => {
  const isReadyFor = (hosts: Host[], isCutOff = false): boolean => {
    const { apply, isReady } = start()
    apply(hosts, {}, isCutOff)
    return isReady()
  }
  assert.ok(isReadyFor([]))
  assert.ok(isReadyFor([{ ...SHOP, pause: {} }, { ...BLOG, name: SHOP.name, path: '/blog' }, REDIRECT], true))
  assert.ok(isReadyFor([SHOP, REDIRECT]))
  assert.ok(!isReadyFor([SHOP, REDIRECT], true))
  assert.ok(!isReadyFor([SHOP]))
})

test('sends no probes until a load balancer asks', async () => {
  const { apply, pass, isReady, probed } = start()
  apply([SHOP], { shop: ['up'] })
  await pass(60)
  assert.deepEqual(probed, [])
  assert.ok(isReady())
  await pass(10)
  assert.deepEqual(probed, ['up', 'up'])
})
