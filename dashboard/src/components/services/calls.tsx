import { Link } from '@tanstack/react-router'
import type { CSSProperties } from 'react'
import type { CallEdge } from '../../../../src/api/types.ts'
import { DataTable } from '../data-table.tsx'
import { formatAmount } from '../format.ts'
import { Section } from '../section.tsx'

/** Maximum number of nodes in the arc diagram. With more nodes, their names would not fit below the arcs. */
const ARCS_UP_TO = 14
const LISTED_MAX = 6
const WIDTH = 768
const BASE = 116

/** Calls between nodes, as an arc diagram and a table. Renders nothing if there are no calls. */
export function Calls({ calls, nodes }: { calls: readonly CallEdge[]; nodes: readonly string[] }) {
  const shown = calls.filter(({ from, to, calls_per_s: rate }) => rate > 0 && from !== to)
  if (shown.length === 0) return null
  const total = shown.reduce((sum, { calls_per_s: rate }) => sum + rate, 0)
  const max = Math.max(...shown.map(({ calls_per_s: rate }) => rate))
  return (
    <Section title="Calls between nodes" note={`${formatAmount(total)}/s`}>
      <div className="split">
        {nodes.length <= ARCS_UP_TO ? <Arcs calls={shown} nodes={nodes} most={max} /> : <span className="wide" />}
        <DataTable
          label="Calls between nodes"
          rows={shown.slice(0, LISTED_MAX)}
          keyOf={({ from, to }) => `${from} ${to}`}
          empty={null}
          columns={[
            {
              title: 'Nodes',
              kind: 'grow',
              cell: ({ from, to }) => (
                <span title={`${from} calls ${to}`}>
                  <b>{from}</b> <span className="muted">calls</span> <b>{to}</b>
                </span>
              ),
            },
            {
              title: 'Calls/s',
              kind: 'num',
              cell: ({ calls_per_s: rate }) => (
                <>
                  <Meter percent={(100 * rate) / max} />
                  {formatAmount(rate)}
                </>
              ),
            },
          ]}
        />
      </div>
    </Section>
  )
}

function Arcs({ calls, nodes, most }: { calls: readonly CallEdge[]; nodes: readonly string[]; most: number }) {
  const xOf = (node: string): number => ((nodes.indexOf(node) + 0.5) * WIDTH) / nodes.length
  return (
    <div className="wide">
      <svg className="arcs" viewBox={`0 0 ${WIDTH} ${BASE + 4}`} aria-hidden>
        {calls
          .filter(({ from, to }) => nodes.includes(from) && nodes.includes(to))
          .map(({ from, to, calls_per_s: rate }) => {
            const a = xOf(from)
            const b = xOf(to)
            const radius = Math.abs(b - a) / 2
            const height = Math.min(BASE - 8, 14 + radius * 0.5)
            return (
              <path
                key={`${from} ${to}`}
                d={`M${a} ${BASE}A${radius} ${height} 0 0 ${b > a ? 1 : 0} ${b} ${BASE}`}
                strokeWidth={1 + 7 * Math.sqrt(rate / most)}
              />
            )
          })}
        {nodes.map((node) => (
          <rect key={node} x={xOf(node) - 4} y={BASE} width="8" height="4" />
        ))}
      </svg>
      <div className="arc-names small">
        {nodes.map((node) => (
          <Link key={node} to="/nodes/$nodeId" params={{ nodeId: node }} className="muted" title={node}>
            {node}
          </Link>
        ))}
      </div>
    </div>
  )
}

/** A percentage, shown as a short bar. */
export function Meter({ percent, isWarning = false }: { percent: number; isWarning?: boolean }) {
  const style = { '--of': `${Math.min(100, percent).toFixed(0)}%` } as CSSProperties
  return <span className={isWarning ? 'meter meter-warn' : 'meter'} style={style} />
}
