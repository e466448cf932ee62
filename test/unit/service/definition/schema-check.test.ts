import assert from 'node:assert/strict'
import { test } from 'node:test'
import { validated } from '../../../../src/service/definition/schema-check.ts'
import { z } from '../../../../src/service/sdk/index.ts'

test('accepts an ISO string for a date parameter', async () => {
  const schema = z.object({ from: z.date(), stops: z.array(z.object({ at: z.date() })) })
  const given = { from: '2026-03-01', stops: [{ at: '2026-03-01T08:30:00.000Z' }] }
  assert.deepEqual(await validated(schema, given), {
    value: { from: new Date('2026-03-01'), stops: [{ at: new Date('2026-03-01T08:30:00Z') }] },
  })
  assert.equal(given.from, '2026-03-01')
  for (const from of ['soon', '2026-13-45', 5, null]) {
    const { issues } = await validated(schema, { from, stops: [] })
    assert.deepEqual(
      issues?.map(({ path }) => path),
      [['from']],
    )
  }
})
