import type { JWK } from 'jose'

/** A coordinator's public keys as published in its gossip record. This is a JWK set (RFC 7517 section 5) with extra fields for revocations. */
export interface KeySet {
  keys: JWK[]
  /** IDs of revoked tokens and sessions, newest first. */
  revoked: string[]
  /** Whether there are more revocations than fit in `revoked`. */
  hasMoreRevoked: boolean
}

/** Parses a coordinator's key set and drops unusable keys. A malformed set is treated as empty. */
export function parseKeySet(text: string): KeySet {
  try {
    const set = JSON.parse(text) as { keys: JWK[]; revoked?: unknown[]; has_more_revoked?: unknown }
    const { keys, revoked = [], has_more_revoked: hasMore } = set
    return {
      keys: keys.filter((jwk) => typeof jwk.kid === 'string' && jwk.kty === 'OKP' && jwk.crv === 'Ed25519'),
      revoked: revoked.filter((id) => typeof id === 'string'),
      hasMoreRevoked: hasMore === true,
    }
  } catch {
    return { keys: [], revoked: [], hasMoreRevoked: false }
  }
}
