/*
 * Makes every ordered pair of changes, and then lets the cluster take back whatever it will: after a failed rollout,
 * and after the failed trial of either change. The model's rule judges each service that the cluster starts by itself.
 */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { test, type TestContext } from 'node:test'
import { SEED } from '../../../support/seed.ts'
import { DB } from '../../databases/replication/copied-shop.ts'
import { CALLER, ExposedShop, FILES, MAILER, WEB } from './exposed-shop.ts'

type Change = (exposed: ExposedShop, value: string) => Promise<unknown>

/** The cluster must undo these. */
const HARMLESS: Record<string, Change> = {
  'code without a migration': (exposed) => exposed.deploy({}),
  'a variable': (exposed, value) => exposed.setVariable('BANNER', value),
  'code and copies': (exposed) => exposed.deploy({ copies: 3 }),
}

const RISKY: Record<string, Change> = {
  'a migration': (exposed) => exposed.deploy({ schema: exposed.file.schema + 5 }),
  'code that converts a volume': (exposed) => exposed.deploy({ fileFormat: exposed.file.fileFormat + 5 }),
  'an update that migrates': (exposed) => exposed.update(WEB),
  'an update that converts a volume': (exposed) => exposed.update(FILES),
  'a variable with which the release command migrates': (exposed, value) => exposed.setVariable('PLUGINS', value),
  'another database': (exposed, value) =>
    exposed.setVariable('DATABASE_URL', `postgres://app:first@{uses:db}/${value}`),
  'a new volume': (exposed) => exposed.deploy({ hasUploads: true }),
  'a replaced secret': (exposed, value) => exposed.shop.leader.secrets.set('shop/key', value, 'ada'),
  'a removed secret': (exposed) => exposed.setVariable('TOKEN', null),
  'a withdrawn permission': (exposed) => exposed.deploy({ mayReadPrices: false }),
  'an intended variable': (exposed, value) => exposed.setVariable('CHECKOUT', value, true),
}

const CHANGES = Object.entries({ ...HARMLESS, ...RISKY })

async function withShop(t: TestContext, name: string, work: (exposed: ExposedShop) => Promise<void>): Promise<void> {
  await t.test(name, async (own) => work(await ExposedShop.open(own)))
}

/** Makes a change whose last service does not start. */
async function failing(exposed: ExposedShop, change: Change): Promise<string> {
  const { failures } = exposed.shop.cluster.host('w1')
  failures.set(MAILER, new Error('it crashes'))
  await exposed.finish(change(exposed, 'refused'))
  failures.clear()
  return exposed.shop.leader.operations.list()[0]?.message ?? ''
}

test('one change is undone only if it is harmless', async (t) => {
  for (const [name, change] of CHANGES)
    await withShop(t, name, async (exposed) => {
      await exposed.finish(change(exposed, 'second'))
      const { number, state } = exposed.latest
      assert.deepEqual([number, state], [2, 'succeeded'], name)

      const { undoObstacle } = exposed.shop.leader.projects.trials.revisions('shop')[0]!
      assert.equal(undoObstacle === undefined, name in HARMLESS, `${name}: ${undoObstacle}`)
      assert.equal(await exposed.failTrial(number), name in HARMLESS, name)
      assert.deepEqual(exposed.harms, [], name)
    })
})

test('a variable is not undone if nobody knows what its release command did', async (t) => {
  const exposed = await ExposedShop.open(t)
  const { leader } = exposed.shop
  leader.databases.activity.writes = () => Promise.reject(new Error('no answer'))
  await exposed.finish(exposed.setVariable('PLUGINS', 'second'))

  assert.match(leader.projects.trials.revisions('shop')[0]?.undoObstacle ?? '', /may have migrated data/)
  assert.equal(await exposed.failTrial(exposed.latest.number), false)
})

