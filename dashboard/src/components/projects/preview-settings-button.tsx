import { Checkbox, TextInput } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiResult } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import { ConfirmButton } from '../confirm-button.tsx'

type Settings = ApiResult<'PUT /api/previews/{project}'>

/** Allows a project's previews, or changes their settings. Renders nothing unless the user is an admin. */
export function PreviewSettingsButton({ project, settings }: { project: string; settings: Settings | undefined }) {
  const queries = useQueryClient()
  const [edits, setEdits] = useState<{
    hosts?: string
    max?: string
    instances?: string
    memory?: string
    isPublic?: boolean
  }>({})
  if (!hasRole(useLive().session.me, 'admin')) return null
  const {
    hosts = settings?.hosts.join(', ') ?? '',
    max = String(settings?.max ?? ''),
    instances = String(settings?.instances ?? ''),
    memory = String(settings?.memory_mb ?? ''),
    isPublic = settings?.is_public ?? false,
  } = edits
  const body = {
    hosts: hosts.split(/[\s,]+/).filter(Boolean),
    is_public: isPublic,
    ...(max !== '' && { max: Number(max) }),
    ...(instances !== '' && { instances: Number(instances) }),
    ...(memory !== '' && { memory_mb: Number(memory) }),
    // The request replaces all settings.
    ...(settings && { expire_ms: settings.expire_ms, seed: settings.seed }),
  }
  return (
    <ConfirmButton
      text={settings ? 'Preview settings…' : 'Allow previews…'}
      title={`Previews of ${project}`}
      confirm="Save"
      appearance="link"
      perform={() => call('PUT /api/previews/{project}', { params: { project }, body })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['previews'] }).then(() => setEdits({}))}
    >
      <div className="form">
        <TextInput
          label="Hosts"
          description="Patterns for the hostnames that previews may use."
          placeholder="*.shop.example"
          autoCapitalize="none"
          value={hosts}
          onChange={(event) => setEdits({ ...edits, hosts: event.currentTarget.value })}
          data-autofocus
        />
        <TextInput
          type="number"
          label="Maximum number of previews"
          placeholder="10"
          value={max}
          onChange={(event) => setEdits({ ...edits, max: event.currentTarget.value })}
        />
        <TextInput
          type="number"
          label="Instances per service"
          placeholder="1"
          value={instances}
          onChange={(event) => setEdits({ ...edits, instances: event.currentTarget.value })}
        />
        <TextInput
          type="number"
          label="Memory per instance (MB)"
          placeholder="1024"
          value={memory}
          onChange={(event) => setEdits({ ...edits, memory: event.currentTarget.value })}
        />
        <Checkbox
          label="Visitors need no login"
          checked={isPublic}
          onChange={(event) => setEdits({ ...edits, isPublic: event.currentTarget.checked })}
        />
      </div>
    </ConfirmButton>
  )
}
