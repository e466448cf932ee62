/* Keeps tasks in real PostgreSQL servers. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES } from '../../../scripts/parts.ts'
import type { DueQuery, TaskRow } from '../../../src/tasks/task-store.ts'
import { checkTaskStore } from '../../contract/task-store.ts'
import { isLeftOut } from '../support/left-out.ts'
import { taskDatabase } from '../support/task-database.ts'

const SERVERS = [
  ['13', OLD_POSTGRES, 'postgresql 13'],
  ['18', NEW_POSTGRES, 'postgresql 18'],
] as const

const ROW: TaskRow = {
  method: 'mail/send',
  origin: 'shop',
  text: '{}',
  addedMs: Date.UTC(2024, 0, 1),
  dueMs: Date.UTC(2024, 0, 1),
  state: 'waiting',
  attempts: 0,
  reason: '',
}
const QUERY: DueQuery = { nowMs: ROW.dueMs, limit: 64, limitPerMethod: 64, running: new Map(), paused: [] }

for (const [version, prefix, part] of SERVERS)
  test(`tasks in PostgreSQL ${version}`, { skip: isLeftOut(part) && `needs ${part}` }, async (t) => {
    const { open, sh, start } = await taskDatabase(t, prefix)
    const sql = (statement: string, database = 'p2p_tasks') => sh(`psql -qAt -d ${database} -c "${statement}"`)

    await t.test('it says what to do if the login may not create their database', async () => {
      await sql('ALTER USER app NOCREATEDB', 'postgres')
      await assert.rejects(open('shop'), /may not create the database p2p_tasks\. In p2p db shell shop-db --admin/)
      await sql('ALTER USER app CREATEDB', 'postgres')
    })

    // Each history has a project of its own, and must not see the tasks of the earlier ones.
    await t.test('it keeps the contract of a store of tasks', () => {
      let count = 0
      return checkTaskStore(() => {
        const project = `shop${++count}`
        return () => open(project)
      }, 25)
    })

    await t.test("migration tools find nothing in the app's database", async () => {
      assert.doesNotMatch(await sh('pg_dump --schema-only app'), /^CREATE/m)
    })

    await t.test('a full disk refuses a whole batch, and the stored tasks still run', async (own) => {
      const store = await open('full')
      own.after(() => store.close())
      const ids = await store.add([ROW])

      const raise = "BEGIN RAISE 'could not extend file' USING ERRCODE = 'disk_full'; END"
      await sql(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS '${raise.replaceAll("'", "''")}'`)
      await sql(
        "CREATE TRIGGER refuse BEFORE INSERT ON pgboss.job FOR EACH ROW WHEN (NEW.name = 'full/mail/last') EXECUTE FUNCTION refuse()",
      )
      await assert.rejects(store.add([ROW, { ...ROW, method: 'mail/last' }]), { code: 'P2P_STORAGE_FULL' })

      const { tasks } = await store.claim(QUERY)
      assert.deepEqual(
        tasks.map(({ id }) => id),
        ids,
      )
    })

    await t.test('a task whose number is taken is not confirmed', async (own) => {
      const first = await open('renumbered')
      const [id] = await first.add([ROW])
      await first.close()
      await sql(`SELECT setval('pgboss.p2p_task_number', ${id}, false)`)

      const second = await open('renumbered')
      own.after(() => second.close())
      await assert.rejects(second.add([ROW]), { code: 'P2P_STORAGE_FAILED' })
    })

    await t.test('a crash of the server ends the store, and loses no task that it has confirmed', async (own) => {
      // An app may choose speed over durability for its own data.
      await start('synchronous_commit=off', 'wal_writer_delay=10s')
      const store = await open('crashed')
      own.after(() => store.close())
      const ids = await store.add([ROW, ROW])
      await store.claim({ ...QUERY, limit: 1 })

      await sh('kill -QUIT "$(head -n 1 "$PGDATA/postmaster.pid")"')
      await store.closed

      await start()
      await assert.rejects(store.add([ROW]), { code: 'P2P_STORAGE_UNAVAILABLE', message: /shop-db/ })

      const reopened = await open('crashed')
      own.after(() => reopened.close())
      const { tasks } = await reopened.claim(QUERY)
      assert.deepEqual(new Set(tasks.map(({ id }) => id)), new Set(ids))
    })
  })
