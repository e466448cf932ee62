import { Button } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import { type ButtonStyle, StyledButton } from '../confirm-button.tsx'
import { PlanView, refusalsOf } from '../deploy/plan-view.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { escapeInvisible } from '../visible-text.ts'

interface Target {
  project: string
  revision: number
}

/** Previews the undo of one revision, and asks for confirmation. */
export function UndoButton({ project, revision, appearance = 'link' }: Target & { appearance?: ButtonStyle }) {
  const [isOpen, setOpen] = useState(false)
  const close = (): void => setOpen(false)

  return (
    <>
      <StyledButton appearance={appearance} onClick={() => setOpen(true)}>
        {`Undo revision ${revision}…`}
      </StyledButton>
      <Dialog title={`Undo revision ${revision} of ${escapeInvisible(project)}`} isWide isOpen={isOpen} onClose={close}>
        <UndoForm project={project} revision={revision} onClose={close} />
      </Dialog>
    </>
  )
}

function UndoForm({ project, revision, onClose }: Target & { onClose: () => void }) {
  const queries = useQueryClient()
  const params = { project }
  const { data: preview, error } = useQuery({
    queryKey: ['projects', project, 'undo', revision],
    queryFn: ({ signal }) =>
      call('GET /api/projects/{project}/undo', { params, query: { revision: String(revision) }, signal }),
    // A plan from an earlier visit must not be confirmed.
    gcTime: 0,
    staleTime: 0,
  })
  const undoing = useMutation({
    mutationFn: () => call('POST /api/projects/{project}/undo', { params, body: { revision } }),
    onSuccess: onClose,
    onSettled: () => void queries.invalidateQueries(),
  })
  const failure = undoing.error ?? error
  const isAccepted = preview !== undefined && error === null && refusalsOf(preview.plan).length === 0

  return (
    <div className="form">
      {preview ? <PlanView plan={preview.plan} /> : !error && <p className="muted">Computing changes…</p>}
      {failure && <ErrorMessage>{messageOf(failure)}</ErrorMessage>}
      <div className="form-row">
        <Button loading={undoing.isPending} disabled={!isAccepted} onClick={() => undoing.mutate()}>
          {preview?.plan.needs_consent ? 'Undo anyway' : 'Undo'}
        </Button>
        <Button variant="default" onClick={onClose}>
          Cancel
        </Button>
      </div>
    </div>
  )
}
