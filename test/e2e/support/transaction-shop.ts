/* A project whose services queue tasks in transactions, with every supported library. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'esbuild'
import { stringify } from 'yaml'
import { SQL_CLIENTS } from '../../../scripts/parts.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'

const LIBRARIES = `export { default as pg } from 'pg'
export { default as postgres } from 'postgres'
export { default as knex } from 'knex'
export { drizzle } from 'drizzle-orm/node-postgres'
export { drizzle as drizzlePostgres } from 'drizzle-orm/postgres-js'`

/** Each library runs a callback in a transaction, and another in a savepoint of that. Both roll back if it throws. */
const JOBS = `import { defineService, method } from 'p2p-core/service'
import libraries from './libraries.cjs'
const { pg, postgres, knex, drizzle, drizzlePostgres } = libraries
const url = process.env.DATABASE_URL
const poolOf = (connectionString) => new pg.Pool({ connectionString }).on('error', () => {}).on('connect', (client) => client.on('error', () => {}))
const pool = poolOf(url)
const others = { second: poolOf(process.env.SECOND_URL), postgres: poolOf(url.replace(/app(\\?|$)/, 'postgres$1')) }

async function within(client, [begin, commit, rollback], work) {
  await client.query(begin)
  try { const result = await work(client); await client.query(commit); return result } catch (error) { await client.query(rollback); throw error }
}
async function inPg(work, from = pool) {
  const client = await from.connect()
  try { return await within(client, ['BEGIN ISOLATION LEVEL REPEATABLE READ', 'COMMIT', 'ROLLBACK'], work) } finally { client.release() }
}
const builder = (root) => ({ root, begin: (work) => root.transaction(work), nest: (outer, work) => outer.transaction(work) })
const sql = postgres(url)
const LIBRARIES = {
  pg: { root: pool, begin: inPg, nest: (client, work) => within(client, ['SAVEPOINT s', 'RELEASE s', 'ROLLBACK TO s'], work) },
  postgres: { root: sql, begin: (work) => sql.begin(work), nest: (outer, work) => outer.savepoint(work) },
  knex: builder(knex({ client: 'pg', connection: url })),
  drizzle: builder(drizzle(pool)),
  drizzlePostgres: builder(drizzlePostgres(postgres(url))),
}

const UNDO = new Error('undo')
const undone = (error) => { if (error !== UNDO) throw error }
const failureOf = async (work) => { try { await work(); return 'accepted' } catch (error) { return error.code + ' ' + error.message } }
const note = async (text) => (await pool.query('INSERT INTO notes (text) VALUES ($1)', [text]), text)
const open = (handler, more) => method({ description: 'x', public: true, handler, ...more })

export default defineService({ name: 'jobs', version: '1.0.0', description: 'x',
  async initialize(service) {
    await pool.query('CREATE TABLE IF NOT EXISTS notes (at serial, text text)')
    service.events.subscribe('order.*', ({ text }) => note(text + ' heard'))
  },
  methods: {
    note: open(({ text }) => note(text)),
    placed: open(({ text }) => note(text + ' on'), { on: 'order.placed' }),
    sql: open(async ({ text, values }) => (await pool.query(text, values).catch((error) => ({ rows: [{ error: error.message }] }))).rows ?? []),
    result: open(({ task }, { service }) => service.tasks.result(task)),

    walk: open(async ({ library }, { service }) => {
      const { root, begin, nest } = LIBRARIES[library]
      const write = async (transaction, name) => {
        const text = library + ' ' + name
        await service.events.publish('order.placed', { text }, { transaction })
        return (await service.proxy.jobs.later.note({ text }, { transaction })).task
      }
      await begin(async (transaction) => { await write(transaction, 'rolled back'); throw UNDO }).catch(undone)
      const outside = await failureOf(() => write(root, 'outside'))
      const task = await begin(async (transaction) => {
        await nest(transaction, async (inner) => { await write(inner, 'savepoint'); throw UNDO }).catch(undone)
        return write(transaction, 'committed')
      })
      return { outside, result: await service.tasks.result(task) }
    }),

    queue: open(async ({ tasks, database, thenDirect, lock }, { service }) => {
      const queued = await inPg(async (transaction) => {
        const ids = []
        for (const { text, ...options } of tasks) ids.push((await service.proxy.jobs.later.note({ text }, { ...options, transaction })).task)
        if (!lock) return ids

        // The lock is granted at the commit, before the node can do its part.
        pool.query('BEGIN; LOCK p2p.outbox IN ' + lock + ' MODE; SELECT pg_sleep(600)').catch(() => {})
        while ((await pool.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount === 0);
        return ids
      }, others[database])
      if (thenDirect) await service.proxy.jobs.later.note({ text: thenDirect.text }, { key: thenDirect.key })
      return queued
    }),

    misuse: open(async (_, { service: { proxy, events } }) => {
      const queue = (transaction) => proxy.jobs.later.note({ text: 'misused' }, { transaction })
      let late
      await inPg(async (transaction) => { late = failureOf(() => queue(transaction)); throw UNDO }).catch(undone)
      return {
        late: await late,
        unknown: await failureOf(() => queue({})),
        otherDatabase: await failureOf(() => inPg(queue, others.postgres)),
        call: await failureOf(() => inPg((transaction) => proxy.jobs.note({ text: 'misused' }, { transaction }))),
        option: await failureOf(() => events.publish('order.placed', { text: 'misused' }, { trx: pool })),
      }
    }),
  },
})`

