import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as v from 'valibot'
import { z as z3 } from 'zod/v3'
import { describeSchema, prepareToDescribe } from '../../../../src/service/definition/describe-schema.ts'
import { validated } from '../../../../src/service/definition/schema-check.ts'
import { type Schema, z } from '../../../../src/service/sdk/index.ts'

const SCHEMAS: Readonly<Record<string, Schema>> = {
  'Zod 4': z.object({
    at: z.date(),
    total: z.bigint().optional(),
    size: z.string().transform((text) => text.length),
    rows: z.array(z.object({ tags: z.set(z.string()), name: z.string() })),
  }),
  'Zod 3': z3.object({
    at: z3.date(),
    total: z3.bigint().optional(),
    size: z3.string().transform((text) => text.length),
    rows: z3.array(z3.object({ tags: z3.set(z3.string()), name: z3.string() })),
  }),
  Valibot: v.object({
    at: v.date(),
    total: v.optional(v.bigint()),
    size: v.pipe(
      v.string(),
      v.transform((text) => text.length),
    ),
    rows: v.array(v.object({ tags: v.set(v.string()), name: v.pipe(v.string(), v.trim()) })),
  }),
}

for (const [library, schema] of Object.entries(SCHEMAS)) {
  test(`${library}: reports the parts that JSON Schema cannot represent, and describes the rest`, async () => {
    await prepareToDescribe([schema])
    const undescribed: string[] = []
    const { properties, required } = describeSchema(schema, 'output', 'result', undescribed) ?? {}
    const rows = (properties as { rows: { items: object } }).rows.items as Record<string, unknown>
    assert.deepEqual(
      { ...(properties as object), rows: rows.properties },
      {
        at: { type: 'string', format: 'date-time' },
        total: {},
        size: {},
        rows: { tags: {}, name: { type: 'string' } },
      },
    )
    assert.deepEqual(required, ['at', 'size', 'rows'])
    assert.deepEqual(undescribed, ['result.total (bigint)', 'result.size (transform)', 'result.rows[].tags (set)'])
    const params = describeSchema(schema, 'input', 'params', []) as { properties: { size: unknown } }
    assert.deepEqual(params.properties.size, { type: 'string' })
    assert.equal((params as { additionalProperties?: unknown }).additionalProperties, undefined)
    const given = { at: '2026-03-01T08:30:00Z', size: 'abc', rows: [] }
    const checked = await validated(schema, given)
    assert.deepEqual(!checked.issues && checked.value, { at: new Date('2026-03-01T08:30:00Z'), size: 3, rows: [] })
  })
}

test('reports the whole schema if its library is not supported', () => {
  const schema: Schema = { '~standard': { version: 1, vendor: 'home-made', validate: (value) => ({ value }) } }
  const undescribed: string[] = []
  assert.equal(describeSchema(schema, 'input', 'params', undescribed), undefined)
  assert.deepEqual(undescribed, ['params (home-made schema)'])
})
