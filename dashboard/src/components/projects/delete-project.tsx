import { Button, TextInput } from '@mantine/core'
import { useMutation, useMutationState, useQuery, useQueryClient } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { Facts, Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Shows what goes with a project, and deletes it once the user has typed its name. For owners. */
export function DeleteProjectButton({ project }: { project: string }) {
  const [isOpen, setOpen] = useState(false)
  const close = (): void => setOpen(false)
  return (
    <>
      <StyledButton appearance="harm" onClick={() => setOpen(true)}>
        Delete project…
      </StyledButton>
      <Dialog title={`Delete ${escapeInvisible(project)}`} isWide isOpen={isOpen} onClose={close}>
        {isOpen && <DeletionForm project={project} onCancel={close} />}
      </Dialog>
    </>
  )
}

/** For a project without services: one that has been removed, has yet to be deployed, or is being deleted. */
export function ProjectRemains({ project }: { project: string }) {
  const { isSuccess: exists } = useDeletionPlan(project)
  // The dialog disappears with the project's services, which is before its request ends.
  const deletion = useMutationState({ filters: { mutationKey: ['deletion', project] } }).at(-1)
  if (!exists) return null
  if (deletion?.status === 'pending') return <p className="muted">The project is being deleted.</p>

  return (
    <Section title="Delete the project" actions={<DeleteProjectButton project={project} />}>
      <p className="muted">Its name is still taken, and it may have data and secrets.</p>
      {deletion?.error && <ErrorMessage>{messageOf(deletion.error)}</ErrorMessage>}
    </Section>
  )
}

function useDeletionPlan(project: string) {
  return useQuery({
    queryKey: ['deletion', project],
    queryFn: ({ signal }) => call('GET /api/projects/{project}/deletion', { params: { project }, signal }),
    gcTime: 0,
  })
}

function DeletionForm({ project, onCancel }: { project: string; onCancel: () => void }) {
  const queries = useQueryClient()
  const navigate = useNavigate()
  const [typed, setTyped] = useState('')
  const params = { project }
  const query = useDeletionPlan(project)
  const deletion = useMutation({
    mutationKey: ['deletion', project],
    mutationFn: (hasData: boolean) =>
      call('POST /api/projects/{project}/deletion', { params, body: { delete_data: hasData } }),
    onSuccess: () => navigate({ to: '/' }),
    onSettled: () => void queries.invalidateQueries(),
  })

  const plan = query.data
  if (!plan) return <Empty title="Nothing to delete" query={query} />

  const hasData = plan.data.length > 0
  return (
    <div className="form wrap">
      <p>This cannot be undone. It deletes the project with its history, and all that is listed here.</p>
      <Facts facts={plan.deleted.map(({ what, names }) => [what, escapeInvisible(names.join(', '))])} />
      {plan.warnings.map((text) => (
        <p key={text} className="note note-warn">
          {escapeInvisible(text)}
        </p>
      ))}
      {plan.problems.map((text) => (
        <ErrorMessage key={text}>{escapeInvisible(text)}</ErrorMessage>
      ))}
      <TextInput
        label={`Type ${project} to confirm`}
        value={typed}
        onChange={(event) => setTyped(event.currentTarget.value)}
      />
      {deletion.error && <ErrorMessage>{messageOf(deletion.error)}</ErrorMessage>}
      <div className="form-row">
        <Button
          color="red"
          className="button-danger"
          loading={deletion.isPending}
          disabled={typed !== project || plan.problems.length > 0}
          onClick={() => deletion.mutate(hasData)}
        >
          {hasData ? 'Delete project and data' : 'Delete project'}
        </Button>
        <Button variant="default" onClick={onCancel}>
          Cancel
        </Button>
      </div>
    </div>
  )
}
