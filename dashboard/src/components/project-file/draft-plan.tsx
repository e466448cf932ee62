import { Button, Textarea } from '@mantine/core'
import { type ReactNode, useState } from 'react'
import { looksLikeSecret, typedValue } from '../../../../src/base/text/variables.ts'
import { APPROVER_TEXTS } from '../../../../src/pushes/contract/push-text.ts'
import { call, messageOf } from '../../api/http.ts'
import { isInProgress, type Push, type Repository } from '../../live/use-repositories.ts'
import { Comparison } from '../comparison.tsx'
import { ErrorMessage } from '../empty.tsx'
import { PushLogDetails } from '../repositories/push.tsx'
import { State } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { CodeChoice } from './code-choice.tsx'
import { type StoredFile, useRepositoryChange } from './use-stored-file.ts'
import './project-file.css'

/**
 * Shows what a draft would change, asks for its missing secrets, and deploys it. The children are further buttons.
 * @param stored the version that the user sees. No other one can be approved here
 */
export function DraftPlan(props: {
  repository: Repository
  stored: StoredFile
  isEdited?: boolean
  onApproved?: () => void
  children?: ReactNode
}) {
  const {
    repository,
    stored: { version, draft },
    isEdited = false,
    onApproved,
    children,
  } = props
  const { name, last_push: last, stored_file: state, error: unreachable } = repository
  const params = { name }
  const [values, setValues] = useState<ReadonlyMap<string, string>>(new Map())
  const isBusy = state?.version !== version || state.is_pending || isInProgress(last)
  const push = !isBusy && last?.is_draft ? last : undefined
  const { approval, missing_secrets: secrets = [] } = push ?? {}
  const valueOf = (key: string): string => typedValue(values.get(key) ?? '')
  const fields = [
    ...secrets.map((key) => ({ key, label: `Secret ${key.replace(`${name}/`, '')}` })),
    ...(draft?.variables ?? []).map((key) => ({ key, label: `Variable ${key}` })),
  ]
  // A field takes the place of the advice to set it.
  const warnings = draft?.warnings?.filter((text) => !fields.some(({ key }) => text.endsWith(` ${key}`)))
  const change = useRepositoryChange(async (approved: Push | undefined) => {
    if (!approved && push) return void (await call('POST /api/repos/{name}/deploy', { params, body: {} }))
    if (!approved)
      return void (await call('PUT /api/repos/{name}/file', { params, body: { version, files: draft?.files ?? [] } }))
    const entered = secrets.map((name) => ({ name, value: valueOf(name) }))
    const empty = entered.find(({ value }) => value === '')
    if (empty) throw new Error(`Enter the value of ${empty.name}, or remove it from the file.`)
    for (const { name, value } of entered) await call('PUT /api/secrets/{name}', { params: { name }, body: { value } })
    const variables = (draft?.variables ?? [])
      .filter((key) => valueOf(key) !== '')
      .map((key) => ({ name: key, value: valueOf(key), is_secret: looksLikeSecret(key, valueOf(key)) }))
    if (variables.length > 0)
      await call('POST /api/projects/{project}/variables', { params: { project: name }, body: { variables } })
    await call('POST /api/repos/{name}/approve', { params, body: { commit: approved.commit, at_ms: approved.at_ms } })
    onApproved?.()
  })
  if (isEdited) return <p className="muted">Choose "Show the plan" to see what your changes would do.</p>
  return (
    <div className="form draft-plan wrap" role="group" aria-label="Plan">
      {unreachable !== undefined && <ErrorMessage>{escapeInvisible(unreachable)}</ErrorMessage>}
      {isBusy && <Planning push={last} />}
      {!isBusy && !push && <p className="note">The branch has a newer commit than this draft's plan.</p>}
      {push && <PlanResult push={push} draftWarnings={draft?.warnings} />}
      {push &&
        warnings?.map((text) => (
          <p key={text} className="note note-warn">
            {escapeInvisible(text)}
          </p>
        ))}
      <CodeChoice repository={repository} stored={props.stored} push={push} />
      {push && <PushLogDetails name={name} push={push} />}
      {approval &&
        fields.map(({ key, label }) => (
          <Textarea
            key={key}
            label={escapeInvisible(label)}
            rows={values.get(key)?.includes('\n') ? 4 : 1}
            spellCheck={false}
            autoComplete="off"
            value={values.get(key) ?? ''}
            onChange={(event) => setValues(new Map(values).set(key, event.currentTarget.value))}
          />
        ))}
      {change.error && <ErrorMessage>{escapeInvisible(messageOf(change.error))}</ErrorMessage>}
      <div className="form-row">
        <Button disabled={isBusy} loading={change.isPending} onClick={() => change.mutate(approval && push)}>
          {approval || isBusy ? 'Deploy' : 'Plan again'}
        </Button>
        {children}
      </div>
    </div>
  )
}

/** Shows what a planned draft changes and why it needs approval, or why its plan failed. */
function PlanResult({ push, draftWarnings = [] }: { push: Push; draftWarnings: readonly string[] | undefined }) {
  const { approval, comparison, warnings = [], message = 'The plan failed.' } = push
  if (!approval) return <ErrorMessage>{escapeInvisible(message)}</ErrorMessage>

  return (
    <>
      <Comparison rows={comparison} warnings={warnings.filter((text) => !draftWarnings.includes(text))} />
      {approval.reasons.map((reason, index) => (
        <p key={reason} className={index === 0 ? undefined : 'note note-warn'}>
          {escapeInvisible(reason)}
        </p>
      ))}
      {approval.approver !== 'member' && <p>This needs the approval of {APPROVER_TEXTS[approval.approver]}.</p>}
    </>
  )
}

function Planning({ push }: { push: Push | undefined }) {
  return (
    <>
      <State word="planning" tone="busy" />
      {push?.state === 'waiting' && push.message && <p className="muted">{escapeInvisible(push.message)}</p>}
    </>
  )
}
