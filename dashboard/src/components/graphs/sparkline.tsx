/** Sparkline of a rate over the last few minutes. Renders nothing until there are enough values. */
export function RateLine({ rates }: { rates: readonly number[] }) {
  const max = Math.max(...rates)
  if (rates.length < 3 || max <= 0) return null
  const points = rates.map(
    (rate, index) => `${((index * 64) / (rates.length - 1)).toFixed(1)},${(15 - (rate / max) * 14).toFixed(1)}`,
  )
  return (
    <svg className="rate-line" width="64" height="16" viewBox="0 0 64 16" aria-hidden>
      <polyline points={points.join(' ')} />
    </svg>
  )
}
