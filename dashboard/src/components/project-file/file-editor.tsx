import { Button } from '@mantine/core'
import { type ReactNode, useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import type { Push, Repository } from '../../live/use-repositories.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { CopyButton } from '../copy-button.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { Copyable } from '../repositories/forge-settings.tsx'
import { Segments } from '../segments.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'
import { DraftPlan } from './draft-plan.tsx'
import { NumberedText } from './numbered-text.tsx'
import { ServiceCards } from './service-cards.tsx'
import { type Files, type StoredFile, useRepositoryChange, useStoredFile } from './use-stored-file.ts'

/** The user's unsaved text, and the version that it is based on. */
interface Edit {
  version: number
  files: Files
}

/** Edits a stored project file, beside the plan of its draft. */
export function FileEditor({ repository }: { repository: Repository }) {
  const { name, url } = repository
  const params = { name }
  const { data: stored, error, isPlaceholderData } = useStoredFile(repository)
  const [edit, setEdit] = useState<Edit>()
  const [path, setPath] = useState('')
  const saving = useRepositoryChange((body: Edit) => call('PUT /api/repos/{name}/file', { params, body }))
  const discarding = useRepositoryChange((version: number) =>
    call('POST /api/repos/{name}/discard', { params, body: { version } }),
  )
  const current = stored?.draft ?? stored?.approved
  const files = edit?.files ?? current?.files ?? []
  const file = files.find((each) => each.path === path) ?? files[0]
  if (!stored || !file) return <Empty title="No file" query={{ isPending: true, error }} />
  const { version, draft, approved } = stored
  const isOutdated = edit !== undefined && edit.version !== version && !saving.isPending
  const undo = (): void => {
    setEdit(undefined)
    saving.reset()
  }
  return (
    <div className="file-review">
      <FileOverview stored={stored} push={repository.last_push}>
        <div className="copyable">
          <Segments
            label="Files"
            options={files.map((each) => ({ value: each.path, text: escapeInvisible(each.path) }))}
            value={file.path}
            onChange={setPath}
          />
          <CopyButton text={file.text} />
        </div>
        <NumberedText
          aria-label={escapeInvisible(file.path)}
          readOnly={saving.isPending}
          value={file.text}
          onChange={({ currentTarget: { value: text } }) =>
            setEdit({
              version: edit?.version ?? version,
              files: files.map((each) => (each === file ? { ...each, text } : each)),
            })
          }
        />
        {isOutdated ? (
          <>
            <ErrorMessage>
              The file was changed{draft?.by !== undefined && ` by ${actorName(draft.by)}`} while you were editing, so
              your text is not saved. Add that change to your text first.
            </ErrorMessage>
            <Copyable name="Their version" text={current?.files.find((each) => each.path === file.path)?.text ?? ''} />
          </>
        ) : (
          saving.error && <ErrorMessage>{escapeInvisible(messageOf(saving.error))}</ErrorMessage>
        )}
        {edit && (
          <div className="form-row">
            {/* The key keeps a click that was meant for one label from acting under the other. */}
            <Button
              key={version}
              loading={saving.isPending}
              onClick={() => saving.mutate({ files, version }, { onSuccess: undo })}
            >
              {isOutdated ? 'Replace their version' : 'Show the plan'}
            </Button>
            <Button variant="default" onClick={undo}>
              Undo my changes
            </Button>
          </div>
        )}
        {approved && draft?.by !== undefined && (
          <p className="muted">This draft by {actorName(draft.by)} is not deployed yet.</p>
        )}
      </FileOverview>
      {draft && (
        <DraftPlan repository={repository} stored={stored} isEdited={edit !== undefined} isStale={isPlaceholderData}>
          {draft.by !== undefined && (approved || url !== '') && (
            <ConfirmButton
              text="Discard draft…"
              title="Discard the draft"
              isDangerous
              perform={() => discarding.mutateAsync(version)}
            >
              The changes by {actorName(draft.by)} are deleted{approved ? '' : ', and the cluster proposes a new file'}.
            </ConfirmButton>
          )}
        </DraftPlan>
      )}
    </div>
  )
}

/** Says what a first draft runs. The children edit its text, which a proposal shows only on request or if its plan fails. */
function FileOverview(props: { stored: StoredFile; push: Push | undefined; children: ReactNode }) {
  const { stored, push, children } = props
  const { review, notes } = stored.draft ?? {}
  const [isOpen, setOpen] = useState(false)

  if (!review)
    return (
      <div className="form">
        {!stored.approved && notes && (
          <div className="wrap">
            {notes.map((note) => (
              <p key={note}>{escapeInvisible(note)}</p>
            ))}
          </div>
        )}
        {children}
      </div>
    )

  const hasFailed = push?.state === 'failed' && !push.approval
  return (
    <div className="form">
      <ServiceCards services={review.services} />
      {review.notes.map((note) => (
        <p key={note} className="muted wrap">
          {escapeInvisible(note)}
        </p>
      ))}
      <details open={isOpen || hasFailed} onToggle={(event) => setOpen(event.currentTarget.open)}>
        <summary>Edit the project file</summary>
        <div className="form">{children}</div>
      </details>
    </div>
  )
}
