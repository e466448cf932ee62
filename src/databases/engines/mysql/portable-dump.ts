import type { DatabaseKind } from '../../../base/services/databases.ts'
import { type DumpFile, DumpOutline, incomplete, refusalAt, shown } from '../dump-file.ts'
import type { DumpPiece } from '../dump-reader.ts'
import { mysqlPieces, NAME, unqualified, unquoteName, withDefiner } from './syntax.ts'

/* Removes what ties a dump to its server, so that it loads. The live data is protected by the rights of the import's account, and not by this. */

const MARKS = [
  [/^-- (?:MySQL|MariaDB) dump /, /^-- Dump completed/],
  [/^\/\*!40111 SET @OLD_SQL_NOTES=/, /^\/\*!40111 SET SQL_NOTES=/],
  [/^\/\*M!100616 SET @OLD_NOTE_VERBOSITY=/, /^\/\*M!100616 SET NOTE_VERBOSITY=/],
] as const

const LEFT_OUT: readonly [RegExp, string][] = [
  [
    /^(?:CREATE(?: OR REPLACE)?|DROP|ALTER) (?:DATABASE|SCHEMA)\b/i,
    'the statements that drop or create a database, or set its default character set',
  ],
  [
    /^(?:GRANT|REVOKE|FLUSH|SET (?:PASSWORD|DEFAULT ROLE)|(?:CREATE(?: OR REPLACE)?|DROP|ALTER) (?:USER|ROLE))\b/i,
    'users and grants',
  ],
  [
    /^(?:SET (?:@@)?(?:GLOBAL|PERSIST|(?:SESSION[. ])?SQL_LOG_BIN)|CHANGE (?:MASTER|REPLICATION)|(?:START|STOP) (?:SLAVE|REPLICA))\b/i,
    "the settings of the dump's server and its replication",
  ],
]

const USE = new RegExp(`^(?:USE|CREATE (?:DATABASE|SCHEMA)(?: IF NOT EXISTS)?) ?(${NAME})`, 'i')
const OBJECT = new RegExp(
  String.raw`^(?:CREATE|DROP)\b[^(]*? (?:TABLE|VIEW|FUNCTION|PROCEDURE|SEQUENCE)(?: IF (?:NOT )?EXISTS)? ?(?:(${NAME})\.)?(${NAME})`,
  'i',
)
/** Rows are most of a dump, and name nothing. */
const BEFORE_ROWS = /^(?:INSERT|REPLACE)\b[^']{0,10000}?\bVALUES\b/i
const HEAD_CHARACTERS = 500
const OBJECTS_MAX = 100_000

/** Every line keeps its number, because the client's errors name it. */
export async function* portableDump({ bytes, note }: DumpFile, server?: DatabaseKind): AsyncGenerator<Uint8Array> {
  const outline = new DumpOutline(MARKS)
  const objects = new Set<string>()
  // MySQL 8 no longer knows this mode.
  const unknownMode = server === 'mysql' ? /NO_AUTO_CREATE_USER,?/ : ''
  let isInTransaction = false
  let mayNeedCommit = false
  const rewrite = (piece: DumpPiece): string | undefined => {
    const { kind, text } = piece
    if (kind === 'comment') {
      outline.database ??= /^-- Host: .* Database: (\S+)/.exec(text)?.[1]
      return undefined
    }
    const head = text
      .slice(0, HEAD_CHARACTERS)
      .replace(/(?:\s|\/\*M?!\d*|\*\/)+/g, ' ')
      .trim()
    const [, used] = USE.exec(head) ?? []
    if (used !== undefined && /^USE/i.test(head)) return void outline.use(unquoteName(used))
    if (kind === 'command' && /^delimiter/i.test(head)) return `${text.trim()}\n`
    if (kind === 'command')
      throw refusalAt(
        piece,
        `"${shown(head.replace(/ .*/, ''))}" is a command for the client, which an import does not run. Remove it`,
      )
    const [, qualifier = used, name] = OBJECT.exec(head) ?? []
    if (qualifier !== undefined && !outline.hasContent) outline.database ??= unquoteName(qualifier)
    if (name !== undefined && objects.size < OBJECTS_MAX) objects.add(unquoteName(name))
    const [, what] = LEFT_OUT.find(([pattern]) => pattern.test(head)) ?? []
    if (what !== undefined) return void note(`Left out ${what}`)
    // Nobody else uses these tables, and a locked table could not use its sequence.
    if (/^(?:UN)?LOCK TABLE/i.test(head)) return undefined
    mayNeedCommit ||= /^SET\b.*autocommit/i.test(head)
    if (/^SET\b/i.test(head)) return /sql_mode/i.test(head) ? text.replace(unknownMode, '') : text
    if (/^(?:START TRANSACTION|BEGIN(?! NOT)|COMMIT|ROLLBACK)\b/i.test(head)) isInTransaction = /^[SB]/i.test(head)
    else if (!/^(?:SELECT|SHOW|\W)/i.test(head)) outline.fill(piece)
    const [start = text] = BEFORE_ROWS.exec(text) ?? []
    return (
      unqualified(/^(?:CREATE|ALTER)\b/i.test(head) ? withDefiner(start) : start, outline.database, objects) +
      text.slice(start.length)
    )
  }
  for await (const piece of mysqlPieces(bytes)) {
    outline.see(piece)
    yield Buffer.from(rewrite(piece) ?? piece.text.replace(/[^\n]+/g, ''), 'latin1')
  }
  if (isInTransaction) throw incomplete('its last transaction is not committed')
  outline.end(note)
  if (mayNeedCommit) yield Buffer.from('\nCOMMIT\n')
}
