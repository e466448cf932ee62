import assert from 'node:assert/strict'
import { test } from 'node:test'
import { lineOf, textOfEntry } from '../../../../src/telemetry/logs/line-text.ts'
import { FIELDS_CHARACTERS_MAX, MESSAGE_CHARACTERS_MAX } from '../../../../src/telemetry/logs/limits.ts'
import { FEW_RUNS, withBadPart } from '../../../support/bad-parts.ts'
import { fc } from '../../../support/fast-check.ts'

test('preserves the rest of a line when another node sends an invalid value', () => {
  const fields = JSON.stringify({ instance: 'shop#1' })
  const line = { timestamp: 5, level: 'ERROR', logger_name: 'Services', message: 'odd', fields }
  fc.assert(
    fc.property(withBadPart(line), ({ path, message }) => {
      const read = lineOf(JSON.parse(JSON.stringify(message)))
      if (path[0] !== 'timestamp') assert.equal(read.timeMs, 5)
      if (path[0] !== 'level') assert.equal(read.level, 'ERROR')
      if (path[0] !== 'logger_name') assert.equal(read.logger, 'Services')
      if (path[0] !== 'message') assert.equal(read.message, 'odd')
      if (path[0] !== 'fields') assert.equal(read.fieldsJson, fields)
      assert.ok(read.message.length < MESSAGE_CHARACTERS_MAX * 6 + 100)
      assert.ok(typeof JSON.parse(read.fieldsJson) === 'object')
    }),
    FEW_RUNS,
  )
})

test('ships the other fields when one field is invalid', () => {
  const fields = { instance: 'shop#1', reason: 'it ended', error: { name: 'Error', message: 'odd' } }
  fc.assert(
    fc.property(withBadPart(fields), ({ path, message }) => {
      const text = textOfEntry(
        { timeMs: 1, level: 'ERROR', logger: 'Services', message: 'odd', fields: message },
        undefined,
      )
      const told = JSON.parse((JSON.parse(text) as { fields: string }).fields) as typeof fields
      assert.ok(text.length < FIELDS_CHARACTERS_MAX * 3)
      if (path[0] !== 'instance') assert.equal(told.instance, 'shop#1')
      if (path[0] !== 'reason') assert.equal(told.reason, 'it ended')
    }),
    FEW_RUNS,
  )
})
