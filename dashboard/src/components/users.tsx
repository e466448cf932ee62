import { Button, TextInput } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { type FormEvent, useState } from 'react'
import type { ApiInvitedUser, UserRole, ApiUser, ApiUsers } from '../../../src/api/types.ts'
import { call, messageOf } from '../api/http.ts'
import { ConfirmButton } from './confirm-button.tsx'
import { CopyButton } from './copy-button.tsx'
import { DataTable } from './data-table.tsx'
import { Empty, ErrorMessage } from './empty.tsx'
import { Section } from './section.tsx'
import { Ago } from './time.tsx'
import { escapeInvisible } from './visible-text.ts'
import { type Grant, grantOf, grantText } from '../../../src/base/cluster/identity.ts'
import { ProjectFields, RoleField } from './grant-fields.tsx'

const ROLES: UserRole[] = ['viewer', 'operator', 'admin']

export function useUsers() {
  return useQuery({
    queryKey: ['users'],
    queryFn: ({ signal }) => call('GET /api/users', { signal }),
  })
}

/** Lists and manages users and service accounts. */
export function Users() {
  const queries = useQueryClient()
  const [invited, setInvited] = useState<ApiInvitedUser>()
  const users = useUsers()
  const renew = (): void => void queries.invalidateQueries({ queryKey: ['users'] })
  const rows = users.data?.users ?? []
  const signedIn = users.data?.signed_in_by_provider ?? []
  return (
    <Section title="Users" note={`${rows.length}`}>
      <AddUser
        onAdded={(created) => {
          setInvited(created)
          renew()
        }}
      />
      {invited?.invitation && <InvitationLink invited={invited} />}
      {invited?.token !== undefined && <ServiceAccountToken name={invited.user.name} token={invited.token} />}
      {users.error && rows.length > 0 && <ErrorMessage>{messageOf(users.error)}</ErrorMessage>}
      <DataTable
        label="Users"
        rows={rows}
        keyOf={({ name }) => name}
        empty={
          <Empty title="No users yet" query={users}>
            Start by inviting yourself as an admin.
          </Empty>
        }
        columns={[
          {
            title: 'Name',
            cell: ({ name }) => <span className="name">{escapeInvisible(name)}</span>,
            sortBy: ({ name }) => name,
          },
          {
            title: 'Role',
            cell: (user) => <RoleButton user={user} onDone={renew} />,
            sortBy: ({ role }) => ROLES.indexOf(role),
          },
          { title: 'Sign-in method', kind: 'wide grow', cell: (user) => <SignInMethod user={user} /> },
          { title: 'Sessions', kind: 'num wide', cell: ({ sessions }) => sessions, sortBy: ({ sessions }) => sessions },
          {
            title: 'Added',
            kind: 'wide',
            cell: (user) => <Ago at={user.created_at_ms} />,
            sortBy: (user) => user.created_at_ms,
          },
          {
            title: '',
            kind: 'num',
            cell: (user) => (
              <span className="buttons">
                <ConfirmButton
                  text="Reset…"
                  title={`Reset ${escapeInvisible(user.name)}`}
                  appearance="link"
                  isDangerous
                  perform={async () =>
                    setInvited(await call('POST /api/users/{name}/reset', { params: { name: user.name } }))
                  }
                  onDone={renew}
                >
                  {user.program === undefined
                    ? 'This clears the password and second factor and revokes all sessions. You get a new invitation link to send to the user.'
                    : 'This revokes the token of the service account and issues a new one.'}
                </ConfirmButton>
                <ConfirmButton
                  text="Remove…"
                  title={`Remove ${escapeInvisible(user.name)}`}
                  appearance="quiet"
                  isDangerous
                  perform={() => call('DELETE /api/users/{name}', { params: { name: user.name } })}
                  onDone={renew}
                >
                  All sessions are revoked on every node within seconds.
                </ConfirmButton>
              </span>
            ),
          },
        ]}
      />
      {signedIn.length > 0 && <SsoUsers people={signedIn} onDone={renew} />}
    </Section>
  )
}

type SsoUser = NonNullable<ApiUsers['signed_in_by_provider']>[number]

