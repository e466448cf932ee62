import * as crypto from 'node:crypto'
import { promisify } from 'node:util'
import { RpcError } from '../base/errors.ts'
import type { Random } from '../base/random.ts'

/**
 * A stored password: a PHC string such as `$argon2id$v=19$m=19456,t=2,p=1$salt$hash`. It includes the parameters, so they can be strengthened
 * later.
 */
export type PasswordHash = string

const SALT_BYTES = 16
const HASH_BYTES = 32

/** 19 MiB and two passes: the minimum that OWASP's password storage guide recommends for argon2id. Takes about 25 ms. */
const ARGON2 = { memory: 19_456, passes: 2, parallelism: 1 } as const
/** Fallback for Node.js versions without argon2: scrypt with 32 MiB and a parallelism of 3, which the OWASP guide rates as equally strong. */
const SCRYPT = { ln: 15, r: 8, p: 3 } as const

const ARGON2_FORM = /^\$argon2id\$v=19\$m=(\d+),t=(\d+),p=(\d+)\$([\w+/]+)\$([\w+/]+)$/
const SCRYPT_FORM = /^\$scrypt\$ln=(\d+),r=(\d+),p=(\d+)\$([\w+/]+)\$([\w+/]+)$/

// Detected at run time: Node.js before 24.7 has no argon2, and a missing named import would prevent P2P Core from starting.
const hasArgon2 = typeof crypto.argon2 === 'function'
const scrypt = promisify<crypto.BinaryLike, crypto.BinaryLike, number, crypto.ScryptOptions, Buffer>(crypto.scrypt)

/** Hashes a password with a random salt. Runs on the thread pool, never on the event loop. */
export async function hashPassword(password: string, random: Random): Promise<PasswordHash> {
  const salt = random.bytes(SALT_BYTES)
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64').replace(/=+$/, '')
  if (hasArgon2) {
    const { memory: m, passes: t, parallelism: p } = ARGON2
    return `$argon2id$v=19$m=${m},t=${t},p=${p}$${text(salt)}$${text(await argon2(password, salt, ARGON2))}`
  }
  const { ln, r, p } = SCRYPT
  return `$scrypt$ln=${ln},r=${r},p=${p}$${text(salt)}$${text(await scryptOf(password, salt, SCRYPT))}`
}

/** Whether the password matches the hash. Compares in constant time. */
export async function matchesPassword(password: string, stored: PasswordHash): Promise<boolean> {
  const [, first, second, third, salt = '', hash = ''] = ARGON2_FORM.exec(stored) ?? SCRYPT_FORM.exec(stored) ?? []
  const a = Number(first)
  const b = Number(second)
  const c = Number(third)
  const expected = Buffer.from(hash, 'base64')
  const saltBytes = Buffer.from(salt, 'base64')
  const isArgon2 = stored.startsWith('$argon2id$')
  if (isArgon2 && !hasArgon2) {
    throw new RpcError(
      'P2P_RPC_INTERNAL',
      'The password was hashed with argon2, which this Node.js version lacks. Use Node.js 24.7 or later',
    )
  }
  const actual = await (isArgon2
    ? argon2(password, saltBytes, { memory: a, passes: b, parallelism: c })
    : scryptOf(password, saltBytes, { ln: a, r: b, p: c }))
  return expected.length === actual.length && crypto.timingSafeEqual(expected, actual)
}

/** Normalises the password to Unicode NFC, so that it matches regardless of the keyboard it was typed on (RFC 8265 section 4.2). */
function bytesOf(password: string): Buffer {
  return Buffer.from(password.normalize('NFC'), 'utf8')
}

function argon2(password: string, nonce: Uint8Array, parameters: Readonly<Record<keyof typeof ARGON2, number>>) {
  return new Promise<Buffer>((resolve, reject) => {
    const message = bytesOf(password)
    crypto.argon2('argon2id', { message, nonce, tagLength: HASH_BYTES, ...parameters }, (error, key) => {
      message.fill(0)
      if (error) reject(error)
      else resolve(key)
    })
  })
}

async function scryptOf(
  password: string,
  salt: Uint8Array,
  { ln, r, p }: Readonly<Record<keyof typeof SCRYPT, number>>,
) {
  const N = 2 ** ln
  return scrypt(bytesOf(password), salt, HASH_BYTES, { N, r, p, maxmem: 256 * N * r })
}
