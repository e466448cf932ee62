import { useQuery } from '@tanstack/react-query'
import type { Flow } from '../../../../src/telemetry/contract/trace-schemas.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { Empty } from '../empty.tsx'
import { formatAmount, milliseconds, percent } from '../format.ts'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { BOX, LABEL, layOut, type Point } from './flow-layout.ts'
import './traces.css'

const EVERY_MS = 10_000
/** No service or host has this name. */
const USERS = 'API users'
const NAME_CHARACTERS_MAX = 19

interface Edge extends Pick<Flow, 'to' | 'per_s' | 'error_ratio'> {
  from: string
  kind: Flow['kind'] | 'request'
  p50_ms: number | null
  p99_ms: number | null
}

/** Draws who calls whom in the open project. @param needsCalls shows nothing unless its services call each other */
export function FlowMap({ needsCalls = false }: { needsCalls?: boolean }) {
  const { project, sites } = useOpenProject()
  const service = project.services.join()
  const query = useQuery({
    queryKey: ['flows', service],
    queryFn: ({ signal }) => call('GET /api/flows', { query: { service }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  const { flows = [], notes = [] } = query.data ?? {}
  if (needsCalls && flows.length === 0) return null

  const requests = sites.map(
    ({ host, service: to = '', requests_per_s = 0, error_ratio = 0, p50_ms = null, p99_ms = null }): Edge => {
      return { from: `//${host}`, to, kind: 'request', per_s: requests_per_s, error_ratio, p50_ms, p99_ms }
    },
  )
  const calls = flows.map(({ from = USERS, ...flow }): Edge => ({ from, ...flow }))
  const edges = [...requests, ...calls].filter(({ from, to }) => from !== to)
  const nameOf = (id: string): string =>
    escapeInvisible(project.services.includes(id) ? id.replace(`${project.name}-`, '') : id.replace(/^\/\//, ''))

  return (
    <Section title="Calls" note="Requests now, calls and events of the last five minutes">
      {edges.length > 0 ? <Graph edges={edges} nameOf={nameOf} /> : <Empty title="No recent calls" query={query} />}
      {notes.map((note) => (
        <p key={note} className="trace-note muted small">
          {note}
        </p>
      ))}
    </Section>
  )
}

function Graph({ edges, nameOf }: { edges: Edge[]; nameOf: (id: string) => string }) {
  const { width, height, boxes, edges: routed } = layOut(edges)
  return (
    <div className="flow-map" tabIndex={0} role="group" aria-label="Who calls whom">
      <svg width={width} height={height} role="list">
        {routed.map(({ edge, points }) => (
          <Arrow key={`${edge.from} ${edge.to} ${edge.kind}`} edge={edge} points={points} nameOf={nameOf} />
        ))}
        {[...boxes].map(([id, { x, y }]) => (
          <g key={id} className="flow-box" transform={`translate(${x} ${y})`} aria-hidden>
            <title>{nameOf(id)}</title>
            <rect x={-BOX.width / 2} y={-BOX.height / 2} {...BOX} rx={id === USERS || id.startsWith('//') ? 18 : 8} />
            <text>{shorten(nameOf(id))}</text>
          </g>
        ))}
      </svg>
    </div>
  )
}

function Arrow({ edge, points, nameOf }: { edge: Edge; points: Point[]; nameOf: (id: string) => string }) {
  const { from, to, kind, per_s: perS, error_ratio: errorRatio } = edge
  const amount = perS > 0 && perS < 1 ? `${formatAmount(perS * 60)} ${kind}s/min` : `${formatAmount(perS)} ${kind}s/s`
  // The calls below a quiet host are those of a longer period.
  const rate = kind === 'request' && perS === 0 ? 'no requests right now' : amount
  const errors = errorRatio > 0 ? `, ${percent(100 * errorRatio)} fail` : ''
  const times = `p50 ${milliseconds(edge.p50_ms)}, p99 ${milliseconds(edge.p99_ms)}`
  const { x, y } = points[1] as Point

  return (
    <g
      className="flow-edge"
      data-kind={kind}
      data-failing={errorRatio > 0}
      role="listitem"
      aria-label={`${nameOf(from)} to ${nameOf(to)}: ${rate}${errors}, ${times}`}
    >
      <path d={pathThrough(points)} />
      <g transform={`translate(${x} ${y})`} aria-hidden>
        <rect x={-LABEL.width / 2} y={-LABEL.height / 2} {...LABEL} />
        <text y={-8}>{rate + errors}</text>
        <text y={8}>{times}</text>
      </g>
    </g>
  )
}

/** Returns curves that pass each point vertically, with an arrowhead at the last. */
function pathThrough(points: readonly Point[]): string {
  const [first, second] = points as [Point, Point]
  const direction = Math.sign(second.y - first.y)
  const half = (direction * BOX.height) / 2

  let path = `M${first.x} ${first.y + half}`
  for (const [index, { x, y }] of points.slice(1).entries()) {
    const before = points[index] as Point
    const middle = (before.y + y) / 2
    const isLast = index === points.length - 2
    path += `C${before.x} ${middle + half / 4} ${x} ${middle - half / 2} ${x} ${y - half}${isLast ? '' : `V${y + half}`}`
  }
  return `${path}m-4 ${-5 * direction}l4 ${5 * direction}l4 ${-5 * direction}`
}

function shorten(name: string): string {
  return name.length > NAME_CHARACTERS_MAX ? `${name.slice(0, NAME_CHARACTERS_MAX - 1)}…` : name
}
