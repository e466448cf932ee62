import { createHash, timingSafeEqual } from 'node:crypto'
import { fromBase64Url, toBase64Url } from '../../base/binary/bytes.ts'
import type { Random } from '../../base/random.ts'

const SECRET_BYTES = 32
const FORM = /^P2PO1-[A-Za-z0-9_-]{43}$/

/** Returns a new operator credential: `P2PO1-` followed by 256 random bits in base64url. */
export function newOperatorCredential(random: Random): string {
  return `P2PO1-${toBase64Url(random.bytes(SECRET_BYTES))}`
}

/** Returns the hash under which a credential is stored. Credentials have 256 random bits, so a fast hash is enough. */
export function hashOfCredential(credential: string): string {
  return createHash('sha256').update(credential, 'utf8').digest('base64url')
}

/** Whether the credential matches the stored hash. The comparison takes constant time. */
export function matchesCredential(credential: string, storedHash: string): boolean {
  if (!FORM.test(credential)) return false
  return timingSafeEqual(fromBase64Url(hashOfCredential(credential)), fromBase64Url(storedHash))
}