test('after any two changes, no automatic action hides a write, runs older code on converted data, removes a copy or restores access', async (t) => {
  let undoneCount = 0
  for (const [firstName, first] of CHANGES)
    for (const [secondName, second] of CHANGES)
      await withShop(t, `${firstName}, then ${secondName}`, async (exposed) => {
        const course = hash('sha256', `${SEED} ${firstName} ${secondName}`, 'buffer').readUInt32BE() % 4
        await (course === 0 ? failing(exposed, first) : exposed.finish(first(exposed, 'second')))
        await (course === 1 ? failing(exposed, second) : exposed.finish(second(exposed, 'third')))

        // The service that refuses a value keeps the previous one, which was therefore never withdrawn.
        const refused = [firstName, secondName][course]
        const harms = exposed.harms
          .splice(0)
          .filter((harm) => !(refused?.endsWith('secret') && harm.includes('secret')))

        for (const revision of course === 2 ? [2, 3] : [3, 2]) if (await exposed.failTrial(revision)) undoneCount++
        assert.deepEqual([...harms, ...exposed.harms], [], `Seed ${SEED}, course ${course}`)
      })

  assert.ok(undoneCount >= CHANGES.length, `only ${undoneCount} were undone`)
})

test('a failed update or variable stays where taking it back could harm data, and says so', async (t) => {
  for (const [name, expected] of [
    ['an update that converts a volume', /only partly updated.*stays in shop-files, because it may convert/],
    ['an update that migrates', /only partly updated.*stays in shop-web, because it ran the release command/],
    ['another database', /variables are stored.*stays in .*shop-web.*, because it changes DATABASE_URL/],
  ] as const)
    await withShop(t, name, async (exposed) => {
      assert.match(await failing(exposed, RISKY[name]!), expected)
      assert.deepEqual(exposed.harms, [])
    })
})

test('a plan says beforehand that its change will not be undone', async (t) => {
  const { projects } = (await ExposedShop.open(t)).shop.leader
  const remarkOn = async (name: string, value: string, isIntended?: boolean): Promise<string | undefined> => {
    const change = { ...CALLER, variables: [{ name, value }], isIntended, dryRun: true, authorise: () => {} }
    const { comparison } = await projects.variables.change(change, 'ada')
    return comparison?.find(({ subject }) => subject === 'If it fails its trial')?.after
  }

  assert.equal(await remarkOn('BANNER', 'sale'), undefined)
  assert.equal(await remarkOn('BANNER', 'sale', true), 'not undone, because it is marked as intended')
  assert.equal(await remarkOn('TOKEN', 'second'), 'not undone, because it replaces the secret shop/TOKEN')
  for (const name of ['DB_HOST', 'PGDATABASE', 'S3_BUCKET', 'REDIS_URL'])
    assert.match((await remarkOn(name, 'other')) ?? '', /may move the writes/, name)
  for (const name of ['DB_POOL_SIZE', 'PAYMENT_URL'])
    assert.equal(await remarkOn(name, 'https://pay.example'), undefined)
})

test('a rollback keeps the copies, mentions no migration that did not happen, and asks before it may harm data', async (t) => {
  const exposed = await ExposedShop.open(t)
  const { projects, orchestrator } = exposed.shop.leader
  const rollback = () => projects.rollbackRequest({ ...CALLER, actor: 'user' })

  await exposed.finish(exposed.deploy({ copies: 3 }))
  assert.doesNotMatch(JSON.stringify(await projects.plan(rollback())), /migrated|needsConsent/)
  await exposed.finish(exposed.shop.send(rollback()))
  assert.deepEqual([exposed.latest.state, orchestrator.get(DB).deployment.database?.copies], ['succeeded', 3])
  assert.match(JSON.stringify(await orchestrator.previewRollback(DB, { generation: 1 })), /has one copy/)

  await exposed.finish(exposed.deploy({ schema: 2, fileFormat: 2 }))
  const plan = await projects.plan(rollback())
  assert.equal(plan.needsConsent, true)
  assert.match(JSON.stringify(plan), /takes back a change that may convert the data of shop-files/)
  assert.match(JSON.stringify(plan), /The data was migrated/)
})
