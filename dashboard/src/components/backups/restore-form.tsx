import { Button, NativeSelect } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import type { RestoreRequest } from '../../../../src/backups/contract/restores.ts'
import { call, messageOf } from '../../api/http.ts'
import { environmentsOf } from '../../live/environments.ts'
import { useCluster } from '../../live/use-live.ts'
import { useShownProjects } from '../../live/use-projects.ts'
import { Comparison } from '../comparison.tsx'
import { ErrorMessage } from '../empty.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { withZonedTimes } from '../format.ts'

/**
 * Shows the coordinator's plan for a restore, and asks for confirmation.
 * @param project owns the backups. The data may go into one of its other environments instead
 */
export function RestoreForm(props: { request: RestoreRequest; project: string | undefined; onClose: () => void }) {
  const { request, project, onClose } = props
  const queries = useQueryClient()
  const { projects } = useShownProjects()
  const environments = project === undefined ? [] : environmentsOf(project, projects)
  const online = useCluster((view) => view.nodes).flatMap((each) => (each.status === 'alive' ? each.node_id : []))
  const [into, setInto] = useState('')
  const [node, setNode] = useState('')
  const body = { ...request, ...(into !== '' && { into }), ...(node !== '' && { node }) }
  const { data: plan, error } = useQuery({
    queryKey: ['restore-plan', body],
    queryFn: ({ signal }) => call('POST /api/restores/plan', { body, signal }),
    // A plan from an earlier visit must not be confirmed.
    gcTime: 0,
    retry: false,
  })
  const navigate = useNavigate()
  const restoring = useMutation({
    mutationFn: () => call('POST /api/restores', { body: { ...body, backups: plan?.backups } }),
    onSuccess() {
      onClose()
      void queries.invalidateQueries()
      // The receiving project's page shows the progress.
      if (into !== '') void navigate({ to: '/projects/$project', params: { project: into } })
    },
  })
  const failure = restoring.error ?? error
  const sentences = (texts: readonly string[], className: string) =>
    texts.map((text) => (
      <p key={text} className={className}>
        {escapeInvisible(withZonedTimes(text))}.
      </p>
    ))
  return (
    <div className="form wrap">
      {environments.length > 0 && (
        <NativeSelect
          label="Restore into"
          value={into}
          data={[{ value: '', label: project ?? '' }, ...environments]}
          onChange={(event) => setInto(event.currentTarget.value)}
        />
      )}
      {plan ? (
        <>
          <Comparison rows={plan.comparison} warnings={plan.warnings} />
          <p>
            <b>{escapeInvisible(withZonedTimes(plan.summary))}.</b> The current data is kept as unused data. Stopped
            meanwhile: {escapeInvisible(plan.services.join(', '))}.
          </p>
        </>
      ) : (
        !error && <p className="muted">Computing changes…</p>
      )}
      {failure && <ErrorMessage>{withZonedTimes(messageOf(failure))}</ErrorMessage>}
      {/* After a refusal, another node may be the fix. */}
      <details open={error !== null || node !== ''}>
        <summary>Details and node</summary>
        {sentences(plan?.consequences.filter((text) => !plan.warnings.includes(text)) ?? [], 'muted')}
        <NativeSelect
          label="Restore on"
          value={node}
          data={[{ value: '', label: 'Where the data is now' }, ...online]}
          onChange={(event) => setNode(event.currentTarget.value)}
        />
      </details>
      <div className="form-row">
        <Button
          color="red"
          className="button-danger"
          loading={restoring.isPending}
          disabled={!plan || error !== null}
          onClick={() => restoring.mutate()}
        >
          Replace the data
        </Button>
        <Button variant="default" onClick={onClose}>
          Cancel
        </Button>
      </div>
    </div>
  )
}
