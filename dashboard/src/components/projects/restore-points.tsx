import { Button, NativeSelect } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { RestorePoint } from '../../../../src/data/contract/restores.ts'
import { call, messageOf } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { hasRole } from '../../api/session.ts'
import { useCluster, useLive } from '../../live/use-live.ts'
import { StyledButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { dateTime } from '../format.ts'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'

const EVERY_MS = 10_000

const COLUMNS: Column<RestorePoint>[] = [
  { title: 'ID', cell: ({ id }) => <code>{id}</code> },
  { title: 'Time', kind: 'fits', cell: ({ time }) => dateTime(time).slice(0, 16) },
  {
    title: 'Data',
    kind: 'wide fits',
    cell: ({ backups, missing }) => (
      <>
        {escapeInvisible(backups.map(({ name }) => name).join(', '))}
        {missing.length > 0 && <span className="muted"> (without {escapeInvisible(missing.join(', '))})</span>}
      </>
    ),
  },
]

/** A project's restore points, newest first. Admins can restore each. Renders nothing if there are none. */
export function RestorePoints({ project }: { project: string }) {
  const { session } = useLive()
  const [chosen, setChosen] = useState<string>()
  const { data } = useQuery({
    queryKey: ['backups', project, 'restore-points'],
    queryFn: ({ signal }) => call('GET /api/backups/{name}/restore-points', { params: { name: project }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  if (!data?.restore_points.length) return null
  const close = (): void => setChosen(undefined)
  const action: Column<RestorePoint> = {
    title: '',
    cell: ({ id }) => (
      <StyledButton appearance="link" onClick={() => setChosen(id)}>
        Restore…
      </StyledButton>
    ),
  }
  return (
    <Section title="Restore points">
      <DataTable
        label="Restore points"
        rows={data.restore_points}
        keyOf={({ id }) => id}
        columns={hasRole(session.me, 'admin') ? [...COLUMNS, action] : COLUMNS}
        empty={null}
      />
      <Dialog title={`Restore ${escapeInvisible(project)}`} isOpen={chosen !== undefined} onClose={close}>
        {chosen !== undefined && <RestoreForm name={project} id={chosen} onClose={close} />}
      </Dialog>
    </Section>
  )
}

function RestoreForm({ name, id, onClose }: { name: string; id: string; onClose: () => void }) {
  const queries = useQueryClient()
  const online = useCluster((view) => view.nodes).flatMap((each) => (each.status === 'alive' ? each.node_id : []))
  const [node, setNode] = useState('')
  const body = { name, id, ...(node !== '' && { node }) }
  const { data: plan, error } = useQuery({
    queryKey: ['restore-plan', body],
    queryFn: ({ signal }) => call('POST /api/restores/plan', { body, signal }),
    // A plan from an earlier visit must not be confirmed.
    gcTime: 0,
    retry: false,
  })
  const restoring = useMutation({
    mutationFn: () => call('POST /api/restores', { body: { ...body, backups: plan?.backups } }),
    onSuccess() {
      onClose()
      void queries.invalidateQueries({ queryKey: ['operations'] })
    },
  })
  const failure = restoring.error ?? error
  return (
    <div className="form wrap">
      {plan?.consequences.map((line) => (
        <p key={line}>{escapeInvisible(line)}.</p>
      ))}
      {plan && <p>Stopped meanwhile: {escapeInvisible(plan.services.join(', '))}. The current data is kept.</p>}
      <NativeSelect
        label="Restore on"
        value={node}
        data={[{ value: '', label: 'Where the data is now' }, ...online]}
        onChange={(event) => setNode(event.currentTarget.value)}
      />
      {failure && <ErrorMessage>{messageOf(failure)}</ErrorMessage>}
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
