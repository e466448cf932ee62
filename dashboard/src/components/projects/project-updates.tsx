import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import type { ApiResult } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

type Item = ApiResult<'GET /api/outdated'>['items'][number]

const EVERY_MS = 60_000

const COLUMNS: Column<Item>[] = [
  { title: 'Name', kind: 'grow fits', cell: (item) => <Description item={item} /> },
  // A newer build is not a fault, so it gets no warning colour.
  { title: 'State', cell: ({ state }) => <State word={state} tone={state === 'current' ? 'ok' : 'off'} /> },
  { title: 'Checked', kind: 'wide', cell: ({ checked_at_ms: atMs }) => atMs !== undefined && <Ago at={atMs} /> },
]

/** Shows which of the open project's images and runtimes have a newer build. */
export function ProjectUpdates() {
  const { project, isOperator } = useOpenProject()
  const queries = useQueryClient()
  const query = { project: project.name }
  const { data, isError } = useQuery({
    queryKey: ['outdated', project.name, project.revision?.number],
    queryFn: ({ signal }) => call('GET /api/outdated', { query, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  const check = useMutation({
    mutationFn: () => call('POST /api/outdated', { query }),
    onSuccess: () => queries.invalidateQueries({ queryKey: ['outdated'] }),
  })

  // A runtime that belongs to the machine has no version here, so its row would say nothing.
  const items = data?.items.filter(({ kind, running }) => kind !== 'runtime' || running !== undefined) ?? []
  if (isError || items.length === 0) return null

  const button = (
    <button type="button" className="link-button" disabled={check.isPending} onClick={() => check.mutate()}>
      {check.isPending ? 'Checking…' : 'Check now'}
    </button>
  )
  return (
    <Section title="Images and runtimes" actions={isOperator && button}>
      {check.error && (
        <p className="note note-warn" role="alert">
          {check.error.message}
        </p>
      )}
      {items.some(({ state }) => state === 'outdated') && (
        <p className="note">
          Newer builds are available. To install them, {isOperator ? 'run' : 'an operator runs'}{' '}
          <code>p2p update {project.name}</code>
        </p>
      )}
      <DataTable
        label="Versions"
        className="table-lines"
        columns={COLUMNS}
        rows={items}
        keyOf={({ service, name }) => `${service} ${name}`}
        empty={null}
      />
    </Section>
  )
}

function Description({ item: { name, kind, service, running, newest, reason } }: { item: Item }) {
  return (
    <>
      <span className="name">{escapeInvisible(name)}</span>{' '}
      <span className="muted">
        {kind === 'runtime' ? 'of' : `${kind} of`} {service}
      </span>
      {running !== undefined && (
        <div className="small">{escapeInvisible(newest ? `${running} → ${newest}` : running)}</div>
      )}
      {reason !== undefined && <div className="muted small">{escapeInvisible(reason)}</div>}
    </>
  )
}
