/* Prints which tests a run includes, which it leaves out, and why. */
import { plural } from '../src/base/text/plural.ts'
import { BUDGET_SECONDS, chooseTests, totalSeconds, type Verdict } from './choose-tests.ts'
import { FEATURES } from './features.ts'
import { DURATIONS, labelOf, secondsOf, type SlowTest } from './slow-tests.ts'
import { readHistory } from './test-history.ts'

/** @param isWanted narrows the result and the report, but does not change the choice */
export function chooseAndExplain(tests: readonly SlowTest[], isWanted: (test: SlowTest) => boolean): SlowTest[] {
  const history = readHistory()
  const { touched, releases } = history ?? { touched: new Set(FEATURES), releases: [] }
  const verdicts = chooseTests(tests, DURATIONS, { touched, releases }).filter(({ test }) => isWanted(test))
  const sum = (some: readonly Verdict<SlowTest>[]): string => `${plural(some.length, 'test')}, ${totalSeconds(some)} s`
  const chosen = verdicts.filter(({ reason }) => reason)
  const leftOut = verdicts.filter(({ reason }) => !reason)

  for (const [feature, ofFeature] of Map.groupBy(leftOut, ({ test }) => test.feature)) {
    const why = touched.has(feature) ? 'its share of the budget is used up' : 'it has not changed'
    console.log(`Left out of ${feature}, because ${why}:`)
    for (const { test, seconds, waited } of ofFeature)
      printLine(`${seconds} s`, labelOf(test) + (waited > 0 ? ` (waiting for ${plural(waited, 'release')})` : ''))
  }
  console.log(
    history
      ? `\nChanged since ${history.base.slice(0, 8)}: ${[...touched].sort().join(', ') || 'no feature'}`
      : '\nThe git history is missing or incomplete, so every feature counts as changed, and the choice never rotates. Use a full clone.',
  )
  for (const reason of ['core', 'changed', 'waited longest'])
    console.log(`  ${reason}: ${sum(chosen.filter((verdict) => verdict.reason === reason))}`)
  console.log(`Chosen: ${sum(chosen)} of a budget of ${BUDGET_SECONDS} s. Left out: ${sum(leftOut)}.`)
  console.log('To run more: npm test -- FEATURE, or npm run test:full -- all\n')
  return chosen.map(({ test }) => test)
}

export function printEstimates(quick: readonly string[], slow: readonly SlowTest[]): void {
  for (const test of slow) {
    const repeats = test.platforms.map(({ label }) => label).join(', ')
    const where = repeats && ` (${test.isOnlyRepeated ? '' : 'also '}${repeats})`
    printLine(`${test.id in DURATIONS ? '' : '~'}${secondsOf(test)} s`, labelOf(test) + where)
  }
  for (const file of quick) printLine('quick', file)
  const seconds = slow.reduce((sum, test) => sum + secondsOf(test), 0)
  console.log(
    `\n${plural(quick.length, 'quick file')}, and ${plural(slow.length, 'slow test')} of ${seconds} s. ~ marks a default estimate.`,
  )
}

function printLine(duration: string, label: string): void {
  console.log(`${duration.padStart(8)}  ${label}`)
}
