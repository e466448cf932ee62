import type { UserRole } from '../../base/cluster/identity.ts'

/** The `typ` header of an assertion, which prevents confusion with other signed tokens (RFC 8725 section 3.11). */
export const ASSERTION_TYPE = 'assertion+jwt'

/**
 * A JWT that identifies the user who is accessing a host. A coordinator signs it, and the gateway forwards it to the host's service. It works
 * as a credential only together with a secret that is stored in the user's browser.
 */
export interface Assertion {
  /** The hostname, which is the JWT audience. */
  host: string
  name: string
  role: UserRole
  /** ID of the session that the assertion belongs to. */
  sid: string
  /** SHA-256 of the browser's secret, base64url. */
  browser: string
  /** Expiry time in Unix milliseconds. */
  endsMs: number
}
