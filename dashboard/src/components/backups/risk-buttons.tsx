import { TextInput } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { BackupOperation } from '../../../../src/backups/contract/service-backups.ts'
import type { DataRisk, DataSafety } from '../../../../src/machines/contract/data-safety.ts'
import { call } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { escapeInvisible } from '../visible-text.ts'

const POLL_MS = 1_000

/** The buttons that end the risks of one database, bucket or volume, as far as the user may use them. */
export function RiskButtons({ data }: { data: DataSafety }) {
  const { name, project, kind, risks, offers } = data
  const queries = useQueryClient()
  const isAdmin = hasRole(useLive().session.me, 'admin')
  const isOperator = useMayOperate({ project })
  if (kind === 'tasks') return null

  const has = (...causes: DataRisk['cause'][]): boolean => risks.some(({ cause }) => causes.includes(cause))
  const needsDestination = has('backup-beside-data', 'backup-in-cluster') || (has('no-backup') && !data.backups_to)
  const common = { appearance: 'link', onDone: () => void queries.invalidateQueries() } as const
  const start = (action: 'run' | 'verify') => async () =>
    untilEnded(name, await call(`POST /api/backups/{name}/${action}`, { params: { name } }))

  return (
    <span className="form-row">
      {isAdmin && needsDestination && <SetUpBackups data={data} onDone={common.onDone} />}
      {!isAdmin && needsDestination && <span className="muted">Only an admin can choose where backups go.</span>}
      {isOperator && has('first-backup', 'backup-failing') && (
        <ConfirmButton
          {...common}
          text="Make a backup…"
          title={`Back up ${escapeInvisible(name)}`}
          perform={start('run')}
        >
          The backup is stored in {escapeInvisible(data.backups_to ?? 'its destination')}.
          {kind === 'volume' && ' Unless its backups are live, its services are stopped while the files are copied.'}
        </ConfirmButton>
      )}
      {isOperator && has('test-failed') && (
        <ConfirmButton
          {...common}
          text="Test again…"
          title={`Test the backup of ${escapeInvisible(name)}`}
          perform={start('verify')}
        >
          The newest backup is read or restored elsewhere. The live data is not changed.
        </ConfirmButton>
      )}
      {isOperator && project !== undefined && offers.includes('copies') && (
        <ConfirmButton
          {...common}
          text="Add copies…"
          title={`Add copies in ${escapeInvisible(project)}`}
          perform={() => call('POST /api/projects/{project}/copies', { params: { project } })}
        >
          Each database and bucket of the project gets copies on other machines. This restarts each of their servers
          once.
        </ConfirmButton>
      )}
    </span>
  )
}

function SetUpBackups({
  data: { name, offers, backups_to: current },
  onDone,
}: {
  data: DataSafety
  onDone: () => void
}) {
  const [to, setTo] = useState('')
  const [credentials, setCredentials] = useState('')
  const hasDefault = offers.includes('backups')
  const settings = { to: to.trim(), ...(credentials.trim() !== '' && { credentials: credentials.trim() }) }
  const isDefault = hasDefault && settings.to === '' && settings.credentials === undefined

  const perform = async (): Promise<void> => {
    const params = { name }
    const started = isDefault
      ? await call('POST /api/backups/{name}/default', { params })
      : await call('PUT /api/backups/{name}', { params, body: { settings } })
    await untilEnded(name, started)
  }
  return (
    <ConfirmButton
      text={current === undefined ? 'Set up backups…' : 'Change destination…'}
      title={`Backups of ${escapeInvisible(name)}`}
      appearance="link"
      isIncomplete={!isDefault && settings.to === ''}
      perform={perform}
      onDone={onDone}
    >
      <div className="form">
        <TextInput
          label="Destination"
          description={`node:NAME for another machine of the cluster, or a restic URL such as s3:https://HOST/BUCKET.${hasDefault ? " Leave it empty for the cluster's default." : ''}`}
          value={to}
          onChange={(event) => setTo(event.currentTarget.value)}
        />
        <TextInput
          label="Secret with the credentials"
          description="The name of a secret that has them as NAME=VALUE lines. A node needs none."
          value={credentials}
          onChange={(event) => setCredentials(event.currentTarget.value)}
        />
      </div>
    </ConfirmButton>
  )
}

/** Keeps the dialog open until there is a result. @throws {Error} with the reason if the operation has failed */
async function untilEnded(name: string, started: BackupOperation): Promise<void> {
  let operation: BackupOperation | undefined = started
  while (operation?.state === 'running') {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
    const { operations } = await call('GET /api/backups/{name}', { params: { name } })
    operation = operations.find(({ id }) => id === started.id)
  }

  if (!operation) throw new Error('It was interrupted, because the leader changed or restarted. Start it again.')
  if (operation.state === 'failed') throw new Error(operation.message)
}
