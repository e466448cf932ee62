import { toUnixMs } from '../format.ts'

export type Point = { timestamp: string }

/** Inserts a point without values wherever nothing was measured for longer than `gapMs`, so that no line is drawn across an outage. */
export function withGaps(points: readonly Point[], gapMs: number): Point[] {
  return points.flatMap((point, index) => {
    const atMs = toUnixMs(point.timestamp)
    const previousMs = toUnixMs((points[index - 1] ?? point).timestamp)
    return atMs - previousMs > gapMs ? [{ timestamp: new Date((previousMs + atMs) / 2).toISOString() }, point] : point
  })
}
