import { Link } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import { type ProjectState, projectState } from '../../live/project-state.ts'
import { useHosts } from '../../live/use-hosts.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { useServices } from '../../live/use-services.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { formatCount } from '../format.ts'
import { SiteLink } from '../hosts/host-links.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { Commit } from './commit.tsx'

type Row = ShownProject & { state: ProjectState }

/** The table needs only the hosts' addresses, which rarely change. */
const HOSTS_EVERY_MS = 60_000
const RANKS: Record<Tone, number> = { bad: 0, warn: 1, busy: 2, ok: 2, off: 2 }

const COLUMNS: Column<Row>[] = [
  {
    title: 'Project',
    sortBy: ({ name }) => name,
    cell: ({ name, previews }) => (
      <>
        <Link className="link name" to="/projects/$project" params={{ project: name }}>
          {escapeInvisible(name)}
        </Link>
        {previews.length > 0 && <span className="wide muted small"> {formatCount(previews.length, 'preview')}</span>}
      </>
    ),
  },
  { title: 'Status', cell: ({ state }) => <State {...state} /> },
  { title: 'Site', kind: 'wide', cell: ({ hosts }) => <Site names={hosts} /> },
  {
    title: 'Runs',
    kind: 'wide grow',
    cell: ({ revision }) =>
      revision ? (
        <>
          revision {revision.number}
          {revision.differing_services.length > 0 && ', partly'} <Commit source={revision.source} />
        </>
      ) : (
        '–'
      ),
  },
  { title: 'Last deploy', kind: 'num', cell: ({ deploy }) => (deploy ? <Ago at={deploy.at_ms} /> : '–') },
]

/** Lists projects, those with problems first. */
export function ProjectTable(props: { projects: readonly ShownProject[]; rowsMax?: number; empty?: ReactNode }) {
  const services = useServices()
  const rows = props.projects
    .map((project) => ({ ...project, state: projectState(project, services) }))
    .sort((a, b) => RANKS[a.state.tone] - RANKS[b.state.tone])
    .slice(0, props.rowsMax)
  return (
    <DataTable
      label="Projects"
      className="table-roomy"
      rows={rows}
      keyOf={({ name }) => name}
      columns={COLUMNS}
      empty={props.empty}
    />
  )
}

/** Links to the first of a project's hosts that a browser can open. */
function Site({ names }: { names: readonly string[] }) {
  const host = useHosts(HOSTS_EVERY_MS).data?.find((each) => names.includes(each.host) && !each.host.startsWith('*'))
  return host ? <SiteLink host={host} /> : escapeInvisible(names[0] ?? '–')
}
