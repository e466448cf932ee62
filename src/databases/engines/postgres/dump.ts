import { factsOf, outputOf, type ScriptFacts, type ScriptRunner } from '../service-script.ts'
import type { DatabaseEngine } from '../engine.ts'
import { script } from '../script.ts'
import { loadable, postgresPieces } from './syntax.ts'

/* Dumps of a whole server, for backups and upgrades. */

export const CONNECTION = script('postgres/scripts/connection.sh')
export const DUMP_SETTINGS = script('postgres/scripts/dump-settings.sh')
export const DUMP_ALL = 'exec pg_dumpall --no-password --clean --if-exists'
const UNLOGGED = script('postgres/scripts/unlogged-session.sql')

/** Every server with the key `database` gets this extension, which must not keep its dump out of an image that lacks it. */
const STATISTICS_STATEMENTS = [
  'CREATE EXTENSION IF NOT EXISTS pg_stat_statements ',
  'COMMENT ON EXTENSION pg_stat_statements ',
]

/** Returns the statements that set a server's present passwords again. */
export function passwordsOf(run: ScriptRunner, signal: AbortSignal): Promise<string> {
  return outputOf(run, { title: 'The query of the accounts', line: `${CONNECTION}passwords`, signal })
}

export const loadDump: DatabaseEngine['dumps']['load'] = async (run, source) => {
  const step = { title: 'The load command', signal: source.signal }
  const passwords = await passwordsOf(run, source.signal)
  const begin = [Buffer.from(script('postgres/scripts/load-begin.sql'))]
  const server = await factsOf(run, { ...step, line: `${CONNECTION}sql`, input: begin })
  const files = new Map<string, string>()
  await run({ ...step, line: script('postgres/scripts/load.sh'), input: adapted(source.read(), server, files) })
  // Another service keeps the passwords that its init scripts have set. The original's settings may name its archive.
  if (source.isOtherService)
    return run({ ...step, line: `${CONNECTION}sql; require_database`, input: [Buffer.from(UNLOGGED + passwords)] })
  // A setting of another major version may be unknown.
  if (String(Number.parseInt(files.get('PG_VERSION') ?? '', 10)) !== server['major'])
    files.delete('postgresql.auto.conf')
  files.delete('PG_VERSION')
  for (const [name, text] of files) {
    const line = `set -- ${name}\n${script('postgres/scripts/load-setting.sh')}`
    await run({ ...step, line, input: [Buffer.from(text.replace(/(?<=\n)\n$/, ''), 'latin1')] })
  }
}

/**
 * The superuser exists already. It keeps its password, because psql signs in again for each database. TimescaleDB must be told before its
 * catalog is loaded.
 * @param files receives the settings that precede the dump. Nothing that a user of the database can write appears that early
 */
async function* adapted(
  dump: AsyncIterable<Uint8Array>,
  { superuser = '', has_statistics: hasStatistics }: ScriptFacts,
  files: Map<string, string>,
): AsyncGenerator<Uint8Array> {
  const role = Buffer.from(superuser).toString('latin1')
  const skipped = [`DROP ROLE IF EXISTS ${role};`, `CREATE ROLE ${role};`, `ALTER ROLE ${role} WITH `]
  if (hasStatistics === '0') skipped.push(...STATISTICS_STATEMENTS)
  let hasBegun = false
  for await (const { kind, text } of postgresPieces(dump)) {
    hasBegun ||= kind !== 'comment'
    const [, name, line] = (!hasBegun && /^-- p2p-file ([\w.-]+) (.*)/s.exec(text)) || []
    if (name !== undefined) files.set(name, (files.get(name) ?? '') + line)
    if (kind !== 'statement') yield Buffer.from(text, 'latin1')
    else if (!skipped.some((start) => text.startsWith(start))) {
      const timescale = /^CREATE EXTENSION IF NOT EXISTS timescaledb WITH SCHEMA (.*);$/
      yield Buffer.from(loadable(text).replace(timescale, '$& SELECT $1.timescaledb_pre_restore();'), 'latin1')
    }
  }
}
