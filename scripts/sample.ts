/* Chooses the slow tests that a commit runs. */
import { createHash } from 'node:crypto'

/**
 * Deals the items into `oneIn` shards of about equal duration, and returns the shard that the commit's hash selects. Every item is therefore
 * equally likely, and all commits take about as long.
 */
export function sample<T extends { seconds: number }>(items: readonly T[], oneIn: number, commit: string): T[] {
  const shards = Array.from({ length: oneIn }, (): T[] => [])
  const duration = (shard: T[]): number => shard.reduce((sum, { seconds }) => sum + seconds, 0)
  for (const item of items.toSorted((a, b) => b.seconds - a.seconds))
    shards.reduce((shortest, shard) => (duration(shard) < duration(shortest) ? shard : shortest)).push(item)
  return shards[createHash('sha256').update(commit).digest().readUInt32BE() % oneIn] as T[]
}
