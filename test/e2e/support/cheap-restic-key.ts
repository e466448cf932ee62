/* restic tunes a repository's key so that every command spends half a second deriving it. This file rewrites the key with the least effort. */
import { execFileSync } from 'node:child_process'
import { createCipheriv, hash, randomBytes, scryptSync } from 'node:crypto'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const EFFORT = { N: 2, r: 1, p: 1 }

function toNumber(littleEndian: Uint8Array): bigint {
  return littleEndian.reduceRight((number, byte) => (number << 8n) | BigInt(byte), 0n)
}

/** Node.js has Poly1305 only together with ChaCha20. */
function poly1305(message: Buffer, factor: Buffer, pad: Buffer): Buffer {
  const clamped = toNumber(factor) & 0x0ffffffc0ffffffc0ffffffc0fffffffn
  let sum = 0n
  for (let start = 0; start < message.length; start += 16) {
    const block = Buffer.concat([message.subarray(start, start + 16), Buffer.of(1)])
    sum = ((sum + toNumber(block)) * clamped) % (2n ** 130n - 5n)
  }

  const tag = BigInt.asUintN(128, sum + toNumber(pad))
  return Buffer.from(tag.toString(16).padStart(32, '0'), 'hex').reverse()
}

/** Returns the text of another key file for the same password. */
export function cheapKeyOf(repository: string, password: string): string {
  const env = { ...process.env, RESTIC_REPOSITORY: repository, RESTIC_PASSWORD: password }
  const masterKey = execFileSync('restic', ['--no-cache', '--no-lock', '--quiet', 'cat', 'masterkey'], { env })

  const salt = randomBytes(64)
  const nonce = randomBytes(16)
  const derived = scryptSync(password, salt, 64, EFFORT)
  const encrypted = createCipheriv('aes-256-ctr', derived.subarray(0, 32), nonce).update(masterKey)
  const pad = createCipheriv('aes-128-ecb', derived.subarray(32, 48), null).update(nonce)
  const data = Buffer.concat([nonce, encrypted, poly1305(encrypted, derived.subarray(48), pad)])

  return JSON.stringify({ kdf: 'scrypt', ...EFFORT, salt: salt.toString('base64'), data: data.toString('base64') })
}

/** Replaces the keys of a local repository with one for the same password. */
export function useCheapKey(repository: string, password: string): void {
  const key = cheapKeyOf(repository, password)
  const keys = join(repository, 'keys')
  rmSync(keys, { recursive: true })
  mkdirSync(keys)
  writeFileSync(join(keys, hash('sha256', key)), key)
}
