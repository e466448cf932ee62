import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { text as textOf } from 'node:stream/consumers'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { openDump } from '../../../../src/databases/engines/dump-file.ts'
import { portableDump as mysqlDump } from '../../../../src/databases/engines/mysql/portable-dump.ts'
import { mysqlPieces } from '../../../../src/databases/engines/mysql/syntax.ts'
import { portableDump as postgresDump } from '../../../../src/databases/engines/postgres/portable-dump.ts'
import { postgresPieces } from '../../../../src/databases/engines/postgres/syntax.ts'
import { fc } from '../../../support/fast-check.ts'

/** Text made of what an import removes or changes when it is a statement, and of what opens or closes a string. */
const TEXT = fc
  .array(
    fc.constantFrom(
      '\nALTER TABLE x OWNER TO y;\n',
      '\nCREATE SCHEMA public;\n',
      '\n\\connect other\n',
      '\nCOPY x FROM stdin;\n',
      '\n-- Name: x; Type: ACL; Schema: -\n',
      '\nCREATE DATABASE x;\n',
      '\nUSE `x`;\n',
      '\nDELIMITER //\n',
      ' DEFINER=`root`@`localhost` ',
      "'",
      '"',
      '`',
      '\\',
      '$$',
      '-- ',
      '#',
      '/*',
      '*/',
      'E',
      ';',
      '\n',
      'é',
    ),
    { maxLength: 8 },
  )
  .map((parts) => parts.join(''))

const CHUNK_BYTES = fc.constantFrom(1, 7, 100, 300, 100_000)

function chunked(input: string | Buffer, size: number): Readable {
  const bytes = Buffer.from(input)
  return Readable.from(
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, index) =>
      bytes.subarray(index * size, (index + 1) * size),
    ),
  )
}

const all = (pieces: AsyncIterable<unknown>) => Readable.from(pieces).toArray()
const joined = (pieces: { text: string }[]) => Buffer.from(pieces.map(({ text }) => text).join(''), 'latin1').toString()

async function postgres(input: string | Buffer, size = 100, notes: string[] = []): Promise<string> {
  return joined(
    await all(postgresDump(await openDump(chunked(input, size), 'postgres', true, (line) => notes.push(line)))),
  )
}

async function mysql(input: string, size = 100): Promise<string> {
  return (await textOf(mysqlDump(await openDump(chunked(input, size), 'mysql', true, () => {})))).replace(
    /\nCOMMIT\n$/,
    '',
  )
}

test('the pieces of any text add up to it, however it arrives', () =>
  fc.assert(
    fc.asyncProperty(fc.array(TEXT), CHUNK_BYTES, async (parts, size) => {
      for (const pieces of [postgresPieces, mysqlPieces])
        assert.equal(joined(await all(pieces(chunked(parts.join('\n\\.\n'), size)))), parts.join('\n\\.\n'))
    }),
  ))

test('a PostgreSQL import removes the owners of a dump, and keeps the text of its rows and functions', async () => {
  const statement = fc.oneof(
    TEXT.map((text) => `INSERT INTO "it's" VALUES ('${text.replaceAll("'", "''")}', 'a') -- that's all\n;`),
    TEXT.map((text) => `INSERT INTO a$b$ VALUES (E'${text.replace(/['\\]/g, '\\$&')}');`),
    TEXT.map((text) => `CREATE /* it's /* ; */\n*/ FUNCTION f() RETURNS void AS $_$${text} $_$;`),
    TEXT.map((text) => `COPY t FROM stdin;\n${text}x\\.\n\\.\n`),
    fc.constant('CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; GRANT x; END;'),
    fc.constant('CREATE RULE r AS ON INSERT TO t DO (SELECT 1; GRANT x);ALTER TABLE t RENAME COLUMN owner TO author;'),
  )
  await fc.assert(
    fc.asyncProperty(fc.array(statement, { minLength: 1 }), CHUNK_BYTES, async (statements, size) => {
      const dump = statements.map((each) => `${each}\n/* it's */ ALTER TABLE public.t OWNER TO heroku;\n`).join('')
      assert.equal(await postgres(dump, size), statements.join('').replaceAll('t FROM stdin;\n', 't FROM stdin;'))
    }),
  )
})

