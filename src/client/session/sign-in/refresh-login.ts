import { closeSync, mkdirSync, openSync, rmSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import type { ApiAccessToken } from '../../../api/types.ts'
import { CliError, codeOf } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { LeaderFinder } from '../leader-finder.ts'
import { withinLimit } from '../within-limit.ts'
import { type Login, profileFiles, readLogin, writeLogin } from './login-file.ts'

/**
 * Lifetime of a user's access token. It limits how long a stolen token works, and how long a disconnected worker still accepts a revoked
 * token.
 */
export const USER_TOKEN_TTL_S = 3_600

const LOCK_PAUSE_MS = 100
const LOCK_ATTEMPTS_MAX = 100
/** A lock older than this is considered stale. A token refresh is quick, so the process that took the lock must have been killed. */
const LOCK_OLD_MS = 30_000

/** Extracts the login fields from a token response. */
export function tokensOf(
  response: ApiAccessToken,
  nowMs: number,
): Partial<Login> &
  Pick<Login, 'access_token' | 'role'> & {
    expires_at_ms: number
  } {
  const { access_token, expires_in, role, refresh_token, refresh_expires_in } = response
  return {
    access_token,
    role,
    expires_at_ms: nowMs + expires_in * 1_000,
    ...(refresh_token !== undefined && { refresh_token }),
    ...(refresh_expires_in !== undefined && { session_ends_at_ms: nowMs + refresh_expires_in * 1_000 }),
  }
}

/**
 * Exchanges a user's refresh token for new tokens. Using a refresh token twice revokes the session, so concurrent `p2p` processes take a lock.
 * The first process refreshes the tokens and stores them, and the other processes use the stored tokens.
 * @throws {CliError} P2P_CLI_NOT_LOGGED_IN if the session has expired or was revoked; P2P_CLI_UNREACHABLE
 */
export async function refreshLogin(cli: CliContext, profile: string, stale: Login): Promise<Login> {
  const unlock = await lockLogin(cli, `${profileFiles(cli, profile).login}.${profile}.lock`)
  try {
    const stored = readLogin(cli, profile)
    if (!stored) throw sessionExpired(stale)
    if (stored.access_token !== stale.access_token) return stored
    const { url, ca_certificate: caCertificate, refresh_token } = stored
    if (refresh_token === undefined) throw sessionExpired(stored)
    const finder = new LeaderFinder(cli, { url, profile })
    const body = { refresh_token, ttl_s: USER_TOKEN_TTL_S }
    const ask = () => finder.call({ caCertificate, accessToken: undefined }, 'POST /auth/refresh', { body })
    const response = await withinLimit(cli, ask).catch((error: unknown) => {
      throw codeOf(error)?.startsWith('P2P_AUTH_TOKEN_') ? sessionExpired(stored) : error
    })
    const renewed: Login = { ...stored, ...tokensOf(response, cli.wallMs()) }
    writeLogin(cli, profile, renewed)
    return renewed
  } finally {
    unlock()
  }
}

/** Returns the error for an expired or revoked session. */
export function sessionExpired({ name, url, is_program: isProgram }: Login): CliError {
  if (isProgram) {
    const message = `${url} rejected the token for ${name}: an admin removed or reset the service account. Get a new token and run "p2p login --token-file FILE"`
    return new CliError('P2P_CLI_NOT_LOGGED_IN', message)
  }
  return new CliError(
    'P2P_CLI_NOT_LOGGED_IN',
    `The session for ${name} at ${url} has expired or was revoked. Run "p2p login --name ${name}"`,
  )
}

async function lockLogin(cli: CliContext, path: string): Promise<() => void> {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
  const { signal } = new AbortController()
  for (let attempt = 1; attempt <= LOCK_ATTEMPTS_MAX; attempt++) {
    try {
      closeSync(openSync(path, 'wx', 0o600))
      return () => rmSync(path, { force: true })
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    }
    const { mtimeMs = cli.wallMs() } = statSync(path, { throwIfNoEntry: false }) ?? {}
    if (cli.wallMs() - mtimeMs > LOCK_OLD_MS) rmSync(path, { force: true })
    else await cli.pause(LOCK_PAUSE_MS, signal)
  }
  throw new CliError(
    'P2P_CLI_UNREACHABLE',
    `Another process holds the lock ${path}. If no other p2p command is running, delete the file`,
    {
      path,
    },
  )
}
