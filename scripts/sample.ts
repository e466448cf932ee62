/*
 * Chooses the slow tests that a run includes. Each list of slow tests is divided into shards by hand, so a new test or a new estimate moves no
 * other test. The sample's number selects one shard of each list.
 */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'

/** Returns the items of one shard. Shards are numbered from 1, and consecutive samples take them in turn. */
export function inSample<T extends { shard: number }>(items: readonly T[], sample: number): T[] {
  const shards = Math.max(...items.map(({ shard }) => shard))
  return items.filter(({ shard }) => shard === ((sample - 1) % shards) + 1)
}

/** @param text the value of `--sample`; by default, the content of .ci/sample. @returns undefined unless it is a positive integer */
export function sampleNumber(
  text = readFileSync(resolve(import.meta.dirname, '../.ci/sample'), 'utf8'),
): number | undefined {
  return /^[1-9]\d{0,8}$/.test(text.trim()) ? Number(text) : undefined
}