/** Lists the users who signed in through the identity provider, which determines their identity and role. */
function SsoUsers({ people, onDone }: { people: SsoUser[]; onDone: () => void }) {
  return (
    <DataTable
      label="Single sign-on users"
      rows={people}
      empty={null}
      keyOf={({ name }) => name}
      columns={[
        {
          title: 'SSO user',
          cell: ({ name }) => <span className="name">{escapeInvisible(name)}</span>,
          sortBy: ({ name }) => name,
        },
        { title: 'Role', cell: grantText, sortBy: ({ role }) => ROLES.indexOf(role) },
        { title: 'Sessions', kind: 'num wide', cell: ({ sessions }) => sessions, sortBy: ({ sessions }) => sessions },
        { title: 'Signed in', kind: 'wide', cell: (user) => <Ago at={user.signed_in_at_ms} /> },
        {
          title: '',
          kind: 'num',
          cell: ({ name }) => (
            <ConfirmButton
              text="Sign out…"
              title={`Sign out ${escapeInvisible(name)}`}
              appearance="quiet"
              isDangerous
              perform={() => call('DELETE /api/users/{name}', { params: { name } })}
              onDone={onDone}
            >
              All sessions are revoked on every node within seconds. The user can sign in again if the identity provider
              allows it.
            </ConfirmButton>
          ),
        },
      ]}
    />
  )
}

export function SignInMethod({ user }: { user: ApiUser }) {
  if (user.program !== undefined) return 'service account token'
  if (user.has_password) return user.has_code ? 'password and 2FA' : 'password'
  if (user.invitation_ends_ms === undefined) return 'none'
  return (
    <span className="muted">
      invitation expires <Ago at={user.invitation_ends_ms} />
    </span>
  )
}

function AddUser({ onAdded }: { onAdded: (created: ApiInvitedUser) => void }) {
  const [name, setName] = useState('')
  const [grant, setGrant] = useState<Grant>({ role: 'viewer' })
  const adding = useMutation({
    mutationFn: () => call('POST /api/users', { body: { name: name.trim().toLowerCase(), ...grant } }),
    onSuccess: (created) => {
      setName('')
      onAdded(created)
    },
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    adding.mutate()
  }
  return (
    <form className="form" onSubmit={submit}>
      <div className="form-row">
        <TextInput
          label="Name"
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
          autoComplete="off"
          autoCapitalize="none"
          spellCheck={false}
        />
        <RoleField grant={grant} onChange={setGrant} />
        <Button
          type="submit"
          loading={adding.isPending}
          disabled={name.trim() === '' || (grant.projects?.length === 0 && !grant.creates)}
        >
          Invite
        </Button>
      </div>
      <ProjectFields grant={grant} onChange={setGrant} />
      {adding.error && <ErrorMessage>{messageOf(adding.error)}</ErrorMessage>}
    </form>
  )
}

/** Shows a new service account token once. The node stores only its hash. */
function ServiceAccountToken({ name, token }: { name: string; token: string }) {
  return (
    <div className="note form" role="status">
      <span>
        New token for <b>{escapeInvisible(name)}</b>. It is valid until the service account is removed, and will not be
        shown again.
      </span>
      <code className="wrap">{token}</code>
      <div>
        <CopyButton text={token} />
      </div>
    </div>
  )
}

/** Shows an invitation link once. The node stores only a hash of its secret. */
export function InvitationLink({ invited: { user, invitation } }: { invited: ApiInvitedUser }) {
  if (!invitation) return null
  const link = `${window.location.origin}/dashboard#invitation=${invitation.secret}`
  return (
    <div className="note form" role="status">
      <span>
        Send this single-use link to <b>{escapeInvisible(user.name)}</b> so that they can set a password. It expires{' '}
        <Ago at={invitation.ends_at_ms} /> and will not be shown again.
      </span>
      <code className="wrap">{link}</code>
      <div>
        <CopyButton text={link} />
      </div>
    </div>
  )
}

function RoleButton({ user, onDone }: { user: ApiUser; onDone: () => void }) {
  const current: Grant = user.program ? { role: user.role } : grantOf(user)
  const [grant, setGrant] = useState(current)
  return (
    <ConfirmButton
      text={user.program ?? grantText(user)}
      isIncomplete={grant.projects?.length === 0 && !grant.creates}
      title={`Change the role of ${escapeInvisible(user.name)}`}
      confirm="Change"
      appearance="link"
      onOpen={() => setGrant(current)}
      perform={() =>
        call('PUT /api/users/{name}/role', {
          params: { name: user.name },
          body: { ...grant, projects: grant.projects ?? null },
        })
      }
      onDone={onDone}
    >
      <div className="form">
        <RoleField grant={grant} onChange={setGrant} />
        {!user.program && <ProjectFields grant={grant} onChange={setGrant} />}
        <p>Sessions with the previous role are revoked.</p>
      </div>
    </ConfirmButton>
  )
}
