import { distance } from 'fastest-levenshtein'

/**
 * Returns the candidate that is closest to a misspelt `word`. The edit distance may be at most two, or a third of the word's length if that is
 * greater.
 */
export function didYouMean(word: string, candidates: Iterable<string>): string | undefined {
  let best: string | undefined
  let bestDistance = Math.max(2, Math.floor(word.length / 3)) + 1
  for (const candidate of candidates) {
    const steps = distance(word.toLowerCase(), candidate.toLowerCase())
    // Skip a candidate if every one of its characters would have to change, which can happen with short words.
    if (steps < bestDistance && steps < candidate.length) {
      best = candidate
      bestDistance = steps
    }
  }
  return best
}
