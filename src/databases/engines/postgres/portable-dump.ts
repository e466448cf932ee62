import { type DumpFile, DumpOutline, refusalAt, STAGING, shown } from '../dump-file.ts'
import type { DumpPiece } from '../dump-reader.ts'
import { loadable, NAME, postgresPieces, unquoteName } from './syntax.ts'

/* Removes what ties a dump to its server, so that it loads. The live data is protected by the rights of the import's role, and not by this. */

/** Builds a pattern for the start of a statement, in which a space stands for any white space, and NAME for a name. */
export function statement(pattern: TemplateStringsArray): RegExp {
  return new RegExp(
    `^(?:${pattern.raw
      .join('')
      .replaceAll(' ', '\\s+')
      .replace(/\bNAME\b/g, () => NAME)})`,
    'is',
  )
}

const MARKS = [
  [/^-- PostgreSQL database dump\s*$/, /^-- PostgreSQL database dump complete/],
  [/^(?:-- )?\\restrict /, /^(?:-- )?\\unrestrict /],
] as const

const OWNERS = 'the owners, roles and grants of the dump. Everything belongs to the app'
/** `$1` is the start of the statement. Those without a text change nothing here. */
const LEFT_OUT: readonly [RegExp, string?][] = [
  [
    statement`((?:CREATE|ALTER|COMMENT ON) (?:EVENT TRIGGER|PUBLICATION|SUBSCRIPTION|FOREIGN (?:TABLE|DATA WRAPPER)|SERVER|USER MAPPING FOR|TABLESPACE) NAME(?:\.NAME)?|SECURITY LABEL|ALTER SYSTEM)`,
    '$1, which needs the superuser',
  ],
  [
    statement`(?:GRANT|REVOKE|REASSIGN OWNED|ALTER DEFAULT PRIVILEGES|(?:CREATE|ALTER|DROP|COMMENT ON) (?:ROLE|USER|GROUP))\b`,
    OWNERS,
  ],
  [statement`(?:RE)?SET (?:SESSION AUTHORIZATION|(?:SESSION |LOCAL )?ROLE)\b`, OWNERS],
  [statement`ALTER .*\sOWNER(?<!(?:\b(?:RENAME|COLUMN|CONSTRAINT|ATTRIBUTE)|,) OWNER) TO NAME\s*;$`, OWNERS],
  [
    statement`(?:CREATE|DROP|ALTER|COMMENT ON) DATABASE\b`,
    "the statements that drop or create a database, or set its limits. It has this server's encoding and locale",
  ],
  [statement`CREATE (?:SCHEMA|FUNCTION) "?_heroku\b`, "Heroku's own schema"],
  [statement`SET default_tablespace = [^']`, 'tablespaces'],
  [
    statement`SET (?:transaction_timeout|default_with_oids)\b|COMMENT ON EXTENSION\b|SELECT \* FROM pg_catalog\.pg_restore_\w+_stats`,
  ],
]

/** A dump may first remove its objects, which a new database does not have. */
const CLEANS = statement`(?:DROP|ALTER)\b|SELECT pg_catalog\.lo_unlink|CREATE OR REPLACE VIEW \S+ AS\nSELECT\n\s{4}NULL::`
const CHANGES_NOTHING = statement`(?:SET|RESET|BEGIN|START|COMMIT|SELECT pg_catalog\.set_config)\b|;`
const SETTING = statement`ALTER DATABASE :?NAME (SET (?!"?(?:TABLESPACE|role|default_transaction_read_only)\b).*)`
const SCHEMA = statement`CREATE SCHEMA (?:IF NOT EXISTS )?(?:AUTHORIZATION )?(NAME)(?: AUTHORIZATION NAME)?\s*;`
const FORCES_POLICIES = statement`ALTER TABLE (?:ONLY )?(NAME(?:\.NAME)?) FORCE ROW`
/** Only the superuser may turn foreign keys off in this way. */
const ALL_TRIGGERS = statement`ALTER TABLE NAME(?:\.NAME)? (DIS|EN)ABLE TRIGGER ALL;`
const HARMLESS_COMMAND =
  /^\\(?:(?:un)?restrict|q?echo|warn|timing|pset|(?:un)?set\s+(?:ON_ERROR_\w+|ECHO|QUIET|VERBOSITY))\b/

/** Yields statements, the rows of each COPY, and the command that ends those. */
export async function* portableDump({ bytes, note }: Omit<DumpFile, 'head'>): AsyncGenerator<DumpPiece> {
  const outline = new DumpOutline(MARKS)
  const rewrite = (piece: DumpPiece): string | undefined => {
    const { text } = piece
    const [, setting] = SETTING.exec(text) ?? []
    if (setting !== undefined) return `ALTER DATABASE "${STAGING}" ${setting}`
    const [pattern, what] = LEFT_OUT.find(([each]) => each.test(text)) ?? []
    if (what !== undefined) note(`Left out ${what.replace('$1', () => shown(pattern?.exec(text)?.[1] ?? ''))}`)
    if (pattern || (!outline.hasContent && CLEANS.test(text))) return undefined
    const [, triggers] = ALL_TRIGGERS.exec(text) ?? []
    if (triggers) return `SET session_replication_role = ${/^d/i.test(triggers) ? 'replica' : 'origin'};`
    const [, forced] = FORCES_POLICIES.exec(text) ?? []
    if (forced)
      note(`Warning: ${shown(forced)} forces row security, so the app sees only the rows that a policy gives it`)
    if (!CHANGES_NOTHING.test(text)) outline.fill(piece)
    return loadable(text).replace(SCHEMA, 'CREATE SCHEMA IF NOT EXISTS $1;')
  }
  const translate = (piece: DumpPiece): string | undefined => {
    const [command = '', argument = ''] = piece.text.replace('-reuse-previous=on', '').split(/[\s;]+/)
    if (/^\\c(?:onnect)?$/.test(command)) return argument === '-' ? undefined : void outline.use(unquoteName(argument))
    if (command === '\\encoding') return `SET client_encoding = ${argument};`
    if (HARMLESS_COMMAND.test(piece.text)) return undefined
    throw refusalAt(piece, `${shown(command)} is a command for psql, which an import does not run. Remove it`)
  }
  for await (const piece of postgresPieces(bytes)) {
    const { kind, text } = piece
    outline.see(piece)
    if (kind === 'comment' && !/^\s*(?:--|\/\*|$)/.test(text))
      throw refusalAt(piece, 'a statement follows COPY in the same line. Move it below the rows')
    if (kind === 'rows' || text.startsWith('\\.')) yield piece
    else if (text.startsWith('-- PostgreSQL database cluster dump'))
      throw new Error('The dump holds a whole server. Dump one database, with pg_dump')
    else if (kind !== 'comment') {
      const rewritten = kind === 'command' ? translate(piece) : rewrite(piece)
      if (rewritten) yield { ...piece, kind: 'statement', text: rewritten }
    }
  }
  outline.end(note)
}
