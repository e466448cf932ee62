import type { ApiCallOptions, ApiSignInMethods, UserRole } from '../../../src/api/types.ts'
import { ApiError, call, setBearer } from './http.ts'
import { type Grant, grantOf } from '../../../src/base/cluster/identity.ts'

/** Storage key of the access token, which the browser discards when the tab closes. Used only if the node does not issue session cookies. */
const TOKEN_KEY = 'p2p-token'
const TOKEN_TTL_S = 12 * 3600

/** The signed-in user. */
export type CurrentUser = Grant & { name: string }

/** The session of this browser. A WebSocket can be authenticated by the cookie only. */
export interface Session {
  me: CurrentUser
  hasCookie: boolean
}

/**
 * Returns the secret of a sign-in link or invitation. The secret is removed from the URL, so that it does not end up in the browser history or
 * in copied links.
 */
export function takeSecret(kind: 'login' | 'invitation'): string | undefined {
  const match = /^#(login|invitation)=(.+)$/.exec(window.location.hash)
  if (match?.[1] !== kind || match[2] === undefined) return undefined
  window.history.replaceState(null, '', window.location.pathname + window.location.search)
  return decodeURIComponent(match[2])
}

/** Resumes an existing session from the cookie or from this tab's token. If the node requires no credentials, returns a session without them. */
export async function resumeSession(): Promise<Session | undefined> {
  const byCookie = await sessionByCookie()
  if (byCookie) return byCookie
  const token = sessionStorage.getItem(TOKEN_KEY)
  setBearer(token ?? undefined)
  try {
    await call('GET /api/status', { isLogin: true })
  } catch (error) {
    if (!(error instanceof ApiError) || error.status === 0) throw error
    sessionStorage.removeItem(TOKEN_KEY)
    setBearer(undefined)
    return undefined
  }
  // No token was needed, so the node allows all requests from its own machine.
  return { me: token === null ? { name: 'this machine', role: 'admin' } : meOf(token), hasCookie: false }
}

async function sessionByCookie(): Promise<Session | undefined> {
  try {
    const user = await call('GET /auth/session', { isLogin: true })
    return { me: { name: user.name, ...grantOf(user) }, hasCookie: true }
  } catch (error) {
    if (error instanceof ApiError && error.status > 0) return undefined
    throw error
  }
}

/** Asks the node to renew the session cookie. The node renews it only after half of its lifetime has passed. */
export async function renewSession(): Promise<void> {
  await call('GET /auth/session').catch(() => {})
}

/** Exchanges the secret of a one-time link for a session. @throws {ApiError} if the link is used, expired or invalid */
export async function loginByLink(link: string): Promise<Session> {
  return openSession({ link })
}

/** Credentials that a user enters. `code` is required if the account has a second factor. */
export interface NameAndPassword {
  name: string
  password: string
  code?: string
}

/** @throws {ApiError} P2P_AUTH_CODE_REQUIRED if the password is correct but a code is needed; another code if sign-in fails */
export async function loginByName(credential: NameAndPassword): Promise<Session> {
  return openSession(credential)
}

/** Opens a session with a credential. @throws {ApiError} */
export async function openSession(credential: ApiCallOptions<'POST /auth/session'>['body']): Promise<Session> {
  setBearer(undefined)
  await call('POST /auth/session', { body: credential, isLogin: true })
  return (await sessionByCookie()) ?? refuse()
}

/** Fetches the available sign-in methods. If the node does not support this request, assumes that password sign-in is the only method. */
export async function readSignInMethods(): Promise<ApiSignInMethods> {
  try {
    return await call('GET /auth/methods', { isLogin: true })
  } catch {
    return { password: true, passkey: false, oidc: null }
  }
}

/** If single sign-on failed, the node passes the reason in the URL. Returns that reason and removes it from the URL. */
export function takeOidcError(): string | undefined {
  const [, reason] = /^#oidc=(refused|denied|unavailable)$/.exec(window.location.hash) ?? []
  if (reason === undefined) return undefined
  window.history.replaceState(null, '', window.location.pathname + window.location.search)
  if (reason === 'denied') return 'Sign-in was cancelled or denied at the identity provider.'
  return reason === 'unavailable'
    ? 'Single sign-on is unavailable. Sign in with your username and password, and check the coordinator log for the cause.'
    : 'Sign-in failed. Either the identity provider could not verify you, or you have no role in this cluster.'
}

