import { useQueryClient } from '@tanstack/react-query'
import type { ReactNode } from 'react'
import { checksText } from '../../../../src/pushes/contract/push-text.ts'
import { call } from '../../api/http.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { type Repository, useRepositories } from '../../live/use-repositories.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { Facts, Section } from '../section.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { ConnectButton } from './connect-button.tsx'
import { SshKeys } from './forge-settings.tsx'
import { PushActions } from './push-actions.tsx'
import { DeployHeadButton, PushState } from './push.tsx'
import { useMayOperate, useOwns } from '../../live/use-rights.ts'

const TONES: Record<Repository['state'], Tone> = { unknown: 'off', connected: 'ok', unreachable: 'bad' }

/** The repository whose pushes deploy a project. Viewers may not read it, so they see only its problem. */
export function ProjectRepository({ project, environments }: { project: ShownProject; environments: string[] }) {
  const { name, repositoryProblem: problem, source } = project
  const repository = project.repository?.url ? project.repository : undefined
  const isOwner = useOwns({ project: name })
  const query = useRepositories()
  if (!useMayOperate({ project: name })) {
    return (
      problem && (
        <Section title="Repository">
          <ErrorMessage>{escapeInvisible(`${problem.title}: ${problem.detail}`)}</ErrorMessage>
        </Section>
      )
    )
  }
  const main = environments.find((other) => name.startsWith(`${other}-`))
  const suggested = { project: main ?? name, environment: main && name.slice(main.length + 1), path: source?.path }
  return (
    <Section
      title="Repository"
      actions={
        <span className="addresses">
          {repository && <DeployHeadButton text="Deploy now…" name={name} branch={repository.branch} />}
          {repository && isOwner && <DisconnectButton repository={repository} />}
          {query.data && <ConnectButton repository={repository} suggested={suggested} appearance="link" />}
        </span>
      }
    >
      {repository ? (
        <RepositoryState repository={repository} />
      ) : (
        <Empty title="Not connected" query={query}>
          With a repository, every push to a branch is deployed.
          {!isOwner && " The project's owner or an admin can connect one."}
        </Empty>
      )}
    </Section>
  )
}

function RepositoryState({ repository }: { repository: Repository }) {
  const { name, url, branch, state, error, last_push: last, status_error: statusError } = repository
  const { checked_at_ms: checkedAtMs, replaced_by: replacedBy, checks } = repository
  const facts: [string, ReactNode][] = [
    ['URL', escapeInvisible(url)],
    [
      'Branch',
      <span className="states">
        {escapeInvisible(branch)} <State word={state} tone={TONES[state]} />
        {checkedAtMs !== undefined && (
          <span className="muted">
            checked <Ago at={checkedAtMs} />
          </span>
        )}
      </span>,
    ],
    ['Required checks', checks ? escapeInvisible(checksText(checks)) : 'none'],
    [
      'Last push',
      last ? (
        <PushState push={last}>
          <PushActions name={name} push={last} />
        </PushState>
      ) : (
        'none'
      ),
    ],
  ]
  return (
    <div className="form">
      <Facts facts={facts} />
      {replacedBy !== undefined && (
        <p className="note note-warn">
          {escapeInvisible(replacedBy.replace(/you run: .*/, 'you choose "Deploy now"'))}
        </p>
      )}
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

export function DisconnectButton({ repository: { name, stored_file: stored } }: { repository: Repository }) {
  const queries = useQueryClient()
  return (
    <ConfirmButton
      text="Disconnect…"
      title={`Disconnect the repository of ${escapeInvisible(name)}`}
      appearance="link"
      isDangerous
      perform={() => call('DELETE /api/repos/{name}', { params: { name } })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['repositories'] })}
    >
      Pushes are no longer deployed, and the cluster deletes its deploy key, token and webhook secret. The project and
      its previews keep running.{stored && ' Its stored file is kept for its next repository, but only while it runs.'}
    </ConfirmButton>
  )
}
