import { TextInput } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import { periodsText } from '../../../../src/data/contract/backup-progress.ts'
import type { ServiceBackupStatus } from '../../../../src/data/contract/service-backups.ts'
import { call } from '../../api/http.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Returns a continuously backed up database to a time. The coordinator refuses one outside its periods. */
export function RestoreToTimeButton({ status: { name, recoverable = [] } }: { status: ServiceBackupStatus }) {
  const queries = useQueryClient()
  const [chosen, setChosen] = useState<string>()
  const time = chosen ?? recoverable[0]?.to.slice(0, 19) ?? ''
  // The browser omits seconds that are zero.
  const at = `${time.padEnd(19, ':00')}Z`
  return (
    <ConfirmButton
      text="Restore to a time…"
      title={`Restore ${escapeInvisible(name)} to a time`}
      confirm="Replace the data"
      isDangerous
      perform={() => call('POST /api/restores', { body: { name, at } })}
      onDone={() => void queries.invalidateQueries()}
    >
      <div className="form wrap">
        <TextInput
          type="datetime-local"
          step={1}
          label="Time in UTC"
          description={`The log covers ${periodsText(recoverable)}.`}
          value={time}
          onChange={(event) => setChosen(event.currentTarget.value)}
        />
        <p>
          <b>{escapeInvisible(name)}</b> is stopped briefly, and <b>loses every later change</b>. The current data is
          kept until an admin deletes it.
        </p>
      </div>
    </ConfirmButton>
  )
}
