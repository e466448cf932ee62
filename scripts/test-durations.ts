/* The seconds that each slow test took for the last release. They order the tests and divide them among shards, but never choose any. */
import { readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { TestResult } from './test-results.ts'

export const DURATIONS_FILE = 'scripts/test-durations.json'

const DURATIONS_PATH = resolve(import.meta.dirname, '..', DURATIONS_FILE)

export function readDurations(path = DURATIONS_PATH): ReadonlyMap<string, number> {
  return new Map(Object.entries(JSON.parse(readFileSync(path, 'utf8')) as Record<string, number>))
}

/**
 * Replaces the durations, but only if every test has passed.
 * @param results the newest result of each test on one source
 * @returns the tests that have not passed
 */
export function saveDurations(
  tests: readonly string[],
  results: ReadonlyMap<string, TestResult>,
  path = DURATIONS_PATH,
): string[] {
  const notPassed = tests.filter((test) => results.get(test)?.outcome !== 'passed')
  if (notPassed.length > 0) return notPassed

  const durations = Object.fromEntries(tests.toSorted().map((test) => [test, results.get(test)?.seconds]))
  writeFileSync(path, `${JSON.stringify(durations, null, 2)}\n`)
  return []
}
