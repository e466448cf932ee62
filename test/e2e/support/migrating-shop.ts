/* The source of the project in `project-model.ts`, as a real app. Migration N creates the table `step_N`. */
import { join } from 'node:path'
import { build } from 'esbuild'
import { KNEX } from '../../../scripts/parts.ts'
import { BAD, type Version } from '../../support/projects/project-model.ts'

export const HOST = 'shop.example'

type Files = Record<string, string>

export interface MigrationTool {
  command: string
  /** What it prints if the database has a migration that it does not know. */
  rejection: RegExp
  hasBuild: boolean
  /** Returns the files that every version has. */
  files(): Promise<Files>
  migration(number: number): Files
}

/** The JSON on the app's page, which it also sends with an error status. */
export interface ShopPage {
  code: number
  name: string
  setting: string
  variable: string
  secret: string
  override: string
  /** The value of the variable when the bundle was built. */
  builtWith: string
  /** The code, variable and secret of each worker that is connected to the database. */
  workers: string[]
  tables: number[]
  rows: number[]
}

const SERVER = `const { Client } = require('./pg.js')
const { code, builtWith = '' } = require('./facts.json')
const { NAME: name, SETTING: setting, VARIABLE: variable = '', KEY: secret, OVERRIDE: override = '' } = process.env

async function respond(client, { method, url }) {
  await client.connect()
  if (method === 'PUT') await client.query('INSERT INTO step_1 VALUES ($1) ON CONFLICT DO NOTHING', [url.slice(1)])
  const { rows: [data] } = await client.query(\`SELECT
    ARRAY(SELECT substr(application_name, 8) FROM pg_stat_activity WHERE application_name ~ '^worker ') AS workers,
    ARRAY(SELECT substr(tablename, 6)::int FROM pg_tables WHERE tablename ~ '^step_' ORDER BY 1) AS tables,
    ARRAY(SELECT id FROM step_1 ORDER BY 1) AS rows\`)
  const isBad = [setting, variable, secret, override].some((value) => value.startsWith('${BAD}'))
  const status = isBad || !data.tables.includes(code) ? 500 : 200
  return [status, { code, name, setting, variable, secret, override, builtWith, ...data }]
}

require('http').createServer(async (request, response) => {
  const client = new Client(process.env.DATABASE_URL).on('error', () => {})
  const [status, page] = await respond(client, request).catch(({ message }) => [503, { message }])
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(page))
  await client.end()
}).listen(process.env.PORT)`

/** The worker has no page, so it describes itself in the name of its connection. */
const WORKER = `const { Pool } = require('./pg.js')
const { DATABASE_URL, VARIABLE = '', KEY } = process.env
const application_name = ['worker', require('./facts.json').code, VARIABLE, KEY].join(' ')
const pool = new Pool({ connectionString: DATABASE_URL, application_name, max: 1 }).on('error', () => {})
const poll = () => pool.query('SELECT 1').catch(() => {}).then(() => setTimeout(poll, 500))
poll()`

const BUILD = `const facts = { ...require('./facts.json'), builtWith: process.env.VARIABLE }
require('fs').writeFileSync('facts.json', JSON.stringify(facts))`

const KNEX_SCRIPT = `const knex = require('./knex.js')({ client: 'pg', connection: process.env.DATABASE_URL })
knex.migrate.latest().finally(() => knex.destroy())`

const ALEMBIC_SCRIPT = `import os
from alembic import context
from sqlalchemy import create_engine

with create_engine(os.environ["DATABASE_URL"]).begin() as connection:
    context.configure(connection=connection)
    context.run_migrations()
`

export const ALEMBIC_FILES: Files = {
  'alembic.ini': '[alembic]\nscript_location = migrations\n',
  'migrations/env.py': ALEMBIC_SCRIPT,
}

const createTable = (number: number): string => `CREATE TABLE step_${number} (id int PRIMARY KEY)`

export const KNEX_TOOL: MigrationTool = {
  command: 'node migrate.js',
  rejection: /The migration directory is corrupt/,
  hasBuild: true,
  files: async () => ({ 'knex.js': await bundle(join(KNEX, 'knex.js')), 'migrate.js': KNEX_SCRIPT }),
  migration: (number) => ({
    [`migrations/${String(number).padStart(5, '0')}.js`]: `exports.up = (knex) => knex.raw('${createTable(number)}')
exports.down = (knex) => knex.schema.dropTable('step_${number}')`,
  }),
}

export const ALEMBIC_TOOL: MigrationTool = {
  // Another Python in PATH would not have Debian's packages.
  command: '/usr/bin/python3 -m alembic upgrade head',
  rejection: /Can't locate revision/,
  hasBuild: false,
  files: async () => ALEMBIC_FILES,
  migration: (number) => ({
    [`migrations/versions/step_${number}.py`]: `from alembic import op

revision = "step_${number}"
down_revision = ${number === 1 ? 'None' : `"step_${number - 1}"`}

def upgrade():
    op.execute("${createTable(number)}")
`,
  }),
}

/** Returns the app's files that never change. */
export async function commonFiles(tool: MigrationTool): Promise<Files> {
  const scripts = { 'server.js': SERVER, 'worker.js': WORKER, 'build.js': BUILD }
  return { ...scripts, 'pg.js': await bundle('pg/lib/index.js'), ...(await tool.files()) }
}

/** Returns the files that a version adds to the one before it, or replaces. */
export function versionFiles(tool: MigrationTool, { code, name, setting }: Version): Files {
  const env = { DATABASE_URL: '{url:db}' }
  const app = { path: '.', secrets: { KEY: 'key' }, 'healthy-for': '0s' }
  const web = {
    command: 'node server.js',
    release: tool.command,
    hosts: [HOST],
    ...(tool.hasBuild && { build: { install: false, command: 'node build.js' } }),
  }
  const services = {
    db: { database: 'postgres:15', container: false, 'healthy-for': '0s' },
    worker: { ...app, command: 'node worker.js', env },
    [name]: { ...app, ...web, env: { ...env, NAME: name, SETTING: setting } },
  }

  return {
    'p2p.yaml': JSON.stringify({ name: 'shop', services }),
    'package.json': JSON.stringify({ name: 'shop', version: `${code}.0.0` }),
    'facts.json': JSON.stringify({ code }),
    ...tool.migration(code),
  }
}

/** Returns a package and its dependencies as one script, so that the nodes need no registry. */
async function bundle(entry: string): Promise<string> {
  const otherDrivers = 'better-sqlite3 mysql mysql2 oracledb pg-native pg-query-stream sqlite3 tedious'.split(' ')
  const { outputFiles } = await build({
    entryPoints: [entry],
    bundle: true,
    platform: 'node',
    external: otherDrivers,
    write: false,
  })
  return outputFiles[0]!.text
}
