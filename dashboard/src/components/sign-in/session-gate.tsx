import { Button } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { type ReactNode, useCallback, useEffect, useMemo, useState } from 'react'
import { isRejected } from '../../api/polling.ts'
import { messageOf, whenUnauthorized } from '../../api/http.ts'
import {
  clearToken,
  loginByLink,
  logout,
  renewSession,
  resumeSession,
  type Session,
  takeOidcError,
  takeSecret,
} from '../../api/session.ts'
import { clearHostSignIn, takeHostSignIn } from '../../api/host-sign-in.ts'
import { LiveCluster } from '../../live/live-cluster.ts'
import { useLazyModule } from '../../live/use-lazy-module.ts'
import { LiveContext } from '../../live/use-live.ts'
import { Empty } from '../empty.tsx'

type Gate =
  | { state: 'asking' }
  | { state: 'unreachable'; problem: string }
  | { state: 'outside'; refusal?: string }
  | { state: 'invited'; secret: string }
  | { state: 'inside'; session: Session }
  /** Signing out has failed. */
  | { state: 'still-inside'; session: Session; problem: string }

/**
 * How often to request a session renewal. This is frequent enough even for a one-hour session, which can only be renewed in its last 30
 * minutes.
 */
const RENEW_EVERY_MS = 600_000
const RETRY_MS = 3_000

/** Read once before anything renders, so that the secret is removed from the URL immediately. */
const link = takeSecret('login')
const invitation = takeSecret('invitation')
const oidcRefusal = takeOidcError()
const visit = takeHostSignIn()

// Opening a link in a tab that already shows the dashboard only changes the hash, so reload to process it.
window.addEventListener('hashchange', () => {
  if (/^#(login|invitation|oidc|host)=/.test(window.location.hash)) window.location.reload()
})

/** Renders its children for signed-in users, and the sign-in page for everyone else. */
export function SessionGate({ children }: { children: ReactNode }) {
  const [gate, setGate] = useState<Gate>({ state: 'asking' })
  const [desired, setWanted] = useState(visit)
  const queries = useQueryClient()
  const cluster = useMemo(() => new LiveCluster(), [])

  const ask = useCallback(async () => {
    setGate({ state: 'asking' })
    setGate(invitation === undefined ? await opened(link) : { state: 'invited', secret: invitation })
  }, [])
  useEffect(() => void ask(), [ask])

  useEffect(() => {
    whenUnauthorized(() => {
      clearToken()
      setGate({ state: 'outside', refusal: 'Your session has expired or was revoked. Sign in again.' })
    })
  }, [])

  useEffect(() => {
    if (gate.state !== 'unreachable') return
    const retryTimer = setTimeout(() => void opened(link).then(setGate), RETRY_MS)
    return () => clearTimeout(retryTimer)
  }, [gate])

  const session = gate.state === 'inside' ? gate.session : undefined
  useEffect(() => {
    if (!session || desired) return
    cluster.start(session.hasCookie)
    const renewal = setInterval(() => session.hasCookie && void renewSession(), RENEW_EVERY_MS)
    return () => {
      clearInterval(renewal)
      cluster.stop()
      queries.clear()
    }
  }, [cluster, queries, session, desired])

  const signOut = useCallback((session: Session) => {
    logout(session).then(
      () => setGate({ state: 'outside' }),
      (error: unknown) => setGate({ state: 'still-inside', session, problem: messageOf(error) }),
    )
  }, [])
  const leave = useCallback(() => session && signOut(session), [session, signOut])
  const stay = useCallback(() => {
    clearHostSignIn()
    setWanted(undefined)
  }, [])
  const live = useMemo(() => (session ? { cluster, session, logout: leave } : undefined), [cluster, session, leave])

  const isIn = session !== undefined && !desired
  const isAsking = gate.state === 'asking' || gate.state === 'unreachable' || gate.state === 'still-inside'
  const { part: signInPages, error } = useLazyModule(loadSignInPages, !isIn && !isAsking)
  if (gate.state === 'asking') return CONNECTING
  if (gate.state === 'unreachable') {
    return (
      <main className="login">
        <Empty title="Node unreachable">
          <p>{gate.problem} Retrying every few seconds.</p>
          <Button mt={12} onClick={() => void ask()}>
            Retry now
          </Button>
        </Empty>
      </main>
    )
  }
  if (gate.state === 'still-inside') {
    return (
      <main className="login">
        <Empty title="You are still signed in">
          <p role="alert">
            Signing out has failed, so anyone at this browser can still use your account. {gate.problem}
          </p>
          <Button mt={12} mr={8} onClick={() => signOut(gate.session)}>
            Sign out
          </Button>
          <Button mt={12} variant="default" onClick={() => setGate({ state: 'inside', session: gate.session })}>
            Stay signed in
          </Button>
        </Empty>
      </main>
    )
  }
  if (isIn) return <LiveContext value={live}>{children}</LiveContext>
  if (error !== undefined) return <LoadFailed error={error} secret={gate.state === 'invited' && gate.secret} />
  if (!signInPages) return CONNECTING
  const { HostSignInPage: HostVisitPage, Invitation, Login } = signInPages
  const onSession = (found: Session): void => setGate({ state: 'inside', session: found })
  if (gate.state === 'invited') {
    return <Invitation secret={gate.secret} onSession={onSession} onLogin={() => setGate({ state: 'outside' })} />
  }
  if (gate.state === 'inside' && desired) {
    return <HostVisitPage visit={desired} me={gate.session.me} onLogout={leave} onStay={stay} />
  }
  return (
    <Login refusal={gate.state === 'outside' ? gate.refusal : undefined} host={desired?.host} onSession={onSession} />
  )
}

const CONNECTING = (
  <div className="boot" aria-busy="true">
    <b>P2P Core</b>Connecting…
  </div>
)

/** Loaded lazily, because most users are already signed in. */
const loadSignInPages = () => import('./sign-in-pages.tsx')

/**
 * Shown if the code for the sign-in page fails to load. Browsers do not retry a failed import, so the button reloads the whole page. Any
 * invitation in the URL is preserved.
 */
function LoadFailed({ error, secret }: { error: unknown; secret: string | false }) {
  const reload = (): void => {
    if (secret === false) window.location.reload()
    else window.location.hash = `invitation=${encodeURIComponent(secret)}`
  }
  return (
    <main className="login">
      <Empty title="Failed to load the sign-in page">
        <p>{messageOf(error)}</p>
        <Button mt={12} onClick={reload}>
          Reload page
        </Button>
      </Empty>
    </main>
  )
}

let isLinkUsed = false

/**
 * Signs in with the single-use link if there is one, and otherwise resumes the browser's existing session. If signing in with the link fails,
 * this function still tries to resume a session, because the sign-in may have succeeded and only the response was lost.
 */
async function opened(login: string | undefined): Promise<Gate> {
  let refusal = oidcRefusal
  try {
    if (login !== undefined && !isLinkUsed) {
      try {
        const session = await loginByLink(login)
        isLinkUsed = true
        return { state: 'inside', session }
      } catch (error) {
        if (!isRejected(error)) throw error
        isLinkUsed = true
        refusal = messageOf(error)
      }
    }
    const session = await resumeSession()
    if (session) return { state: 'inside', session }
    return refusal === undefined ? { state: 'outside' } : { state: 'outside', refusal }
  } catch (error) {
    return { state: 'unreachable', problem: messageOf(error) }
  }
}
