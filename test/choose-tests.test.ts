import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  type Candidate,
  chooseTests,
  divideIntoShards,
  ROTATION_SECONDS,
  totalSeconds,
} from '../scripts/choose-tests.ts'
import { FEATURES } from '../scripts/features.ts'
import { slowTests } from '../scripts/slow-tests.ts'
import { SimulatedRandom } from '../src/testing/simulated-random.ts'
import { fc } from './support/fast-check.ts'

function candidates(feature: string, count: number, seconds: number, fields: Partial<Candidate> = {}): Candidate[] {
  return Array.from({ length: count }, (_, index) => ({
    id: `${feature} ${seconds} ${index}`,
    feature,
    isCore: false,
    isData: false,
    seconds,
    ...fields,
  }))
}

function resultOn(day: number, outcome: 'passed' | 'failed' = 'passed') {
  return { test: '', outcome, seconds: 1, date: new Date(day * 86_400_000).toISOString() }
}

const CORE = candidates('core', 10, 300, { isCore: true })

/** Returns a function that lists the tests of a feature that were chosen because it has changed. */
function choose(tests: readonly Candidate[], ...changed: string[]) {
  const reasons = chooseTests([...CORE, ...tests], new Set(changed))
  return (feature: string) => tests.filter((each) => each.feature === feature && reasons.get(each) === 'changed')
}

const anyTests = fc
  .array(
    fc.record({
      feature: fc.constantFrom('a', 'b', 'c', 'd'),
      isCore: fc.nat(9).map((number) => number === 5),
      isData: fc.boolean(),
      seconds: fc.integer({ min: 1, max: 1_000 }),
      lastResult: fc.option(
        fc.nat(30).map((day) => resultOn(day)),
        { nil: undefined },
      ),
    }),
    { maxLength: 100, size: 'max' },
  )
  .map((tests) => tests.map((each, index): Candidate => ({ ...each, id: `${index}` })))

test('changed features get at least half of the time, unless all their tests are chosen', () => {
  let limitedRuns = 0
  fc.assert(
    fc.property(anyTests, fc.subarray(['a', 'b', 'c', 'd']), (tests, changed) => {
      const reasons = chooseTests(tests, new Set(changed))
      const chosenSeconds = totalSeconds([...reasons.keys()])
      const coreSeconds = totalSeconds(tests.filter(({ isCore }) => isCore))
      const longest = Math.max(0, ...tests.map(({ seconds }) => seconds))
      assert.ok(chosenSeconds <= 2 * (coreSeconds + ROTATION_SECONDS) + 3 * longest, 'the run exceeds its budget')

      if (tests.every((each) => reasons.has(each) || !changed.includes(each.feature))) return
      limitedRuns++
      const forChanges = tests.filter((each) => reasons.get(each) === 'changed')
      assert.ok(totalSeconds(forChanges) >= chosenSeconds / 2)
    }),
    { numRuns: 300 },
  )
  assert.ok(limitedRuns > 30)
})

test('changed features get equal shares, and a small one leaves the rest of its share to the others', () => {
  const tests = [
    ...candidates('a', 400, 20),
    ...candidates('b', 80, 100),
    ...candidates('c', 2, 50),
    ...candidates('unchanged', 50, 200),
  ]
  const of = choose(tests, 'a', 'b', 'c')
  assert.equal(of('c').length, 2)
  assert.deepEqual(of('unchanged'), [])
  assert.ok(Math.abs(totalSeconds(of('a')) - totalSeconds(of('b'))) <= 100)
})

test('a run that is cut short has still tested every changed feature', () => {
  const tests = [...CORE, ...candidates('long', 100, 100), ...candidates('short', 900, 10)]
  const chosen = [...chooseTests(tests, new Set(['long', 'short']))]
  const started = chosen.filter(([, reason]) => reason === 'changed').slice(0, 22)
  assert.equal(started.filter(([{ feature }]) => feature === 'long').length, 2)
})

test("a feature's data tests go before its other tests", () => {
  const tests = [...candidates('a', 400, 20), ...candidates('a', 10, 100, { isData: true }), ...candidates('b', 9, 500)]
  assert.equal(choose(tests, 'a')('a').filter(({ isData }) => isData).length, 10)
})

test('the rotation takes a failed test first, then one that has never run, then the oldest, however long it is', () => {
  const queue = [resultOn(9, 'failed'), undefined, resultOn(1), resultOn(2)].flatMap((lastResult, index) =>
    candidates('a', 1, 100_000 + index, { lastResult }),
  )
  for (const [index, expected] of queue.entries()) {
    const reasons = chooseTests(queue.slice(index).reverse(), new Set())
    assert.deepEqual([...reasons.keys()][0], expected)
  }
})

const random = new SimulatedRandom(1)
const CHANGES: Record<string, () => readonly string[]> = {
  'every feature': () => FEATURES,
  'the same features': () => ['backups', 'databases'],
  'random features': () => FEATURES.filter(() => random.float() < 0.3),
}

for (const [name, change] of Object.entries(CHANGES)) {
  test(`runs that change ${name} always include the core, and starve no test`, () => {
    const tests: Candidate[] = slowTests().map((each) => ({ ...each, lastResult: undefined }))
    const waitMax = Math.ceil(totalSeconds(tests) / ROTATION_SECONDS)
    const lastRun = new Map(tests.map((each) => [each, 0]))

    for (const [index, added] of candidates('gateway', 2 * waitMax, 10).entries()) {
      const run = index + 1
      lastRun.set(added, index)
      const reasons = chooseTests([...lastRun.keys()], new Set(change()))
      for (const [each, last] of lastRun) {
        assert.ok(run - last <= waitMax, `${each.id} starves`)
        assert.equal(reasons.get(each) === 'core', each.isCore)
      }

      for (const each of reasons.keys()) {
        each.lastResult = resultOn(run)
        lastRun.set(each, run)
      }
    }
  })
}

test('shards hold every test once, and differ by no more than the longest test', () => {
  fc.assert(
    fc.property(anyTests, fc.integer({ min: 1, max: 12 }), (tests, count) => {
      const shards = divideIntoShards(tests, count)
      assert.equal(shards.flat().length, tests.length)
      assert.deepEqual(new Set(shards.flat()), new Set(tests))
      assert.deepEqual(divideIntoShards(tests.toReversed(), count), shards)

      const durations = shards.map(totalSeconds)
      const longest = Math.max(0, ...tests.map(({ seconds }) => seconds))
      assert.ok(Math.max(...durations) - Math.min(...durations) <= longest)
    }),
  )
})
