import assert from 'node:assert/strict'
import { test } from 'node:test'
import { z } from 'zod'
import { type CallField, callFields, paramsOf } from '../../../dashboard/src/components/services/call-fields.ts'
import { fc } from '../../support/fast-check.ts'

const TYPES: [z.ZodType, fc.Arbitrary<unknown>][] = [
  [z.number(), fc.double({ min: -1e15, max: 1e15, noNaN: true }).map((value) => value + 0)],
  [z.int(), fc.maxSafeInteger()],
  [z.string(), fc.string({ unit: 'grapheme', minLength: 1 })],
  [z.boolean(), fc.boolean()],
  [z.enum(['open', 'true', '']), fc.constantFrom('open', 'true', '')],
  [z.literal([1, '1', false]), fc.constantFrom(1, '1', false)],
  [z.array(z.int()), fc.array(fc.integer())],
  [z.union([z.string(), z.int()]), fc.oneof(fc.string(), fc.integer())],
]

/** A parameter's schema, and a value that it accepts. */
const PARAMETER = fc
  .constantFrom(...TYPES)
  .chain(([type, values]) =>
    values.chain((initial) =>
      fc.oneof(
        fc.tuple(fc.constantFrom(type, type.default(initial)), values),
        fc.tuple(fc.constantFrom(type.optional(), type.nullish()), fc.option(values, { nil: undefined })),
        fc.tuple(fc.constantFrom(type.nullable(), type.nullable().default(initial)), fc.option(values)),
      ),
    ),
  )

const fieldsOf = (shape: Record<string, z.ZodType>) =>
  callFields(z.toJSONSchema(z.object(shape), { io: 'input' }) as never)

/** What a user enters to get a value. */
function textFor({ kind, choices }: CallField, value: unknown): string {
  if (value === undefined || value === null) return ''
  if (kind === 'choice') return String(choices.indexOf(value))
  return kind === 'text' ? (value as string) : JSON.stringify(value)
}

test('every value that a schema accepts can be entered, and is sent as it is', () => {
  fc.assert(
    fc.property(PARAMETER, ([schema, value]) => {
      const fields = fieldsOf({ value: schema })
      const params = paramsOf(fields, new Map(fields.map((field) => ['value', textFor(field, value)])))
      assert.deepEqual(params, value === undefined ? {} : { value })
    }),
    { numRuns: 500 },
  )
})

test('a number is sent as it was typed, or not at all', () => {
  const fields = fieldsOf({ amount: z.number(), count: z.int().optional() })
  const sent = (amount: string, count = '') => paramsOf(fields, new Map(Object.entries({ amount, count })))

  assert.deepEqual(sent(' -.5 ', '3'), { amount: -0.5, count: 3 })
  for (const text of ['1,5', '1.2.3', '0x10', '-', 'Infinity'])
    assert.throws(() => sent(text), /amount is not a number/)
  assert.throws(() => sent('1', '1.5'), /count must be a whole number/)
  assert.throws(() => sent('1', '9007199254740993'), /too large/)
  assert.throws(() => sent(''), /amount needs a value/)
})

test('an untouched checkbox is sent as false, and a cleared text does not get its default back', () => {
  const fields = fieldsOf({ isGift: z.boolean(), note: z.string().default('Thanks') })
  assert.deepEqual(paramsOf(fields, new Map()), { isGift: false, note: 'Thanks' })
  assert.deepEqual(paramsOf(fields, new Map([['note', '']])), { isGift: false, note: '' })
})
