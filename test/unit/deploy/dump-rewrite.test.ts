import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { MYSQL_REWRITE } from '../../../src/deploy/databases/mysql.ts'
import { POSTGRES_REWRITE } from '../../../src/deploy/databases/postgres.ts'
import { fc } from '../../support/fast-check.ts'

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

function rewritten(program: string, input: string): string {
  const env = { ...process.env, LC_ALL: 'C' }
  return execFileSync('awk', ['-v', 'login=app_1', program], { input, env, encoding: 'utf8' })
}

test('a PostgreSQL import removes the owners of a dump, and keeps the text of its rows and functions', () => {
  const statement = fc.oneof(
    TEXT.map((text) => `INSERT INTO "it's" VALUES ('${text.replaceAll("'", "''")}', 'a'); -- that's all`),
    TEXT.map((text) => `INSERT INTO a$b$ VALUES (E'${text.replace(/['\\]/g, '\\$&')}');`),
    TEXT.map((text) => `/* it's\n*/ CREATE FUNCTION f() RETURNS void AS $_$${text} $_$;`),
  )
  fc.assert(
    fc.property(fc.array(statement, { minLength: 1 }), (statements) => {
      const dump = statements.map((each) => `${each}\nALTER TABLE public.t OWNER TO heroku;\n`).join('')
      assert.equal(rewritten(POSTGRES_REWRITE, dump), `SET ROLE :"owner";\n${statements.join('\n')}\n`)
    }),
  )
})

test('a MySQL import changes the definers of a dump, and keeps the text of its rows and routines', () => {
  const literal = TEXT.map((text) => `'${text.replace(/['\\]/g, '\\$&')}'`)
  const statement = fc.oneof(
    literal.map((text) => `INSERT INTO \`it's\` VALUES\n(1,${text.replaceAll('\n', '\\n')}),\n(2,'a');`),
    literal.map(
      (text) =>
        `DELIMITER ;;\nCREATE OWNER PROCEDURE p()\nBEGIN # it's\nSELECT ${text};\nCREATE DATABASE x;\nEND ;;\nDELIMITER ;`,
    ),
    literal.map((text) => `/* it's\n*/\n/*!50003 CREATE*/ /*!50017 OWNER*/ /*!50003 TRIGGER t SET @a = ${text} */;`),
  )
  const header = fc.constantFrom('', '-- MariaDB dump 10.19\n')
  fc.assert(
    fc.property(header, fc.array(statement, { minLength: 1 }), (first, statements) => {
      const dump = (definer: string, between: string) =>
        `${first}${statements.map((each) => `${each.replace(/(?<=(CREATE|50017) )OWNER/, definer)}\n${between}`).join('')}-- Dump completed\n`
      assert.equal(
        rewritten(MYSQL_REWRITE, dump('DEFINER=`old`@`host`', 'USE `old`;\n')),
        dump('DEFINER=`app_1`@`%`', ''),
      )
    }),
  )
})
