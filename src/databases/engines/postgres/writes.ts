import { hash } from 'node:crypto'
import { type DatabaseWrites, WRITE_COUNTERS_MAX } from '../../contract/writes.ts'
import type { StatementRunner } from '../engine.ts'
import { script } from '../script.ts'

/** Each one takes a connection. */
const DATABASES_MAX = 16
/** Tools write these tables even if they find nothing to migrate: Knex, Liquibase and Rails. */
const LOCKS = 'migrations?_lock$|^databasechangeloglock$|^ar_internal_metadata$'
const LEDGERS =
  'migrations?(history)?$|^alembic_version|schema_(version|history)$|^(databasechangelog|sequelizemeta|goose_db_version)$'

const SQL = {
  tables: script('postgres/scripts/writes-tables.sql'),
  statements: script('postgres/scripts/writes-statements.sql'),
  databases: 'SELECT oid, datname FROM pg_database WHERE datallowconn AND NOT datistemplate ORDER BY oid;',
  // Before version 15, a collector's counts may be half a second old.
  wait: "SELECT pg_sleep(0.6) WHERE current_setting('server_version_num')::int < 150000;",
  epoch: `SELECT 'epoch ' || md5(pg_postmaster_start_time() || string_agg(coalesce(stats_reset::text, ''), '' ORDER BY datid))
    FROM pg_stat_database WHERE datid <> 0 HAVING current_setting('track_counts')::bool;`,
}

/** Reads every database of a server, because an app may create more. @throws unless the reading is complete */
export async function readWrites(run: StatementRunner): Promise<DatabaseWrites> {
  const databases = (await run(SQL.databases)).trim().split('\n')
  if (databases.length > DATABASES_MAX) throw new Error(`The server has more than ${DATABASES_MAX} databases`)

  const settings = [`\\set locks '${LOCKS}'`, `\\set ledgers '${LEDGERS}'`, `\\set counters_max ${WRITE_COUNTERS_MAX}`]
  const output = await run([...settings, SQL.wait, SQL.epoch, ...databases.flatMap(statementsFor)].join('\n'))
  const lines = output.split('\n').map((line) => line.split(' '))
  const valuesOf = (key: string): string[] => lines.flatMap(([first, value = '']) => (first === key ? value : []))

  const [epoch] = valuesOf('epoch')
  if (epoch === undefined) throw new Error('The setting track_counts is off')

  // Several databases may have the extension that lists the statements of all.
  const counters = new Map<string, DatabaseWrites['counters'][number]>()
  for (const [kind, id = '', rows] of lines)
    if (kind === 'table' || kind === 'ledger' || kind === 'statement')
      counters.set(id, { kind, id, rows: Number(rows) })
  if (counters.size > WRITE_COUNTERS_MAX)
    throw new Error(`More than ${WRITE_COUNTERS_MAX} tables and statements have written rows`)

  return {
    epoch,
    schema: hash('sha256', [...databases, ...valuesOf('schema')].join()),
    hasStatements: valuesOf('tracked').length > 0,
    counters: [...counters.values()],
  }
}

function statementsFor(database: string): string[] {
  // Another name could mean something to the client.
  const [, id, name] = /^(\d+)\|(\w[\w.-]*)$/.exec(database) ?? []
  if (name === undefined) throw new Error("A database's name has unusual characters")
  return [`\\connect "${name}"`, `\\set database_id ${id}`, SQL.tables, SQL.statements]
}
