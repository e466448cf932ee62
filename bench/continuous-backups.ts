/*
 * Measures continuous backups of PostgreSQL 15 with restic 0.14: what a lost machine costs, pgbench's rate beside that with a plain pg_receivewal,
 * the growth of an idle database's repositories, and the upkeep of a long log. Needs Linux and root.
 *   node --conditions=source bench/continuous-backups.ts [--rounds 3] [--seconds 45] [--idle-minutes 5] [--pieces 200] [loss] [rate] [idle] [week]
 */
import './support/prepare.ts'
import '../test/e2e/support/own-network.ts'
import { execFile } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { RESTIC } from '../scripts/parts.ts'
import { isoTime } from '../src/base/time.ts'
import { POSTGRES_LOG } from '../src/databases/engines/postgres/log.ts'
import { Repository } from '../src/backups/agent/repository.ts'
import type { ServiceBackupStatus } from '../src/backups/contract/service-backups.ts'
import { systemClock } from '../src/platform/index.ts'
import { type Cleanup, eventually, makeHome } from '../test/e2e/support/node-process.ts'
import { POSTGRES, startWithDatabase, WORKERS } from '../test/faults/support/database-cluster.ts'
import { mount } from '../test/faults/support/scenario.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'

const SEGMENT_BYTES = 16 * 2 ** 20
const { values, positionals } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '45' },
    'idle-minutes': { type: 'string', default: '5' },
    pieces: { type: 'string', default: '200' },
  },
  allowPositionals: true,
})
const rounds = Array.from({ length: Number(values.rounds) }, (_, round) => round)
const isChosen = (name: string): boolean => positionals.length === 0 || positionals.includes(name)
const execute = promisify(execFile)

async function withDatabase(cleanup: Cleanup): Promise<void> {
  const cluster = await startWithDatabase(cleanup, { segmentMb: 16 })
  const until = (holds: (status: ServiceBackupStatus) => unknown) =>
    eventually(
      () => cluster.get<ServiceBackupStatus>('/api/backups/db'),
      (now) => now.operations.every(({ state }) => state !== 'running') && Boolean(holds(now)),
    )
  let nodeId = (await until((status) => status.node_id)).node_id as string
  const client = (name: string, args: string[], signal?: AbortSignal) =>
    execute(join(POSTGRES, name), ['-h', cluster.machineOf(nodeId).controlAddress, '-U', 'postgres', ...args], {
      signal,
      env: { PGDATABASE: 'postgres' },
    })
  const sql = async (query: string) =>
    (await eventually(
      () => cluster.sql(nodeId, query),
      (result) => result !== undefined,
    )) as string
  const untilCovered = (now = Date.now()) =>
    until(({ recoverable: [period] = [] }) => period && Date.parse(period.to) >= now)
  const begin = async (): Promise<void> => {
    await cluster.run('backups', 'set', 'db', '--to', 'node:c1', '--continuous', '--cron', '0 0 29 2 *')
    await cluster.run('backups', 'run', 'db')
    await untilCovered()
  }
  await sql('SELECT 1')
  await client('pgbench', ['-i', '-s', '10'])

  if (isChosen('idle')) {
    const minutes = Number(values['idle-minutes'])
    const megabytes = async (): Promise<number> => {
      const { stdout } = await execute('du', ['-sbc', cluster.repository('db'), cluster.repository('db_wal')])
      return Number(/(\d+)\s+total/.exec(stdout)?.[1]) / 1e6
    }
    await sql('VACUUM ANALYZE')
    await begin()
    // The first piece after a copy, and the first pruning, come with the next ticks.
    await pause(60_000)
    const before = await megabytes()
    await pause(minutes * 60_000)
    const sizes = [await megabytes()]
    for (const _ of rounds) {
      await cluster.run('backups', 'run', 'db')
      await untilCovered()
      sizes.push(await megabytes())
    }
    const nights = rounds.map((round) => (sizes[round + 1] as number) - (sizes[round] as number))
    console.log(`idle: ${((sizes[0] as number) - before).toFixed(3)} MB in ${minutes} minutes`)
    console.log(`idle: ${spread(nights, 2)} MB for each nightly backup of 170 MB`)
  }

  if (isChosen('rate')) {
    const rate = async (): Promise<number> => {
      await sql('CHECKPOINT')
      return Number(/tps = ([\d.]+)/.exec((await client('pgbench', ['-c', '4', '-T', values.seconds])).stdout)?.[1])
    }
    const ours = () => begin().then(rate)
    const plain = async (): Promise<number> => {
      await cluster.attempt('backups', 'unset', 'db')
      const done = new AbortController()
      const directory = mount(cleanup, '-t', 'tmpfs', 'tmpfs')
      const receiving = client('pg_receivewal', ['--no-loop', '-D', directory], done.signal)
      return Promise.race([rate(), receiving.then(() => NaN)]).finally(() => done.abort())
    }
    const pairs: [number, number][] = []
    for (const round of rounds) {
      const early = round % 2 === 0 ? undefined : await plain()
      pairs.push([await ours(), early ?? (await plain())])
    }
    const of = (value: (pair: [number, number]) => number, digits: number): string => spread(pairs.map(value), digits)
    console.log(
      `pgbench: ${of(([own]) => own, 0)} transactions/s, with pg_receivewal ${of(([, peer]) => peer, 0)}, ratio ${of(([own, peer]) => own / peer, 2)}`,
    )
  }

  if (isChosen('loss')) {
    const LAST = 'SELECT extract(epoch FROM max(mtime)) FROM pgbench_history'
    const lost: number[] = []
    const lags: number[] = []
    await begin()
    for (const _ of rounds) {
      const seconds = Number(values.seconds) + randomInt(15)
      const writing = client('pgbench', ['-n', '-c', '4', '-T', String(seconds)])
      for (const endMs = Date.now() + seconds * 1_000; Date.now() < endMs; await pause(250)) {
        const { recoverable: [period] = [] } = await cluster.get<ServiceBackupStatus>('/api/backups/db')
        lags.push((Date.now() - Date.parse(period?.to ?? '')) / 1_000)
      }
      await writing
      const back = Promise.withResolvers<void>()
      const outage = cluster.whilePartitioned(nodeId, back.promise)
      const committed = Number(await sql(LAST))
      await until((status) => status.restore_node)
      nodeId = WORKERS.find((each) => each !== nodeId) as string
      await cluster.run('backups', 'restore', 'db', '--node', nodeId, '--yes').finally(() => back.resolve())
      await outage
      lost.push(committed - Number(await sql(LAST)))
      await untilCovered()
    }
    console.log(`commits lost with the machine: ${spread(lost, 1)} s; age of the stored log: ${spread(lags, 1)} s`)
  }
}

