import { Button, TextInput } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { type FormEvent, useState } from 'react'
import type { ApiAccount } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { createPasskey } from '../../api/passkeys.ts'
import { readSignInMethods } from '../../api/session.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { CurrentPassword } from './current-password.tsx'
import { DataTable } from '../data-table.tsx'
import { ErrorMessage } from '../empty.tsx'
import { Section } from '../section.tsx'
import { Ago } from '../time.tsx'

/** Lists the user's passkeys, with a form to add one. */
export function Passkeys({ account, onChange }: { account: ApiAccount; onChange: () => void }) {
  const methods = useQuery({ queryKey: ['methods'], queryFn: readSignInMethods, staleTime: Infinity })
  const [password, setPassword] = useState('')
  const [label, setLabel] = useState('')
  const adding = useMutation({
    mutationFn: () => createPasskey(password, label),
    onSuccess: () => {
      setPassword('')
      setLabel('')
      onChange()
    },
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    adding.mutate()
  }
  return (
    <Section title="Passkeys" note={`${account.passkeys.length}`}>
      {account.passkeys.length > 0 && (
        <DataTable
          label="Passkeys"
          rows={account.passkeys}
          keyOf={({ id }) => id}
          empty={null}
          columns={[
            { title: 'Name', cell: (row) => <span className="name">{row.label}</span> },
            { title: 'Domain', kind: 'grow', cell: (row) => <span className="mono">{row.host}</span> },
            { title: 'Added', kind: 'wide', cell: (row) => <Ago at={row.created_at_ms} /> },
            {
              title: 'Last used',
              cell: (row) =>
                row.used_at_ms === undefined ? <span className="muted">never</span> : <Ago at={row.used_at_ms} />,
            },
            {
              title: '',
              kind: 'num',
              cell: (row) => (
                <span className="buttons">
                  <ConfirmButton
                    text="Remove…"
                    appearance="quiet"
                    title={`Remove ${row.label}`}
                    isDangerous
                    perform={() => call('DELETE /auth/passkeys/{id}', { params: { id: row.id } })}
                    onDone={onChange}
                  >
                    This passkey can no longer be used to sign in. Delete it from your device or password manager as
                    well.
                  </ConfirmButton>
                </span>
              ),
            },
          ]}
        />
      )}
      {methods.data?.passkey === false ? (
        <p className="note">
          Passkeys require a domain name. To add or use one, open the dashboard at the coordinator’s DNS name, or at
          localhost on the coordinator itself.
        </p>
      ) : (
        <form className="form form-narrow" onSubmit={submit}>
          <p className="muted">
            Sign in with your fingerprint, face or a security key instead of a password and code. Passkeys cannot be
            phished.
          </p>
          <TextInput
            label="Passkey name"
            placeholder="Laptop"
            value={label}
            onChange={(event) => setLabel(event.currentTarget.value)}
            maxLength={64}
            autoComplete="off"
            required
            withAsterisk={false}
          />
          <CurrentPassword label="Confirm your password" value={password} onChange={setPassword} />
          {adding.error && <ErrorMessage>{messageOf(adding.error)}</ErrorMessage>}
          <div>
            <Button type="submit" loading={adding.isPending} disabled={password === '' || label.trim() === ''}>
              Add passkey
            </Button>
          </div>
        </form>
      )}
    </Section>
  )
}
