/* Divides tests among machines. All times are estimates, in seconds of one test process. */

interface TimedTest {
  id: string
  seconds: number
}

/** Divides tests into parts of about equal duration. The result does not depend on their order. */
export function divideIntoShards<T extends TimedTest>(tests: readonly T[], count: number): T[][] {
  const shards = Array.from({ length: count }, (): T[] => [])
  for (const test of tests.toSorted(longestFirst)) {
    const durations = shards.map(totalSeconds)
    shards[durations.indexOf(Math.min(...durations))]?.push(test)
  }
  return shards
}

export function totalSeconds(items: readonly { seconds: number }[]): number {
  return items.reduce((sum, { seconds }) => sum + seconds, 0)
}

export function longestFirst(a: TimedTest, b: TimedTest): number {
  return b.seconds - a.seconds || (a.id < b.id ? -1 : 1)
}
