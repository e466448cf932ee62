import { TextInput } from '@mantine/core'
import { useQuery, useQueryClient } from '@tanstack/react-query'
import { type ReactNode, useState } from 'react'
import type { ApiResult } from '../../../../src/api/types.ts'
import { amountText, RESOURCES } from '../../../../src/deploy/contract/project-limits.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { Facts, Section } from '../section.tsx'
import { Meter } from '../services/calls.tsx'

type Status = ApiResult<'GET /api/projects/{project}/limits'>

const EVERY_MS = 10_000
const LABELS = { memory_mb: 'Memory (MB)', cpus: 'CPU (cores)', instances: 'Instances', disk_mb: 'Disk (MB)' }

/** Shows what a project and its previews use, against the limits that an admin has set. */
export function ProjectLimits({ project }: { project: string }) {
  const isAdmin = hasRole(useLive().session.me, 'admin')
  const { data: status } = useQuery({
    queryKey: ['project-limits', project],
    queryFn: ({ signal }) => call('GET /api/projects/{project}/limits', { params: { project }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  if (!status) return null
  const { use, limits, notes } = status
  const facts = RESOURCES.flatMap(({ resource, field, title }): [string, ReactNode][] => {
    const used = use[field]
    const limit = limits[field]
    if (used === undefined) return []
    const text = (amount: number): string => (resource === 'instances' ? String(amount) : amountText(resource, amount))
    if (limit === undefined) return [[title, text(used)]]
    const value = (
      <>
        <Meter percent={used === 0 ? 0 : (100 * used) / limit} isWarning={used > limit} />
        {used} of {text(limit)}
        {used > limit && <strong>, over the limit</strong>}
      </>
    )
    return [[title, value]]
  })
  const hasLimits = Object.keys(limits).length > 0
  return (
    <Section
      title="Resources"
      note={hasLimits ? !isAdmin && 'An admin can change the limits' : 'No limits'}
      actions={isAdmin && <LimitsButton status={status} />}
    >
      <Facts facts={facts} isRow />
      {notes.map((note) => (
        <p key={note} className="muted small">
          {note}
        </p>
      ))}
    </Section>
  )
}

function LimitsButton({ status: { project, limits } }: { status: Status }) {
  const queries = useQueryClient()
  const [edits, setEdits] = useState<Partial<Record<keyof typeof LABELS, string>>>({})
  // Text that is not a number is sent as it is, so that the coordinator refuses it. As NaN, it would become null and lift the limit.
  const limitOf = (text: string) => (text === '' ? null : Number.isFinite(Number(text)) ? Number(text) : text)
  const body = Object.fromEntries(Object.entries(edits).map(([field, text]) => [field, limitOf(text.trim())]))
  return (
    <ConfirmButton
      text="Limits…"
      title={`Limits of ${project}`}
      confirm="Save"
      appearance="link"
      perform={() => call('POST /api/projects/{project}/limits', { params: { project }, body })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['project-limits', project] }).then(() => setEdits({}))}
    >
      <div className="form">
        <p>They cover all instances of the project and its previews. A limit below the present use stops nothing.</p>
        {RESOURCES.map(({ field }) => (
          <TextInput
            key={field}
            inputMode="decimal"
            label={LABELS[field]}
            placeholder="No limit"
            value={edits[field] ?? String(limits[field] ?? '')}
            onChange={(event) => setEdits({ ...edits, [field]: event.currentTarget.value })}
          />
        ))}
      </div>
    </ConfirmButton>
  )
}
