import { type CSSProperties, useMemo } from 'react'
import type { ApiLogLine } from '../../../../src/api/types.ts'
import { dateTime, toUnixMs } from '../format.ts'

const BARS = 75
const UP = 28
const DOWN = 12

/** Histogram of log lines and errors over time. Clicking a bar shows the logs at that bar's time. */
export function LogDensity(props: { lines: readonly ApiLogLine[]; at: string; onChoose: (at: string) => void }) {
  const { lines, at, onChoose } = props
  const first = lines[0]
  const last = lines.at(-1)
  const fromMs = first ? toUnixMs(first.timestamp) : 0
  const spanMs = last ? Math.max(1, toUnixMs(last.timestamp) - fromMs) : 1
  const { all, errors } = useMemo(() => pathsOf(lines, fromMs, spanMs), [lines, fromMs, spanMs])
  if (lines.length < 2) return null
  const place = (timeMs: number): CSSProperties =>
    ({ '--at': `${(Math.min(1, Math.max(0, (timeMs - fromMs) / spanMs)) * 100).toFixed(2)}%` }) as CSSProperties
  const digits = spanMs < 300_000 ? 19 : 16
  return (
    <div
      className="density"
      aria-hidden
      onClick={(event) => {
        const { left, width } = event.currentTarget.getBoundingClientRect()
        onChoose(new Date(fromMs + ((event.clientX - left) / width) * spanMs).toISOString())
      }}
    >
      <svg viewBox={`0 0 ${BARS} ${UP + DOWN}`} preserveAspectRatio="none">
        <path d={all} />
        <path className="errors" d={errors} />
      </svg>
      <i className="moment" style={place(toUnixMs(at))} />
      <div className="ticks">
        {[0, 0.25, 0.5, 0.75, 1].map((part) => (
          <span key={part} style={place(fromMs + part * spanMs)}>
            {dateTime(fromMs + part * spanMs).slice(11, digits)}
          </span>
        ))}
      </div>
    </div>
  )
}

/** Returns the SVG paths of the histogram bars. Bars for the total number of lines point up, and bars for errors point down. */
function pathsOf(lines: readonly ApiLogLine[], fromMs: number, spanMs: number): { all: string; errors: string } {
  const counts = Array.from({ length: BARS }, () => ({ all: 0, errors: 0 }))
  for (const { timestamp, level } of lines) {
    const bar = counts[Math.min(BARS - 1, Math.floor(((toUnixMs(timestamp) - fromMs) / spanMs) * BARS))]
    if (!bar) continue
    bar.all++
    if (level === 'ERROR' || level === 'CRITICAL') bar.errors++
  }
  const max = Math.max(1, ...counts.map(({ all }) => all))
  const mostErrors = Math.max(1, ...counts.map(({ errors }) => errors))
  const bars = (heightOf: (bar: (typeof counts)[number]) => number): string =>
    counts
      .map((bar, x) => (heightOf(bar) === 0 ? '' : `M${x + 0.1} ${UP}h.8v${heightOf(bar).toFixed(1)}h-.8z`))
      .join('')
  return {
    all: bars(({ all }) => (-all / max) * (UP - 1)),
    errors: bars(({ errors }) => (errors / mostErrors) * (DOWN - 1)),
  }
}
