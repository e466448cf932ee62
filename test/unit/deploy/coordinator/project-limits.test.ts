import assert from 'node:assert/strict'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { HOUR_MS, MINUTE_MS } from '../../../../src/base/time.ts'
import type { LimitsChange } from '../../../../src/deploy/contract/project-limits.ts'
import { instancesOf } from '../../../../src/deploy/plan/project-use.ts'
import { deployment } from '../plan/fixture.ts'
import { LimitedShop } from './limited-shop.ts'

async function limited(t: TestContext, limits: LimitsChange): Promise<LimitedShop> {
  const shop = new LimitedShop()
  t.after(() => shop.cluster.stop())
  await shop.start()
  await shop.cluster.awaited(shop.limits.change('shop', limits, 'ada'))
  return shop
}

test('a refusal names the limit, the use and who can raise it, whatever the way in', async (t) => {
  const shop = await limited(t, { memoryMb: 1_024 })
  await shop.succeeds(shop.sized({ web: { memoryMb: 900 } }))
  await shop.succeeds(shop.sized({ web: { memoryMb: 300, count: 2 } }))
  const message = (to: number) =>
    new RegExp(
      `the memory limit of the project shop is 1024 MB; shop uses 600 MB, and this change would make it ${to} MB\\. .* ask an admin to raise the limit: p2p projects limit shop --memory MB`,
    )
  const { orchestrator } = shop.cluster
  const reserve = { memoryMb: 600, cpus: 0 }
  await assert.rejects(
    shop.send(shop.sized({ web: { memoryMb: 600, count: 'every' } }, { force: true })),
    message(1200),
  )
  await assert.rejects(
    shop.send(shop.sized({ web: { memoryMb: 1 }, job: { memoryMb: 1_024, isJob: true } })),
    message(1025),
  )
  await assert.rejects(orchestrator.scale('shop-web', 4, 'ada'), message(1200))
  await assert.rejects(orchestrator.deploy({ service: 'shop-web', reserve, rights: 'admin' }, 'ada'), message(1200))
  await assert.rejects(orchestrator.rollback('shop-web', 'ada'), message(1800))
  assert.match((await orchestrator.plan({ service: 'shop-web', reserve })).refusals[0]?.message ?? '', message(1200))
  await shop.succeeds(shop.sized({ web: { memoryMb: 4_000 } }, { project: 'shop-staging' }))
  await shop.cluster.killCoordinator()
  await shop.cluster.startCoordinator()
  await assert.rejects(shop.cluster.orchestrator.scale('shop-web', 4, 'ada'), message(1200))
  await shop.limits.change('shop', { memoryMb: null }, 'ada')
  await shop.cluster.awaited(shop.cluster.orchestrator.scale('shop-web', 4, 'ada'))
})

test('the copies of a database count as instances', () => {
  const database = { kind: 'postgres', version: '15', form: 'program', copies: 3 } as const
  assert.equal(instancesOf(deployment({ database }), []), 3)
})

test('a project that reserves nothing counts what it uses, and its largest instance is restarted at the limit', async (t) => {
  const shop = await limited(t, { memoryMb: 512, cpus: 2 })
  await shop.succeeds(shop.sized({ web: {}, worker: { memoryMb: 300 } }))
  assert.deepEqual(shop.specs()[0]?.manifest.limits, { memoryMb: 512, cpus: 2 })
  shop.allocate('shop-web', 200)
  shop.allocate('shop-worker', 300)
  await shop.cluster.pass(10_000)
  await assert.rejects(shop.cluster.orchestrator.scale('shop-web', 2, 'ada'), /shop uses 500 MB.* make it 700 MB/)
  assert.deepEqual([shop.calls('reclaim'), shop.limits.excesses()], [[], []])
  shop.allocate('shop-web', 250)
  await shop.cluster.pass(20_000)
  assert.deepEqual(shop.calls('reclaim'), ['reclaim shop-web#1'])
  assert.match(shop.limits.excesses()[0]?.detail ?? '', /An instance of shop-web was restarted at 550 MB/)
  await shop.cluster.pass(11 * MINUTE_MS)
  assert.deepEqual(shop.limits.excesses(), [])
})

test('previews count towards their project, and are restarted before it', async (t) => {
  const shop = await limited(t, { memoryMb: 512 })
  await shop.succeeds(shop.sized({ web: {} }))
  await shop.allowPreviews()
  await assert.rejects(shop.send(shop.preview({ web: { memoryMb: 500 } })), /shop and its previews use 32 MB/)
  await shop.succeeds(shop.preview({ web: {} }))
  shop.allocate('shop-web', 400)
  shop.allocate('shop-preview-cart-web', 200)
  await shop.cluster.pass(20_000)
  assert.deepEqual(shop.calls('reclaim'), ['reclaim shop-preview-cart-web#1'])
  await assert.rejects(shop.limits.change('shop-preview-cart', { cpus: 1 }, 'ada'), { code: 'P2P_DEPLOY_INVALID' })
})

