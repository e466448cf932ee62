/* Chooses the slow tests of a CI run, and divides tests among shards. All times are estimates, in seconds of one test process. */
import type { TestResult } from './test-results.ts'

/** The time for the tests that have waited longest, whatever has changed. */
export const ROTATION_SECONDS = 1_300

export interface Candidate {
  /** The file, or the name of a scenario. */
  id: string
  feature: string
  isCore: boolean
  isData: boolean
  seconds: number
  lastResult?: TestResult | undefined
}

export const REASONS = ['core', 'rotation', 'changed'] as const

export type Reason = (typeof REASONS)[number]

/**
 * The core and the rotation make up one half of the budget, and the changed features get the other. What they do not need goes to the rotation.
 * @returns the chosen tests with their reasons, in the order in which they should start. If time runs out, the rotation has still moved on, and
 * every changed feature has had about the same share.
 */
export function chooseTests<T extends Candidate>(
  tests: readonly T[],
  changedFeatures: ReadonlySet<string>,
): Map<T, Reason> {
  const chosen = new Map<T, Reason>()
  const choose = (some: readonly T[], reason: Reason): void => {
    for (const test of some) chosen.set(test, reason)
  }
  const remaining = (): T[] => tests.filter((test) => !chosen.has(test))

  const core = tests.filter(({ isCore }) => isCore)
  choose(core, 'core')

  const rotation = takeAtLeast(remaining().sort(inRotationOrder), ROTATION_SECONDS)
  choose(rotation, 'rotation')

  const halfSeconds = totalSeconds(core) + totalSeconds(rotation)
  const ofChangedFeatures = remaining().filter(({ feature }) => changedFeatures.has(feature))
  const forChanges = takeAtLeast(interleaveFeatures(ofChangedFeatures.sort(inOrderOfValue)), halfSeconds)
  choose(forChanges, 'changed')

  const unusedSeconds = halfSeconds - totalSeconds(forChanges)
  choose(takeAtLeast(remaining().sort(inRotationOrder), unusedSeconds), 'rotation')
  return chosen
}

/** Divides tests into parts of about equal duration. The result does not depend on their order. */
export function divideIntoShards<T extends Pick<Candidate, 'id' | 'seconds'>>(
  tests: readonly T[],
  count: number,
): T[][] {
  const shards = Array.from({ length: count }, (): T[] => [])
  for (const test of tests.toSorted((a, b) => b.seconds - a.seconds || byId(a, b))) {
    const durations = shards.map(totalSeconds)
    shards[durations.indexOf(Math.min(...durations))]?.push(test)
  }
  return shards
}

export function totalSeconds(items: readonly { seconds: number }[]): number {
  return items.reduce((sum, { seconds }) => sum + seconds, 0)
}

/** Orders tests so that the features have had about equal time wherever the list is cut. Each feature's tests keep their order. */
function interleaveFeatures<T extends Candidate>(tests: readonly T[]): T[] {
  const secondsByFeature = new Map<string, number>()
  const turns = tests.map((test) => {
    const featureSeconds = (secondsByFeature.get(test.feature) ?? 0) + test.seconds
    secondsByFeature.set(test.feature, featureSeconds)
    return { test, featureSeconds }
  })

  return turns.sort((a, b) => a.featureSeconds - b.featureSeconds).map(({ test }) => test)
}

/** Takes tests from the front of the queue until they fill the time. Passing over one that does not fit would starve the long tests. */
function takeAtLeast<T extends Candidate>(queue: readonly T[], seconds: number): T[] {
  const taken: T[] = []
  for (const test of queue) {
    if (totalSeconds(taken) >= seconds) break
    taken.push(test)
  }
  return taken
}

/** Of tests that have waited equally long, the long ones go first, because they rarely fit in a feature's share. */
function inRotationOrder(a: Candidate, b: Candidate): number {
  return failedFirst(a, b) || oldestFirst(a, b) || b.seconds - a.seconds || byId(a, b)
}

function inOrderOfValue(a: Candidate, b: Candidate): number {
  const dataFirst = Number(b.isData) - Number(a.isData)
  return failedFirst(a, b) || dataFirst || oldestFirst(a, b) || a.seconds - b.seconds || byId(a, b)
}

export function failedFirst(a: Candidate, b: Candidate): number {
  return Number(b.lastResult?.outcome === 'failed') - Number(a.lastResult?.outcome === 'failed')
}

function oldestFirst(a: Candidate, b: Candidate): number {
  return lastPassMs(a) - lastPassMs(b)
}

function lastPassMs({ lastResult }: Candidate): number {
  if (lastResult?.outcome !== 'passed' || lastResult.date === undefined) return 0
  return Date.parse(lastResult.date)
}

function byId(a: Pick<Candidate, 'id'>, b: Pick<Candidate, 'id'>): number {
  return a.id < b.id ? -1 : 1
}
