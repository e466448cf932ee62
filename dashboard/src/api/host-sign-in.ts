import { call } from './http.ts'

/** A pending sign-in to a host that redirected the browser to the dashboard. */
export interface HostSignIn {
  host: string
  browser: string
  path: string
}

/** Saved in session storage, so that it survives a redirect to the identity provider. */
const KEY = 'p2p-host-visit'
const TTL_MS = 900_000

/** Removes the pending host sign-in from the URL and returns it. Falls back to the one saved in this tab. */
export function takeHostSignIn(): HostSignIn | undefined {
  const params = new URLSearchParams(window.location.hash.slice(1))
  const host = params.get('host')
  const browser = params.get('browser')
  const path = params.get('path')
  if (host !== null && browser !== null && path !== null) {
    window.history.replaceState(null, '', window.location.pathname)
    const visit = { host, browser, path }
    sessionStorage.setItem(KEY, JSON.stringify({ ...visit, atMs: Date.now() }))
    return visit
  }
  const saved = JSON.parse(sessionStorage.getItem(KEY) ?? 'null') as (HostSignIn & { atMs: number }) | null
  if (!saved || Date.now() - saved.atMs > TTL_MS) {
    clearHostSignIn()
    return undefined
  }
  return { host: saved.host, browser: saved.browser, path: saved.path }
}

export function clearHostSignIn(): void {
  sessionStorage.removeItem(KEY)
}

/** Redirects back to the host as the signed-in user. @throws {ApiError} */
export async function goToHost(visit: HostSignIn): Promise<void> {
  const { address } = await call('POST /auth/hosts', { body: visit })
  clearHostSignIn()
  window.location.replace(address)
}
