import { useQueryClient } from '@tanstack/react-query'
import type { ReactNode } from 'react'
import type { ServiceBackup, ServiceBackupStatus } from '../../../../src/backups/contract/service-backups.ts'
import { periodsText } from '../../../../src/backups/contract/backup-progress.ts'
import { listedBackups } from '../../../../src/backups/contract/listed-backups.ts'
import { call, messageOf } from '../../api/http.ts'
import { isBusy, useBackupDetails, useBackups } from '../../live/use-backups.ts'
import { reasonSentence } from '../alerts/reason.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { bytes, withZonedTimes } from '../format.ts'
import { PanelLoading } from '../loading.tsx'
import { Facts, Section } from '../section.tsx'
import { Ago, ShortTime } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { BackupProgress } from './backup-progress.tsx'
import { BackupState, LastGood, LastVerified } from './backup-state.tsx'
import { ScheduleHint } from './data-safety.tsx'
import { RestoreButton } from './restore-button.tsx'
import { RestoreToTimeButton } from './restore-to-time-button.tsx'
import { useMayOperate, useOwns } from '../../live/use-rights.ts'

/** The backups of each data directory that a service uses. */
export function ServiceBackups({ service }: { service: string }) {
  const { data, error } = useBackups()
  if (!data) return error ? <ErrorMessage>{messageOf(error)}</ErrorMessage> : <PanelLoading />
  const names = data.flatMap(({ name, services }) => (name === service || services.includes(service) ? name : []))
  if (names.length === 0) return <Empty title="This service has no data" />
  return names.map((name) => <DirectoryBackups key={name} name={name} />)
}

const COLUMNS: Column<ServiceBackup>[] = [
  { title: 'Time', cell: ({ time }) => <ShortTime at={time} /> },
  { title: 'ID', cell: ({ id }) => <span className="mono">{id}</span> },
  { title: 'Format', kind: 'wide', cell: ({ format, parent }) => (parent === undefined ? format : 'changes') },
  { title: 'Size', kind: 'num', cell: ({ size_bytes: size }) => bytes(size) },
  { title: 'New data', kind: 'num wide', cell: ({ added_bytes: added }) => bytes(added) },
]

function DirectoryBackups({ name }: { name: string }) {
  const { data: details, error } = useBackupDetails(name)
  const mayRestore = useOwns(details)
  const isOperator = useMayOperate(details)
  if (!details) return error ? <ErrorMessage>{messageOf(error)}</ErrorMessage> : <PanelLoading />
  const restore: Column<ServiceBackup> = {
    title: '',
    kind: 'num',
    cell: (backup) => <RestoreButton details={details} backup={backup} />,
  }
  const isDeployed = details.services.length > 0
  return (
    <Section
      title={`Backups of ${escapeInvisible(name)}`}
      actions={isDeployed && isOperator && <Actions status={details} />}
    >
      <div className="form">
        {error && <ErrorMessage>This may be out of date. {messageOf(error)}</ErrorMessage>}
        <BackupProgress operations={details.operations} />
        <Problems status={details} />
        <Facts facts={factsOf(details)} />
        <ScheduleHint name={name} />
        <DataTable
          label={`List of the backups of ${escapeInvisible(name)}`}
          rows={listedBackups(details.backups)}
          keyOf={({ id }) => id}
          columns={isDeployed && mayRestore ? [...COLUMNS, restore] : COLUMNS}
          empty={<Empty title="No backups yet" />}
        />
      </div>
    </Section>
  )
}

function factsOf(status: ServiceBackupStatus): [string, ReactNode][] {
  const { services, settings, next_run: next } = status
  const facts: [string, ReactNode][] = [
    ['Status', <BackupState statuses={[status]} />],
    ['Last good backup', <LastGood status={status} />],
    ['Last verified restore', <LastVerified status={status} />],
  ]
  if (status.recoverable) facts.push(['Can be restored to', withZonedTimes(periodsText(status.recoverable))])
  if (status.format === 'objects' && settings && !status.advice)
    facts.push(['Changes are backed up', 'Every 5 minutes'])
  if (next !== undefined) facts.push(['Next backup', <Ago at={next} />])
  if (settings) facts.push(['Destination', escapeInvisible(settings.to)])
  if (services.length > 1) facts.push(['Used by', escapeInvisible(services.join(', '))])
  return facts
}

function Problems({ status }: { status: ServiceBackupStatus }) {
  const { failure, late_since: lateSince, verification, warning, operations } = status
  const [last] = operations
  // The result of the last operation is already on the page.
  const isNew = (kind: string): boolean => last?.kind !== kind || last.state !== 'failed'
  return (
    <>
      {failure && isNew('backup') && (
        <ErrorMessage>
          The last backup failed <Ago at={failure.time} />. {escapeInvisible(reasonSentence(failure.reason))}
        </ErrorMessage>
      )}
      {verification?.is_good === false && isNew('verify') && (
        <ErrorMessage>
          Backup {verification.id} failed its test restore. {escapeInvisible(reasonSentence(verification.detail))}
        </ErrorMessage>
      )}
      {lateSince !== undefined && (
        <p className="note note-warn">
          A backup was due <Ago at={lateSince} />.
        </p>
      )}
      {[...(status.left_out ?? []), status.log_problem ?? [], status.advice ?? []].flat().map((text) => (
        <p key={text} className="note note-warn">
          {escapeInvisible(text)}.
        </p>
      ))}
      {warning !== undefined && <p className="note note-warn">{escapeInvisible(reasonSentence(warning))}</p>}
    </>
  )
}

function Actions({ status }: { status: ServiceBackupStatus }) {
  const { name, services, settings, format, last_good: good } = status
  const mayRestore = useOwns(status)
  const queries = useQueryClient()
  const start = (action: 'run' | 'verify') => ({
    isDisabled: isBusy(status),
    perform: () => call(`POST /api/backups/{name}/${action}`, { params: { name } }),
    onDone: () => void queries.invalidateQueries({ queryKey: ['backups'] }),
  })
  return (
    <span className="form-row">
      {settings && (
        <ConfirmButton text="Back up now" title={`Back up ${escapeInvisible(name)} now`} {...start('run')}>
          {format === 'files' && !settings.live
            ? `This stops ${escapeInvisible(services.join(', '))} while the files are copied.`
            : 'No service is stopped.'}{' '}
          The backup is stored in {escapeInvisible(settings.to)}.
        </ConfirmButton>
      )}
      {good && (
        <ConfirmButton text="Test restore" title={`Test the backup of ${escapeInvisible(name)}`} {...start('verify')}>
          The newest backup is {settings?.verify === 'read' ? 'read back' : 'restored into a temporary server'}. The
          live data is not changed.
        </ConfirmButton>
      )}
      {status.recoverable && mayRestore && <RestoreToTimeButton status={status} />}
    </span>
  )
}
