import './support/prepare.ts'
import { loadavg } from 'node:os'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { jobIdOf } from '../src/tasks/postgres/job-table.ts'
import type { TaskRow } from '../src/tasks/task-store.ts'
import { taskDatabase } from '../test/e2e/support/task-database.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'

/*
 * A million waiting tasks in PostgreSQL 15, half of them due tomorrow. They arrive after the server has analysed the table, and again after it
 * has caught up. P2P_BENCH_TASKS sets their number.
 */

const TASKS = Number(process.env['P2P_BENCH_TASKS'] ?? 1_000_000)
const ROUNDS = 5
const DAY_MS = 86_400_000

await withCleanup(async (cleanup) => {
  const { open, sh, start } = await taskDatabase(cleanup, '/usr/lib/postgresql/15')
  await start('autovacuum=off', 'max_wal_size=4GB')
  const sql = (statement: string): Promise<string> => sh(`psql -qAt -d p2p_tasks -c "${statement}"`)

  let store = await open('shop')
  cleanup.after(() => store.close())
  await store.add([rowOf('mail/send', 0), rowOf('mail/remind', DAY_MS)])
  await sql('ANALYZE')

  const id = `('${jobIdOf(0).slice(0, -12)}' || lpad((1e9 + 2 * n + (name ~ 'send')::int)::text, 12, '0'))::uuid`
  const columns = 'name, data, priority, start_after, policy'
  await sql(
    `INSERT INTO pgboss.job (id, ${columns}) SELECT ${id}, ${columns} FROM pgboss.job, generate_series(1, ${TASKS / 2}) AS n`,
  )

  const claim = () => store.claim({ nowMs: Date.now(), limit: 256, limitPerMethod: 64, running: new Map(), paused: [] })
  const operations: Record<string, () => Promise<unknown>> = {
    'Open and claim': async () => {
      await store.close()
      store = await open('shop')
      await claim()
    },
    'Queue one': () => store.add([rowOf('mail/send', 0)]),
    'Claim and delete 64': async () => store.remove((await claim()).tasks),
    'Queue one for later, and claim it': async () => {
      await store.add([rowOf('mail/remind', 0)])
      await claim()
    },
    'Read 100 to move them': () => store.read({}, 0),
    'List 1,000': () => store.list({}, { limit: 1_000 }),
    Count: () => store.stats(Date.now(), 100),
  }

  for (const statistics of ['outdated', 'current']) {
    console.log(`${TASKS} tasks, ${statistics} statistics, in ms:`)
    for (const [name, operation] of Object.entries(operations)) console.log(`  ${name}: ${await timed(operation)}`)
    await sql('VACUUM ANALYZE')
  }
})

function rowOf(method: string, delayMs: number): TaskRow {
  const text = JSON.stringify({ method, params: { order: 7 }, service: 'shop', traceId: 'a'.repeat(32), hops: 0 })
  const addedMs = Date.now()
  return { method, origin: 'shop', text, addedMs, dueMs: addedMs + delayMs, state: 'waiting', attempts: 0, reason: '' }
}

async function timed(operation: () => Promise<unknown>): Promise<string> {
  const delays = monitorEventLoopDelay({ resolution: 1 })
  const times: number[] = []
  delays.enable()
  while (times.length < ROUNDS) {
    const startedMs = performance.now()
    await operation()
    times.push(performance.now() - startedMs)
  }
  delays.disable()
  return `${spread(times, 0)}, longest pause of the event loop ${(delays.max / 1e6).toFixed(0)}, load ${loadavg()[0]?.toFixed(1)}`
}
