/* Turns the runner's command line into a list of tests. */
import { resolve, sep } from 'node:path'
import { CI_TESTS } from './ci-tests.ts'
import { featureOf } from './features.ts'
import { divideIntoShards } from './shards.ts'
import { type SlowTest, slowTests } from './slow-tests.ts'
import { generatedFiles } from './test-explore.ts'
import { type TestOptions, usageError } from './test-options.ts'
import { UNDER_EMULATION } from './test-platforms.ts'
import type { TestResult } from './test-results.ts'
import { quickFiles } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')

export interface Selection {
  /** Files of `npm test`. */
  quick: string[]
  slow: SlowTest[]
}

/**
 * Returns the slow tests in the order in which they start.
 * @param results the newest result of each test on this source
 */
export function selectTests(options: TestOptions, results: ReadonlyMap<string, TestResult>): Selection {
  const { shard, resume, minutes } = options
  let { quick, slow } = selectByName(options)
  if (slow.length === 0 && (resume || minutes !== undefined))
    usageError('--resume and --minutes apply only to slow tests. Use npm run test:full, or npm test -- FEATURE.')

  // Dividing comes first, so that a test stays in its shard whatever has passed.
  if (shard) {
    const inShard = new Set(divideIntoShards(slow, shard.count)[shard.index])
    slow = slow.filter((test) => inShard.has(test))
    quick = quick.filter((_, position) => position % shard.count === shard.index)
  }

  if (resume) return { quick: [], slow: slow.filter(({ id }) => results.get(id)?.outcome !== 'passed') }
  return { quick, slow }
}

/** Returns the generated tests among these files and directories, or all of them. */
export function selectGenerated(paths: readonly string[]): string[] {
  const all = generatedFiles()
  const isIn = (file: string, path: string): boolean =>
    (resolve(root, file) + sep).startsWith(resolve(root, path) + sep)

  for (const path of paths) {
    if (!all.some((file) => isIn(file, path)))
      usageError(`No generated test in ${path}. A generated test imports test/support/seed.ts or fast-check.ts.`)
  }
  return all.filter((file) => paths.length === 0 || paths.some((path) => isIn(file, path)))
}

/** Selects files without their repeats on other platforms. */
export function selectFiles(files: readonly string[]): Selection {
  const slow = slowTests()
    .filter(({ file, isOnlyRepeated }) => files.includes(file) && !isOnlyRepeated)
    .map(withoutRepeats)
  const quick = files.filter((file) => !slow.some((test) => test.file === file))
  return { quick, slow }
}

function selectByName({ tier, names, files }: TestOptions): Selection {
  if (files.length > 0) return selectFiles(files)
  if (tier === 'quick') return names.length > 0 ? selectFeatures(names) : { quick: quickFiles(), slow: [] }
  if (tier === 'ci') return { quick: [], slow: selectForCi() }
  if (tier === 'platforms') return { quick: [], slow: selectOtherPlatforms() }
  if (tier === 'faults') return { quick: [], slow: selectScenarios(names) }
  return { quick: [], slow: slowTests() }
}

/** Leaves out the repeats, because those on the newest Node.js would differ from one day to the next. */
function selectForCi(): SlowTest[] {
  return slowTests()
    .filter(({ id }) => CI_TESTS.includes(id))
    .map(withoutRepeats)
}

function withoutRepeats(test: SlowTest): SlowTest {
  return { ...test, platforms: [], isPartial: test.platforms.length > 0 }
}

function selectFeatures(features: readonly string[]): Selection {
  const slow = slowTests().filter(({ feature }) => features.includes(feature))
  const isSlow = (file: string): boolean => slow.some((test) => test.file === file && !test.isOnlyRepeated)
  const quick = quickFiles().filter((file) => features.includes(featureOf(file) ?? '') && !isSlow(file))

  if (quick.length + slow.length === 0) usageError(`No test is in test/*/${features.join(' or ')}.`)
  return { quick, slow }
}

function selectOtherPlatforms(): SlowTest[] {
  const all = slowTests()
  const emulated = all.filter(({ file }) => UNDER_EMULATION.includes(file))
  const repeats = all
    .filter(({ platforms }) => platforms.length > 0)
    .map((test) => ({ ...test, isOnlyRepeated: true, isPartial: !test.isOnlyRepeated }))
  return [...repeats, ...emulated]
}

function selectScenarios(names: readonly string[]): SlowTest[] {
  const all = slowTests().filter(({ scenario }) => scenario)
  const available = all.map(({ id }) => id)

  const unknown = names.find((name) => !available.includes(name))
  if (unknown !== undefined) usageError(`Unknown scenario "${unknown}". Available: ${available.join(', ')}`)
  return all.filter(({ id }) => names.length === 0 || names.includes(id))
}
