import { Link } from '@tanstack/react-router'
import { copiesText, type DataSafety } from '../../../../src/machines/contract/data-safety.ts'
import { riskLines } from '../../../../src/machines/contract/data-risks.ts'
import { messageOf } from '../../api/http.ts'
import { useDataSafety } from '../../live/use-data-safety.ts'
import { CopyButton } from '../copy-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import { Ago } from '../time.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'
import { RiskButtons } from './risk-buttons.tsx'

const STATES: Record<DataSafety['state'], { word: string; tone: Tone }> = {
  safe: { word: 'safe', tone: 'ok' },
  'at-risk': { word: 'at risk', tone: 'warn' },
  unknown: { word: 'unknown', tone: 'off' },
}

const COLUMNS: Column<DataSafety>[] = [
  { title: 'Data', cell: (data) => <DataLink data={data} /> },
  {
    title: 'Status',
    cell: (data) => (
      <span className="form-row">
        <State {...STATES[data.state]} />
        <RiskButtons data={data} />
      </span>
    ),
  },
  { title: 'Copies', kind: 'wide', cell: (data) => escapeInvisible(copiesText(data)) },
  { title: 'Lost with one machine', kind: 'wide', cell: ({ machine_loss: loss }) => escapeInvisible(loss.text) },
  { title: 'Lost with all', cell: ({ total_loss: loss }) => escapeInvisible(loss.text) },
  { title: 'Restore tested', kind: 'wide', cell: (data) => <TestedRestore data={data} /> },
]

/** Says whether the selected data is safe, as `p2p data check` does. Renders nothing if there is none. */
export function DataSafetySummary({ title = 'Safety', of }: { title?: string; of: (data: DataSafety) => boolean }) {
  const { data, error } = useDataSafety()
  const rows = data?.filter(of) ?? []
  if (rows.length === 0) return null

  // An earlier answer may no longer be true.
  if (error)
    return (
      <Section title={title}>
        <p className="note">Unknown. {messageOf(error)}</p>
      </Section>
    )

  return (
    <Section title={title}>
      <div className="form">
        <DataTable label={title} rows={rows} keyOf={({ name }) => name} columns={COLUMNS} empty={null} />
        <Risks rows={rows} />
      </div>
    </Section>
  )
}

/** Says how to schedule the backups of a data directory. Renders nothing if they are scheduled. */
export function ScheduleHint({ name }: { name: string }) {
  const rows = useDataSafety().data?.filter((data) => data.name === name) ?? []
  const lacking = rows.filter(({ risks }) => risks.some(({ cause }) => cause === 'no-backup'))
  return (
    <>
      <Risks rows={rows} causes={['no-backup']} />
      {lacking.map((data) => (
        <RiskButtons key={data.name} data={data} />
      ))}
    </>
  )
}

function Risks({ rows, causes }: { rows: readonly DataSafety[]; causes?: Parameters<typeof riskLines>[1] }) {
  return riskLines(rows, causes).map((line) => {
    const [, text = line, command] = /^(.*: )(p2p .*)$/.exec(line) ?? []
    return (
      <p key={line} className="wrap">
        {escapeInvisible(text)}
        {command !== undefined && (
          <>
            <code>{escapeInvisible(command)}</code> <CopyButton text={command} />
          </>
        )}
      </p>
    )
  })
}

function DataLink({ data: { name, kind, services } }: { data: DataSafety }) {
  if (kind === 'tasks') return <span className="name">{escapeInvisible(name)}</span>
  return (
    <Link
      className="link name"
      to="/services/$service"
      params={{ service: services.includes(name) ? name : (services[0] ?? name) }}
      search={{ tab: 'backups' }}
    >
      {escapeInvisible(name)}
    </Link>
  )
}

function TestedRestore({ data: { tested_restore: test } }: { data: DataSafety }) {
  if (!test) return 'never'
  return (
    <span className={test.is_good ? undefined : 'bad'}>
      {!test.is_good && 'failed '}
      <Ago at={test.time} />
    </span>
  )
}
