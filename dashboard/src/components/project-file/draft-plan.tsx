import { Button } from '@mantine/core'
import { type ReactNode, useState } from 'react'
import { APPROVER_TEXTS } from '../../../../src/pushes/contract/push-text.ts'
import { call, messageOf } from '../../api/http.ts'
import { isInProgress, type Push, type Repository } from '../../live/use-repositories.ts'
import { Comparison } from '../comparison.tsx'
import { ConfirmButton } from '../confirm-button.tsx'
import { ErrorMessage } from '../empty.tsx'
import { formatCount } from '../format.ts'
import { PushLogDetails } from '../repositories/push.tsx'
import { State } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { CodeChoice } from './code-choice.tsx'
import { DraftQuestions, type Field, fieldsOf, isEmpty, saveAnswers } from './draft-questions.tsx'
import { DraftWarnings } from './draft-warnings.tsx'
import { type Review, type StoredFile, useRepositoryChange } from './use-stored-file.ts'
import './project-file.css'

type Draft = StoredFile['draft']

/**
 * Shows what a draft would change, asks for its missing values, and deploys it. The children are further buttons.
 * @param stored the version that the user sees. No other one can be approved here
 */
export function DraftPlan(props: {
  repository: Repository
  stored: StoredFile
  isEdited?: boolean
  /** Set while `stored` is being read again. */
  isStale?: boolean
  onApproved?: () => void
  children?: ReactNode
}) {
  const { repository, stored, isEdited, isStale, onApproved, children } = props
  const { name, last_push: last, error: unreachable } = repository
  const { version, draft } = stored
  const params = { name }

  const isBusy = isStale || isPlanning(repository, version)
  const push = !isBusy && last?.is_draft ? last : undefined

  const [typed, setTyped] = useState<ReadonlyMap<string, string>>(new Map())
  const fields = fieldsOf(name, draft, push?.missing_secrets ?? [], typed)

  const change = useRepositoryChange(async () => {
    if (!push) await call('PUT /api/repos/{name}/file', { params, body: { version, files: draft?.files ?? [] } })
    else if (!push.approval) await call('POST /api/repos/{name}/deploy', { params, body: {} })
    else {
      await saveAnswers(name, fields)
      await call('POST /api/repos/{name}/approve', { params, body: { commit: push.commit, at_ms: push.at_ms } })
      onApproved?.()
    }
  })

  if (isEdited) return <p className="muted">Choose "Show the plan" to see what your changes would do.</p>

  const isApprovable = push?.approval !== undefined
  const obstacle = isApprovable ? obstacleOf(draft?.review, fields) : undefined
  return (
    <div className="form draft-plan wrap" role="group" aria-label="Plan">
      {unreachable !== undefined && <ErrorMessage>{escapeInvisible(unreachable)}</ErrorMessage>}
      {isBusy ? <Planning push={last} /> : <PlanResult push={push} draft={draft} />}
      <DraftWarnings name={name} stored={stored} warnings={warningsOf(draft, fields)} isBusy={isBusy} />
      <CodeChoice repository={repository} stored={stored} push={push} />
      {(isApprovable || isBusy) && (
        <DraftQuestions fields={fields} onChange={(field, text) => setTyped(new Map(typed).set(field, text))} />
      )}
      {change.error && <ErrorMessage>{escapeInvisible(messageOf(change.error))}</ErrorMessage>}
      {obstacle && <p className="muted">{obstacle}</p>}
      <div className="form-row">
        <Button disabled={isBusy || obstacle !== undefined} loading={change.isPending} onClick={() => change.mutate()}>
          {isApprovable || isBusy ? 'Deploy' : 'Plan again'}
        </Button>
        {obstacle && (
          <ConfirmButton text="Deploy anyway…" title="Deploy anyway" perform={() => change.mutateAsync()}>
            {obstacle} Otherwise the app will probably fail or lose data.
          </ConfirmButton>
        )}
        {children}
      </div>
      {push && <PlanDetails name={name} push={push} draft={draft} />}
    </div>
  )
}

function isPlanning({ stored_file: state, last_push: push }: Repository, version: number): boolean {
  return state?.version !== version || state.is_pending || isInProgress(push)
}

function warningsOf(draft: Draft, fields: readonly Field[]): Review['warnings'] {
  if (draft?.review) return draft.review.warnings

  // In a template's warnings, a field takes the place of the advice to set it.
  const texts = draft?.warnings ?? []
  return texts.filter((text) => !fields.some(({ name }) => text.endsWith(` ${name}`))).map((text) => ({ text }))
}

/** Says what to do before a proposal is deployed. The need for a variable is only a guess, unless the file lists it. */
function obstacleOf(review: Review | undefined, fields: readonly Field[]): string | undefined {
  if (!review) return undefined

  const unanswered = fields.filter((field) => field.kind === 'listed secret' && isEmpty(field)).length
  const fatal = review.warnings.filter((warning) => warning.is_fatal).length
  const steps = [
    ...(unanswered > 0 ? [`enter ${formatCount(unanswered, 'value')}`] : []),
    ...(fatal > 0 ? [`fix ${formatCount(fatal, 'problem')}`] : []),
  ]
  return steps.length > 0 ? `Before you deploy, ${steps.join(' and ')}.` : undefined
}

/** Shows what a planned draft changes and why it needs approval, or why it has no plan. */
function PlanResult({ push, draft }: { push: Push | undefined; draft: Draft }) {
  if (!push) return <p className="note">The branch has a newer commit than this draft's plan.</p>

  const { approval, comparison, warnings = [], message = 'The plan failed.' } = push
  if (!approval) return <ErrorMessage>{escapeInvisible(message)}</ErrorMessage>

  const [summary = '', ...reasons] = approval.reasons
  const hasCards = isShownByCards(push, draft)
  const ownWarnings = warnings.filter((text) => !draft?.warnings?.includes(text))
  return (
    <>
      <Comparison rows={hasCards ? undefined : comparison} warnings={ownWarnings} />
      {!hasCards && <p>{escapeInvisible(summary)}</p>}
      {reasons.map((reason) => (
        <p key={reason} className="note note-warn">
          {escapeInvisible(reason)}
        </p>
      ))}
      {approval.approver !== 'member' && <p>This needs the approval of {APPROVER_TEXTS[approval.approver]}.</p>}
    </>
  )
}

function PlanDetails({ name, push, draft }: { name: string; push: Push; draft: Draft }) {
  return (
    <>
      {isShownByCards(push, draft) && (
        <details>
          <summary>All changes</summary>
          <Comparison rows={push.comparison} />
        </details>
      )}
      <PushLogDetails name={name} push={push} />
    </>
  )
}

/** The cards do not say what a proposal replaces in a project that already runs. */
function isShownByCards({ comparison }: Push, draft: Draft): boolean {
  return draft?.review !== undefined && comparison?.every((row) => row.current === undefined) === true
}

function Planning({ push }: { push: Push | undefined }) {
  return (
    <>
      <State word="planning" tone="busy" />
      {push?.state === 'waiting' && push.message && <p className="muted">{escapeInvisible(push.message)}</p>}
    </>
  )
}
