import { Button, TextInput } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { type FormEvent, useState } from 'react'
import type { ApiResult } from '../../../../src/api/types.ts'
import { defaultHost } from '../../../../src/base/net/default-host.ts'
import { call, messageOf } from '../../api/http.ts'
import { ErrorMessage } from '../empty.tsx'
import { useDefaultDomain } from '../hosts/default-domain.tsx'
import { escapeInvisible } from '../visible-text.ts'

export type CreatedProject = ApiResult<'POST /api/templates/projects'> & { project: string }

interface FormProps {
  template: ApiResult<'GET /api/templates'>['templates'][number]
  takenNames: readonly string[]
  onCreated: (created: CreatedProject) => Promise<void>
  onCancel: () => void
}

const TESTED = {
  yes: 'Built in and tested.',
  'stand-in': 'Built in. Tested with a packaged build of the application, not with its official image.',
  no: 'Untested.',
}

export function TemplateForm({ template, takenNames, onCreated, onCancel }: FormProps) {
  const { data: domain } = useDefaultDomain()
  const { data: backups } = useQuery({
    queryKey: ['templates', 'backups'],
    queryFn: ({ signal }) => call('GET /api/default-backups', { signal }),
  })
  const [project, setProject] = useState(() => freeName(template.name, takenNames))
  const [typedHost, setHost] = useState<string>()
  const host = typedHost ?? (domain ? defaultHost(domain, project) : '')
  const creating = useMutation({
    mutationFn: () => call('POST /api/templates/projects', { body: { template: template.name, project, host } }),
    onSuccess: (result) => onCreated({ ...result, project }),
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    creating.mutate()
  }
  return (
    <form className="form" onSubmit={submit}>
      <p className="muted">{TESTED[template.tested]} Nothing runs until you have approved its plan.</p>
      <TextInput
        label="Project name"
        value={project}
        onChange={(event) => setProject(event.currentTarget.value.trim())}
        autoCapitalize="none"
        spellCheck={false}
        data-autofocus
      />
      <TextInput
        label="Host"
        description={
          domain === '' && 'Point its DNS record at your gateways, or set a default domain on the Hosts page.'
        }
        placeholder="app.example"
        value={host}
        onChange={(event) => setHost(event.currentTarget.value.trim())}
        autoCapitalize="none"
        spellCheck={false}
      />
      {backups?.settings && <p>Its databases and volumes are backed up to {escapeInvisible(backups.settings.to)}.</p>}
      {backups && !backups.settings && (
        <p className="warn">
          Its data will have no backup, because the cluster has no default destination. Set one before you deploy:{' '}
          <code>p2p backups default --to DESTINATION</code>
        </p>
      )}
      {creating.error && <ErrorMessage>{messageOf(creating.error)}</ErrorMessage>}
      <div className="form-row">
        <Button type="submit" loading={creating.isPending} disabled={project === '' || host === ''}>
          Show plan
        </Button>
        <Button variant="default" onClick={onCancel}>
          Cancel
        </Button>
      </div>
    </form>
  )
}

function freeName(template: string, taken: readonly string[]): string {
  const first = template
    .toLowerCase()
    .replace(/^.*\//, '')
    .replaceAll('.', '-')
    .replace(/^(?![a-z])/, 'app-')
  let name = first
  for (let count = 2; taken.includes(name); count++) name = `${first}-${count}`
  return name
}
