import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { Button, NativeSelect } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { type ReactNode, useState } from 'react'
import type { ApiDeploymentHistoryEntry } from '../../../../src/api/types.ts'
import type { RollbackPreview } from '../../../../src/deploy/contract/rollback.ts'
import { call, messageOf } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { type ButtonStyle, StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { shortTime } from '../format.ts'
import { RollBackProjectButton } from '../projects/roll-back-project.tsx'
import { ShortTime, useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { Comparison, ComparisonTable, type Row } from '../comparison.tsx'
import { Commit } from '../projects/commit.tsx'
import { serviceRows } from './plan-view.tsx'
import { useProjects } from '../../live/use-projects.ts'
import { useMayOperate } from '../../live/use-rights.ts'

const EVERY_MS = 10_000

/** Returns every generation of a service, newest first. */
export function useHistory(service: string, isNeeded = true) {
  return useQuery({
    queryKey: ['deployment', service, 'history'],
    queryFn: async ({ signal }) =>
      (await call('GET /api/deployments/{service}/history', { params: { service }, signal })).history,
    enabled: isNeeded,
    refetchInterval: pollEvery(EVERY_MS),
  })
}

/**
 * Returns what the coordinator would do on a rollback of a service outside a project. Only operators may ask.
 * @param generation empty for the default target
 */
export function useRollbackPreview(service: string, generation = '', isNeeded = true) {
  const projects = useProjects()
  const isAlone = !projects.isPending && !projects.data?.some(({ services }) => services.includes(service))
  return useQuery({
    queryKey: ['deployment', service, 'rollback', generation],
    queryFn: ({ signal }) =>
      call('GET /api/deployments/{service}/rollback', {
        params: { service },
        query: generation === '' ? {} : { generation },
        signal,
      }),
    enabled: useMayOperate({ service }) && isAlone && isNeeded,
    refetchInterval: pollEvery(EVERY_MS),
    staleTime: 0,
  })
}

/**
 * Rolls back a service, or else its project, whose services have only been tried together. Renders nothing if there is nothing to return to
 * or the user lacks the operator role, except for a `fallback`.
 */
export function RollBackButton(props: { service: string; appearance?: ButtonStyle; fallback?: ReactNode }) {
  const { service, appearance, fallback } = props
  const [isOpen, setOpen] = useState(false)
  const { current, target } = useRollbackPreview(service).data ?? {}
  const project = useProjects().data?.find(({ services }) => services.includes(service))
  const mayOperate = useMayOperate({ project: project?.name })
  if (project) return mayOperate ? <RollBackProjectButton project={project} appearance={appearance} /> : fallback
  if (!target) return fallback

  return (
    <>
      <StyledButton appearance={appearance} onClick={() => setOpen(true)}>
        {target.version === current?.version
          ? 'Roll back the last change'
          : `Roll back to ${escapeInvisible(versionText(target.version))}`}
      </StyledButton>
      <Dialog title={`Roll back ${escapeInvisible(service)}`} isOpen={isOpen} onClose={() => setOpen(false)}>
        <RollBackForm service={service} target={target} onClose={() => setOpen(false)} />
      </Dialog>
    </>
  )
}

function RollBackForm(props: { service: string; target: RollbackPreview['current']; onClose: () => void }) {
  const { service, target, onClose } = props
  const queries = useQueryClient()
  const now = useNow()
  const history = useHistory(service).data ?? []
  const [chosen, setChosen] = useState('')
  const { data: preview, error } = useRollbackPreview(service, chosen)
  const rolling = useMutation({
    mutationFn: (fingerprint: string) =>
      call('POST /api/deployments/{service}/rollback', {
        params: { service },
        body: { ...(chosen !== '' && { generation: Number(chosen) }), fingerprint },
      }),
    onSuccess: onClose,
    // After a refusal, this shows what the rollback would do now.
    onSettled: () => void queries.invalidateQueries(),
  })
  const failure = error ?? rolling.error
  return (
    <div className="form">
      <NativeSelect
        label="Roll back to"
        value={chosen}
        onChange={(event) => setChosen(event.currentTarget.value)}
        data={[
          { value: '', label: `${versionText(target.version)}, generation ${target.generation} (default)` },
          ...history.slice(1).map(({ deployment: { version, generation, at_ms: atMs }, state }) => ({
            value: String(generation),
            label: `${versionText(version)}, generation ${generation}, ${shortTime(atMs, now)}, ${state}`,
          })),
        ]}
      />
      {preview ? (
        <PreviewText preview={preview} history={history} />
      ) : (
        !error && <p className="muted">Computing changes…</p>
      )}
      {failure && <ErrorMessage>{messageOf(failure)}</ErrorMessage>}
      <div className="form-row">
        <Button
          loading={rolling.isPending}
          disabled={!preview || preview.refusals.length > 0}
          onClick={() => preview && rolling.mutate(preview.fingerprint)}
          data-autofocus
        >
          {preview?.restored.length ? 'Roll back anyway' : 'Roll back'}
        </Button>
        <Button variant="default" onClick={onClose}>
          Cancel
        </Button>
      </div>
    </div>
  )
}

function PreviewText({
  preview,
  history,
}: {
  preview: RollbackPreview
  history: readonly ApiDeploymentHistoryEntry[]
}) {
  const lines = (texts: readonly string[], className: string) =>
    texts.map((text) => (
      <p key={text} className={`${className} wrap`}>
        {escapeInvisible(text)}.
      </p>
    ))
  return (
    <>
      {lines([preview.summary], '')}
      <VersionTable history={history} generation={preview.current.generation} preview={preview} />
      {lines(preview.notes, 'muted')}
      {lines(preview.restored, 'warn')}
      {lines(
        preview.refusals.map(({ message }) => `Refused: ${message}`),
        'bad',
      )}
    </>
  )
}

/** Shows the current generation, and compares it with the result of a rollback if there is a preview. */
export function VersionTable(props: {
  history: readonly ApiDeploymentHistoryEntry[]
  generation: number
  preview: RollbackPreview | undefined
}) {
  const { history, generation, preview } = props
  const find = (desired?: number) => history.find(({ deployment }) => deployment.generation === desired)?.deployment
  const target = preview?.target
  const current = find(generation)
  const earlier = find(target?.generation)
  if (!current) return null

  // Only the services of projects have a comparison.
  if (preview?.comparison?.length) return <Comparison rows={preview.comparison} />

  const hasCommit = (current.source?.commit ?? earlier?.source?.commit) !== undefined
  const commit = {
    subject: 'Commit',
    current: <Commit source={current.source} />,
    after: <Commit source={earlier?.source} />,
  }
  const rows: Row[] = [
    { subject: 'Version', current: versionText(current.version), after: target && versionText(target.version) },
    ...(hasCommit ? [commit] : []),
    ...serviceRows(preview?.changes ?? [], `as in generation ${target?.generation}`),
    {
      subject: 'Deployed',
      current: <ShortTime at={current.at_ms} />,
      after: earlier && <ShortTime at={earlier.at_ms} />,
    },
    { subject: 'Reason', current: current.reason || undefined, after: earlier?.reason || undefined },
  ]
  return <ComparisonTable rows={rows} after={target !== undefined && 'After rollback'} />
}
