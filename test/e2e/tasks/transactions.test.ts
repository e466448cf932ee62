/* Tasks and events that join a transaction, on two real nodes: one has the databases, and the other the code. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { withCleanup } from '../../support/cleanup.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { seenAlive, send } from '../support/deployments.ts'
import { isLeftOut } from '../support/left-out.ts'
import { signIn } from '../support/node-api.ts'
import { type Cleanup, eventually, makeHome, p2pRunner } from '../support/node-process.ts'
import { writeTransactionShop } from '../support/transaction-shop.ts'

const skip =
  (isLeftOut('sql clients') || !existsSync('/usr/lib/postgresql/15')) && 'PostgreSQL or its clients are missing'

const WALKS = {
  'shop-jobs/walk': ['pg', 'postgres', 'knex', 'drizzle', 'drizzlePostgres'],
  'shop-py/walk': ['psycopg', 'psycopg2', 'django', 'session+psycopg2', 'connection+psycopg'],
  'shop-py/walk_async': ['psycopg-async', 'asyncpg', 'async-session+asyncpg', 'async-connection+psycopg'],
}

const MAIL = `import { defineService, method } from 'p2p-core/service'
const sent = []
export default defineService({ name: 'mail', version: '1.0.0', description: 'x', methods: {
  send: method({ description: 'x', callers: ['web'], handler: ({ to }) => void sent.push(to) }),
  sent: method({ description: 'x', public: true, handler: () => sent }),
} })`

test('tasks and events join transactions', { skip }, (t) =>
  withCleanup(async (cleanup) => {
    const { cwd, cluster, run, call, sql, notes } = await startShop(cleanup)
    const noted = (start: string, count: number): Promise<string[]> =>
      eventually(
        () => notes(start),
        ({ length }) => length >= count,
      )
    const queue = (params: object): Promise<string[]> => call('shop-jobs/queue', params)
    const waitingRows = (): Promise<unknown[]> => sql('SELECT seq FROM p2p.outbox WHERE refusal IS NULL')
    const drained = (): Promise<unknown> => eventually(waitingRows, ({ length }) => length === 0)

    await t.test('a database has no outbox before its first use', async () => {
      assert.deepEqual(await sql("SELECT nspname FROM pg_namespace WHERE nspname = 'p2p'"), [])
    })

    for (const [method, libraries] of Object.entries(WALKS))
      for (const library of libraries)
        await t.test(`${library}: only what is committed runs, and can be found at once`, async () => {
          const { outside, result } = await call<Record<string, string>>(method, { library })

          assert.match(outside ?? '', /^P2P_TASK_TRANSACTION_INVALID/)
          assert.equal(result, `${library} committed`)
          const expected = ['', ' heard', ' on'].map((end) => `${library} committed${end}`)
          assert.deepEqual((await noted(`${library} `, 3)).sort(), expected)
        })

    await t.test('a wrong use is refused, and says why', async () => {
      const failures = await call<Record<string, string>>('shop-jobs/misuse', {})

      assert.match(failures['late'] ?? '', /^P2P_TASK_TRANSACTION_INVALID .*await this call before you commit/)
      assert.match(failures['unknown'] ?? '', /^P2P_TASK_TRANSACTION_INVALID .*supported library/)
      assert.match(failures['otherDatabase'] ?? '', /^P2P_TASK_TRANSACTION_INVALID .*"postgres".*shop-db/)
      assert.match(failures['call'] ?? '', /^P2P_RPC_INVALID_REQUEST .*only a task/)
      assert.match(failures['option'] ?? '', /^P2P_RPC_INVALID_REQUEST .*no option trx/)
      await drained()
      assert.deepEqual(await notes('misused'), [])
    })

    await t.test('each PostgreSQL of the project can be used', async () => {
      await queue({ database: 'second', tasks: [{ text: 'second' }] })
      assert.deepEqual(await noted('second', 1), ['second'])
    })

    await t.test('a key keeps its order across batches, and a later task does not overtake', async () => {
      const texts = Array.from({ length: 301 }, (_, index) => `ordered ${index}`)
      const tasks = texts.map((text) => ({ text, key: 'ada' }))
      await queue({ tasks: tasks.slice(0, -1), thenDirect: tasks.at(-1) })
      assert.deepEqual(await noted('ordered', texts.length), texts)
    })

    await t.test('an id gives one task, and other parameters give a dead one', async () => {
      const texts = ['named 1', 'named 1', 'named 2']
      const ids = await queue({ tasks: [...texts.map((text) => ({ text, id: 'é"\n1' })), { text: 'named last' }] })
      const [same] = await sql(`SELECT p2p.queue_task('jobs/note', '{"text":"named 1"}', id => $1) AS task`, 'é"\n1')
      await drained()

      assert.deepEqual([ids[1], ids[2], same?.['task']], [ids[0], ids[0], ids[0]])
      assert.deepEqual((await noted('named', 2)).sort(), ['named 1', 'named last'])
      assert.match(await run('tasks', '--output', 'json'), /A transaction queued it with the id/)
    })

    await t.test('the SQL function returns the ID of its task, and checks its arguments', async () => {
      const [queued] = await sql(`SELECT p2p.queue_task('jobs/note', '{"text":"by SQL"}') AS task`)
      assert.equal(await call('shop-jobs/result', queued ?? {}), 'by SQL')

      for (const args of ["'note'", "'jobs/note', '[]'", "'jobs/note', key => ''", "'jobs/note', delay => '-1s'"])
        assert.match((await sql(`SELECT p2p.queue_task(${args})`))[0]?.['error'] ?? '', /^Cannot queue the task/)
    })

    await t.test('a row that cannot run is kept with its reason, and holds nothing up', async () => {
      await sql(`INSERT INTO p2p.outbox (project, entry, params) VALUES ('shop', 'damaged', '{}');
        INSERT INTO p2p.outbox (project, database, entry, params) VALUES ('other', 'elsewhere', '{}', '{}');
        SELECT p2p.queue_task('jobs/note', '{"text":"private"}', caller => 'system');
        SELECT p2p.queue_task('system/list_tasks');
        SELECT p2p.queue_task('jobs/note', '{"text":"after refusals"}')`)
      await noted('after refusals', 1)
      await drained()

      const reasons = (await sql('SELECT refusal FROM p2p.outbox ORDER BY seq')).map(({ refusal }) => refusal)
      assert.match(reasons.join('\n'), /^.*invalid.*\n.*another project.*\n.*does not belong.*\n.*may not call.*$/)
      const log = await eventually(
        () => run('logs', 'shop-db'),
        (text) => text.includes('does not belong'),
      )
      assert.doesNotMatch(log, /"private"/)
      await sql('DELETE FROM p2p.outbox')
    })

    for (const [moment, lock] of Object.entries({ read: 'ACCESS EXCLUSIVE', deleted: 'SHARE' }))
      await t.test(`a task runs once if the node is killed before its row is ${moment}`, async () => {
        const text = `killed ${moment}`
        const blocked = "FROM pg_stat_activity WHERE application_name = 'p2p-tasks' AND wait_event_type = 'Lock'"
        const [task] = await queue({ tasks: [{ text }], lock })
        await eventually(
          () => sql(`SELECT pid ${blocked}`),
          ({ length }) => length > 0,
        )
        if (moment === 'deleted') await noted(text, 1)

        cluster.nodes['worker-1']?.kill('SIGKILL')
        await cluster.nodes['worker-1']?.exited
        await cluster.launch('worker-1').ready()
        await eventually(
          () => sql(`SELECT count(pg_terminate_backend(pid)) ${blocked}`),
          ([row]) => row?.['count'] !== undefined,
        )
        await sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        await drained()

        assert.equal(await call('shop-jobs/result', { task }), text)
        assert.deepEqual(await notes(text), [text])
      })

    await t.test("a program has the function in advance, and another project's export runs nothing there", async () => {
      const web = { path: 'web', command: 'node web.js', 'healthy-for': '0s', count: 1, env: { MAIL: '{url:mail}' } }
      const mail = { path: 'mail', count: 1, 'healthy-for': '0s' }
      const services = { db: { database: 'postgres:15', 'healthy-for': '0s' }, mail, web }
      await writeFolder(join(cwd, 'blog'), {
        'mail/main.js': MAIL,
        'web/web.js': 'setInterval(() => {}, 60_000)',
        'p2p.yaml': stringify({ name: 'blog', services }),
      })
      await run('deploy', 'blog')
      const inBlog = (text: string): Promise<string> => run('db', 'shell', 'blog-db', '--', '-Atc', text)
      const sendMail = (to: string): Promise<string> =>
        inBlog(`SELECT p2p.queue_task('mail/send', '{"to":"${to}"}', caller => 'web')`)
      const sent = (count: number): Promise<string[]> =>
        eventually(
          () => call<string[]>('blog-mail/sent', {}),
          ({ length }) => length >= count,
        )
      await sendMail('ada')
      assert.deepEqual(await sent(1), ['ada'])

      // The row is marked as refused only so that it is still there for the export.
      await sql(
        `SELECT p2p.queue_task('blog-mail/send', '{"to":"copied"}', caller => 'blog-web'); UPDATE p2p.outbox SET refusal = 'held'`,
      )
      await run('db', 'export', 'shop-db', 'shop.sql')
      writeFileSync(join(cwd, 'shop.sql'), readFileSync(join(cwd, 'shop.sql'), 'utf8').replace('\theld\n', '\t\\N\n'))
      await run('db', 'import', 'blog-db', 'shop.sql', '--yes')

      await eventually(
        () => inBlog('SELECT refusal FROM p2p.outbox'),
        (text) => text.includes('another project'),
      )
      await sendMail('grace')
      assert.deepEqual(await sent(2), ['ada', 'grace'])
    })

    await t.test("the node's connection does not prevent copying the database", async () => {
      await run(
        'db',
        'shell',
        'blog-db',
        '--',
        '-d',
        'postgres',
        '-c',
        'SELECT pg_sleep(4)',
        '-c',
        'CREATE DATABASE copy TEMPLATE app',
      )
      assert.match(await run('db', 'shell', 'blog-db', '--', '-Atc', 'SELECT datname FROM pg_database'), /^copy$/m)
    })
  }),
)

async function startShop(cleanup: Cleanup) {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const cluster = await startCluster(cleanup, home, {
    workers: { 'worker-1': { labels: { zone: 'back' } } },
    config: { rate_limit_enabled: false, labels: { zone: 'front' } },
  })

  const run = p2pRunner({ cwd, includesStderr: true, env: { XDG_CONFIG_HOME: join(cwd, 'xdg') } })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await seenAlive(admin, 'worker-1')
  await writeTransactionShop(join(cwd, 'shop'))
  await run('deploy', 'shop')

  async function call<Result>(method: string, params: object): Promise<Result> {
    const request = { jsonrpc: '2.0', id: 1, method, params }
    const { result, error } = await send<{ result: Result; error?: object }>(admin, 'POST', '/rpc', request)
    if (error)
      assert.fail(`${JSON.stringify(error)}\n${await run('logs', method.replace(/\/.*/, ''), '--limit', '20')}`)
    return result
  }

  const sql = (text: string, ...values: string[]): Promise<Record<string, string>[]> =>
    call('shop-jobs/sql', { text, values })
  const notes = async (start: string): Promise<string[]> =>
    (await sql('SELECT text FROM notes WHERE starts_with(text, $1) ORDER BY at', start)).map(({ text = '' }) => text)
  return { cwd, cluster, run, call, sql, notes }
}
