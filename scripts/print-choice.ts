/* Prints which tests a run includes, which it leaves out, and why. */
import { plural } from '../src/base/text/plural.ts'
import { featuresChangedSince } from './checkout.ts'
import { chooseTests, REASONS, totalSeconds } from './choose-tests.ts'
import { FEATURES } from './features.ts'
import { PREVIOUS_RELEASE } from './previous-release.ts'
import { labelOf, type SlowTest } from './slow-tests.ts'

/** @param isWanted narrows the result and the report, but does not change the choice */
export function chooseAndExplain(tests: readonly SlowTest[], isWanted: (test: SlowTest) => boolean): SlowTest[] {
  const { commit, version } = PREVIOUS_RELEASE
  let changed = featuresChangedSince(commit)
  if (changed === undefined) {
    console.log(`Release ${version} is not in the git history, so every feature counts as changed. Use a full clone.`)
    changed = new Set(FEATURES)
  }

  const reasons = chooseTests(tests, changed)
  const chosen = [...reasons.keys()].filter(isWanted)
  const leftOut = tests.filter((test) => isWanted(test) && !reasons.has(test))

  for (const [feature, ofFeature] of Map.groupBy(
    leftOut.toSorted((a, b) => a.feature.localeCompare(b.feature)),
    ({ feature }) => feature,
  )) {
    const why = changed.has(feature) ? 'its share of the budget is used up' : 'it has not changed'
    console.log(`Left out of ${feature}, because ${why}:`)
    for (const test of ofFeature) printTest(test)
  }

  console.log(`\nChanged since ${version}: ${[...changed].sort().join(', ') || 'no feature'}`)
  for (const reason of REASONS)
    console.log(`  ${reason}: ${summarise(chosen.filter((test) => reasons.get(test) === reason))}`)
  console.log(`Chosen: ${summarise(chosen)}. Left out: ${summarise(leftOut)}.`)
  console.log('These times are sums; three or four tests run at once.')
  console.log('To run more: npm test -- FEATURE, or npm run test:full -- all\n')
  return chosen
}

export function printList(
  quick: readonly string[],
  slow: readonly SlowTest[],
  noteOn: (test: SlowTest) => string | undefined,
): void {
  for (const test of slow) printTest(test, noteOn(test))
  for (const file of quick) printLine('quick', file)

  const counts = `${plural(quick.length, 'quick file')}, and ${plural(slow.length, 'slow test')}`
  console.log(`\n${counts} of ${totalSeconds(slow)} s. ~ marks a default estimate.`)
}

export function printNotStarted(tests: readonly SlowTest[]): void {
  if (tests.length === 0) return

  console.log(`\nLeft out for lack of time (${summarise(tests)}):`)
  for (const test of tests) printTest(test, test.lastResult?.outcome === 'failed' ? 'failed last time' : undefined)
  console.log('Use --resume to run what has not passed.')
}

function summarise(tests: readonly SlowTest[]): string {
  return `${plural(tests.length, 'test')}, ${totalSeconds(tests)} s`
}

function printTest(test: SlowTest, note?: string): void {
  let text = labelOf(test)
  const repeats = test.platforms.map(({ label }) => label).join(', ')
  if (repeats) text += test.isOnlyRepeated ? ` (${repeats})` : ` (also ${repeats})`
  if (note) text += `  [${note}]`

  printLine(`${test.lastResult ? '' : '~'}${test.seconds} s`, text)
}

function printLine(duration: string, label: string): void {
  console.log(`${duration.padStart(8)}  ${label}`)
}
