import { toBase64Url } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { StoredSession } from './session.ts'

const SECRET_BYTES = 32
const FORM = /^P2PR1-([\w-]{22})\.[\w-]{43}$/

/**
 * Maximum number of refreshes per session. This allows one refresh every 90 s for twelve hours. Storing the hashes of that many used tokens
 * takes 22 KB.
 */
const REFRESHES_MAX = 500

/** Returns a new refresh token: `P2PR1-`, the session ID and 256 random bits in base64url. */
export function newRefreshToken(sessionId: string, random: Random): string {
  return `P2PR1-${sessionId}.${toBase64Url(random.bytes(SECRET_BYTES))}`
}

/** Returns the unverified session ID in a refresh token, or undefined if the token is malformed. */
export function sessionIdOf(refreshToken: string): string | undefined {
  return FORM.exec(refreshToken)?.[1]
}

/**
 * Returns a clone of the session in which the token with the given hash becomes the current refresh token.
 * @throws {RpcError} P2P_RPC_RATE_LIMITED
 */
export function refreshedBy(session: StoredSession, hash: string): StoredSession {
  if (session.spent.length >= REFRESHES_MAX) {
    throw new RpcError(
      'P2P_RPC_RATE_LIMITED',
      `The session has reached its limit of ${REFRESHES_MAX} refreshes. Sign in again`,
    )
  }
  return {
    ...session,
    refresh: hash,
    spent: session.refresh === undefined ? session.spent : [...session.spent, session.refresh],
  }
}
