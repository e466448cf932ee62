/* The history of test runs in this checkout: one line of JSON for each attempt, and the output of those that failed. Git ignores it. */
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { z } from 'zod'
import type { Source } from './checkout.ts'

export const RESULTS_DIRECTORY = '.test-results'

const RESULTS_PATH = resolve(import.meta.dirname, '..', RESULTS_DIRECTORY)
const RESULTS_FILE = 'results.jsonl'

const TEST_RESULT = z.object({
  /** The file, the name of a scenario, or the label of a process of `npm test`. */
  test: z.string(),
  outcome: z.enum(['passed', 'failed', 'skipped']),
  /** Measured while other tests ran too. */
  seconds: z.number(),
  date: z.iso.datetime(),
  commit: z.string().optional(),
  sourceDigest: z.string().optional(),
  /** The file with the output of a failure, next to the results. */
  outputFile: z.string().optional(),
})

export type TestResult = z.infer<typeof TEST_RESULT>

/** A test that has both failed and passed on the same source. */
export interface FlakyTest {
  test: string
  runs: number
  failures: TestResult[]
}

/** Returns the results from the oldest to the newest, also if the files of several machines were concatenated. */
export function readResults(directory = RESULTS_PATH): TestResult[] {
  const path = join(directory, RESULTS_FILE)
  const lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n') : []

  const results = lines.flatMap((line, index) => (line.trim() === '' ? [] : parseLine(line, `${path}:${index + 1}`)))
  return results.sort((a, b) => Date.parse(a.date) - Date.parse(b.date))
}

/** @param output what the test printed, which is kept if it failed */
export function appendResult(result: TestResult, output: string, directory = RESULTS_PATH): void {
  mkdirSync(directory, { recursive: true })

  let outputFile: string | undefined
  if (result.outcome === 'failed') {
    outputFile = `${`${result.date} ${result.test}`.replaceAll(/\W+/g, '-')}.log`
    writeFileSync(join(directory, outputFile), output)
  }
  appendFileSync(join(directory, RESULTS_FILE), `${JSON.stringify({ ...result, outputFile })}\n`)
}

/** Returns the newest result of each test on exactly this source. */
export function resultsOn(source: Source | undefined, results: readonly TestResult[]): Map<string, TestResult> {
  const onSource = results.filter(({ sourceDigest }) => source !== undefined && sourceDigest === source.digest)
  return new Map(onSource.map((result) => [result.test, result]))
}

/** A failure counts only if the same source has also passed. Otherwise a change may have caused it, or fixed it. */
export function flakyTests(results: readonly TestResult[]): FlakyTest[] {
  return [...Map.groupBy(results, ({ test }) => test)].flatMap(([test, runs]) => {
    const passedSources = new Set(runs.flatMap((run) => (run.outcome === 'passed' ? (run.sourceDigest ?? []) : [])))
    const failures = runs.filter((run) => run.outcome === 'failed' && passedSources.has(run.sourceDigest ?? ''))
    return failures.length === 0 ? [] : { test, runs: runs.length, failures }
  })
}

function parseLine(line: string, place: string): TestResult {
  try {
    return TEST_RESULT.parse(JSON.parse(line))
  } catch (cause) {
    throw new Error(`${place} is not a test result. Delete that line.`, { cause })
  }
}
