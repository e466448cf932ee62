import type { Tone } from '../tone.ts'

/** One node's bar in the cluster chart. */
export interface NodeBar {
  id: string
  /** 0 to 100, or undefined if the node has reported no metrics. */
  busyPercent: number | undefined
  tone: Tone
  /** `away` means that the node is unreachable, and `waits` means that it is awaiting approval. */
  state: 'here' | 'away' | 'waits'
}

const WIDTH = 168
const HEIGHT = 28
const PER_ROW_MAX = 41
const STEP_MAX = 14

/** Miniature cluster chart with one bar per node. The height shows CPU usage, and a `!` marks a node with a problem. */
export function ClusterChart({ bars, isOffline }: { bars: readonly NodeBar[]; isOffline: boolean }) {
  const rows = Math.max(1, Math.ceil(bars.length / PER_ROW_MAX))
  const perRow = Math.ceil(bars.length / rows) || 1
  const step = Math.min(STEP_MAX, WIDTH / perRow)
  const width = Math.max(2, Math.floor(step * 0.7))
  const rowPx = HEIGHT / rows
  const max = rowPx - (rows > 1 ? 2 : 0)
  return (
    <svg className="comb" width={Math.ceil(step * perRow)} height={HEIGHT} aria-hidden>
      {bars.map(({ id, busyPercent, tone, state }, index) => {
        const x = (index % perRow) * step
        const bottom = (Math.floor(index / perRow) + 1) * rowPx
        if (state === 'waits' || isOffline) {
          const className = state === 'waits' ? 'away waits' : 'away'
          return (
            <rect
              key={id}
              className={className}
              x={x + 0.5}
              y={bottom - max + 0.5}
              width={width - 1}
              height={max - 1}
            />
          )
        }
        if (tone === 'bad' || tone === 'warn') {
          const dot = Math.max(1, max * 0.25)
          return (
            <g key={id} className={tone}>
              <rect x={x} y={bottom - max} width={width} height={max - dot - 2} />
              <rect x={x} y={bottom - dot} width={width} height={dot} />
            </g>
          )
        }
        const height = Math.max(2, (max * (busyPercent ?? 0)) / 100)
        return <rect key={id} x={x} y={bottom - height} width={width} height={height} />
      })}
    </svg>
  )
}
