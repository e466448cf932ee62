import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import type { RestorePoint } from '../../../../src/backups/contract/restores.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { useBackups } from '../../live/use-backups.ts'
import { useOwns } from '../../live/use-rights.ts'
import { RestoreForm } from '../backups/restore-form.tsx'
import { RestoreToTimeButton } from '../backups/restore-to-time-button.tsx'
import { StyledButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Dialog } from '../dialog.tsx'
import { dateTime, zonedTime } from '../format.ts'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'

const EVERY_MS = 30_000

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

/** A project's restore points, newest first. Its owners and admins can restore each. Renders nothing if there are none. */
export function RestorePoints({ project }: { project: string }) {
  const mayRestore = useOwns({ project })
  const [chosen, setChosen] = useState<RestorePoint>()
  const { data } = useQuery({
    queryKey: ['backups', project, 'restore-points'],
    queryFn: ({ signal }) => call('GET /api/backups/{name}/restore-points', { params: { name: project }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  const own = useBackups().data?.filter((each) => each.project === project && each.recoverable) ?? []
  // A bucket can return to any time that a database's log reaches.
  const { recoverable } = own.find(({ format }) => format !== 'objects') ?? own[0] ?? {}
  if (!data?.restore_points.length) return null
  const close = (): void => setChosen(undefined)
  const action: Column<RestorePoint> = {
    title: '',
    kind: 'num',
    cell: (point) => (
      <StyledButton appearance="link" onClick={() => setChosen(point)}>
        Restore…
      </StyledButton>
    ),
  }
  return (
    <Section
      title="Restore points"
      actions={mayRestore && recoverable && <RestoreToTimeButton status={{ name: project, project, recoverable }} />}
    >
      <DataTable
        label="Restore points"
        rows={data.restore_points}
        keyOf={({ id }) => id}
        columns={mayRestore ? [...COLUMNS, action] : COLUMNS}
        empty={null}
      />
      {chosen && (
        <Dialog title={`Restore to ${zonedTime(chosen.time)}`} isOpen onClose={close}>
          <RestoreForm request={{ name: project, id: chosen.id }} project={project} onClose={close} />
        </Dialog>
      )}
    </Section>
  )
}
