import { Link } from '@tanstack/react-router'
import type { ApiLiveNode, MachineMetrics } from '../../../../src/api/types.ts'
import { isQuiet, problemOfNode } from '../../live/problems.ts'
import { useCluster } from '../../live/use-live.ts'
import { useProblems } from '../../live/use-problems.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { percent } from '../format.ts'
import { Section } from '../section.tsx'
import { Meter } from '../services/calls.tsx'
import { Mark, toneOf } from '../state.tsx'
import type { Tone } from '../tone.ts'

interface NodeRow {
  nodeId: string
  status: ApiLiveNode['status']
  tone: Tone
  metrics: MachineMetrics | undefined
}

const FULL_DISK_PERCENT = 90
const URGENCY: Record<Tone, number> = { bad: 3, warn: 2, busy: 1, off: 1, ok: 0 }

const COLUMNS: Column<NodeRow>[] = [
  { title: 'Node', kind: 'grow', cell: (row) => <NodeName {...row} /> },
  { title: 'CPU', kind: 'num', cell: ({ metrics }) => <Usage value={metrics?.cpu_percent} /> },
  { title: 'Memory', kind: 'num', cell: ({ metrics }) => <Usage value={metrics?.memory.percent} /> },
  {
    title: 'Disk',
    kind: 'num',
    cell: ({ metrics }) => <Usage value={metrics?.disk?.percent} warnFrom={FULL_DISK_PERCENT} />,
  },
]

/**
 * The nodes with their live CPU, memory and disk usage, those with problems first.
 * @param rowsMax lists only this many, and prefers the busiest. Without it, all nodes are listed by name
 */
export function NodesSection({ rowsMax }: { rowsMax?: number }) {
  const rows = useNodeRows()
  const tieBreaker = rowsMax === undefined ? byName : busiestFirst
  rows.sort((a, b) => URGENCY[b.tone] - URGENCY[a.tone] || tieBreaker(a, b))
  const shown = rows.slice(0, rowsMax)

  return (
    <Section
      title="Nodes"
      note={shown.length < rows.length ? `${shown.length} of ${rows.length}` : undefined}
      actions={
        <Link className="link" to="/nodes">
          View all
        </Link>
      }
    >
      <DataTable
        label="Nodes"
        className="table-usage"
        rows={shown}
        keyOf={({ nodeId }) => nodeId}
        columns={COLUMNS}
        empty={null}
      />
    </Section>
  )
}

function useNodeRows(): NodeRow[] {
  const nodes = useCluster((view) => view.nodes)
  const metrics = useCluster((view) => view.metrics)
  const problems = useProblems()

  const members = nodes.filter(({ status }) => status !== 'left')
  return members.map(({ node_id: nodeId, status }) => {
    const problem = problemOfNode(problems, nodeId)
    return {
      nodeId,
      status,
      tone: problem && !isQuiet(problem) ? problem.tone : toneOf(status),
      // The metrics of a dead node are stale.
      metrics: status === 'dead' ? undefined : metrics[nodeId],
    }
  })
}

function byName(a: NodeRow, b: NodeRow): number {
  return a.nodeId.localeCompare(b.nodeId, 'en', { numeric: true })
}

function busiestFirst(a: NodeRow, b: NodeRow): number {
  return (b.metrics?.cpu_percent ?? 0) - (a.metrics?.cpu_percent ?? 0)
}

function NodeName({ nodeId, status, tone }: NodeRow) {
  return (
    <span className="state">
      <Mark tone={tone} />
      <Link to="/nodes/$nodeId" params={{ nodeId }} className="name">
        {nodeId}
      </Link>
      {status !== 'alive' && <span className="muted small">{status}</span>}
    </span>
  )
}

function Usage({ value, warnFrom }: { value: number | undefined; warnFrom?: number }) {
  if (value === undefined) return <span className="muted">–</span>

  const isWarning = warnFrom !== undefined && value >= warnFrom
  return (
    <>
      <Meter percent={value} isWarning={isWarning} />
      <span className={isWarning ? 'warn' : ''}>{percent(value)}</span>
    </>
  )
}
