import { Button } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { useEffect } from 'react'
import { goToHost, type HostSignIn } from '../../api/host-sign-in.ts'
import { messageOf } from '../../api/http.ts'
import type { CurrentUser } from '../../api/session.ts'
import { ErrorMessage } from '../empty.tsx'

interface HostSignInProps {
  visit: HostSignIn
  me: CurrentUser
  onLogout: () => void
  onStay: () => void
}

/** Redirects the user back to the host that asked them to sign in, or shows why access was denied. */
export function HostSignInPage({ visit, me, onLogout, onStay }: HostSignInProps) {
  const { mutate, error } = useMutation({ mutationFn: goToHost })
  useEffect(() => mutate(visit), [mutate, visit])
  if (!error) {
    return (
      <div className="boot" aria-busy="true">
        <b>P2P Core</b>Redirecting to {visit.host}…
      </div>
    )
  }
  return (
    <main className="login">
      <form onSubmit={(event) => event.preventDefault()}>
        <div>
          <h1>{visit.host}</h1>
          <p className="muted">You are signed in as {me.name}.</p>
        </div>
        <ErrorMessage>{messageOf(error)}</ErrorMessage>
        <Button size="sm" fullWidth onClick={onLogout}>
          Sign in as another user
        </Button>
        <Button variant="default" size="sm" fullWidth onClick={onStay}>
          Go to dashboard
        </Button>
      </form>
    </main>
  )
}
