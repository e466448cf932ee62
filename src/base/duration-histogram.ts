/**
 * Counts durations in logarithmic buckets, which are narrow enough to give any percentile within 3 %. It is a flat list
 * of pairs of a bucket's number and its count, in ascending order and without empty buckets. Nodes exchange it, so the
 * numbering must not change.
 */
export type DurationHistogram = number[]

const SHORTEST_MS = 0.01
const BUCKETS_PER_DOUBLING = 16
/** The last bucket holds everything from about 11 hours on. */
const BUCKETS = 512

export function addDuration(histogram: DurationHistogram, durationMs: number): void {
  addToBucket(histogram, bucketOf(durationMs), 1)
}

/** Adds the counts of `other`, each multiplied by `weight`. @returns `sum` */
export function addHistogram(sum: DurationHistogram, other: readonly number[] = [], weight = 1): DurationHistogram {
  for (let at = 0; at < other.length; at += 2) addToBucket(sum, other[at] as number, (other[at + 1] as number) * weight)
  return sum
}

/** Returns what a growing histogram has gained between two readings. */
export function histogramSince(before: readonly number[] = [], now: readonly number[] = []): DurationHistogram {
  const difference = addHistogram([...now], before, -1)
  return difference.filter((_, at) => (difference[at - (at % 2) + 1] as number) > 0)
}

/** Returns the part of a histogram that is longer than `limitMs`. */
export function longerThan(histogram: readonly number[], limitMs: number): DurationHistogram {
  return histogram.slice(positionOf(histogram, bucketOf(limitMs) + 1))
}

export function countOf(histogram: readonly number[]): number {
  let count = 0
  for (let at = 1; at < histogram.length; at += 2) count += histogram[at] as number
  return count
}

/** Returns the shortest duration that this share of all durations does not exceed, or undefined if there are none. */
export function percentileMs(histogram: readonly number[], share: number): number | undefined {
  const rank = share * countOf(histogram)
  let count = 0
  for (let at = 0; at < histogram.length; at += 2) {
    count += histogram[at + 1] as number
    if (count >= rank) return middleMs(histogram[at] as number)
  }
  return undefined
}

/** Checks a histogram that another node has sent. */
export function isDurationHistogram(numbers: readonly number[]): boolean {
  const isNextBucket = (bucket: number, at: number): boolean =>
    Number.isInteger(bucket) && bucket > (numbers[at - 2] ?? -1) && bucket < BUCKETS
  return numbers.length % 2 === 0 && numbers.every((value, at) => (at % 2 === 0 ? isNextBucket(value, at) : value > 0))
}

function bucketOf(durationMs: number): number {
  if (durationMs <= SHORTEST_MS) return 0
  return Math.min(BUCKETS - 1, Math.round(Math.log2(durationMs / SHORTEST_MS) * BUCKETS_PER_DOUBLING))
}

function middleMs(bucket: number): number {
  return Number((SHORTEST_MS * 2 ** (bucket / BUCKETS_PER_DOUBLING)).toPrecision(3))
}

function addToBucket(histogram: DurationHistogram, bucket: number, count: number): void {
  const at = positionOf(histogram, bucket)
  if (at === histogram.length) histogram.push(bucket, count)
  else if (histogram[at] === bucket) histogram[at + 1] = (histogram[at + 1] as number) + count
  else histogram.splice(at, 0, bucket, count)
}

/** Returns the index at which a bucket is, or belongs. */
function positionOf(histogram: readonly number[], bucket: number): number {
  let low = 0
  let high = histogram.length / 2
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((histogram[2 * middle] as number) < bucket) low = middle + 1
    else high = middle
  }
  return 2 * low
}
