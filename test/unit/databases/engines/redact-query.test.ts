import assert from 'node:assert/strict'
import { test } from 'node:test'
import { redactQuery } from '../../../../src/databases/engines/postgres/redact-query.ts'

const CASES: [title: string, sql: string, shown: string][] = [
  ['names and parameters stay', 'SELECT "t1"."id"\n  FROM t1 WHERE a = $1;', 'SELECT "t1"."id" FROM t1 WHERE a = $1'],
  ['values are replaced', "VALUES ('it''s', '', 1.5e-3, 0xF_F, true, $a$ $$ $a$)", 'VALUES (?, ?, ?, ?, ?, ?)'],
  ['comments are removed', '/* user=/* ada */ */ SELECT a -- ada\nFROM b', 'SELECT a FROM b'],
  ['a truncated string is omitted', "SELECT a, 'ad", 'SELECT a, …'],
  ['nothing follows a quote that may be escaped', String.raw`SELECT 'a\', ada, 'b'`, 'SELECT …'],
  ['nothing follows a quote that the app forgot to escape', "SELECT 'O'Brien'", 'SELECT …'],
  ['a utility statement keeps only its command', 'BEGIN; SET app.user = ada; LOCK a', 'BEGIN; SET …; LOCK a'],
  ['a migration keeps its table', "ALTER TABLE a ADD b text DEFAULT 'c'", 'ALTER TABLE a ADD b text DEFAULT ?'],
]

for (const [title, sql, shown] of CASES) test(title, () => assert.equal(redactQuery(sql), shown))
