import { Button } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiResult, ApiProject } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { useRepositories } from '../../live/use-repositories.ts'
import { type ButtonStyle, StyledButton } from '../confirm-button.tsx'
import { PlanView, refusalsOf } from '../deploy/plan-view.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { escapeInvisible } from '../visible-text.ts'

type Preview = ApiResult<'GET /api/projects/{project}/rollback'>

/** Previews a rollback and asks for confirmation. Without `revision`, the coordinator chooses the target. */
export function RollBackProjectButton(props: { project: ApiProject; revision?: number; appearance?: ButtonStyle }) {
  const { project, revision, appearance = revision === undefined ? 'plain' : 'link' } = props
  const [isOpen, setOpen] = useState(false)
  return (
    <>
      <StyledButton appearance={appearance} onClick={() => setOpen(true)}>
        {revision === undefined ? 'Roll back…' : `Roll back to ${revision}…`}
      </StyledButton>
      <Dialog
        title={`Roll back ${escapeInvisible(project.name)}`}
        isWide
        isOpen={isOpen}
        onClose={() => setOpen(false)}
      >
        <RollBackForm project={project} revision={revision} onClose={() => setOpen(false)} />
      </Dialog>
    </>
  )
}

function RollBackForm(props: { project: ApiProject; revision: number | undefined; onClose: () => void }) {
  const { revision, onClose } = props
  const { name: project, revision: running } = props.project
  const queries = useQueryClient()
  const { data: preview, error } = useQuery({
    queryKey: ['projects', project, 'rollback', revision],
    queryFn: ({ signal }) =>
      call('GET /api/projects/{project}/rollback', {
        params: { project },
        query: revision === undefined ? {} : { revision: String(revision) },
        signal,
      }),
    // A plan from an earlier visit must not be confirmed.
    gcTime: 0,
    staleTime: 0,
  })
  const rolling = useMutation({
    // Name the previewed revision, because another deploy may have changed the default.
    mutationFn: (number: number) =>
      call('POST /api/projects/{project}/rollback', { params: { project }, body: { revision: number } }),
    onSuccess: onClose,
    onSettled: () => void queries.invalidateQueries(),
  })
  const repository = useRepositories().data?.find(({ name }) => name === project)
  const failure = rolling.error ?? error
  return (
    <div className="form">
      {preview ? <Plan preview={preview} running={running} /> : !error && <p className="muted">Computing changes…</p>}
      {preview && repository && (
        <p className="wrap">
          The rollback lasts until the next push to {escapeInvisible(repository.branch)} that changes the project.
        </p>
      )}
      {failure && <ErrorMessage>{messageOf(failure)}</ErrorMessage>}
      <div className="form-row">
        <Button
          loading={rolling.isPending}
          disabled={!preview || error !== null || refusalsOf(preview.plan).length > 0}
          onClick={() => preview && rolling.mutate(preview.revision.number)}
        >
          {preview?.plan.needs_consent || preview?.plan.restored?.length ? 'Roll back anyway' : 'Roll back'}
        </Button>
        <Button variant="default" onClick={onClose}>
          Cancel
        </Button>
      </div>
    </div>
  )
}

function Plan({ preview, running }: { preview: Preview; running: ApiProject['revision'] }) {
  const { revision, plan, prunes } = preview
  const staying = prunes ? [] : plan.unlisted.map((name) => `${name} is not in this revision, and stays.`)

  return (
    <>
      <PlanView plan={plan} warnings={staying} />
      <p>
        The project returns {running && `from revision ${running.number} `}to revision {revision.number}. Data is not
        rolled back.
      </p>
    </>
  )
}
