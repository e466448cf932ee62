import { keepPreviousData, useQuery, useQueryClient } from '@tanstack/react-query'
import { type ReactNode, useState } from 'react'
import { pushWord } from '../../../../src/pushes/contract/push-text.ts'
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
import { actorName, escapeInvisible } from '../visible-text.ts'

const LOG_EVERY_MS = 2_000

/** A push's commit and result. The children are its buttons. */
export function PushState({ push, siteFails, children }: { push: Push; siteFails?: boolean; children?: ReactNode }) {
  const { state, message = '', approval, warnings = [], missing_secrets: secrets, approved_by: approver } = push
  const isHeld = state === 'failed' && approval !== undefined
  const result = push.has_failed_trial ? 'failed' : state
  const tone = isInProgress(push) ? 'busy' : isHeld ? 'warn' : push.is_skipped ? 'off' : toneOf(result)
  const word = state === 'running' ? (push.is_draft ? 'planning' : 'deploying') : pushWord(push)
  return (
    <div className="wrap">
      <Commit source={push} />
      <div className="addresses">
        {siteFails ? <State word="site fails" tone="bad" /> : <State word={word} tone={tone} />}
        <span className="muted">
          <Ago at={push.at_ms} />
          {approver !== undefined && `, approved by ${actorName(approver)}`}
        </span>
        {children}
      </div>
      <p className={result === 'failed' ? tone : 'muted'}>
        {escapeInvisible(secrets ? `Secrets that are not set: ${secrets.join(', ')}` : message)}
      </p>
      {warnings.map((text) => (
        <p key={text} className="muted">
          Warning: {escapeInvisible(text)}
        </p>
      ))}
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
        <div className="form">
          <PushState push={push} />
          <PushLog name={name} push={push} />
        </div>
      </Dialog>
    </>
  )
}

/** Keeps the log out of the way of a comparison. A failed push has none. */
export function PushLogDetails({ name, push }: RepositoryPush) {
  const [isOpen, setOpen] = useState(false)
  if (!push.comparison) return <PushLog name={name} push={push} />

  return (
    <details open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>Log</summary>
      {isOpen && <PushLog name={name} push={push} />}
    </details>
  )
}

export function PushLog({ name, push }: RepositoryPush) {
  const { data, error } = useQuery({
    queryKey: ['push-log', name, push.branch, push.at_ms],
    queryFn: ({ signal }) =>
      call('GET /api/repos/{name}/log', { params: { name }, query: { branch: push.branch }, signal }),
    placeholderData: keepPreviousData,
    ...(isInProgress(push) && { refetchInterval: pollEvery(LOG_EVERY_MS) }),
  })
  return data?.log.total ? (
    <BuildLines log={data.log} />
  ) : (
    <Empty title="No output" query={{ isPending: !data, error }} />
  )
}

/** Deploys the head of a repository's branch. Renders nothing unless the user is an operator. */
export function DeployHeadButton(props: { text: string; name: string; branch?: string; skipsChecks?: boolean }) {
  const { text, name, branch, skipsChecks } = props
  const queries = useQueryClient()
  if (!hasRole(useLive().session.me, 'operator')) return null
  return (
    <ConfirmButton
      text={text}
      title={`Deploy ${escapeInvisible(branch ?? name)}`}
      appearance="link"
      perform={() =>
        call('POST /api/repos/{name}/deploy', {
          params: { name },
          body: { branch, skip_checks: skipsChecks || undefined },
        })
      }
      onDone={() => void queries.invalidateQueries({ queryKey: ['repositories'] })}
    >
      {skipsChecks
        ? "The branch's newest commit is deployed, although its checks have not passed."
        : "The branch's newest commit is deployed, even if it has failed before, or was skipped or rolled back."}
    </ConfirmButton>
  )
}
