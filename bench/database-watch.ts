/*
 * Measures what watching PostgreSQL 15 costs pgbench: pg_stat_statements, and the readings of a database that has a
 * problem while its Data tab is open. Rounds with and without them alternate on one server.
 *   node --conditions=source bench/database-watch.ts [--rounds 7] [--seconds 10] [--script tpcb-like|select-only]
 */
import './support/prepare.ts'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { lonePostgres } from '../test/e2e/support/lone-postgres.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'

/** Waiting for the disk would hide the cost, and add noise. */
const COMMON = ['fsync=off', 'autovacuum=off']
const WATCHED = ['shared_preload_libraries=pg_stat_statements', 'pg_stat_statements.track_utility=off']
const READ_EVERY_MS = { sessions: 5_000, everything: 10_000 }

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '10' },
    script: { type: 'string', default: 'tpcb-like' },
  },
})

async function repeat(everyMs: number, work: () => Promise<unknown>): Promise<void> {
  const times = Math.ceil((1_000 * Number(values.seconds)) / everyMs)
  await Promise.all(Array.from({ length: times }, (_, index) => pause((index + 0.1) * everyMs).then(work)))
}

await withCleanup(async (cleanup) => {
  const { sh, start, read } = await lonePostgres(cleanup, '/usr/lib/postgresql/15')
  await sh('pgbench -iq -s 4 -U app app')

  async function rate(isWatched: boolean): Promise<number> {
    await start(...COMMON, ...(isWatched ? WATCHED : []))
    const [report] = await Promise.all([
      sh(`pgbench -c 4 -T ${values.seconds} -b ${values.script} -U app app`),
      isWatched && repeat(READ_EVERY_MS.sessions, () => read()),
      isWatched && repeat(READ_EVERY_MS.everything, () => read({ queries: true, tables: true })),
    ])
    return Number(/tps = ([\d.]+)/.exec(report)?.[1])
  }

  const plain: number[] = []
  const watched: number[] = []
  for (let round = 0; round < Number(values.rounds); round++) {
    if (round % 2 === 0) plain.push(await rate(false))
    watched.push(await rate(true))
    if (round % 2 === 1) plain.push(await rate(false))
  }

  const ratios = watched.map((each, round) => each / (plain[round] as number))
  console.log(`${values.script}: ${spread(plain, 0)} transactions/s, watched ${spread(watched, 0)}`)
  console.log(`ratio ${spread(ratios, 3)}; the target is over 0.97`)
})
