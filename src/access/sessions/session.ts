import type { Grant } from '../../base/cluster/identity.ts'
import type { Internal } from '../../base/json/field-names.ts'
import type { USER_SESSION } from '../contract/user-schemas.ts'

/** A session groups all tokens that derive from one sign-in. */
export interface StoredSession extends Grant {
  name: string
  kind: SessionKind
  from: string
  created_at_ms: number
  ends_at_ms: number
  /** Hashes of the current refresh token and of those already used. */
  refresh?: string
  spent: string[]
}

/** In a `browser` session, the token is stored in a cookie. In a `program` session, the token was returned to an API client. */
export type SessionKind = 'browser' | 'program'

/** A signed-in user, with the role of their newest session. */
export interface SignedInUser extends Grant {
  name: string
  sessions: number
  /** When the newest session started, in Unix milliseconds. */
  signedInAtMs: number
}

/** A session as shown to its owner. */
export type SessionView = Omit<Internal<typeof USER_SESSION>, 'isCurrent'>
