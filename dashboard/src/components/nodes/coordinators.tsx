import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import type { ApiCoordinator, ApiCoordinators } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { formatCount } from '../format.ts'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'

const EVERY_MS = 4_000

const TONES: Record<ApiCoordinator['state'], Tone> = {
  leader: 'ok',
  standby: 'ok',
  voter: 'ok',
  joining: 'busy',
  unreachable: 'bad',
}

function toneOf({ state, problems }: ApiCoordinator): Tone {
  return TONES[state] === 'ok' && problems.length > 0 ? 'warn' : TONES[state]
}

const COLUMNS: Column<ApiCoordinator>[] = [
  {
    title: 'Coordinator',
    cell: ({ node_id }) => (
      <Link to="/nodes/$nodeId" params={{ nodeId: node_id }} className="name" title={node_id}>
        {node_id}
      </Link>
    ),
  },
  { title: 'State', cell: (row) => <State word={row.state} tone={toneOf(row)} /> },
  { title: 'Address', kind: 'wide grow', cell: ({ address }) => <span className="mono">{address}</span> },
  { title: 'etcd', kind: 'wide', cell: ({ etcd_version: version }) => <span className="mono">{version ?? '–'}</span> },
]

/** Shows the leader, the standbys and how many machines may fail. */
export function Coordinators() {
  const { data, isError } = useQuery({
    queryKey: ['coordinators'],
    queryFn: ({ signal }) => call('GET /api/coordinators', { signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  if (!data) return null
  return (
    <Section title="Coordinators" note={isError ? 'Current state unknown' : <Tolerance view={data} />}>
      {data.store !== 'vault' && (
        <DataTable
          label="Coordinator states"
          columns={COLUMNS}
          rows={data.coordinators}
          keyOf={(row) => row.node_id}
          empty={null}
        />
      )}
      {data.coordinators.flatMap(({ node_id: nodeId, problems }) =>
        problems.map((problem) => (
          <p key={`${nodeId} ${problem}`} className="warn">
            {nodeId}: {escapeInvisible(problem)}
          </p>
        )),
      )}
    </Section>
  )
}

function Tolerance({ view: { store, leader, failures_tolerated: count } }: { view: ApiCoordinators }) {
  if (leader === null) return <span className="bad">No leader: services keep running, but nothing can be changed</span>
  if (store === 'vault') {
    return (
      <>
        There is only one. To tolerate the loss of a machine, add two with <code>p2p coordinators add</code>
      </>
    )
  }
  if (count === 0) return <span className="warn">No machine may fail now</span>
  return <>{formatCount(count, 'machine')} may fail</>
}