/** The repository has a week's snapshots just before it is pruned. Each holds 1 MB, whatever its tags say. */
async function withLongLog(cleanup: Cleanup): Promise<void> {
  process.env['PATH'] = `${RESTIC.oldest}:${process.env['PATH']}`
  const env = { RESTIC_REPOSITORY: join(makeHome(cleanup).directory, 'log'), RESTIC_PASSWORD: 'benchmark' }
  const repository = new Repository(systemClock, 'log', env, new AbortController().signal)
  const chain = '0123abcd'
  const store = (start: number, end: number) =>
    repository.storeFile(
      { host: 'db', file: 'wal.tar', tags: { chain, start, end, time: isoTime(Date.now()) } },
      (write) => write(randomBytes(2 ** 20)),
    )
  const timed = async (keep?: Record<string, number>): Promise<number> => {
    const startMs = performance.now()
    await POSTGRES_LOG.scan(repository, keep)
    return (performance.now() - startMs) / 1_000
  }
  await repository.list('create')
  const long = 16 * SEGMENT_BYTES
  const end = Number(values.pieces) * long
  for (let start = 0; start < end; start += long) await store(start, start + long)
  const listing: number[] = []
  const pruning: number[] = []
  for (const round of rounds) {
    for (let i = 1; i <= 40; i++) await store(end, end + 40 * round + i)
    listing.push(await timed())
    pruning.push(await timed({ [chain]: (round + 1) * long + 1 }))
  }
  console.log(`${values.pieces} long pieces: listing ${spread(listing, 1)} s, pruning ${spread(pruning, 1)} s`)
}

if (['loss', 'rate', 'idle'].some(isChosen)) await withCleanup(withDatabase)
if (isChosen('week')) await withCleanup(withLongLog)
