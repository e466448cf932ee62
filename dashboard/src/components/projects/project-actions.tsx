import { NativeSelect } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiProject } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { nodesOf, type ShownService } from '../../live/shown-service.ts'
import { useCluster } from '../../live/use-live.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { useOwns } from '../../live/use-rights.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { RollBackProjectButton } from './roll-back-project.tsx'

const CONTROLS = {
  Restart: {
    route: 'POST /api/projects/{project}/restart',
    effect: 'The services of the project restart, each after those that it depends on.',
  },
  Stop: {
    route: 'POST /api/projects/{project}/stop',
    effect: 'All services of the project stop until you start them again. Their data is kept.',
  },
  Start: {
    route: 'POST /api/projects/{project}/start',
    effect: 'The stopped services of the project start, each after those that it depends on.',
  },
} as const

/** Buttons for operators. Each starts one operation, which the coordinator runs. */
export function ProjectActions({ project, services }: { project: ApiProject; services: readonly ShownService[] }) {
  const queries = useQueryClient()
  const refresh = (): void => void queries.invalidateQueries()
  const isRunning = services.every(
    ({ running, status }) => (running > 0 || status?.job) && !status?.deployment.is_stopped,
  )
  const isStopped = services.length > 0 && services.every(({ status }) => status?.deployment.is_stopped)
  return (
    <>
      {(project.deploy?.number ?? 0) > 1 && <RollBackProjectButton project={project} appearance="link" />}
      {!isStopped && <ProjectControl project={project.name} verb="Restart" />}
      {!isStopped && <ProjectControl project={project.name} verb="Stop" />}
      {!isRunning && <ProjectControl project={project.name} verb="Start" />}
      <MoveProjectButton project={project.name} services={services} onDone={refresh} />
    </>
  )
}

export function ProjectControl({ project, verb }: { project: string; verb: keyof typeof CONTROLS }) {
  const queries = useQueryClient()
  const { route, effect } = CONTROLS[verb]
  return (
    <ConfirmButton
      appearance="link"
      text={`${verb}…`}
      title={`${verb} ${escapeInvisible(project)}`}
      isDangerous={verb === 'Stop'}
      perform={() => call(route, { params: { project } })}
      onDone={() => void queries.invalidateQueries()}
    >
      {effect}
    </ConfirmButton>
  )
}

/** Renders nothing unless the user is an owner or an admin. A preview is removed from the list on its project's page. */
export function RemoveProjectButton({
  project: { name, services, hosts, repository, preview },
}: {
  project: ShownProject
}) {
  const queries = useQueryClient()
  if (!useOwns({ project: name }) || preview) return null
  return (
    <ConfirmButton
      text="Remove project…"
      title={`Remove ${escapeInvisible(name)}`}
      appearance="harm"
      isDangerous
      perform={() => call('DELETE /api/projects/{project}', { params: { project: name } })}
      onDone={() => void queries.invalidateQueries()}
    >
      <div className="form wrap">
        <p>
          This removes {escapeInvisible([...services, ...hosts].join(', '))} and the revisions. The project's volumes
          and secrets are kept for the next deploy.
        </p>
        {repository && (
          <p className="note note-warn">
            The next push to {escapeInvisible(repository.branch)} brings the project back if it changes it, unless you
            also disconnect its repository.
          </p>
        )}
      </div>
    </ConfirmButton>
  )
}

function MoveProjectButton(props: { project: string; services: readonly ShownService[]; onDone: () => void }) {
  const { project, services, onDone } = props
  const places = Map.groupBy(services, (service) => nodesOf(service).join(', ') || 'no node')
  const nodes = useCluster((view) => view.nodes)
  const [to, setTo] = useState('')
  const ids = nodes.filter(({ status, drain }) => status === 'alive' && !drain).map(({ node_id: id }) => id)
  return (
    <ConfirmButton
      text="Move…"
      appearance="link"
      title={`Move ${escapeInvisible(project)}`}
      isIncomplete={!ids.includes(to)}
      perform={() => call('POST /api/projects/{project}/move', { params: { project }, body: { to } })}
      onDone={onDone}
    >
      <div className="form">
        {[...places].map(([place, some]) => (
          <p key={place} className="wrap">
            {escapeInvisible(`Now on ${place}: ${some.map(({ name }) => name).join(', ')}`)}
          </p>
        ))}
        <NativeSelect
          label="To"
          value={to}
          data={[{ value: '', label: 'Choose a node' }, ...ids]}
          onChange={(event) => setTo(event.currentTarget.value)}
        />
        <p className="muted small">
          Services with data stop while it is copied, and start on the new node. If one cannot move, the others move
          back.
        </p>
      </div>
    </ConfirmButton>
  )
}
