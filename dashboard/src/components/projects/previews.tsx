import { useQueryClient } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import type { Preview } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import { type ShownProject, usePreviews } from '../../live/use-projects.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { HostLinks } from '../hosts/host-links.tsx'
import { Section } from '../section.tsx'
import { State, type Tone } from '../state.tsx'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { Commit } from './commit.tsx'

const TONES: Partial<Record<Preview['state'], Tone>> = { ready: 'ok', failed: 'bad' }

const COLUMNS: Column<Preview>[] = [
  {
    title: 'Preview',
    kind: 'fits',
    cell: (preview) => (
      <>
        <Link className="link name" to="/projects/$project" params={{ project: preview.runs_as }}>
          {escapeInvisible(preview.branch ?? preview.name)}
        </Link>{' '}
        <Commit source={preview.source} />
        <div className={preview.state === 'failed' ? 'bad' : 'muted'}>{escapeInvisible(preview.problem ?? '')}</div>
        <div className="narrow">
          <Links preview={preview} />
          Expires <Ago at={preview.expires_at_ms} /> <RemoveButton preview={preview} />
        </div>
      </>
    ),
  },
  { title: 'Status', cell: ({ state }) => <State word={state} tone={TONES[state] ?? 'busy'} /> },
  { title: 'Site', kind: 'wide', cell: (preview) => <Links preview={preview} /> },
  { title: 'Expires', kind: 'wide', cell: ({ expires_at_ms: atMs }) => <Ago at={atMs} /> },
  { title: '', kind: 'num wide', cell: (preview) => <RemoveButton preview={preview} /> },
]

/** A project's previews, each under the name of its branch if it has one. Renders nothing if the project may have none. */
export function Previews({ project: { name, previews } }: { project: ShownProject }) {
  const settings = usePreviews().data?.settings.find(({ project }) => project === name)
  if (!settings && previews.length === 0) return null
  return (
    <Section title="Previews" note={settings && `${previews.length} of at most ${settings.max}`}>
      <DataTable
        label="Previews"
        className="table-lines table-roomy"
        rows={previews}
        keyOf={(preview) => preview.name}
        columns={COLUMNS}
        empty={
          <Empty title="No previews">
            Create one with <code>p2p deploy --preview NAME</code>, or choose their branches in the repository's
            settings.
          </Empty>
        }
      />
    </Section>
  )
}

function Links({ preview }: { preview: Preview }) {
  return (
    <span className="addresses">
      <HostLinks names={preview.hosts} />
    </span>
  )
}

function RemoveButton({ preview: { project, name, branch, state } }: { preview: Preview }) {
  const queries = useQueryClient()
  if (!hasRole(useLive().session.me, 'operator') || state === 'removing') return null
  return (
    <ConfirmButton
      text="Remove…"
      title={`Remove the preview ${escapeInvisible(branch ?? name)}`}
      appearance="link"
      isDangerous
      perform={() => call('DELETE /api/previews/{project}/{name}', { params: { project, name } })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['previews'] })}
    >
      Its services, hosts, secrets and data are deleted.
      {branch !== undefined && ' The next push to its branch creates it again.'}
    </ConfirmButton>
  )
}
