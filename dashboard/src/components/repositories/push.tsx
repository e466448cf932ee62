import { keepPreviousData, useQuery, useQueryClient } from '@tanstack/react-query'
import { type ReactNode, useState } from 'react'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import { isInProgress, type Push, type RepositoryPush } from '../../live/use-repositories.ts'
import { ConfirmButton, StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { Empty } from '../empty.tsx'
import { BuildLines } from '../projects/build-log.tsx'
import { Commit } from '../projects/commit.tsx'
import { State, toneOf } from '../state.tsx'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

const LOG_EVERY_MS = 2_000

/** A push's commit and result. The children are its buttons. */
export function PushState({ push, children }: { push: Push; children?: ReactNode }) {
  const { state, message = '' } = push
  return (
    <div className="wrap">
      <Commit source={push} />
      <div className="addresses">
        <State word={state === 'running' ? 'deploying' : state} tone={isInProgress(push) ? 'busy' : toneOf(state)} />
        <span className="muted">
          <Ago at={push.at_ms} />
        </span>
        {children}
      </div>
      <p className={state === 'failed' ? 'bad' : 'muted'}>{escapeInvisible(message)}</p>
    </div>
  )
}

export function PushLogButton({ name, push }: RepositoryPush) {
  const [isOpen, setOpen] = useState(false)
  const title = `Last push to ${escapeInvisible(push.branch)}`
  return (
    <>
      <StyledButton appearance="link" onClick={() => setOpen(true)}>
        Log…
      </StyledButton>
      <Dialog title={title} isWide isOpen={isOpen} onClose={() => setOpen(false)}>
        <PushLog name={name} push={push} />
      </Dialog>
    </>
  )
}

function PushLog({ name, push }: RepositoryPush) {
  const { data, error } = useQuery({
    queryKey: ['push-log', name, push.branch, push.at_ms],
    queryFn: ({ signal }) =>
      call('GET /api/repos/{name}/log', { params: { name }, query: { branch: push.branch }, signal }),
    placeholderData: keepPreviousData,
    ...(isInProgress(push) && { refetchInterval: pollEvery(LOG_EVERY_MS) }),
  })
  return (
    <div className="form">
      <PushState push={data?.push ?? push} />
      {data?.log.total ? (
        <BuildLines log={data.log} />
      ) : (
        <Empty title="No output" query={{ isPending: !data, error }} />
      )}
    </div>
  )
}

/** Deploys the head of a repository's branch. Renders nothing unless the user is an admin. */
export function DeployHeadButton({ text, name, branch }: { text: string; name: string; branch: string }) {
  const queries = useQueryClient()
  if (!hasRole(useLive().session.me, 'admin')) return null
  return (
    <ConfirmButton
      text={text}
      title={`Deploy ${escapeInvisible(branch)}`}
      appearance="link"
      perform={() => call('POST /api/repos/{name}/deploy', { params: { name }, body: { branch } })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['repositories'] })}
    >
      The branch's newest commit is deployed, even if it has failed before or was rolled back.
    </ConfirmButton>
  )
}
