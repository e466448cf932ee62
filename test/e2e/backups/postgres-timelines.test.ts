/* A continuous backup across changes of primary, with plain PostgreSQL servers and restic. The seed chooses the history. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES, RESTIC } from '../../../scripts/parts.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { pick } from '../../support/generated-projects.ts'
import { IS_EXPLORING, SEED } from '../../support/seed.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type PhysicalBackup, PostgresPair } from '../support/postgres-pair.ts'

const VERSIONS = { 13: OLD_POSTGRES, 15: '/usr/lib/postgresql/15', 18: NEW_POSTGRES }
const ROWS = "SELECT string_agg(n::text, ' ' ORDER BY n) FROM ledger"
const missing = ['restic 0.14', 'postgresql 13', 'postgresql 18'].find(isLeftOut)
process.env['PATH'] = `${RESTIC.oldest}:${process.env['PATH']}`

interface Moment {
  time: string
  rows: string
}

/** @param body gets `write`, which commits the next number and returns the moment after that */
function pairTest(
  name: string,
  prefix: string,
  body: (pair: PostgresPair, write: () => Moment) => Promise<void>,
): void {
  test(name, { skip: missing && `needs ${missing}` }, (t) =>
    withCleanup(async (cleanup) => {
      const pair = new PostgresPair(cleanup, prefix, t.signal)
      await pair.begin()
      pair.sql('CREATE TABLE ledger (n int); CREATE TABLE filler (n int)')
      await pair.copy()
      await stores(pair)
      const numbers: number[] = []
      await body(pair, () => {
        pair.sql(`INSERT INTO ledger VALUES (${numbers.push(numbers.length + 1)})`)
        return { time: new Date().toISOString(), rows: numbers.join(' ') }
      })
    }),
  )
}

async function stores(pair: PostgresPair): Promise<void> {
  const { log, log_gap: gap } = await pair.store()
  assert.ok(log, gap)
}

async function restores(pair: PostgresPair, { time, rows }: Moment, copy = pair.copies.at(-1)): Promise<void> {
  assert.equal(await pair.restored(copy as PhysicalBackup, time, ROWS), rows)
}

function fill(pair: PostgresPair, segments: number): void {
  pair.sql('INSERT INTO filler VALUES (1); SELECT pg_switch_wal();'.repeat(segments))
}

for (const [major, prefix] of Object.entries(VERSIONS)) {
  pairTest(`PostgreSQL ${major} returns to any time around its changes of primary`, prefix, async (pair, write) => {
    const random = new SimulatedRandom(SEED * 100 + Number(major))
    const steps: (() => unknown)[] = [
      () => pair.sql('INSERT INTO filler SELECT generate_series(1, 20000)'),
      () => fill(pair, 17),
      () => pair.sql('CHECKPOINT'),
      () => (pair.cursor = {}),
      () => stores(pair),
      () => pair.prune(),
      async () => {
        await stores(pair)
        await pair.copy()
        pair.cursor = {}
        await stores(pair)
      },
    ]
    const moments: Moment[] = []
    // With the usual seed, the older versions get one switchover and one failover.
    const isShort = !IS_EXPLORING && prefix !== NEW_POSTGRES
    for (let change = 0; change < (isShort ? 2 : 4); change++) {
      moments.push(write())
      await pick(random, steps)()
      // wal_keep_size is enough for one round.
      await (change % 2 === 0 ? stores(pair) : pick(random, steps.slice(2))())
      moments.push(write())
      if (isShort ? change === 0 : random.float() < 0.6) pair.switchOver()
      else {
        pair.failOver()
        await stores(pair)
      }
    }
    moments.push(write())
    await stores(pair)
    write()
    await stores(pair)
    await pair.prune()
    assert.equal((await pair.prune()).log_spans?.length, 1)
    for (const moment of moments) {
      const earlier = pair.copies.filter(({ ended }) => ended <= moment.time)
      await restores(pair, moment, pick(random, earlier))
    }
  })
}

pairTest('a restore stops before a DROP DATABASE on a later timeline', NEW_POSTGRES, async (pair, write) => {
  pair.sql('CREATE DATABASE other;\n\\c other\nCREATE TABLE kept AS SELECT 7')
  pair.switchOver()
  const { time } = write()
  pair.sql('DROP DATABASE other')
  await stores(pair)
  assert.equal(await pair.restored(pair.copies[0] as PhysicalBackup, time, '\\c other\nTABLE kept'), '7')
})

pairTest('a new clone of an idle database can continue the chain', OLD_POSTGRES, async (pair) => {
  assert.equal((await pair.store()).log?.is_changed, false)
  pair.stop(pair.standby, 'immediate')
  pair.clone()
  await stores(pair)
  await assert.rejects(pair.store({ server: pair.standby }), /not the primary/)
  pair.switchOver()
  assert.match((await pair.store({ mayFollow: false })).log_gap ?? '', /replication slot/)
  await stores(pair)
})

pairTest('the chain ends if the new primary has removed the log', OLD_POSTGRES, async (pair) => {
  pair.switchOver()
  fill(pair, 40)
  pair.sql('CHECKPOINT')
  assert.match((await pair.store()).log_gap ?? '', /no longer had the log/)
  assert.equal(pair.sql('SELECT count(*) FROM pg_replication_slots'), '0')
})

pairTest('the chain ends if the new primary may lack the log of a physical backup', NEW_POSTGRES, async (pair) => {
  pair.catchUp()
  pair.stop(pair.standby, 'fast')
  await pair.copy()
  pair.stop(pair.primary, 'immediate')
  pair.start(pair.standby)
  pair.promote()
  assert.match((await pair.store()).log_gap ?? '', /before any log was stored after the newest physical backup/)
})

pairTest('log that was stored beyond the fork ends the chain, and restores', NEW_POSTGRES, async (pair, write) => {
  pair.catchUp()
  pair.stop(pair.standby, 'fast')
  const lost = write()
  await stores(pair)
  pair.stop(pair.primary, 'immediate')
  pair.start(pair.standby)
  pair.promote()
  assert.match((await pair.store()).log_gap ?? '', /never received/)
  // The new history is now the longer one.
  fill(pair, 2)
  assert.match((await pair.store()).log_gap ?? '', /never received/)
  await pair.prune()
  await restores(pair, lost)
})

pairTest('a late piece of the former primary does not displace the new history', OLD_POSTGRES, async (pair, write) => {
  const { cursor, primary: former } = pair
  pair.catchUp()
  pair.promote()
  const moment = write()
  await stores(pair)
  pair.sql('INSERT INTO ledger VALUES (-1); SELECT pg_switch_wal(); INSERT INTO ledger VALUES (-2)', former)
  pair.cursor = cursor
  assert.equal((await pair.store({ server: former })).log?.is_changed, true)
  await restores(pair, moment)
  await pair.prune()
  pair.cursor = {}
  await stores(pair)
  await restores(pair, moment)
})
