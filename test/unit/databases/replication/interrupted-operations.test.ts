/* Cuts the primary's machine at each step of the operations that replace data, and then runs only what is printed. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { OperationStatus } from '../../../../src/deploy/contract/operation.ts'
import { advisedCommands } from '../../../support/generated-projects.ts'
import { CopiedShop, DB } from './copied-shop.ts'

const DATABASE = { database: 'postgres', copies: 3 } as const
const OPERATIONS: Record<string, (shop: CopiedShop) => Promise<OperationStatus>> = {
  'an upgrade'(shop) {
    const [next] = shop.request({ db: { ...DATABASE, version: '16' } }).services
    return shop.leader.operations.upgradeData(DB, next?.request?.artifact ?? '', 'ada')
  },
  'a restore': (shop) => shop.leader.operations.restore({ name: DB }, 'ada'),
}

/** Starts a database with a row that its backup lacks. */
async function startShop(t: TestContext): Promise<CopiedShop> {
  const shop = await CopiedShop.create(t)
  await shop.deploy({ db: DATABASE })
  await shop.backUp()
  shop.commit('order')
  return shop
}

/** @returns the commands that it took until the database served again */
async function followAdvice(shop: CopiedShop, id: number): Promise<string[]> {
  const { operations, databases, orchestrator } = shop.leader
  const commands: Record<string, () => Promise<unknown>> = {
    [`operations cancel ${id}`]: () =>
      operations.cancel(id, { by: 'ada', mayRestorePrivileges: true, isForced: false }),
    [`db failover ${DB} --accept-loss`]: () => databases.failover(DB, true),
  }
  const isBack = (): boolean => shop.primary !== undefined && operations.get(id)?.state !== 'running'
  const followed: string[] = []

  for (await shop.wait(20, isBack); !isBack(); await shop.wait(20, isBack)) {
    const texts = [...(operations.get(id)?.steps.map(({ message }) => message) ?? []), ...orchestrator.get(DB).problems]
    const advised = advisedCommands(texts.join('\n')).map((words) => words.join(' '))
    const [command = ''] = advised
    assert.ok(followed.length < 2 && advised.every((each) => each in commands), texts.join('\n'))
    await shop.cluster.awaited(commands[command]?.() ?? assert.fail(`No advice: ${texts.join('\n')}`))
    followed.push(command)
  }
  return followed
}

for (const [name, begin] of Object.entries(OPERATIONS)) {
  test(`no row is lost if the primary's machine dies during ${name}`, async (t) => {
    let steps: OperationStatus['steps'] = []
    await t.test('it succeeds if nothing dies', async (own) => {
      const shop = await startShop(own)
      const operation = await shop.cluster.awaited(begin(shop))
      assert.equal(await shop.ended(operation.id), 'succeeded')
      steps = operation.steps
    })

    for (const [index, { title }] of steps.entries()) {
      await t.test(`at the step "${title}"`, async (own) => {
        const shop = await startShop(own)
        const { cluster, primary = '' } = shop
        let hasSwapBegun = false
        cluster.onCall = async (method) => {
          const running = shop.leader.operations.list().find(({ state }) => state === 'running')
          if (cluster.cut.has(primary)) return
          hasSwapBegun ||= method.endsWith('/restore_copy')
          if ((running?.steps[index]?.state ?? 'waiting') === 'waiting') return
          cluster.cut.add(primary)
          void cluster.killWorker(primary)
        }

        const { id } = await cluster.awaited(begin(shop))
        const followed = await followAdvice(shop, id)
        assert.equal(followed.length, hasSwapBegun ? 2 : 0)
        assert.equal(shop.leader.operations.get(id)?.state, 'failed')

        // Whatever data the machine has, it returns as a standby.
        shop.commit('second-order')
        cluster.onCall = async () => {}
        cluster.cut.clear()
        await shop.startWorker(primary)
        await shop.wait(60, () => cluster.orchestrator.get(DB).replication?.failuresTolerated === 1)
        assert.deepEqual(shop.filesOn(shop.primary ?? ''), ['order', 'second-order', 'version-15'])
        assert.deepEqual(shop.filesOn(primary), ['order', 'second-order', 'standby.signal', 'version-15'])
      })
    }
  })

  test(`the advice leads to the set-aside data if the machine dies while the standbys are cloned after ${name}`, async (t) => {
    const shop = await startShop(t)
    const { cluster, leader, primary = '' } = shop
    const clones = Promise.withResolvers<void>()
    shop.beforeClone = () => clones.promise
    const { id } = await cluster.awaited(begin(shop))
    await shop.wait(10)
    await cluster.killWorker(primary)
    clones.resolve()
    await shop.ended(id)
    await shop.wait(35)

    const advice = leader.orchestrator.get(DB).problems.join('\n')
    assert.match(advice, /p2p data restore shop-db ID/)
    assert.doesNotMatch(advice, /--without-data|backups restore/)
    if (advice.includes('previous version with --force')) {
      const request = shop.request({ db: DATABASE })
      Object.assign(request.services[0]?.request ?? assert.fail(), { force: true })
      await shop.send(request)
    }
    const { copies } = await cluster.awaited(leader.orchestrator.copies.list(DB))
    await cluster.awaited(leader.orchestrator.copies.restore(DB, copies[0]?.id ?? '', 'ada'))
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
  await shop.deploy({ db: DATABASE })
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

  const id = await shop.send(shop.request({ db: DATABASE }))
  assert.equal(await cluster.ended(DB), 'succeeded')
  await cluster.killWorker('w1')
  clones.resolve()
  assert.equal(await shop.ended(id), 'failed')
  assert.match(JSON.stringify(leader.operations.get(id ?? 0)), /The primary on w1 is offline. Nothing is promoted/)
})
