import { createHash, createPrivateKey, createPublicKey } from 'node:crypto'
import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import type { Random } from '../../base/random.ts'

/** An Ed25519 key pair as JWKs (RFC 8037 section 2). */
export interface SigningKey {
  kid: string
  /**
   * Identifies the restore from backup after which this key was created. Restores are numbered in sequence, and the original key has the value
   * 0.
   */
  recovery: number
  publicJwk: { kty: 'OKP'; crv: 'Ed25519'; x: string; kid: string; alg: 'EdDSA'; use: 'sig' }
  privateJwk: { kty: 'OKP'; crv: 'Ed25519'; x: string; d: string }
}

type StoredKey = SigningKey['privateJwk'] & { recovery?: number }

const STORE_KEY = 'auth/signing-key'

/** PKCS#8 wrapping of a raw Ed25519 private key (RFC 8410 section 7). */
const PKCS8_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex')

/**
 * Loads the signing key, creating it on first start. If two coordinators share a store and start at the same time, both use the key that is
 * written first.
 */
export async function loadSigningKey(store: ControlStore, random: Random): Promise<SigningKey> {
  const stored = await getJson<StoredKey>(store, STORE_KEY)
  if (stored) return fromStored(stored)
  const privateJwk = newPrivateJwk(random)
  const { succeeded } = await store.transact({
    compares: [{ key: STORE_KEY, revision: 0 }],
    operations: [{ type: 'put', key: STORE_KEY, value: jsonValue(privateJwk) }],
  })
  return succeeded ? fromStored(privateJwk) : loadSigningKey(store, random)
}

/** Replaces the signing key, which invalidates everything signed with the old one. */
export async function replaceSigningKey(store: ControlStore, random: Random, recovery: number): Promise<SigningKey> {
  const stored: StoredKey = { ...newPrivateJwk(random), recovery }
  await put(store, STORE_KEY, jsonValue(stored))
  return fromStored(stored)
}

function newPrivateJwk(random: Random): SigningKey['privateJwk'] {
  const der = Buffer.concat([PKCS8_PREFIX, random.bytes(32)])
  const { x, d } = createPrivateKey({ key: der, format: 'der', type: 'pkcs8' }).export({ format: 'jwk' })
  return { kty: 'OKP', crv: 'Ed25519', x: x as string, d: d as string }
}

function fromStored({ recovery = 0, ...privateJwk }: StoredKey): SigningKey {
  const { x } = createPublicKey({ key: privateJwk, format: 'jwk' }).export({ format: 'jwk' })
  // The key ID is the JWK thumbprint, which is a hash of the required fields in lexical order (RFC 7638 section 3.2, RFC 8037 appendix A.3).
  const thumbprint = createHash('sha256').update(JSON.stringify({ crv: 'Ed25519', kty: 'OKP', x }))
  const kid = thumbprint.digest('base64url')
  return {
    kid,
    recovery,
    privateJwk,
    publicJwk: { kty: 'OKP', crv: 'Ed25519', x: x as string, kid, alg: 'EdDSA', use: 'sig' },
  }
}
