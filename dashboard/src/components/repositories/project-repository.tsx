import { useQuery, useQueryClient } from '@tanstack/react-query'
import { type ReactNode, useState } from 'react'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { isInProgress, type Push, type Repository, useRepositories } from '../../live/use-repositories.ts'
import { ConfirmButton, StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { BuildLines } from '../projects/build-log.tsx'
import { Commit } from '../projects/commit.tsx'
import { Facts, Section } from '../section.tsx'
import { State, type Tone, toneOf } from '../state.tsx'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { ConnectButton } from './connect-button.tsx'
import { SshKeys } from './forge-settings.tsx'

const LOG_EVERY_MS = 2_000
const TONES: Record<Repository['state'], Tone> = { unknown: 'off', connected: 'ok', unreachable: 'bad' }

/** The repository whose pushes deploy a project. Renders nothing for viewers. */
export function ProjectRepository({ project, environments }: { project: ShownProject; environments: string[] }) {
  const { name, repository, source } = project
  const { me } = useLive().session
  const query = useRepositories()
  if (!hasRole(me, 'operator')) return null
  const main = environments.find((other) => name.startsWith(`${other}-`))
  const suggested = { project: main ?? name, environment: main && name.slice(main.length + 1), path: source?.path }
  return (
    <Section
      title="Repository"
      actions={
        <span className="addresses">
          {repository && hasRole(me, 'admin') && <Actions repository={repository} />}
          {query.data && <ConnectButton repository={repository} suggested={suggested} appearance="link" />}
        </span>
      }
    >
      {repository ? (
        <RepositoryState repository={repository} />
      ) : (
        <Empty title="Not connected" query={query}>
          With a repository, every push to a branch is deployed.
        </Empty>
      )}
    </Section>
  )
}

function RepositoryState({ repository }: { repository: Repository }) {
  const { name, url, branch, state, error, last_push: last, status_error: statusError } = repository
  const checkedAtMs = repository.checked_at_ms
  // A preview whose push has succeeded speaks for itself.
  const unfinished = repository.preview_pushes.filter((push) => push.state !== 'succeeded')
  const facts: [string, ReactNode][] = [
    ['URL', escapeInvisible(url)],
    [
      'Branch',
      <span className="states">
        {escapeInvisible(branch)} <State word={state} tone={TONES[state]} />
        {checkedAtMs !== undefined && (
          <span className="muted">
            read <Ago at={checkedAtMs} />
          </span>
        )}
      </span>,
    ],
    ['Last push', last ? <PushState name={name} push={last} /> : 'none'],
  ]
  if (unfinished.length > 0)
    facts.push([
      'Previews',
      unfinished.map((push) => <PushState key={push.branch} name={name} push={push} isPreview />),
    ])
  return (
    <div className="form">
      <Facts facts={facts} />
      {statusError !== undefined && (
        <p className="note note-warn">Failed to set a commit status: {escapeInvisible(statusError)}</p>
      )}
      {error !== undefined && (
        <>
          <ErrorMessage>{escapeInvisible(error)}</ErrorMessage>
          <SshKeys repository={repository} />
        </>
      )}
    </div>
  )
}

function PushState({ name, push, isPreview = false }: { name: string; push: Push; isPreview?: boolean }) {
  const [isOpen, setOpen] = useState(false)
  const { branch, state, message = '' } = push
  return (
    <div>
      {isPreview && <b>{escapeInvisible(branch)} </b>}
      <Commit source={push} />
      <div className="addresses">
        <State word={state === 'running' ? 'deploying' : state} tone={isInProgress(push) ? 'busy' : toneOf(state)} />
        <span className="muted">
          <Ago at={push.at_ms} />
        </span>
        <StyledButton appearance="link" onClick={() => setOpen(true)}>
          Log…
        </StyledButton>
      </div>
      <p className={state === 'failed' ? 'bad' : 'muted'}>{escapeInvisible(message)}</p>
      <Dialog title={`Last push to ${escapeInvisible(branch)}`} isWide isOpen={isOpen} onClose={() => setOpen(false)}>
        <PushLog name={name} push={push} />
      </Dialog>
    </div>
  )
}

function PushLog({ name, push }: { name: string; push: Push }) {
  const { data, error } = useQuery({
    queryKey: ['push-log', name, push.branch, push.at_ms],
    queryFn: ({ signal }) =>
      call('GET /api/repos/{name}/log', { params: { name }, query: { branch: push.branch }, signal }),
    ...(isInProgress(push) && { refetchInterval: pollEvery(LOG_EVERY_MS) }),
  })
  if (!data?.log.total) return <Empty title="No output" query={{ isPending: !data, error }} />
  return <BuildLines log={data.log} />
}

function Actions({ repository: { name, branch } }: { repository: Repository }) {
  const queries = useQueryClient()
  const refresh = (): void => void queries.invalidateQueries({ queryKey: ['repositories'] })
  return (
    <>
      <ConfirmButton
        text="Deploy now…"
        title={`Deploy ${escapeInvisible(name)}`}
        appearance="link"
        perform={() => call('POST /api/repos/{name}/deploy', { params: { name }, body: {} })}
        onDone={refresh}
      >
        The newest commit of <b className="wrap">{escapeInvisible(branch)}</b> is deployed, even if it has failed before
        or was rolled back.
      </ConfirmButton>
      <ConfirmButton
        text="Disconnect…"
        title={`Disconnect the repository of ${escapeInvisible(name)}`}
        appearance="link"
        isDangerous
        perform={() => call('DELETE /api/repos/{name}', { params: { name } })}
        onDone={refresh}
      >
        Pushes are no longer deployed, and the cluster deletes its deploy key, token and webhook secret. The project and
        its previews keep running.
      </ConfirmButton>
    </>
  )
}
