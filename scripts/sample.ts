/*
 * Chooses the slow tests that a run includes. Each list of slow tests is divided into shards by hand, so a new test or a new estimate moves no
 * other test. The sample's number selects one shard of each list.
 */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'

const root = resolve(import.meta.dirname, '..')

/** The history may have gaps below this number. */
const FIRST_CONSECUTIVE = 7

/** Shards are numbered from 1. A data test guards against losing data, and is part of every sample. */
export type Shard = number | 'data'

/** Returns the data tests and the items of one shard. Consecutive samples take the shards in turn. */
export function inSample<T extends { shard: Shard }>(items: readonly T[], sample: number): T[] {
  const shards = Math.max(...items.map(({ shard }) => (shard === 'data' ? 1 : shard)))
  return items.filter(({ shard }) => shard === 'data' || shard === ((sample - 1) % shards) + 1)
}

/** Returns the first number before `sample` that no commit has had in .ci/sample. It checks as much of the history as the checkout has. */
export function skippedSample(sample: number, checkout = root): number | undefined {
  const args = ['log', '--full-history', '--root', '-m', '--patch', '--no-color', '--format=', '--', '.ci/sample']
  const { status, stdout } = spawnSync('git', args, { cwd: checkout, encoding: 'utf8' })
  if (status !== 0) return undefined
  const committed = new Set(stdout.match(/(?<=^\+)\d+/gm)?.map(Number))
  for (let number = Math.max(FIRST_CONSECUTIVE, Math.min(...committed)); number < sample; number++)
    if (!committed.has(number)) return number
  return undefined
}

/** @param text the value of `--sample`; by default, the content of .ci/sample. @returns undefined unless it is a positive integer */
export function sampleNumber(text = readFileSync(resolve(root, '.ci/sample'), 'utf8')): number | undefined {
  return /^[1-9]\d{0,8}$/.test(text.trim()) ? Number(text) : undefined
}
