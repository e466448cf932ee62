import { Link } from '@tanstack/react-router'
import type { ApiHost } from '../../../../src/api/types.ts'
import { mainOf } from '../../live/environments.ts'
import { sitesOf } from '../../live/project-hosts.ts'
import { type ProjectState, projectState } from '../../live/project-state.ts'
import { useHosts } from '../../live/use-hosts.ts'
import { useIsStatusKnown } from '../../live/use-problems.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { useServices } from '../../live/use-services.ts'
import { useState } from 'react'
import { StyledButton } from '../confirm-button.tsx'
import { Empty } from '../empty.tsx'
import { formatCount } from '../format.ts'
import { SiteLink } from '../hosts/host-links.tsx'
import { Mark, State } from '../state.tsx'
import { Ago } from '../time.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'
import { Commit } from './commit.tsx'

type Entry = ShownProject & { state: ProjectState; sites: ApiHost[] }

/** The cards need only the hosts' addresses, which rarely change. */
const HOSTS_EVERY_MS = 60_000
const FIRST_CARDS = 48
const RANKS: Record<Tone, number> = { bad: 0, warn: 1, busy: 2, ok: 2, off: 2 }

/** One card for each project with its environments, those with problems first. */
export function ProjectCards({ projects, search }: { projects: readonly ShownProject[]; search: string }) {
  const services = Map.groupBy(useServices(), ({ status }) => status?.deployment.project)
  const hosts = useHosts(HOSTS_EVERY_MS).data ?? []
  const isKnown = useIsStatusKnown()
  const [limit, setLimit] = useState(FIRST_CARDS)
  const entries = projects.map((project) => ({
    ...project,
    state: projectState(project, services.get(project.name) ?? [], isKnown),
    sites: sitesOf(project, hosts),
  }))
  // Without a git remote, a similar name is too little evidence to take a project's card away.
  const families = Map.groupBy(entries, (each) =>
    each.repository || each.source?.remote ? mainOf(each, projects) : each.name,
  )
  const rank = (family: Entry[]): number => Math.min(...family.map(({ state }) => RANKS[state.tone]))
  const matches = ({ name, sites }: Entry): boolean =>
    [name, ...sites.map(({ host }) => host)].some((text) => text.toLowerCase().includes(search.trim().toLowerCase()))
  const shown = [...families].filter(([, family]) => family.some(matches)).sort(([, a], [, b]) => rank(a) - rank(b))
  if (shown.length === 0) return <Empty title="No matching projects">Search by name or domain.</Empty>
  return (
    <>
      <ul className="cards" aria-label="Projects">
        {shown.slice(0, limit).map(([main, family]) => {
          const project = family.find(({ name }) => name === main) ?? family[0]
          return (
            project && <Card key={main} project={project} environments={family.filter((each) => each !== project)} />
          )
        })}
      </ul>
      {shown.length > limit && (
        <div>
          <StyledButton onClick={() => setLimit(Infinity)}>Show all {shown.length} projects</StyledButton>
        </div>
      )}
    </>
  )
}

function Card({ project, environments }: { project: Entry; environments: Entry[] }) {
  const {
    name,
    state,
    sites: [site],
    revision,
    deploy,
    previews,
  } = project
  return (
    <li className="card project-card" data-tone={state.tone}>
      <Link className="card-link" to="/projects/$project" params={{ project: name }}>
        {escapeInvisible(name)}
      </Link>
      <p className="clip muted">
        {site && !site.host.startsWith('*') ? (
          <SiteLink host={site} />
        ) : (
          escapeInvisible(site?.host ?? project.hosts[0] ?? 'No domain')
        )}
      </p>
      <State {...state} />
      <div className="project-card-foot">
        <p className="clip">
          {revision?.source?.commit ? (
            <Commit source={revision.source} />
          ) : revision ? (
            `Revision ${revision.number}`
          ) : (
            'No revision is live'
          )}
        </p>
        <p className="addresses muted small">
          {deploy && (
            <span>
              Last deploy <Ago at={deploy.at_ms} />
            </span>
          )}
          {environments.map(({ name: other, state: { tone, word } }) => (
            <Link key={other} className="state" to="/projects/$project" params={{ project: other }} title={word}>
              <Mark tone={tone} />
              {escapeInvisible(other.replace(`${name}-`, ''))}
              <span className={RANKS[tone] < 2 ? tone : 'hidden-text'}>{word}</span>
            </Link>
          ))}
          {previews.length > 0 && <span>{formatCount(previews.length, 'preview')}</span>}
        </p>
      </div>
    </li>
  )
}
