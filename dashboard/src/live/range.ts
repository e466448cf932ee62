import { useSearchParams } from './search-params.ts'

/** Time ranges for graphs. The values are the names that the API uses. Two points that are more than `gapMs` apart have missing points between them. */
export const RANGES = [
  { value: '15m', text: '15 m', ms: 900_000, gapMs: 30_000 },
  { value: '1h', text: '1 h', ms: 3_600_000, gapMs: 150_000 },
  { value: '6h', text: '6 h', ms: 21_600_000, gapMs: 300_000 },
  { value: '1d', text: '1 d', ms: 86_400_000, gapMs: 750_000 },
  { value: '7d', text: '7 d', ms: 604_800_000, gapMs: 9_000_000 },
  { value: '30d', text: '30 d', ms: 2_592_000_000, gapMs: 27_000_000 },
] as const
export type Range = (typeof RANGES)[number]['value']

/** Returns the time range of this page's graphs and its setter. The range is stored in the URL. */
export function useRange(): [Range, (range: Range) => void] {
  const [{ range }, change] = useSearchParams()
  const known = RANGES.find(({ value }) => value === range)
  return [known?.value ?? '1h', (chosen) => void change({ range: chosen })]
}
