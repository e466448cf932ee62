/* Prints lists of tests: those of a command, those that it had no time for, and the flaky ones. */
import { plural } from '../src/base/text/plural.ts'
import { totalSeconds } from './shards.ts'
import { labelOf, type SlowTest } from './slow-tests.ts'
import { type FlakyTest, RESULTS_DIRECTORY, type TestResult } from './test-results.ts'

/** @param results the newest result of each test on this source */
export function printList(
  quick: readonly string[],
  slow: readonly SlowTest[],
  results: ReadonlyMap<string, TestResult>,
): void {
  for (const test of slow) printTest(test, results.get(test.id)?.outcome)
  for (const file of quick) printLine('quick', file)

  console.log(`\n${plural(quick.length, 'quick file')}, and ${summarise(slow)}. ~ marks a default estimate.`)
}

export function printNotStarted(tests: readonly SlowTest[]): void {
  if (tests.length === 0) return

  console.log(`\nLeft out for lack of time (${summarise(tests)}):`)
  for (const test of tests) printTest(test)
  console.log('Use --resume to run what has not passed.')
}

export function printFlaky(tests: readonly FlakyTest[]): void {
  if (tests.length === 0) console.log('No recorded test has both failed and passed on the same source.')

  for (const { test, runs, failures } of tests) {
    console.log(`FLAKY ${test}: ${failures.length} of ${plural(runs, 'run')} failed on a source that also passed`)
    for (const { commit, outputFile } of failures) console.log(`    ${commit}  ${RESULTS_DIRECTORY}/${outputFile}`)
  }
}

function summarise(tests: readonly SlowTest[]): string {
  return `${plural(tests.length, 'slow test')} of ${totalSeconds(tests)} s`
}

function printTest(test: SlowTest, note?: string): void {
  let text = labelOf(test)
  const repeats = test.platforms.map(({ label }) => label).join(', ')
  if (repeats) text += test.isOnlyRepeated ? ` (${repeats})` : ` (also ${repeats})`
  if (note) text += `  [${note}]`

  printLine(`${test.isMeasured ? '' : '~'}${test.seconds} s`, text)
}

function printLine(duration: string, label: string): void {
  console.log(`${duration.padStart(8)}  ${label}`)
}
