import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { SourceScan } from '../../../../src/node/migrations/cluster/source-scan.ts'
import { type Migration, Migrations } from '../../../../src/node/migrations/migrations.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { openVault, world } from '../../storage/support.ts'

async function leaders() {
  const clock = new SimulatedClock()
  const { store } = await openVault({ needs: { ...world().needs, clock } })
  const applied: number[] = []
  const migration = (number: number, more: Partial<Migration> = {}): Migration => ({
    number,
    title: 'x',
    apply: async () => void applied.push(number),
    ...more,
  })
  const lead = async (list: Migration[]): Promise<Migrations> => {
    const migrations = new Migrations({ clock, log: silentLogger, store, onChange: () => {} })
    await migrations.load()
    await migrations.run(list)
    migrations.start()
    return migrations
  }
  return { clock, applied, migration, lead }
}

test('a migration is applied once, whichever leader comes next', async () => {
  const { applied, migration, lead } = await leaders()

  await lead([migration(1), migration(2)])
  await lead([migration(1), migration(2), migration(3)])
  assert.deepEqual(applied, [1, 2, 3])
})

test('a migration whose earlier form the previous release still writes is applied by every leader', async () => {
  const { applied, migration, lead } = await leaders()

  await lead([migration(1, { isRepeated: true }), migration(2)])
  await lead([migration(1, { isRepeated: true }), migration(2)])
  assert.deepEqual(applied, [1, 2, 1])
})

test('a failed migration stops the start, and the next leader repeats only that one and those after it', async () => {
  const { applied, migration, lead } = await leaders()
  const failing = migration(2, { apply: () => Promise.reject(new Error('disk full')) })

  await assert.rejects(lead([migration(1), failing, migration(3)]), /disk full/)
  await lead([migration(1), migration(2), migration(3)])
  assert.deepEqual(applied, [1, 2, 3])
})

test('a migration that needs the running cluster waits for it, and is retried after a failure', async () => {
  const { clock, applied, migration, lead } = await leaders()
  let isReady = false
  let attempts = 0
  const waiting = migration(1, {
    isReady: () => isReady,
    apply: async () => void (++attempts === 1 ? assert.fail('no quorum') : applied.push(1)),
  })

  const migrations = await lead([waiting, migration(2)])
  await clock.run(10_000)
  assert.deepEqual([applied, migrations.has(1)], [[2], false])

  isReady = true
  await clock.run(60_000)
  assert.deepEqual([applied, migrations.has(1)], [[2, 1], true])
  await migrations.stop()
})

function factsOf(path: string, text: string) {
  const scan = new SourceScan()
  scan.add(path, text)
  return scan.facts()
}

test('a source has known topics only if it spells out each one', () => {
  const known = {
    "service.events.publish('a.b', data); await events.publish(\n  `c`)": ['a.b', 'c'],
    'await self.events.publish(topic="a.b", data=1)': ['a.b'],
    'const published = []': [],
  }
  for (const [text, topics] of Object.entries(known)) assert.deepEqual(factsOf('main.ts', text).topics, new Set(topics))

  for (const text of [
    'events.publish(topic)',
    "events.publish('orders.' + state)",
    'events.publish(`orders.${state}`)',
    'events.publish(f"orders.{state}")',
    'const { publish: send } = events',
    "events['publish']('a')",
  ])
    assert.equal(factsOf('main.ts', text).topics, undefined, text)

  assert.deepEqual(factsOf('node_modules/redis/index.js', 'client.publish(channel)').topics, new Set())
  assert.equal(factsOf('node_modules/ours/index.js', 'service.events.publish(topic)').topics, undefined)
})

test('a Python method counts as marked only with public=True', () => {
  const text = `@service_method(description="def x(", public=True)\nasync def odd(self): pass
@service_method\nasync def bare(self): pass
@service_method(\n  public = True,\n)\n@traced\ndef marked(self): pass
@service_method(public=IS_OPEN)\ndef computed(self): pass`

  assert.deepEqual(factsOf('main.py', text).markedMethods, new Set(['marked']))
})
