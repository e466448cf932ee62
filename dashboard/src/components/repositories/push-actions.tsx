import { Textarea } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useRef } from 'react'
import { APPROVER_TEXTS, awaitsChecks } from '../../../../src/pushes/contract/push-text.ts'
import { commitText } from '../../../../src/deploy/contract/source.ts'
import { call } from '../../api/http.ts'
import type { RepositoryPush } from '../../live/use-repositories.ts'
import { Comparison } from '../comparison.tsx'
import { ConfirmButton } from '../confirm-button.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { DeployHeadButton, PushLogButton, PushLogDetails } from './push.tsx'
import { typedValue } from '../../../../src/base/text/variables.ts'

/** The buttons that finish a push, and the one for its log. Only operators can read a push. */
export function PushActions({ hasLog = true, ...pushed }: RepositoryPush & { hasLog?: boolean }) {
  const { name, push } = pushed
  // Nothing has run yet, so there is no log.
  if (awaitsChecks(push)) return <DeployHeadButton text="Deploy anyway…" name={name} branch={push.branch} skipsChecks />
  // A draft is approved beside its text.
  if (push.is_draft)
    return (
      <Link className="link" to="/projects/$project/settings" params={{ project: name }}>
        Review the file
      </Link>
    )
  return (
    <>
      {/* The key closes the dialog when another push replaces the one that it shows. */}
      <ApproveButton key={push.at_ms} {...pushed} />
      {push.state === 'failed' && push.missing_secrets && <SetSecretsButton {...pushed} />}
      {push.state === 'failed' && !push.approval && <DeployHeadButton text="Retry…" name={name} branch={push.branch} />}
      {hasLog && <PushLogButton {...pushed} />}
    </>
  )
}

function ApproveButton({ name, push }: RepositoryPush) {
  const queries = useQueryClient()
  const { approval, branch, commit } = push
  if (!approval) return null
  return (
    <ConfirmButton
      text="Approve…"
      title={`Approve ${commitText(push)} on ${escapeInvisible(branch)}`}
      confirm="Approve and deploy"
      appearance="link"
      isWide
      perform={() =>
        call('POST /api/repos/{name}/approve', { params: { name }, body: { branch, commit, at_ms: push.at_ms } })
      }
      onDone={() => void queries.invalidateQueries({ queryKey: ['repositories'] })}
    >
      <div className="form">
        <Comparison rows={push.comparison} warnings={push.warnings} />
        <p>This needs the approval of {APPROVER_TEXTS[approval.approver]}:</p>
        {approval.reasons.map((reason) => (
          <p key={reason} className="note note-warn wrap">
            {escapeInvisible(reason)}
          </p>
        ))}
        <PushLogDetails name={name} push={push} />
      </div>
    </ConfirmButton>
  )
}

/** The values exist only in the fields, so they are gone once the dialog closes. */
function SetSecretsButton({ name, push: { branch, missing_secrets: secrets = [] } }: RepositoryPush) {
  const queries = useQueryClient()
  const form = useRef<HTMLDivElement>(null)
  const save = async (): Promise<void> => {
    const fields = [...(form.current?.querySelectorAll('textarea') ?? [])]
    const empty = fields.find(({ value }) => typedValue(value) === '')
    if (empty) throw new Error(`Enter the value of ${empty.name}.`)
    for (const field of fields)
      await call('PUT /api/secrets/{name}', { params: { name: field.name }, body: { value: typedValue(field.value) } })
    await call('POST /api/repos/{name}/deploy', { params: { name }, body: { branch } })
  }
  return (
    <ConfirmButton
      text="Set secrets…"
      title="Set the missing secrets"
      confirm="Save and retry"
      appearance="link"
      perform={save}
      onDone={() => void queries.invalidateQueries()}
    >
      <div className="form" ref={form}>
        {secrets.map((secret) => (
          <Textarea
            key={secret}
            name={secret}
            label={escapeInvisible(secret)}
            spellCheck={false}
            autoComplete="off"
            data-autofocus
          />
        ))}
      </div>
    </ConfirmButton>
  )
}