test('a MySQL import changes the definers of a dump, and keeps the text of its rows and routines, and the numbers of its lines', async () => {
  const literal = TEXT.map((text) => `'old.t.a ${text.replace(/['\\]/g, '\\$&')}'`)
  const statement = fc.oneof(
    literal.map((text) => `INSERT INTO <old>\`it's\` VALUES\n(1,${text}),\n(2,'a');`),
    literal.map(
      (text) =>
        `DELIMITER ;;\nCREATE <owner> PROCEDURE p()\nBEGIN # it's\nSELECT ${text} FROM <old>t;\nCREATE DATABASE x;\nEND ;;\nDELIMITER ;`,
    ),
    literal.map(
      (text) => `/*!50003 CREATE*/ /*!50017 <owner>*/ /*!50003 TRIGGER t SET @a = ${text}, @b = old.price */;`,
    ),
  )
  await fc.assert(
    fc.asyncProperty(fc.array(statement, { minLength: 1 }), CHUNK_BYTES, async (statements, size) => {
      const dump = (definer: string, qualifier: string, between: string) =>
        statements.map((each) => `${between}${each.replace('<owner>', definer).replace('<old>', qualifier)}\n`).join('')
      assert.equal(
        await mysql(dump('DEFINER=`old`@`host`', '`old`.', "USE `old`; /* it's\n*/\n"), size),
        dump('DEFINER=CURRENT_USER', '', '\n\n'),
      )
    }),
  )
})

test('a table may have the name of its database', async () => {
  const dump =
    'USE staff\nCREATE TABLE staff (title int);CREATE TABLE title (n int);CREATE VIEW v AS SELECT staff.title FROM staff.staff;'
  assert.match(await mysql(dump), /SELECT staff\.title FROM staff;$/)
})

test('the last line needs no semicolon', async () => {
  for (const read of [postgres, mysql]) assert.equal(await read('CREATE TABLE t (n int)\n'), 'CREATE TABLE t (n int)\n')
})

test('says once what it has left out', async () => {
  const notes: string[] = []
  const dump = 'CREATE PUBLICATION live; GRANT a TO b; REVOKE a FROM b; ALTER DATABASE shop SET timezone TO 1;'
  assert.equal(await postgres(gzipSync(`\ufeff${dump}`), 1, notes), 'ALTER DATABASE "p2p-import" SET timezone TO 1;')
  assert.match(
    notes.join('\n'),
    /^Left out CREATE PUBLICATION live, .*\nLeft out the owners.*\n.*assumed to be complete$/,
  )
})

for (const [read, input, expected] of [
  [postgres, '', /empty/],
  [postgres, Buffer.from('\ufeffSELECT 1;', 'utf16le'), /UTF-16/],
  [postgres, gzipSync('SELECT 1;').subarray(0, 20), /incomplete: gzip/],
  [postgres, 'BZh91', /Unpack it first/],
  [postgres, '-- MySQL dump 10\n', /is of MySQL/],
  [postgres, 'SELECT 1;\n\\! touch x\n', /Line 2 .* \\! is a command for psql/],
  [postgres, '\nCOPY t FROM stdin;\n1\n', /incomplete: .* line 2/],
  [postgres, '\\restrict key\nSELECT 1;', /lacks the last lines/],
  [postgres, '\\c a\nCREATE TABLE t ();\n\\c b\nCREATE TABLE u ();', /Line 4 .* second database/],
  [mysql, 'PGDMP', /is of PostgreSQL/],
  [mysql, 'INSERT INTO t VALUES (1), (2)', /incomplete/],
  [mysql, 'START TRANSACTION; INSERT INTO t VALUES (1);', /not committed/],
  [mysql, 'source other.sql;', /command for the client/],
] as const)
  test(`refuses a dump with ${expected}`, () => assert.rejects(read(input as string), expected))
