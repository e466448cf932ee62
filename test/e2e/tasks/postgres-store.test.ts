/* Keeps tasks in real PostgreSQL servers. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES } from '../../../scripts/parts.ts'
import type { MethodCall } from '../../../src/service/index.ts'
import { IS_EXPLORING, seeds } from '../../support/seed.ts'
import { checkWorkflows } from '../../support/tasks/generated-workflows.ts'
import { TaskWorld } from '../../support/tasks/task-world.ts'
import { isLeftOut } from '../support/left-out.ts'
import { taskDatabase } from '../support/task-database.ts'

const SERVERS = [
  ['13', OLD_POSTGRES, 'postgresql 13'],
  ['18', NEW_POSTGRES, 'postgresql 18'],
] as const

const NOTHING = { added: [], updated: [], history: [], deleted: [], queue: [] }
/** PostgreSQL's text can hold neither NUL nor half of a surrogate pair. */
const ODD_TEXT = 'a\0b\ud800\'"\\u0000 ☃'

for (const [version, prefix, part] of SERVERS)
  test(`tasks in PostgreSQL ${version}`, { skip: isLeftOut(part) && `needs ${part}` }, async (t) => {
    const { open, sh, start } = await taskDatabase(t, prefix)
    const sql = (statement: string, database = 'p2p_tasks') => sh(`psql -qAt -d ${database} -c "${statement}"`)

    await t.test('it says what to do if the login may not create their database', async () => {
      await sql('ALTER USER app NOCREATEDB', 'postgres')
      await assert.rejects(open('shop'), /may not create the database p2p_tasks\. In p2p db shell shop-db --admin/)
      await sql('ALTER USER app CREATEDB', 'postgres')
    })

    // Each run has a project of its own, and must not see the tasks of the earlier ones.
    await t.test('generated workflows behave as the model says', async () => {
      for (const seed of seeds(IS_EXPLORING ? 5 : 1))
        for (const faults of ['none', 'interruptions', 'losses', 'restores'] as const)
          await checkWorkflows(seed, faults, () => open(`${faults}-${seed}`))
    })

    await t.test("migration tools find nothing in the app's database", async () => {
      assert.doesNotMatch(await sh('pg_dump --schema-only app'), /^CREATE/m)
    })

    await t.test(
      'any text arrives as it was sent, and a row that was damaged by hand stops no other task',
      async () => {
        const handler = async (params: object, { task }: MethodCall) => {
          await task.step(ODD_TEXT, () => params)
          await task.sleep('pause', 1)
          return params
        }
        const world = new TaskWorld({
          seed: 1,
          open: () => open('odd'),
          methods: () => ({ run: { description: 'x', handler } }),
        })
        await world.start()

        const options = { id: ODD_TEXT, key: ODD_TEXT, tenant: ODD_TEXT, delayMs: 1_000 }
        const damaged = await world.until(world.queue('b', 'run', {}, { key: ODD_TEXT, delayMs: 1_000 }))
        const task = await world.until(world.queue('b', 'run', { text: ODD_TEXT }, options))
        await sql(`UPDATE p_odd.tasks SET request = 'x', status = '[' WHERE id = '${damaged}'`)
        await world.clock.run(5_000)

        assert.deepEqual((await world.until(world.client('c').get(task))).result, { text: ODD_TEXT })
        assert.match((await world.until(world.client('c').get(damaged))).reason, /is damaged/)
        await world.stop()
      },
    )

    await t.test('a full disk is reported as that', async (own) => {
      const store = await open('full')
      own.after(() => store.close())
      const raise = "BEGIN RAISE 'could not extend file' USING ERRCODE = 'disk_full'; END"
      await sql(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS '${raise.replaceAll("'", "''")}'`)
      await sql('CREATE TRIGGER refuse BEFORE INSERT ON p_full.queue FOR EACH ROW EXECUTE FUNCTION refuse()')

      await assert.rejects(store.write({ ...NOTHING, queue: ['{}'] }), { code: 'P2P_STORAGE_FULL' })
    })

    await t.test('a new queue ends the session of the previous one', async (own) => {
      const first = await open('taken')
      const second = await open('taken')
      own.after(() => Promise.all([first.close(), second.close()]))

      await first.closed
      await assert.rejects(first.write({ ...NOTHING, queue: ['{}'] }), { code: 'P2P_STORAGE_UNAVAILABLE' })
    })

    await t.test("the app's own settings neither close the queue nor lose a commit in a crash", async (own) => {
      await start(
        'synchronous_commit=off',
        'wal_writer_delay=10s',
        ...(version === '13' ? [] : ['idle_session_timeout=1h']),
      )
      const store = await open('crashed')
      own.after(() => store.close())
      assert.deepEqual(
        await store.read("SELECT FROM pg_settings WHERE name = 'idle_session_timeout' AND setting <> '0'"),
        [],
      )
      await store.write({ ...NOTHING, queue: ['kept'] })

      await sh('kill -QUIT "$(head -n 1 "$PGDATA/postmaster.pid")"')
      await store.closed
      await start()
      await assert.rejects(store.read('SELECT 1'), { code: 'P2P_STORAGE_UNAVAILABLE', message: /shop-db/ })

      const reopened = await open('crashed')
      own.after(() => reopened.close())
      assert.deepEqual(await reopened.read('SELECT record FROM queue'), [{ record: 'kept' }])
    })
  })
