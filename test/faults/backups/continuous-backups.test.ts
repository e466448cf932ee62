/*
 * An application keeps writing numbered rows through faults, moves and earlier restores. A restore to a time that is shown must give the rows
 * that were committed by then. P2P_TEST_SEED and P2P_TEST_ROUNDS choose other and more rounds, and P2P_TEST_EVENTS lists their events.
 */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { RESTIC } from '../../../scripts/parts.ts'
import { randomInt, shuffle } from '../../../src/base/random.ts'
import type { ServiceBackup, ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { isLeftOut } from '../../e2e/support/left-out.ts'
import { type Cleanup, eventually } from '../../e2e/support/node-process.ts'
import { leaveStaleLock } from '../../e2e/support/stale-lock.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { SEED } from '../../support/seed.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { APP, startWithDatabase, WORKERS } from '../support/database-cluster.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 3)
const WRITE_PAUSE_MS = 300
const missing = ['restic 0.14', 'nginx, mosquitto, gunicorn, postgres', 'network namespaces'].find(isLeftOut)

/** Writes about this many segments to the log, and changes nothing. */
const segments = (count: number) =>
  `SELECT FROM pg_logical_emit_message(true, '', repeat(md5(random()::text), ${count} * 32768))`

/** The table's rows, as they were from one commit until the next row was sent. */
interface Moment {
  at: string
  rows: string
}

test('a restore to any time gives the rows that were committed by then', { skip: missing && `needs ${missing}` }, (t) =>
  withCleanup((cleanup) => run(t, cleanup)),
)

async function run(t: TestContext, cleanup: Cleanup): Promise<void> {
  const cluster = await startWithDatabase(cleanup)
  const random = new SimulatedRandom(SEED)
  const status = () => cluster.get<ServiceBackupStatus>('/api/backups/db')
  const until = (holds: (status: ServiceBackupStatus) => unknown) =>
    eventually(
      () => status().catch(() => undefined),
      (now) => now !== undefined && now.operations.every(({ state }) => state !== 'running') && Boolean(holds(now)),
    )
  const place = async () => (await until(({ node_id: nodeId }) => nodeId))?.node_id as string
  const other = async () => {
    const nodeId = await place()
    return WORKERS.find((each) => each !== nodeId) as string
  }
  const sql = async (query: string | string[], login?: typeof APP) =>
    (await eventually(
      async () => cluster.sql(await place(), query, login),
      (result) => result !== undefined,
    )) as string
  const ROWS = "SELECT coalesce(string_agg(n::text, ' ' ORDER BY n), '') FROM rows"
  const readRows = () => sql(ROWS, APP)
  const moments: Moment[] = []
  /** The filler makes the log span several segments, so that the slot advances. */
  const insertion = (fillers: number) => [
    `INSERT INTO rows SELECT ${moments.length}, string_agg(md5(random()::text), '') FROM generate_series(1, ${fillers}) ON CONFLICT DO NOTHING`,
    `SELECT extract(epoch FROM clock_timestamp()), (${ROWS}) FROM pg_sleep(0.002)`,
  ]
  const note = (output: string) => {
    const [seconds, rows = ''] = output.split('|')
    moments.push({ at: new Date(Number(seconds) * 1_000).toISOString(), rows })
  }
  const write = async (count: number) => {
    for (let i = 0; i < count; i++) note(await sql(insertion(1 + randomInt(random, 30_000)), APP))
  }
  /** Writes to whichever server answers. */
  const whileWriting = async (work: () => Promise<unknown>) => {
    const done = new AbortController()
    const writing = (async () => {
      for (; !done.signal.aborted; await pause(WRITE_PAUSE_MS)) {
        for (const nodeId of WORKERS) {
          const output = await cluster.sql(nodeId, insertion(2_000), APP)
          if (output !== undefined) note(output)
        }
      }
    })()
    await work().finally(() => done.abort())
    await writing
  }
  const untilWritten = (count: number, before = moments.length) =>
    eventually(
      async () => moments.length,
      (length) => length >= before + count,
    )
  /** Waits until the present is in the period, which needs a new physical backup after a restore. */
  const untilCovered = async () => {
    const now = new Date().toISOString()
    await until(({ recoverable: [period] = [] }) => period && Date.parse(period.to) >= Date.parse(now))
  }
  const restore = async ({ at, rows }: Moment) => {
    const { code, stderr, stdout } = await cluster.attempt('backups', 'restore', 'db', '--at', at, '--yes')
    assert.equal(code, 0, stderr)
    assert.ok((stdout + stderr).includes(`its log up to ${at}`))
    assert.equal(await readRows(), rows, `at ${at}`)
  }
  const setUp = (...more: string[]) =>
    cluster.run('backups', 'set', 'db', '--to', 'node:c1', '--continuous', '--cron', '0 0 29 2 *', ...more)
  const whileStopped = async (work: (data: string) => unknown) => {
    const nodeId = await place()
    await cluster.run('stop', 'db')
    await eventually(
      async () => existsSync(join(cluster.dataOf(nodeId), 'main/postmaster.pid')),
      (isRunning) => !isRunning,
    )
    await work(join(cluster.dataOf(nodeId), 'main'))
    await cluster.run('start', 'db')
    await untilWritten(3)
  }
  /** The repository then holds a history that the server abandons. */
  const storeMore = async () => {
    await untilWritten(6)
    await cluster.run('backups', 'db', '--scan')
  }
  const fault = (name: keyof typeof cluster.faults) => () =>
    whileWriting(async () => {
      const victim = ['c1', await place()][randomInt(random, 2)] as string
      t.diagnostic(`of ${victim}`)
      await cluster.faults[name](victim, randomInt(random, 8_000))
    })
  const events: Record<string, () => Promise<void>> = {
    kill: fault('kill'),
    partition: fault('partition'),
    'full disk': fault('full disk'),
    move: () => whileWriting(async () => cluster.run('move', 'db', await other(), '--yes')),
    async 'backup while stopped'() {
      await whileWriting(() => whileStopped(() => cluster.run('backups', 'run', 'db')))
      await write(1)
      const expected = await readRows()
      await cluster.run('backups', 'restore', 'db', '--yes')
      assert.equal(await readRows(), expected)
    },
    async 'dropped database'() {
      await sql(`DROP DATABASE ${APP.database} WITH (FORCE)`)
      await restore(moments.at(-1) as Moment)
    },
    import: () =>
      whileWriting(async () => {
        await cluster.run('data', 'export', 'db', 'export.tar', '--yes')
        await storeMore()
        await cluster.run('data', 'import', 'db', 'export.tar', '--yes')
        rmSync(join(cluster.cwd, 'export.tar'))
      }),
    'disk snapshot': () =>
      whileWriting(async () => {
        const snapshot = join(cluster.cwd, 'snapshot')
        await whileStopped((data) => execFileSync('cp', ['-a', data, snapshot]))
        await storeMore()
        await whileStopped((data) => {
          rmSync(data, { recursive: true })
          execFileSync('mv', [snapshot, data])
        })
        await until(({ log_problem: problem }) => problem?.includes('went back to an earlier state'))
      }),
    'deleted log': () =>
      whileWriting(async () => {
        await storeMore()
        rmSync(cluster.repository('db_wal'), { recursive: true, maxRetries: 5 })
        assert.match((await cluster.attempt('backups', 'run', 'db')).stderr, /Warning: .*db_wal is missing/)
        const { recoverable, log_problem: problem = '' } = await status()
        assert.deepEqual([recoverable, existsSync(cluster.repository('db_wal/config'))], [undefined, false])
        assert.match(problem, /--new-repository/)
        await setUp('--new-repository')
      }),
    'stale lock': () =>
      whileWriting(async () => {
        const { password } = JSON.parse(await cluster.run('backups', 'key', 'db', '-o', 'json'))
        await leaveStaleLock({ repository: cluster.repository('db_wal'), password }, cluster.cwd)
      }),
  }

  await sql(`CREATE ROLE ${APP.user} LOGIN PASSWORD '${APP.password}'`)
  await sql(`CREATE DATABASE ${APP.database} OWNER ${APP.user}`)
  await sql('CREATE TABLE rows (n int PRIMARY KEY, filler text)', APP)
  await setUp()
  const names = process.env['P2P_TEST_EVENTS']?.split(',') ?? shuffle(random, Object.keys(events))
  let mayHaveCrashed = false
  for (let round = 0; round < ROUNDS; round++) {
    const name = names[round % names.length] as string
    t.diagnostic(name)
    await cluster.run('backups', 'run', 'db')
    const first = moments.length
    await write(3)
    await (events[name] as () => Promise<void>)()
    await untilCovered()
    await write(3)
    await cluster.run('backups', 'db', '--scan')
    const { recoverable: periods = [] } = await status()
    const shown = (from: number) =>
      moments
        .slice(from)
        .filter(({ at }) =>
          periods.some(
            (period) => Date.parse(period.from) <= Date.parse(at) && Date.parse(at) <= Date.parse(period.to),
          ),
        )
    // The second time may be before an earlier restore.
    for (const choices of [shown(first), shown(0)]) await restore(choices[randomInt(random, choices.length)] as Moment)
    // PostgreSQL cannot survive without room for its log.
    mayHaveCrashed ||= name === 'full disk'
    if (!mayHaveCrashed)
      assert.doesNotMatch(await cluster.run('logs', 'db', '--limit', '1000'), /terminated by signal|reinitializing/)
  }
  await untilCovered()
  await write(2)
  assert.match(await cluster.run('backups', 'db', '--scan'), /postgres-copy/)
  assert.match((await cluster.attempt('backups', 'verify', 'db')).stderr, /has 1 table as of/)

  await t.test('refuses a time outside the periods, and leaves the data alone', async () => {
    const { code, stderr } = await cluster.attempt('backups', 'restore', 'db', '--at', '1d', '--yes')
    assert.notEqual(code, 0)
    assert.match(stderr, /cannot be restored to .* Its log covers \d{4}/)
    assert.equal(await readRows(), moments.at(-1)?.rows)
  })

  await t.test('restic and PostgreSQL alone can do the same, as the guide says', async (own) => {
    const guide = readFileSync(join(import.meta.dirname, '../../../docs/reference/recovery.md'), 'utf8')
    const [, block] = /### To a point in time[^]*?```sh\n([^]*?)```/.exec(guide) ?? []
    const { repository, password } = JSON.parse(await cluster.run('backups', 'key', 'db', '-o', 'json'))
    const [base] = JSON.parse(await cluster.run('backups', 'db', '-o', 'json')) as ServiceBackup[]
    const { at, rows } = moments.at(-2) as Moment
    const directory = temporaryDirectory(own)
    chmodSync(directory, 0o777)
    const script = `mkdir -m 700 "$PGDATA"; restic --no-lock dump ${base?.id} /base.tar | tar -xf - -C "$PGDATA"
${block}
echo "${ROWS}" | runuser -u postgres -- postgres --single ${APP.database}`
    const env = {
      PATH: `${RESTIC.oldest}:${process.env['PATH']}:/usr/lib/postgresql/15/bin`,
      RESTIC_REPOSITORY: repository,
      RESTIC_PASSWORD: password,
      RESTIC_CACHE_DIR: join(directory, 'cache'),
      PGDATA: join(directory, 'main'),
      CHAIN: base?.server?.chain,
      TARGET: at.replace('Z', '+00'),
    }
    assert.ok(execFileSync('sh', ['-ec', script], { env, cwd: directory, stdio: 'pipe' }).includes(`= "${rows}"`))
  })

  await t.test('has pruned the pieces that later ones contain', async () => {
    const key = JSON.parse(await cluster.run('backups', 'key', 'db', '-o', 'json'))
    const pieces = async () =>
      (await cluster.restic({ ...key, repository: key.log_repository }, 'list', 'snapshots')).trim().split('\n')
    await write(1)
    await cluster.run('backups', 'db', '--scan')
    const before = await pieces()
    await sql(segments(18))
    await cluster.run('backups', 'run', 'db')
    await eventually(pieces, (after) => before.some((id) => !after.includes(id)))
  })

  await t.test('refuses a damaged piece, leaves the data alone, and ends the period before it', async () => {
    const packs = () => globSync(join(cluster.repository('db_wal'), 'data/*/*'))
    await untilCovered()
    const before = packs()
    await sql(segments(4))
    await cluster.run('backups', 'db', '--scan')
    const added = new Map(packs().flatMap((path) => (before.includes(path) ? [] : [[path, readFileSync(path)]])))
    for (const [path, bytes] of added) writeFileSync(path, bytes.toReversed())
    const { code, stderr } = await cluster.attempt('backups', 'restore', 'db', '--yes')
    for (const [path, bytes] of added) writeFileSync(path, bytes)
    assert.notEqual(code, 0)
    assert.match(stderr, /The log cannot be read after \d{4}-\S+Z\. Restore to an earlier time with --at/)
    assert.equal(await readRows(), moments.at(-1)?.rows)
    const lastReadable = /cannot be read after (\S+Z)/.exec(stderr)?.[1]
    await until(({ log_problem: problem }) => /a part of it is damaged/.test(problem ?? ''))
    await write(1)
    await untilCovered()
    await until(({ recoverable = [] }) =>
      recoverable.every(({ from, to }) => from > (lastReadable ?? '') || to <= (lastReadable ?? '')),
    )
  })

  await t.test('gives up the period when the log exceeds its limit, and begins again', async () => {
    const nodeId = await place()
    const limit = await sql('SHOW max_slot_wal_keep_size')
    const setLimit = async (size: string) => {
      await sql(`ALTER SYSTEM SET max_slot_wal_keep_size = '${size}'`)
      await sql('SELECT pg_reload_conf()')
    }
    await setLimit('4MB')
    let gap = ''
    const flood = async () => {
      for (const query of [segments(18), 'CHECKPOINT']) assert.equal(await cluster.sql(nodeId, query), '')
      assert.equal(await cluster.sql(nodeId, 'SELECT wal_status FROM pg_replication_slots'), 'lost')
      gap = new Date().toISOString()
    }
    await cluster.whilePartitioned(nodeId, pause(1_000).then(flood))
    await setLimit(limit)
    await write(1)
    await until(({ log_problem: problem }) => /has a gap .* exceeded max_slot_wal_keep_size/.test(problem ?? ''))
    await untilCovered()
    const { stderr } = await cluster.attempt('backups', 'restore', 'db', '--at', gap, '--yes')
    assert.match(stderr, /cannot be restored to .* Its log covers/)
  })

  await t.test('recovers what a lost machine had stored, and unset leaves no slot', async () => {
    await write(2)
    await untilCovered()
    const lost = await place()
    const spare = await other()
    const expected = await readRows()
    const back = Promise.withResolvers<void>()
    const outage = cluster.whilePartitioned(lost, back.promise)
    await until(({ restore_node: node }) => node)
    await cluster.sql(lost, 'INSERT INTO rows VALUES (-1)', APP)
    await cluster.run('backups', 'restore', 'db', '--node', spare, '--yes').finally(() => back.resolve())
    await outage
    assert.equal(await readRows(), expected)
    await untilCovered()
    assert.equal(await sql('SELECT count(*) FROM pg_replication_slots'), '1')
    await cluster.run('backups', 'unset', 'db')
    assert.equal(
      await sql("SELECT count(*), current_setting('max_slot_wal_keep_size') FROM pg_replication_slots"),
      '0|-1',
    )
  })
}
