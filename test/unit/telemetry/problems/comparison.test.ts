/* Checks the odds against those that reference-odds.py has computed with SciPy and hmmlearn. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import type { RouteSlot } from '../../../../src/gateway/contract/route-traffic.ts'
import { compare, SLOT_MS } from '../../../../src/telemetry/problems/comparison.ts'
import { ODDS } from '../../../../src/telemetry/problems/regression.ts'

interface Reference {
  /** Each slot as `failures/requests`. */
  before: string
  after: string
  odds: number
  /** The one-sided p-value of Fisher's exact test. */
  fisher: number
}

const REFERENCES = JSON.parse(readFileSync(new URL('reference-odds.json', import.meta.url), 'utf8')) as Reference[]
/** The product's transitions are a first-order approximation of the matrix exponential. */
const TOLERANCE = 0.1

function slotsOf(text: string, firstMs: number): RouteSlot[] {
  return text.split(' ').map((counts, index) => {
    const [failures = 0, requests = 0] = counts.split('/').map(Number)
    const fromMs = firstMs + index * SLOT_MS
    return { fromMs, toMs: fromMs + SLOT_MS, requests, failures }
  })
}

const COMPARED = REFERENCES.flatMap((reference) => {
  const before = slotsOf(reference.before, 0)
  const startedAtMs = (before.at(-1) as RouteSlot).toMs
  const slots = [...before, ...slotsOf(reference.after, startedAtMs + 3 * SLOT_MS)]
  const found = compare(slots, { startedAtMs, endedAtMs: startedAtMs + SLOT_MS })
  return found ? { reference, odds: found.odds } : []
})

test('the odds agree with a general implementation of the same model', (t) => {
  const errors = COMPARED.map(({ reference, odds }) => Math.abs(odds / reference.odds - 1))

  t.diagnostic(`${errors.length} of ${REFERENCES.length} compared; the largest error is ${Math.max(...errors)}`)
  assert.ok(errors.length > REFERENCES.length / 2)
  assert.ok(Math.max(...errors) < TOLERANCE)
})

test("what is strong evidence is also significant in Fisher's exact test", (t) => {
  const pValues = COMPARED.filter(({ odds }) => odds >= ODDS.strong).map(({ reference }) => reference.fisher)

  t.diagnostic(`${pValues.length} are strong; the largest p-value is ${Math.max(...pValues)}`)
  assert.ok(pValues.length > 0 && pValues.length < COMPARED.length)
  assert.ok(Math.max(...pValues) < 0.01)
})
