import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fieldsText, messageText } from '../../../dashboard/src/components/logs/fields-text.ts'
import type { ApiLogLine } from '../../../src/api/types.ts'

function rowOf(message: string, fields: object): string {
  const line = { message, fields } as ApiLogLine
  return messageText(line) + fieldsText(line, 600)
}

test("a row shows Pino's error directly after the message, and its routine fields last", () => {
  const err = { type: 'DatabaseError', message: 'no such column', stack: 'at parse' }
  const row = rowOf('request failed', { pid: 2, err, order: 7 })
  assert.equal(row, 'request failed: DatabaseError: no such column order=7 pid=2')
})

test('an error that the message already quotes adds only its stack', () => {
  const error = { name: 'Error', message: 'boom', stack: ['at a', 'at b'] }
  assert.equal(rowOf('Error: boom', { error }), 'Error: boom at a at b')
  assert.equal(rowOf('Failed', { error: 'timeout' }), 'Failed error=timeout')
})

test('a Python error is named once, and stays on its row', () => {
  const error = { name: 'CheckViolation', message: 'CheckViolation: bad row\nDETAIL: -1' }
  assert.equal(rowOf('Method failed', { error }), 'Method failed: CheckViolation: bad row DETAIL: -1')
})