/** Returns the invited user. @throws {ApiError} if the invitation is used, expired or invalid */
export async function readInvitation(secret: string): Promise<CurrentUser> {
  return call('POST /auth/invitation', { body: { secret }, isLogin: true })
}

/** Sets the password and signs in with it. @throws {ApiError} */
export async function acceptInvitation(secret: string, password: string): Promise<Session> {
  const body = { secret, password }
  const { name } = await call('POST /auth/invitation', { body, isLogin: true })
  return loginByName({ name, password })
}

/**
 * Signs in with a pasted operator credential, or with an access token as written by `p2p login`.
 * @throws {ApiError} if the node rejects it
 */
export async function loginByCredential(pasted: string): Promise<Session> {
  const token = /(?:Bearer\s+)?([\w-]+\.[\w-]+\.[\w-]+)/.exec(pasted)?.[1]
  if (token !== undefined) return saveToken(token)
  const credential = pasted.trim()
  setBearer(undefined)
  try {
    await call('POST /auth/session', { body: { credential }, isLogin: true })
    return (await sessionByCookie()) ?? refuse()
  } catch (error) {
    if (!isWithoutSessions(error)) throw error
  }
  const body = { credential, ttl_s: TOKEN_TTL_S }
  const response = await call('POST /auth/token', { body, isLogin: true })
  return saveToken(response.access_token)
}

/** Signs out, both in the browser and on the node. */
export async function logout({ hasCookie }: Session): Promise<void> {
  try {
    await call(hasCookie ? 'DELETE /auth/session' : 'POST /auth/revoke', { isLogin: true })
  } catch (error) {
    // The session has ended already, or its token is a service account's, which is only forgotten.
    const status = error instanceof ApiError ? error.status : 0
    if (status !== 401 && (hasCookie || status !== 403)) throw error
  }
  clearToken()
}

/** Deletes this tab's token. */
export function clearToken(): void {
  sessionStorage.removeItem(TOKEN_KEY)
  setBearer(undefined)
}

async function saveToken(token: string): Promise<Session> {
  setBearer(token)
  try {
    await call('GET /api/status', { isLogin: true })
  } catch (error) {
    setBearer(undefined)
    throw error
  }
  sessionStorage.setItem(TOKEN_KEY, token)
  return { me: meOf(token), hasCookie: false }
}

/** Whether the node lacks the session route. Such a node returns 404, or 401 to hide its routes from unauthenticated clients. */
function isWithoutSessions(error: unknown): boolean {
  return (
    error instanceof ApiError &&
    ([403, 404, 405].includes(error.status) || error.code === 'P2P_RPC_AUTHENTICATION_REQUIRED')
  )
}

function refuse(): never {
  throw new ApiError(401, 'NO_SESSION', 'The browser did not save the session. Allow cookies for this site.')
}

/** Reads the name and role from a token without verifying it. They are only used for display; the node verifies the token itself. */
function meOf(token: string): CurrentUser {
  try {
    const payload = (token.split('.')[1] ?? '').replaceAll('-', '+').replaceAll('_', '/')
    const claims = JSON.parse(atob(payload)) as { sub?: string; role?: UserRole; member?: Grant }
    return { name: claims.sub ?? 'operator', role: claims.role ?? 'viewer', ...claims.member }
  } catch {
    return { name: 'operator', role: 'viewer' }
  }
}

const ROLES: readonly UserRole[] = ['viewer', 'operator', 'admin']

/** Whether the user has at least the `needed` role, if only in some projects. */
export function hasRole(currentUser: CurrentUser | undefined, needed: UserRole): boolean {
  return currentUser !== undefined && ROLES.indexOf(currentUser.role) >= ROLES.indexOf(needed)
}
