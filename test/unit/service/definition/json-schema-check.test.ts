import assert from 'node:assert/strict'
import { test } from 'node:test'
import { z } from 'zod'
import type { JsonSchema } from '../../../../src/service/definition/descriptor.ts'
import { schemaOfJson } from '../../../../src/service/definition/json-schema-check.ts'
import type { SchemaIssue } from '../../../../src/service/sdk/schema.ts'
import { fc } from '../../../support/fast-check.ts'

function issuesOf(schema: JsonSchema, value: unknown): readonly SchemaIssue[] {
  return (schemaOfJson(schema, true)['~standard'].validate(value) as { issues?: SchemaIssue[] }).issues ?? []
}

const { schema: SCHEMA } = fc.letrec<{ schema: z.ZodType }>((tie) => {
  const pair = fc.tuple(tie('schema'), tie('schema'))
  const leaves = [z.string(), z.int(), z.number(), z.boolean(), z.null(), z.enum(['a', 'b']), z.literal(1)]
  return {
    schema: fc.oneof(
      { maxDepth: 2 },
      fc.constantFrom<z.ZodType>(...leaves),
      tie('schema').map((item) => z.array(item)),
      tie('schema').map((item) => z.record(z.string(), item)),
      pair.map((members) => z.union(members)),
      pair.map(([a, b]) => z.strictObject({ a, b: b.optional() })),
      pair.map(([a, b]) => z.looseObject({ a, b: b.optional() })),
    ),
  }
})

const { value: VALUE } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 2 },
    fc.constantFrom('a', 'c', 1, 2, 0.5, true, null),
    fc.array(tie('value'), { maxLength: 2 }),
    fc.dictionary(fc.constantFrom('a', 'b', 'toString'), tie('value'), { maxKeys: 2, noNullPrototype: true }),
  ),
}))

test('accepts the same values as the Zod schema that the JSON Schema came from', () => {
  const verdicts = { true: 0, false: 0 }
  const property = fc.property(SCHEMA, fc.array(VALUE, { minLength: 30, maxLength: 30 }), (schema, values) => {
    const json = z.toJSONSchema(schema, { io: 'input' })
    for (const value of values) {
      const { success } = schema.safeParse(value)
      verdicts[`${success}`]++
      assert.equal(issuesOf(json, value).length === 0, success, JSON.stringify([json, value]))
    }
  })
  fc.assert(property, { numRuns: 300 })
  assert.ok(verdicts.true > 300 && verdicts.false > 300, JSON.stringify(verdicts))
})

test('gives up on a schema that loops or takes exponential time', () => {
  const twice = (to: number): JsonSchema => ({ anyOf: [{ $ref: `#/$defs/${to}` }, { $ref: `#/$defs/${to}` }] })
  const $defs = { ...Object.fromEntries(Array.from({ length: 60 }, (_, at) => [at, twice(at + 1)])), 60: false }

  for (const schema of [
    { ...twice(0), $defs },
    { ...twice(0), $defs: { 0: twice(0) } },
  ]) {
    assert.deepEqual(issuesOf(schema, 1), [{ message: 'the value or its schema is too complex to check' }])
  }
})

test('checks a large value to its end', () => {
  const values = [...Array<number>(100_000).fill(1), 'a']
  const [issue] = issuesOf({ type: 'array', items: { anyOf: [{ type: 'null' }, { type: 'integer' }] } }, values)
  assert.partialDeepStrictEqual(issue, { path: [100_000], message: 'expected null or integer, received string' })
})
