import { useQueryClient } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import type { ApiPreview } from '../../../../src/api/types.ts'
import { awaitsChecks, pushWord } from '../../../../src/pushes/contract/push-text.ts'
import { call } from '../../api/http.ts'
import { type ShownProject, usePreviews } from '../../live/use-projects.ts'
import { isInProgress, type RepositoryPush, useRepositories } from '../../live/use-repositories.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { HostLinks } from '../hosts/host-links.tsx'
import { PushActions } from '../repositories/push-actions.tsx'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { Commit } from './commit.tsx'
import { PreviewSettingsButton } from './preview-settings-button.tsx'
import { useMayOperate } from '../../live/use-rights.ts'

/** A preview, or a branch whose push has yet to create one. */
interface Row {
  title: string
  preview: ApiPreview | undefined
  pushed: RepositoryPush | undefined
  word: string
  tone: Tone
  source: ApiPreview['source']
  message: string | undefined
}

const TONES: Partial<Record<string, Tone>> = {
  ready: 'ok',
  failed: 'bad',
  'not deployed': 'warn',
  'needs approval': 'warn',
}

const COLUMNS: Column<Row>[] = [
  {
    title: 'Preview',
    kind: 'fits',
    cell: (row) => {
      const { title, preview, tone, source, message = '' } = row
      return (
        <>
          {preview ? (
            <Link className="link name" to="/projects/$project" params={{ project: preview.runs_as }}>
              {escapeInvisible(title)}
            </Link>
          ) : (
            <b>{escapeInvisible(title)}</b>
          )}{' '}
          <Commit source={source} />
          <div className={tone === 'busy' ? 'muted' : tone}>{escapeInvisible(message)}</div>
          <div className="narrow">
            <Links preview={preview} />
            {preview && (
              <div className="muted">
                Expires <Ago at={preview.expires_at_ms} />
              </div>
            )}
            <Buttons {...row} />
          </div>
        </>
      )
    },
  },
  { title: 'Status', cell: ({ word, tone }) => <State word={word} tone={tone} /> },
  { title: 'Site', kind: 'wide', cell: ({ preview }) => <Links preview={preview} /> },
  { title: 'Expires', kind: 'wide', cell: ({ preview }) => preview && <Ago at={preview.expires_at_ms} /> },
  { title: '', kind: 'num wide', cell: (row) => <Buttons {...row} /> },
]

/** A project's previews, each under the name of its branch if it has one. Renders nothing if the project does not use previews. */
export function Previews({ project: { name, previews } }: { project: ShownProject }) {
  const { data } = usePreviews()
  const settings = data?.settings.find(({ project }) => project === name)
  const repository = useRepositories().data?.find((each) => each.project === name && each.previews !== undefined)
  if (!data || (!settings && !repository && previews.length === 0)) return null
  const pushes = repository?.preview_pushes.map((push) => ({ name: repository.name, push })) ?? []
  const rows = [
    ...previews.map((preview) =>
      rowOf(
        preview.branch ?? preview.name,
        preview,
        pushes.find(({ push }) => push.project === preview.runs_as),
      ),
    ),
    ...pushes
      // After a successful push, a missing preview has expired or was removed.
      .filter(({ push }) => push.state !== 'succeeded' && !previews.some(({ runs_as: own }) => own === push.project))
      .map((pushed) => rowOf(pushed.push.branch, undefined, pushed)),
  ]
  return (
    <Section
      title="Previews"
      note={settings ? `${previews.length} of at most ${settings.max}` : 'not allowed yet'}
      actions={<PreviewSettingsButton project={name} settings={settings} />}
    >
      <DataTable
        label="Previews"
        className="table-lines table-roomy"
        rows={rows}
        keyOf={({ title, preview, pushed }) => preview?.runs_as ?? pushed?.push.project ?? title}
        columns={COLUMNS}
        empty={
          <Empty title="No previews">
            {repository ? (
              <>
                Each branch that matches <code>{escapeInvisible(repository.previews ?? '')}</code> gets one.
              </>
            ) : (
              <>
                Create one with <code>p2p deploy --preview NAME</code>, or choose their branches in the repository's
                settings.
              </>
            )}
          </Empty>
        }
      />
    </Section>
  )
}

function rowOf(title: string, preview: ApiPreview | undefined, pushed: Row['pushed']): Row {
  const row = (word: string, source: Row['source'], message: Row['message']): Row => ({
    title,
    preview,
    pushed,
    word,
    tone: TONES[word] ?? 'busy',
    source,
    message,
  })
  const push = pushed?.push
  // A preview does not know of a push that is being checked out, or that has failed before its deploy.
  const isPushNewer = isInProgress(push) || (push?.state === 'failed' && push.at_ms >= (preview?.deployed_at_ms ?? 0))
  if (preview && (!isPushNewer || preview.state === 'removing' || preview.state === 'seeding'))
    return row(preview.state, preview.source, preview.problem)
  if (push?.approval) return row('needs approval', push, push.message)
  if (push && awaitsChecks(push))
    return { ...row(pushWord(push), push, push.message), tone: isInProgress(push) ? 'busy' : 'bad' }
  return row(isInProgress(push) ? 'deploying' : preview ? 'failed' : 'not deployed', push, push?.message)
}

function Links({ preview }: Pick<Row, 'preview'>) {
  return (
    <span className="addresses">
      <HostLinks names={preview?.hosts ?? []} />
    </span>
  )
}

function Buttons({ preview, pushed }: Row) {
  return (
    <span className="buttons">
      {pushed && <PushActions {...pushed} />}
      {preview && <RemoveButton preview={preview} />}
    </span>
  )
}

function RemoveButton({ preview: { project, name, branch, state } }: { preview: ApiPreview }) {
  const queries = useQueryClient()
  if (!useMayOperate({ project }) || state === 'removing') return null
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
