/* Cuts a machine at each step of every operation that touches data, and then runs only what is printed. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { SimulatedRandom } from '../../../../src/testing/simulated-random.ts'
import { SEED } from '../../../support/seed.ts'
import { CopiedShop, DB } from './copied-shop.ts'
import { DATA_OPERATIONS, type DataOperation, RESTORE, THREE, UPGRADE } from './data-operations.ts'
import { type Cut, InterruptedRun } from './interrupted-run.ts'

/** The data begins on w1. The next machine has a standby or receives the data, and c1 is the coordinator. */
const MACHINES = ['w1', 'w2', 'c1']
/** w1 is cut at every step. The seed picks this share of the other machines and moments, so ten rounds try all. */
const OTHER_CUTS_SHARE = Number(process.env['P2P_TEST_ROUNDS'] ?? 1) / 10

/** Starts a database with a row that its backup lacks. */
async function startShop(t: TestContext): Promise<CopiedShop> {
  const shop = await CopiedShop.create(t)
  await shop.deploy({ db: THREE })
  await shop.backUp()
  shop.commit('order')
  return shop
}

/** Runs an operation without a fault, to learn where it can be cut. */
async function cutsOf(t: TestContext, subject: DataOperation): Promise<Cut[]> {
  const run = await InterruptedRun.create(t, subject)
  await run.play()
  const { state = 'succeeded', message, steps = [] } = run.operation ?? {}
  assert.equal(state, 'succeeded', message ?? '')
  assert.deepEqual(run.followed, [])

  // A last step may call no node.
  const atSteps = steps.map(({ title }) => ({ nodeId: 'w1', atCall: run.stages.get(title) ?? run.calls, stage: title }))
  const random = new SimulatedRandom(SEED + run.calls)
  const moments = [...run.stages, ['a random moment', Math.floor(random.float() * run.calls)] as const]
  const others = moments.flatMap(([stage, atCall]) => MACHINES.map((nodeId) => ({ nodeId, atCall, stage })))
  const cuts = [...others.filter(() => random.float() < OTHER_CUTS_SHARE), ...atSteps]
  return [...new Map(cuts.map((cut) => [`${cut.nodeId} ${cut.atCall}`, cut])).values()]
}

for (const [name, subject] of Object.values(DATA_OPERATIONS).flatMap((group) => Object.entries(group))) {
  test(`no row is lost if a machine dies during ${name}`, async (t) => {
    let cuts: Cut[] = []
    await t.test(`${name} succeeds if nothing dies`, async (own) => {
      cuts = await cutsOf(own, subject)
    })

    for (const cut of cuts) {
      await t.test(`${cut.nodeId} dies at call ${cut.atCall} of ${name}: ${cut.stage}`, async (own) => {
        const run = await InterruptedRun.create(own, subject)
        await run.play(cut)
        const needsNoUser = (subject === UPGRADE || subject === RESTORE) && !run.hasSwapBegun
        if (needsNoUser) assert.deepEqual(run.followed, [])
      })
    }
  })
}

for (const [name, subject] of Object.entries({
  'an upgrade': UPGRADE,
  'a restore': RESTORE,
  ...DATA_OPERATIONS.import,
})) {
  test(`the advice leads to the set-aside data if the machine dies while the standbys are cloned after ${name}`, async (t) => {
    const shop = await startShop(t)
    const { cluster, leader, primary = '' } = shop
    const clones = Promise.withResolvers<void>()
    const beforeClone = t.mock.method(shop, 'beforeClone', () => clones.promise)
    await cluster.awaited(subject.begin(shop))
    await shop.wait(60, () => beforeClone.mock.callCount() === 2)
    assert.equal(beforeClone.mock.callCount(), 2)
    // The nodes report what they have set aside.
    await shop.wait(5)
    await cluster.killWorker(primary)
    clones.resolve()
    await shop.ended(leader.operations.list().find(({ state }) => state === 'running')?.id)
    await shop.wait(35)

    const advice = leader.orchestrator.get(DB).problems.join('\n')
    assert.match(advice, /Bring back w1\. .*p2p data restore shop-db ID/)
    assert.doesNotMatch(advice, /--without-data|backups restore/)
    await shop.restoreSetAside(advice)
    await shop.wait(60, () => shop.primary !== undefined)
    assert.deepEqual(shop.filesOn(shop.primary ?? ''), ['order', 'version-15'])
  })
}

