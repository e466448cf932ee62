import { TextInput } from '@mantine/core'
import { useState } from 'react'
import { periodsText } from '../../../../src/backups/contract/backup-progress.ts'
import type { ServiceBackupStatus } from '../../../../src/backups/contract/service-backups.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { RestoreForm } from './restore-form.tsx'
import { dateTime, TIME_ZONE, withZonedTimes } from '../format.ts'

type Subject = Pick<ServiceBackupStatus, 'name' | 'project' | 'recoverable'>

/** Returns a bucket, a continuously backed up database or their project to a time. The coordinator refuses one outside its periods. */
export function RestoreToTimeButton({ status: { name, project, recoverable = [] } }: { status: Subject }) {
  const [time, setTime] = useState<string>()
  const close = (): void => setTime(undefined)
  return (
    <>
      <StyledButton onClick={() => setTime(recoverable[0] ? dateTime(recoverable[0].to).replace(' ', 'T') : '')}>
        Restore to a time…
      </StyledButton>
      {time !== undefined && (
        <Dialog title={`Restore ${escapeInvisible(name)} to a time`} isOpen onClose={close}>
          <div className="form wrap">
            <TextInput
              type="datetime-local"
              step={1}
              label={`Time in ${TIME_ZONE}`}
              description={`The backups cover ${withZonedTimes(periodsText(recoverable))}.`}
              value={time}
              onChange={(event) => setTime(event.currentTarget.value)}
            />
            {!Number.isNaN(Date.parse(time)) && (
              <RestoreForm
                request={{ name, at: new Date(time).toISOString().replace('.000', '') }}
                project={project}
                onClose={close}
              />
            )}
          </div>
        </Dialog>
      )}
    </>
  )
}
