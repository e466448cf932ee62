import { Button, Checkbox, NativeSelect, TextInput } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { type ChangeEvent, type FormEvent, useState } from 'react'
import {
  DATABASE_KINDS,
  DATABASE_TITLES,
  type DatabaseKind,
  newDatabaseText,
} from '../../../../src/base/services/databases.ts'
import { call } from '../../api/http.ts'
import { useDeployments } from '../../live/use-deployments.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { FileAddition, isCompose, usualKey } from './file-addition.tsx'

type Fields = Record<'key' | 'version' | 'variable', string>

/** Adds a database to the project's file, and gives its URL to the services. */
export function AddDatabaseButton({ project }: { project: ShownProject }) {
  const [isOpen, setOpen] = useState(false)
  if (!useMayOperate({ project: project.name }) || project.preview) return null
  const close = (): void => setOpen(false)
  return (
    <>
      <StyledButton onClick={() => setOpen(true)}>Add database…</StyledButton>
      <Dialog title="Add a database" isWide isOpen={isOpen} onClose={close}>
        {isCompose(project) ? (
          <p>
            In a Compose file, a database is an ordinary service. Add one with its image, a named volume for its data,
            and a password from a variable{project.repository?.stored_file && '. The file is under Settings'}.
          </p>
        ) : (
          <DatabaseForm project={project} onClose={close} />
        )}
      </Dialog>
    </>
  )
}

function DatabaseForm({ project, onClose }: { project: ShownProject; onClose: () => void }) {
  const { data: versions } = useQuery({
    queryKey: ['database-versions'],
    queryFn: async ({ signal }) => (await call('GET /api/repos', { signal })).database_versions,
  })
  const deployments = useDeployments().data
  const apps = (deployments ?? []).flatMap(({ deployment: { service, database, bucket } }) =>
    project.services.includes(service) && !database && !bucket ? service : [],
  )
  const [kind, setKind] = useState<DatabaseKind>('postgres')
  const [typed, setTyped] = useState<Partial<Fields>>({})
  const [excluded, setExcluded] = useState<string[]>([])
  const [isSubmitted, setSubmitted] = useState(false)
  const fields = { ...suggestedNames(project, kind), version: versions?.[kind] ?? '', ...typed }
  const { key, variable } = fields
  const database = `${kind}:${fields.version}`
  const clients = apps.filter((service) => !excluded.includes(service))
  if (isSubmitted)
    return (
      <FileAddition
        project={project}
        lines={[
          'services:',
          `  ${key}: ${newDatabaseText(database)}`,
          ...clients.flatMap((service) => [
            `  ${usualKey(project, service)}:`,
            '    env:',
            `      ${variable}: "{url:${key}}"`,
          ]),
        ]}
        edit={(text, { addDatabase, keyOf }) =>
          addDatabase(text, {
            key,
            database,
            variable,
            clients: clients.map((service) => keyOf(text, project.name, service)),
          })
        }
        onDone={onClose}
        onCancel={() => setSubmitted(false)}
      />
    )
  const input = (name: keyof Fields) => ({
    value: fields[name],
    required: true,
    withAsterisk: false,
    autoCapitalize: 'none',
    spellCheck: false,
    onChange: ({ currentTarget: { value } }: ChangeEvent<HTMLInputElement>) =>
      setTyped({ ...typed, [name]: value.trim() }),
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    setSubmitted(true)
  }
  return (
    <form className="form" onSubmit={submit}>
      <div className="form-row form-row-even">
        <NativeSelect
          label="Kind"
          data={DATABASE_KINDS.map((value) => ({ value, label: DATABASE_TITLES[value] }))}
          value={kind}
          onChange={(event) => {
            setKind(event.currentTarget.value as DatabaseKind)
            setTyped(({ version: _version, ...names }) => names)
          }}
          data-autofocus
        />
        <TextInput label="Version" pattern="\d+(\.\d+)*" title="A version such as 17 or 11.4" {...input('version')} />
      </div>
      <div className="form-row form-row-even">
        <TextInput label="Name" pattern="[A-Za-z][\w\-]*" title="Letters, digits, - and _" {...input('key')} />
        <TextInput
          label="Variable with its URL"
          pattern="[A-Za-z_]\w*"
          title="Letters, digits and _"
          {...input('variable')}
        />
      </div>
      {apps.map((service) => (
        <Checkbox
          key={service}
          label={`Connect ${service}`}
          checked={clients.includes(service)}
          onChange={({ currentTarget: { checked } }) =>
            setExcluded(checked ? excluded.filter((each) => each !== service) : [...excluded, service])
          }
        />
      ))}
      <div className="form-row">
        <Button type="submit" disabled={!deployments || fields.version === ''}>
          {project.repository?.stored_file ? 'Show the plan' : 'Show the lines'}
        </Button>
        <Button variant="default" onClick={onClose}>
          Cancel
        </Button>
      </div>
    </form>
  )
}

function suggestedNames({ name, services }: ShownProject, kind: DatabaseKind): Omit<Fields, 'version'> {
  const [key, variable] = kind === 'redis' || kind === 'valkey' ? ['redis', 'REDIS'] : ['db', 'DATABASE']
  for (let number = 1; ; number++) {
    const suffix = number === 1 ? '' : number
    if (!services.includes(`${name}-${key}${suffix}`))
      return { key: `${key}${suffix}`, variable: `${variable}${suffix}_URL` }
  }
}