test('a limit below the use stops nothing and allows deploys, but the excess may not grow or return', async (t) => {
  const shop = await limited(t, {})
  await shop.succeeds(shop.sized({ web: { count: 2 } }))
  shop.allocate('shop-web', 400)
  const starts = shop.calls('deploy').length
  const { over } = await shop.limits.change('shop', { memoryMb: 128, instances: 1 }, 'ada')
  assert.deepEqual(over, [
    'Memory: 800 MB is over the limit of 128 MB',
    'Instances: 2 instances is over the limit of 1 instance',
  ])
  await shop.cluster.pass(2 * HOUR_MS)
  assert.deepEqual([shop.calls('reclaim'), shop.calls('deploy').length], [[], starts])
  assert.equal(shop.limits.excesses()[0]?.service, 'shop-web')
  await shop.succeeds(shop.sized({ web: { count: 2 } }))
  assert.equal(shop.specs()[0]?.manifest.limits?.memoryMb, 1_000)
  await assert.rejects(shop.send(shop.sized({ web: { count: 2 }, worker: {} })), /memory limit.*instance limit/)
  await shop.succeeds(shop.sized({ web: {} }))
  shop.allocate('shop-web', 100)
  await shop.cluster.pass(HOUR_MS + MINUTE_MS)
  assert.deepEqual(shop.calls('reclaim'), [])
  shop.allocate('shop-web', 400)
  await shop.cluster.pass(10_000)
  assert.deepEqual(shop.calls('reclaim'), ['reclaim shop-web#1'])
})

test('what a silent node was running when the limit was set is tolerated too', async (t) => {
  const shop = await limited(t, {})
  await shop.succeeds(shop.sized({ web: { count: 'every' } }))
  shop.cluster.host('w2').memoryMb.set('shop-web', 900)
  shop.cluster.cut.add('w2')
  const { notes } = await shop.limits.change('shop', { memoryMb: 128 }, 'ada')
  assert.deepEqual(notes, ['w2 does not respond, so the instances there are not measured'])
  shop.cluster.cut.clear()
  await shop.cluster.pass(MINUTE_MS)
  assert.deepEqual([shop.calls('reclaim'), shop.limits.excesses().length], [[], 1])
})

test('a service grows only once the one that makes room for it has shrunk', async (t) => {
  const shop = await limited(t, { memoryMb: 1_000 })
  await shop.succeeds(shop.sized({ a: { memoryMb: 100 }, b: { memoryMb: 900 } }))
  const swapped = { a: { memoryMb: 900 }, b: { memoryMb: 100 } }
  let hasFailed = false
  shop.fails = (service) => service === 'shop-b' && !hasFailed && (hasFailed = true)
  assert.equal(await shop.ended(await shop.send(shop.sized(swapped))), 'failed')
  assert.equal((await shop.limits.status('shop')).use.memoryMb, 1_000)
  await shop.succeeds(shop.sized(swapped))
})

test('deploys that fail before they have pruned a service do not add up', async (t) => {
  const shop = await limited(t, { instances: 3 })
  await shop.succeeds(shop.sized({ a: {}, b: { count: 2 } }))
  shop.fails = (service) => service === 'shop-c'
  assert.equal(await shop.ended(await shop.send(shop.sized({ a: { count: 2 }, c: {} }))), 'failed')
  await assert.rejects(shop.send(shop.sized({ a: { count: 4 }, c: {} })), /7 instances if it failed halfway/)
  await shop.succeeds(shop.sized({ a: { count: 2 } }))
  assert.deepEqual(shop.limits.excesses(), [])
})

test('a raised limit restarts nothing, and says which instances keep the earlier one', async (t) => {
  const shop = await limited(t, { memoryMb: 128 })
  await shop.succeeds(shop.sized({ web: {} }))
  const { notes } = await shop.limits.change('shop', { memoryMb: 256 }, 'ada')
  assert.match(notes.join(), /shop-web keeps an earlier, lower limit .* p2p restart shop-web/)
  assert.equal(shop.leader.projects.get('shop')?.revision?.differingServices.length, 0)
  await shop.cluster.awaited(shop.cluster.orchestrator.restart('shop-web', 'ada'))
  await shop.cluster.ended('shop-web')
  assert.equal(shop.specs()[0]?.manifest.limits?.memoryMb, 256)
  assert.deepEqual((await shop.limits.status('shop')).notes, [])
})

test('data over the disk limit stays, and so do deploys that add no place for more', async (t) => {
  const shop = await limited(t, {})
  await shop.deploy({ web: { hasData: true } })
  const directory = shop.cluster.dataOf(Object.keys(shop.cluster.running('shop-web'))[0] ?? '', 'shop-web')
  mkdirSync(directory, { recursive: true })
  writeFileSync(join(directory, 'orders'), Buffer.alloc(3 * 2 ** 20, 1))
  const { over } = await shop.limits.change('shop', { diskMb: 2 }, 'ada')
  assert.match(over.join(), /^Disk: [34] MB is over the limit of 2 MB$/)
  const refusal = /the disk limit of the project shop is 2 MB/
  await assert.rejects(shop.send(shop.request({ web: { hasData: true }, cache: {} })), refusal)
  await assert.rejects(shop.cluster.orchestrator.scale('shop-web', 2, 'ada'), refusal)
  await shop.deploy({ web: { hasData: true, isSingleton: true } })
  assert.ok(existsSync(join(directory, 'orders')))
  assert.equal(shop.limits.excesses()[0]?.title, 'The project shop is over its disk limit')
})
