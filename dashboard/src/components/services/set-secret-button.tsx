import { Textarea, TextInput } from '@mantine/core'
import { useQuery, useQueryClient } from '@tanstack/react-query'
import { useRef, useState } from 'react'
import { call } from '../../api/http.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { typedValue } from '../../../../src/base/text/variables.ts'

export function useSecrets() {
  return useQuery({ queryKey: ['secrets'], queryFn: ({ signal }) => call('GET /api/secrets', { signal }) })
}

/**
 * Sets a secret's value. The value exists only in the input field, so it is gone once the dialog closes.
 * @param props.name with `isNew`, the start of the name, which the user completes
 * @param props.suppliedBy the project whose file may supply the value
 */
export function SetSecretButton(props: { name: string; isNew?: boolean; suppliedBy?: string | undefined }) {
  const { isNew = false, suppliedBy } = props
  const [typed, setTyped] = useState(props.name)
  const name = isNew ? typed.trim() : props.name
  const queries = useQueryClient()
  const field = useRef<HTMLTextAreaElement>(null)
  const current = useSecrets().data?.secrets.find((secret) => secret.name === name)
  const users = current?.used_by.join(', ')
  const save = async (): Promise<void> => {
    const value = typedValue(field.current?.value ?? '')
    if (name === '' || name.endsWith('/')) throw new Error(`Enter the full name, such as ${props.name}api-key.`)
    if (value === '') throw new Error('Enter the new value.')
    await call('PUT /api/secrets/{name}', { params: { name }, body: { value } })
    setTyped(props.name)
  }
  if (!isNew && current?.login_of !== undefined) return <RotateButton database={current.login_of} />

  return (
    <ConfirmButton
      text={isNew ? 'Add secret…' : 'Set…'}
      title={isNew ? 'Add a secret' : `Set secret ${escapeInvisible(name)}`}
      confirm={users ? 'Save and redeploy' : 'Save'}
      appearance="link"
      perform={save}
      onDone={() => void queries.invalidateQueries()}
    >
      <div className="form">
        {isNew && (
          <TextInput
            label="Name"
            value={typed}
            onChange={(event) => setTyped(event.currentTarget.value)}
            autoCapitalize="none"
            spellCheck={false}
            data-autofocus
          />
        )}
        <Textarea
          label="New value"
          classNames={{ input: 'secret-input' }}
          ref={field}
          spellCheck={false}
          autoComplete="off"
          data-autofocus
        />
        {isNew && current && <p className="note note-warn">This secret exists. Saving replaces its value.</p>}
        <p>
          {users
            ? `Every service that uses this secret is redeployed: ${escapeInvisible(users)}.`
            : 'A service receives the secret once its file lists it under "secrets".'}
        </p>
        {suppliedBy !== undefined && (
          <p className="note note-warn">
            If the file of the project {escapeInvisible(suppliedBy)} supplies this value, its next deploy undoes this
            change.
          </p>
        )}
      </div>
    </ConfirmButton>
  )
}

function RotateButton({ database }: { database: string }) {
  const queries = useQueryClient()
  return (
    <ConfirmButton
      text="Rotate…"
      title={`Rotate the password of ${escapeInvisible(database)}`}
      appearance="link"
      perform={() => call('POST /api/databases/{service}/rotate', { params: { service: database } })}
      onDone={() => void queries.invalidateQueries()}
    >
      The database gets a new login with a random password, and its apps restart with it. Any other client needs the new
      login afterwards.
    </ConfirmButton>
  )
}
