import assert from 'node:assert/strict'
import { test } from 'node:test'
import { benchTables } from '../../../bench/tables.ts'

test('a coordinator with full tables starts, runs every command and stops', async (t) => {
  const measured = await benchTables(10_000, t)
  assert.ok(measured.length > 20)
})