test('if all copies are offline, the status names the standbys before the backup', async (t) => {
  const shop = await startShop(t)
  for (const nodeId of shop.cluster.workers.keys()) await shop.cluster.killWorker(nodeId)
  await shop.wait(35)

  const { data, replication } = shop.cluster.orchestrator.get(DB)
  for (const remedy of [data?.problem?.remedy, replication?.problem?.remedy])
    assert.match(remedy ?? '', /offline standby on w\d.*p2p backups restore shop-db --node/)
})

test('a deploy, its plan and a move advise a restore and not an empty start, if there is a backup', async (t) => {
  const shop = await CopiedShop.create(t)
  const { cluster, leader } = shop
  await shop.deploy({ db: { database: 'postgres' } })
  await shop.backUp()
  const [home = ''] = Object.keys(cluster.running(DB))
  await cluster.killWorker(home)
  await shop.wait(35)

  const move = leader.orchestrator.move(DB, { to: home === 'w1' ? 'w2' : 'w1' }, 'ada')
  const refusal = await cluster.awaited(move).catch(String)
  const request = shop.request({ db: { database: 'postgres' } })
  Object.assign(request.services[0]?.request ?? assert.fail(), { env: { TZ: 'UTC' } })
  const plan = await cluster.awaited(leader.projects.plan(request))
  await shop.send(request)
  await shop.wait(5)
  const { rollout, problems } = leader.orchestrator.get(DB)
  for (const text of [refusal, plan, rollout, problems].map((each) => JSON.stringify(each))) {
    assert.match(text, /p2p backups restore shop-db --node w\d/)
    assert.doesNotMatch(text, /--without-data/)
  }
})

test('a failover onto the node that stores the backups leaves them there, so that their log has no gap', async (t) => {
  const shop = await CopiedShop.create(t)
  const { cluster, leader } = shop
  await cluster.awaited(leader.serviceBackups.setDefault({ to: 'node:w2' }, 'ada'))
  await shop.deploy({ db: THREE })
  await shop.wait(15)
  await cluster.killWorker(shop.primary ?? '')
  await shop.wait(40)

  const { settings, cover } = leader.serviceBackups.get(DB)
  assert.deepEqual([shop.primary, settings?.to, cover?.state], ['w2', 'node:w2', 'elsewhere'])
})

test('a deploy that adds copies fails if the primary dies before the first clone', async (t) => {
  const shop = await CopiedShop.create(t)
  const { cluster, leader } = shop
  await shop.deploy({ db: { database: 'postgres' } })
  const clones = Promise.withResolvers<void>()
  for (const nodeId of ['w2', 'w3']) (cluster.workers.get(nodeId) ?? assert.fail()).artifacts.gate = clones.promise

  const id = await shop.send(shop.request({ db: THREE }))
  assert.equal(await cluster.ended(DB), 'succeeded')
  await cluster.killWorker('w1')
  clones.resolve()
  assert.equal(await shop.ended(id), 'failed')
  assert.match(JSON.stringify(leader.operations.get(id ?? 0)), /The primary on w1 is offline. Nothing is promoted/)
})

test('a former primary needs no clone if its successor dies before it has begun to follow', async (t) => {
  const shop = await startShop(t)
  const { cluster, leader } = shop
  const clones = t.mock.method(shop, 'beforeClone')
  const start = t.mock.method(cluster.host('w1'), 'deploy', () => Promise.reject(new Error('it starts too slowly')))
  await cluster.awaited(leader.databases.switchover(DB, 'w2'))
  await shop.wait(5)
  shop.commit('second-order')

  await shop.cutPower('w2')
  await shop.wait(5)
  start.mock.restore()
  await shop.wait(60, () => shop.isWritable)
  assert.deepEqual([shop.primary, clones.mock.callCount()], ['w3', 0])
  assert.ok(shop.filesOn('w1').includes('second-order'))
})

test('a first deploy outlasts a primary that briefly does not respond', async (t) => {
  const shop = await CopiedShop.create(t)
  shop.isOverloaded = true
  const id = await shop.send(shop.request({ db: THREE }))
  await shop.wait(30)
  assert.equal(shop.leader.orchestrator.get(DB).replication?.problem?.kind, 'no-primary')

  shop.isOverloaded = false
  assert.equal(await shop.ended(id), 'succeeded')
})