const PYTHON = `import asyncio, contextlib, os
import asyncpg, dj_settings, psycopg, psycopg.rows, psycopg2, psycopg2.extras, sqlalchemy, sqlalchemy.orm
from django.db import connection, transaction
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from layers.service import *

URL = os.environ["DATABASE_URL"]

class Undo(Exception): pass

def url_of(driver):
    return URL.replace("postgresql:", f"postgresql+{driver}:").partition("?")[0]

@contextlib.contextmanager
def statements(link, begin, commit, rollback):
    link.cursor().execute(begin)
    try:
        yield
    except Undo:
        link.cursor().execute(rollback)
        raise
    link.cursor().execute(commit)

def sync_library(name):
    """Returns what to pass, how to begin a transaction and a savepoint, and something without a transaction."""
    if name == "django":
        return connection, transaction.atomic, transaction.atomic, connection
    if name == "psycopg":
        link = psycopg.connect(URL, autocommit=True, row_factory=psycopg.rows.dict_row)
        return link, link.transaction, link.transaction, link
    if name == "psycopg2":
        link = psycopg2.connect(URL, cursor_factory=psycopg2.extras.RealDictCursor)
        link.autocommit = True
        begin = lambda: statements(link, "BEGIN", "COMMIT", "ROLLBACK")
        return link, begin, lambda: statements(link, "SAVEPOINT s", "RELEASE s", "ROLLBACK TO s"), link
    engine = sqlalchemy.create_engine(url_of(name.split("+")[1]))
    link = sqlalchemy.orm.Session(engine) if name.startswith("session") else engine.connect()
    return link, link.begin, link.begin_nested, engine

async def async_library(name):
    if name == "psycopg-async":
        link = await psycopg.AsyncConnection.connect(URL, autocommit=True)
        return link, link.transaction, link.transaction, link
    if name == "asyncpg":
        link = await asyncpg.connect(URL)
        return link, link.transaction, link.transaction, link
    engine = create_async_engine(url_of(name.split("+")[1]))
    link = AsyncSession(engine) if name.startswith("async-session") else await engine.connect()
    return link, link.begin, link.begin_nested, engine

class Run(BaseService):
    @service_method("x", public=True)
    def walk(self, library: str) -> dict:
        link, begin, nest, root = sync_library(library)

        def write(target, name):
            self.events.publish("order.placed", {"text": f"{library} {name}"}, transaction=target)
            return run_async(self.proxy(transaction=target).jobs.later.note(text=f"{library} {name}"))["task"]

        with contextlib.suppress(Undo), begin():
            write(link, "rolled back")
            raise Undo
        try:
            outside = write(root, "outside")
        except CallError as error:
            outside = error.code
        with begin():
            with contextlib.suppress(Undo), nest():
                write(link, "savepoint")
                raise Undo
            task = write(link, "committed")
        return {"outside": outside, "result": asyncio.run(self.proxy.jobs.result(task=task))}

    @service_method("x", public=True)
    async def walk_async(self, library: str) -> dict:
        link, begin, nest, root = await async_library(library)

        async def write(target, name):
            await self.events.publish("order.placed", {"text": f"{library} {name}"}, transaction=target)
            return (await self.proxy(transaction=target).jobs.later.note(text=f"{library} {name}"))["task"]

        with contextlib.suppress(Undo):
            async with begin():
                await write(link, "rolled back")
                raise Undo
        try:
            outside = await write(root, "outside")
        except CallError as error:
            outside = error.code
        async with begin():
            with contextlib.suppress(Undo):
                async with nest():
                    await write(link, "savepoint")
                    raise Undo
            task = await write(link, "committed")
        await link.close()
        return {"outside": outside, "result": await self.proxy.jobs.result(task=task)}
`

const DJANGO_SETTINGS = `import os, urllib.parse
from django.conf import settings

url = urllib.parse.urlparse(os.environ["DATABASE_URL"])
database = {"NAME": url.path[1:], "USER": url.username, "PASSWORD": url.password, "HOST": url.hostname, "PORT": url.port}
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}})
`

const REQUIREMENTS = ['psycopg[binary]', 'psycopg2-binary', 'asyncpg', 'sqlalchemy[asyncio]', 'django']
const OTHER_DRIVERS = 'better-sqlite3 mariadb mysql mysql2 oracledb pg-native pg-query-stream sqlite3 tedious'.split(
  ' ',
)

/** Its databases run on a node with the label `zone: back`, and its code on one with `zone: front`. */
export async function writeTransactionShop(folder: string): Promise<void> {
  const { outputFiles } = await build({
    stdin: { contents: LIBRARIES, resolveDir: SQL_CLIENTS },
    bundle: true,
    platform: 'node',
    external: OTHER_DRIVERS,
    write: false,
  })

  const database = { database: 'postgres:15', 'healthy-for': '0s', label: { zone: 'back' } }
  const env = { DATABASE_URL: '{url:db}', SECOND_URL: '{url:second}' }
  const code = { count: 1, 'healthy-for': '0s', deadline: '240s', label: { zone: 'front' }, env }
  const services = { db: database, second: database, jobs: { path: 'jobs', ...code }, py: { path: 'py', ...code } }
  await writeFolder(folder, {
    'jobs/main.js': JOBS,
    'jobs/libraries.cjs': outputFiles[0]?.text ?? '',
    'py/main.py': PYTHON,
    'py/dj_settings.py': DJANGO_SETTINGS,
    'py/requirements.txt': ['--no-index', '--find-links wheels', ...REQUIREMENTS, ''].join('\n'),
    'p2p.yaml': stringify({ name: 'shop', services }, { aliasDuplicateObjects: false }),
  })
  cpSync(join(SQL_CLIENTS, 'wheels'), join(folder, 'py/wheels'), { recursive: true })
}
