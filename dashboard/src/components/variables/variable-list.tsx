import { useQueryClient } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { type ReactNode, useState } from 'react'
import { cutText } from '../../../../src/base/text/cut-text.ts'
import { reachText } from '../../../../src/deploy/contract/variable-text.ts'
import { call } from '../../api/http.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { StyledButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty, type ListQuery } from '../empty.tsx'
import { Section } from '../section.tsx'
import { SetSecretButton } from '../services/set-secret-button.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { AddForm, type Editing, EditDialog, PasteDialog, RemoveDialog, type Variable } from './variable-forms.tsx'
import './variables.css'

const VALUE_LENGTH_MAX = 160

/** A list of a project's variables, which operators can change. @param props.service shows only what that service gets */
export function VariableList(props: {
  project: ShownProject
  rows: Variable[]
  query: ListQuery
  service?: string
  forPreviews?: boolean
  intro: string
  children?: ReactNode
}) {
  const { project, rows, query, service, forPreviews = false } = props
  const isOperator = useMayOperate({ project: project.name })
  const queries = useQueryClient()
  // A dialog keeps the rows with which it was opened, so that the coordinator notices another user's change.
  const [dialog, setDialog] = useState<ReactNode>()
  const [warnings, setWarnings] = useState<string[]>([])
  const own = rows.filter((row) => row.changed_at_ms !== undefined && (forPreviews || row.source === 'project'))
  const editing: Editing = {
    own,
    others: rows.filter((row) => !own.includes(row)),
    restarts: !forPreviews && project.services.length > 0,
    mayBeUndone: !forPreviews && project.undo === 'auto',
    close: () => setDialog(undefined),
    compare: ({ edits: variables, isIntended }, signal) =>
      call('POST /api/projects/{project}/variables', {
        params: { project: project.name },
        body: { variables, for_previews: forPreviews, is_intended: isIntended || undefined, dry_run: true },
        signal,
      }),
    async save({ edits, isIntended }) {
      const variables = edits.map((edit) => ({
        ...edit,
        if_changed_at_ms: own.find(({ name }) => name === edit.name)?.changed_at_ms ?? 0,
      }))
      const result = await call('POST /api/projects/{project}/variables', {
        params: { project: project.name },
        body: { variables, for_previews: forPreviews, is_intended: isIntended || undefined },
      }).finally(() => void queries.invalidateQueries())
      setWarnings(result.warnings)
    },
  }
  const opener = (text: string, opened: ReactNode, appearance: 'link' | 'quiet' = 'link'): ReactNode => (
    <StyledButton appearance={appearance} isDisabled={query.isPending} onClick={() => setDialog(opened)}>
      {text}
    </StyledButton>
  )
  const actionsOf = (row: Variable): ReactNode =>
    own.includes(row) ? (
      <span className="buttons">
        {opener('Edit…', <EditDialog editing={editing} row={row} />)}
        {opener('Remove…', <RemoveDialog editing={editing} row={row} />, 'quiet')}
      </span>
    ) : row.source === 'service' ? (
      <Link to="/services/$service" params={{ service: row.services[0] ?? '' }}>
        Open service
      </Link>
    ) : (
      row.source === 'file' && row.secret !== undefined && <SetSecretButton name={row.secret} />
    )
  const sources: Record<Variable['source'], string> = {
    project: project.preview ? 'This preview' : 'Project',
    previews: 'All previews',
    file: escapeInvisible(project.file ?? 'File'),
    service: 'Set for the service',
    default: 'Default',
    node: 'P2P Core',
  }
  const columns: Column<Variable>[] = [
    { title: 'Name', cell: ({ name }) => <span className="name">{escapeInvisible(name)}</span> },
    { title: 'Value', kind: 'grow', cell: valueOf },
    { title: 'Source', cell: ({ source }) => sources[source] },
    {
      title: 'Services',
      cell: (row) =>
        reachText(row)
          .split('; ')
          .map((part) => (
            <div key={part} className={row.services.length === 0 || row.is_outdated ? 'warn' : 'muted'}>
              {part}
            </div>
          )),
    },
    { title: '', kind: 'num', cell: (row) => isOperator && actionsOf(row) },
  ]
  const title = forPreviews ? 'Variables for previews' : 'Variables'
  return (
    <Section title={title} actions={isOperator && opener('Paste .env…', <PasteDialog editing={editing} />)}>
      <div className="variables-intro">
        <p className="muted">{props.intro}</p>
        {isOperator && <AddForm editing={editing} />}
        {warnings.length > 0 && (
          <div className="note note-warn" role="status">
            {warnings.map((text) => (
              <p key={text}>{escapeInvisible(text)}</p>
            ))}
          </div>
        )}
        {props.children}
      </div>
      <DataTable
        label={title}
        className="table-variables"
        rows={rows.filter((row) => !service || row.services.includes(service))}
        keyOf={(row) => `${row.name} ${row.changed_at_ms === undefined ? row.services[0] : ''}`}
        columns={columns}
        empty={<Empty title="No variables" query={query} />}
      />
      {dialog}
    </Section>
  )
}

function valueOf({ value, secret = '', is_secret: isSecret }: Variable): ReactNode {
  if (value)
    return (
      <span className="mono variable-value">
        {cutText(value, VALUE_LENGTH_MAX).split('\n').map(escapeInvisible).join('\n')}
      </span>
    )
  return <span className="muted">{isSecret ? `secret ${secret}` : value === '' ? 'empty' : 'hidden'}</span>
}
