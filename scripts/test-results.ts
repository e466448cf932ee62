/* The record of the slow tests: one line of JSON for each, with its latest result. */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { z } from 'zod'
import { readCommittedFile, RESULTS_FILE, type Source } from './checkout.ts'

const RESULTS_PATH = resolve(import.meta.dirname, '..', RESULTS_FILE)

const TEST_RESULT = z.object({
  /** The file, or the name of a scenario. */
  test: z.string(),
  /** `unknown` marks a line that holds only an estimate. */
  outcome: z.enum(['passed', 'failed', 'skipped', 'unknown']),
  /** Measured while other tests ran too. */
  seconds: z.number(),
  /** The earlier estimate, kept if this run did not pass, because it may have ended early or hung. */
  estimate: z.number().optional(),
  retries: z.number().optional(),
  date: z.iso.datetime().optional(),
  commit: z.string().optional(),
  sourceDigest: z.string().optional(),
  featureDigest: z.string().optional(),
})

export type TestResult = z.infer<typeof TEST_RESULT>
export type TestResults = ReadonlyMap<string, TestResult>

export function readResults(path = RESULTS_PATH): TestResults {
  return parseResults(existsSync(path) ? readFileSync(path, 'utf8') : '')
}

/** Returns the results as they were committed. Unlike the file, they do not change while tests run. */
export function readCommittedResults(): TestResults {
  const text = readCommittedFile(RESULTS_FILE)
  if (text === undefined) return readResults()

  try {
    return parseResults(text)
  } catch {
    // The file either has been repaired since, or gives the same error with the right line number.
    return readResults()
  }
}

/** Replaces a test's result, and drops those of tests that no longer exist. */
export function writeResult(result: TestResult, existingTests: readonly string[], path = RESULTS_PATH): void {
  // Another run in this checkout may have written to the file meanwhile.
  const results = new Map(readResults(path))
  results.set(result.test, result)

  const kept = existingTests.toSorted().flatMap((test) => results.get(test) ?? [])
  const temporary = `${path}.${process.pid}`
  writeFileSync(temporary, kept.map((each) => `${JSON.stringify(each)}\n`).join(''))
  renameSync(temporary, path)
}

export function hasPassedOn(source: Source | undefined, result: TestResult | undefined): boolean {
  return source !== undefined && result?.outcome === 'passed' && result.sourceDigest === source.digest
}

/** Says why a result does not vouch for the test's feature as it is now. Returns undefined if it does. */
export function whyStale(result: TestResult | undefined, featureDigest: string | undefined): string | undefined {
  if (result === undefined || result.outcome === 'unknown') return 'no recorded run'

  const lastRun = `${result.outcome} on ${result.commit ?? 'an unknown commit'}, ${result.date?.slice(0, 10)}`
  if (result.outcome !== 'passed') return lastRun
  if (featureDigest === undefined || result.featureDigest !== featureDigest) return `changed since it ${lastRun}`
  if (result.retries) return `${lastRun}, but only after a retry`
  return undefined
}

/** After a merge, or after the files of several shards were concatenated, a test has several lines. The latest counts. */
function parseResults(text: string): TestResults {
  const results = new Map<string, TestResult>()
  for (const [index, line] of text.split('\n').entries()) {
    if (line.trim() === '') continue

    const result = parseLine(line.trim(), index + 1)
    const knownDate = results.get(result.test)?.date ?? ''
    if ((result.date ?? '') >= knownDate) results.set(result.test, result)
  }
  return results
}

function parseLine(line: string, lineNumber: number): TestResult {
  try {
    return TEST_RESULT.parse(JSON.parse(line))
  } catch (cause) {
    throw new Error(`${RESULTS_FILE}:${lineNumber} is not a test result. Delete that line.`, { cause })
  }
}
