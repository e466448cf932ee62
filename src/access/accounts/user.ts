import type { Grant, ServiceAccountRights, UserRole } from '../../base/cluster/identity.ts'
import type { PasswordHash } from '../../gateway/index.ts'
import type { Internal } from '../../base/json/field-names.ts'
import type { PASSKEY, USER } from '../contract/user-schemas.ts'

/** A user or service account as stored in the control store. Secrets are stored only as hashes, except for the TOTP secret. */
export interface StoredUser {
  name: string
  role: UserRole
  created_at_ms: number
  created_by: string
  /** Absent until the invitation is accepted. */
  password?: PasswordHash
  invitation?: { hash: string; ends_at_ms: number }
  code?: StoredSecondFactor
  passkeys?: StoredPasskey[]
  /** Set for a service account, which has a token instead of the credentials above. `hash` is the token's hash. */
  program?: { rights: ServiceAccountRights; hash: string }
  /** Set for a service account for which the leader's gossip record had no room. */
  is_unlisted?: true
  /** The projects that a member has created. They count towards the member's share even after leaving them. */
  created_projects?: string[]
  /** The only services that an account with `deploy` rights may change. Absent if it may change all. */
  services?: string[] | undefined
  /** A member's projects, or those that a token may deploy in addition to `services`. With the rights `previews`, only their previews. */
  projects?: string[] | undefined
  views?: Grant['views']
  owns?: Grant['owns']
  creates?: Grant['creates']
}

/** A TOTP second factor. */
export interface StoredSecondFactor {
  /**
   * The TOTP secret, in base64url. It cannot be stored as a hash, because both the authenticator app and the coordinator need it to compute
   * codes (RFC 6238).
   */
  secret: string
  /** The last time step used. Codes up to and including this step are rejected. */
  last_step: number
  /** Hashes of the remaining recovery codes. */
  recovery: string[]
}

/** An authenticator's public key (WebAuthn Level 3). */
export interface StoredPasskey {
  id: string
  /** The credential ID chosen by the authenticator, in base64url. */
  credential: string
  /** COSE key (RFC 9052 section 7), base64url. */
  public_key: string
  /** Signature counter, if the authenticator keeps one. A decrease indicates a cloned key. */
  counter: number
  transports: string[]
  /** The hostname that the passkey was created for. */
  rp_id: string
  label: string
  created_at_ms: number
  used_at_ms?: number
}

/** A passkey as shown to its owner. */
export type PasskeyView = Internal<typeof PASSKEY>

/** A user or service account as shown to admins. */
export type User = Internal<typeof USER>
