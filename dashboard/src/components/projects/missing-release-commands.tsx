import { Button } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { StyledButton } from '../confirm-button.tsx'
import { PlanView, refusalsOf } from '../deploy/plan-view.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'

/** Offers the release commands that the open project's data lacks, as it may after a restore. */
export function MissingReleaseCommands() {
  const { project, isOperator } = useOpenProject()
  const [isOpen, setOpen] = useState(false)
  const { name, missing_releases: services = [], operation } = project
  if (services.length === 0 || operation?.state === 'running') return null

  const close = (): void => setOpen(false)
  return (
    <div className="note note-warn" role="status">
      The release command of {services.join(', ')} has not run on the current data, which may lack a migration.{' '}
      {isOperator && (
        <StyledButton appearance="link" onClick={() => setOpen(true)}>
          Run the release command…
        </StyledButton>
      )}
      <Dialog title={`Migrate the data of ${name}`} isWide isOpen={isOpen} onClose={close}>
        <MigrateForm project={name} onClose={close} />
      </Dialog>
    </div>
  )
}

function MigrateForm({ project, onClose }: { project: string; onClose: () => void }) {
  const params = { project }
  const queries = useQueryClient()
  const { data: plan, error } = useQuery({
    queryKey: ['projects', project, 'migrate'],
    queryFn: ({ signal }) => call('GET /api/projects/{project}/migrate', { params, signal }),
    // A plan from an earlier visit must not be confirmed.
    gcTime: 0,
  })
  const migrating = useMutation({
    mutationFn: () => call('POST /api/projects/{project}/migrate', { params }),
    onSuccess: onClose,
    onSettled: () => void queries.invalidateQueries(),
  })
  const failure = migrating.error ?? error

  return (
    <div className="form">
      {plan ? <PlanView plan={plan} /> : !error && <p className="muted">Computing changes…</p>}
      {failure && <ErrorMessage>{messageOf(failure)}</ErrorMessage>}
      <div className="form-row">
        <Button
          loading={migrating.isPending}
          disabled={!plan || refusalsOf(plan).length > 0}
          onClick={() => migrating.mutate()}
        >
          Run
        </Button>
        <Button variant="default" onClick={onClose}>
          Cancel
        </Button>
      </div>
    </div>
  )
}
