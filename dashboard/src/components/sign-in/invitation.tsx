import { Button } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { messageOf } from '../../api/http.ts'
import { readInvitation, type Session, acceptInvitation } from '../../api/session.ts'
import { Empty, ErrorMessage } from '../empty.tsx'
import { NewPassword } from './new-password.tsx'

/** Landing page of an invitation link. The invited user sets a password and is signed in. */
export function Invitation(props: { secret: string; onSession: (session: Session) => void; onLogin: () => void }) {
  const { secret, onSession, onLogin } = props
  const [password, setPassword] = useState('')
  const invited = useQuery({ queryKey: ['invitation'], queryFn: () => readInvitation(secret) })
  const acceptance = useMutation({ mutationFn: () => acceptInvitation(secret, password), onSuccess: onSession })
  if (invited.isPending) return <div aria-busy="true" />
  if (invited.error) {
    return (
      <main className="login">
        <Empty title="Cannot use this invitation">
          <p>{messageOf(invited.error)}</p>
          <Button mt={12} onClick={onLogin}>
            Go to sign-in
          </Button>
        </Empty>
      </main>
    )
  }
  const { name, role } = invited.data
  return (
    <main className="login">
      <form
        onSubmit={(event) => {
          event.preventDefault()
          acceptance.mutate()
        }}
      >
        <div>
          <h1>Welcome, {name}</h1>
          <p className="muted">You have been invited with the {role} role. Set a password to sign in.</p>
        </div>
        {acceptance.error && <ErrorMessage>{messageOf(acceptance.error)}</ErrorMessage>}
        <input type="text" autoComplete="username" value={name} readOnly hidden />
        <NewPassword label="Password" size="sm" value={password} onChange={setPassword} autoFocus />
        <Button type="submit" size="sm" fullWidth loading={acceptance.isPending} disabled={password === ''}>
          Set password
        </Button>
      </form>
    </main>
  )
}
