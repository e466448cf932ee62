import { Textarea, TextInput } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { ServiceChangeNote } from '../projects/project-note.tsx'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { useServiceAction } from './service-control.tsx'
import { useMayOperate } from '../../live/use-rights.ts'
import { typedValue } from '../../../../src/base/text/variables.ts'

const REDEPLOYS =
  'The service is redeployed with the change, and rolled back if it does not become healthy. A stopped service stays stopped.'

/** A deployment's environment variables. Operators see their values and can change them. */
export function Variables({ deployment }: Pick<ApiDeploymentStatus, 'deployment'>) {
  const { service, generation, env_names: names = [] } = deployment
  const isOperator = useMayOperate({ service })
  const { onDone } = useServiceAction(service)
  const { data, error } = useQuery({
    queryKey: ['variables', service, generation],
    queryFn: ({ signal }) => call('GET /api/deployments/{service}/env', { params: { service }, signal }),
    enabled: isOperator && names.length > 0,
  })
  const values = new Map(Object.entries(data?.env ?? {}))
  const columns: Column<string>[] = [
    { title: 'Name', cell: (name) => <span className="name">{escapeInvisible(name)}</span> },
    {
      title: 'Value',
      kind: 'grow',
      cell: (name) =>
        isOperator ? (
          <span className="mono">{escapeInvisible(values.get(name) ?? '')}</span>
        ) : (
          <span className="muted">hidden</span>
        ),
    },
    {
      title: '',
      kind: 'num',
      cell: (name) =>
        values.has(name) && (
          <span className="buttons">
            <SetVariableButton key={generation} service={service} name={name} value={values.get(name)} />
            <ConfirmButton
              text="Remove…"
              title={`Remove ${escapeInvisible(name)}`}
              appearance="quiet"
              isDangerous
              perform={() => setVariable(service, name, null)}
              onDone={onDone}
            >
              <div className="form">
                <p>{REDEPLOYS}</p>
                <ServiceChangeNote service={service} />
              </div>
            </ConfirmButton>
          </span>
        ),
    },
  ]
  return (
    <Section
      title="Environment variables"
      note={`${names.length}`}
      actions={isOperator && <SetVariableButton key={generation} service={service} />}
    >
      {error && <ErrorMessage>{messageOf(error)}</ErrorMessage>}
      <DataTable
        label="Environment variables"
        className="table-settings"
        rows={names}
        keyOf={(name) => name}
        columns={columns}
        empty={<Empty title="No variables" />}
      />
      <p className="muted">
        These variables override those in the manifest, which are not listed.{' '}
        {deployment.project !== undefined && (
          <Link to="/projects/$project/variables" params={{ project: deployment.project }} search={{ service }}>
            See all its variables
          </Link>
        )}
      </p>
    </Section>
  )
}

/** Edits a variable, or adds one if there is no `name`. */
function SetVariableButton(props: { service: string; name?: string; value?: string | undefined }) {
  const { service } = props
  const { onDone } = useServiceAction(service)
  const [name, setName] = useState(props.name ?? '')
  const [value, setValue] = useState(props.value ?? '')
  const isNew = props.name === undefined
  return (
    <ConfirmButton
      text={isNew ? 'Add variable…' : 'Edit…'}
      title={isNew ? 'Add a variable' : `Edit ${escapeInvisible(name)}`}
      confirm="Save and redeploy"
      appearance="link"
      perform={() => setVariable(service, name.trim(), value === props.value ? value : typedValue(value))}
      onDone={onDone}
    >
      <div className="form">
        {isNew && (
          <TextInput
            label="Name"
            value={name}
            onChange={(event) => setName(event.currentTarget.value)}
            data-autofocus
          />
        )}
        <Textarea
          label="Value"
          description="Stored in the deployment's history. Use a secret for passwords and keys."
          spellCheck={false}
          value={value}
          onChange={(event) => setValue(event.currentTarget.value)}
          data-autofocus
        />
        <p>{REDEPLOYS}</p>
        <ServiceChangeNote service={service} />
      </div>
    </ConfirmButton>
  )
}

function setVariable(service: string, name: string, value: string | null): Promise<unknown> {
  return call('PUT /api/deployments/{service}', { params: { service }, body: { env: { [name]: value } } })
}
