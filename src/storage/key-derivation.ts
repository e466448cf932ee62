import { hkdfSync, pbkdf2 } from 'node:crypto'
import { promisify } from 'node:util'
import { assertNever } from '../base/assert.ts'
import { toHex, utf8 } from '../base/binary/bytes.ts'
import { StorageError } from '../base/errors.ts'
import type { Random } from '../base/random.ts'
import {
  HINT_BYTES,
  type KeySlot,
  PASSWORD_ITERATIONS_MIN,
  SALT_BYTES,
  type SlotKind,
  unwrapMasterKey,
  wrapMasterKey,
} from './vault/header.ts'
import { legacyPlotKeyMaterial } from './vault/legacy-plot.ts'
import { checkPlot, findPattern } from './vault/plot.ts'
import { plotKeyMaterial } from './vault/plot-layers.ts'
import { parseRecoveryKey } from './vault/recovery-key.ts'

/**
 * A secret that unlocks a vault. It is the password derived from a key file by {@link plotPassword}, a user's password of 8 to 100
 * characters, or the recovery key.
 */
export interface UnlockKey {
  kind: SlotKind
  secret: string
}

const PASSWORD_CHARACTERS_MIN = 8
const PASSWORD_CHARACTERS_MAX = 100
/** Rounds of PBKDF2-HMAC-SHA512. */
const PLOT_ITERATIONS = 600_000
const PLOT_PASSWORD_CHARACTERS = 100
/** The size of one SHA-512 output. A longer PBKDF2 output would double the cost for the owner, but not for an attacker. */
const PLOT_KEY_BYTES = 64
/**
 * Number of bytes to derive for a password. Rejection sampling discards some of them, but the probability of running out before 100 characters
 * is below 2^-300.
 */
const PASSWORD_STREAM_BYTES = 1024
/** The 91 characters that can occur in a password derived from a key file, as in version 2. */
const PASSWORD_ALPHABET = 'abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789!@#$%^&*()_+-=[]{}|;:,.<>?/~`'

// Runs on libuv's thread pool, so it does not block the event loop.
const pbkdf2Async = promisify(pbkdf2)

/**
 * Derives the 100-character password from a key file, using seven hash layers followed by PBKDF2-HMAC-SHA512. Takes about 0.3 s on the
 * thread pool.
 * @throws {StorageError} P2P_STORAGE_PLOT_INVALID
 * @see docs/internals/plot.md for the construction and test vectors
 */
export async function plotPassword(text: string): Promise<string> {
  const { material, salt } = plotKeyMaterial(text, patternOf(text))
  const key = await pbkdf2Async(material, salt, PLOT_ITERATIONS, PLOT_KEY_BYTES, 'sha512')
  return unbiasedText(hkdf('sha512', key, 'p2p-core/plot/v2/password', PASSWORD_STREAM_BYTES))
}

/**
 * Derives a key file's password as version 2 did, for opening version 2 archives.
 * @param fileName the key file's original name, which is part of the derivation
 * @throws {StorageError} P2P_STORAGE_PLOT_INVALID
 */
export async function legacyPlotPassword(text: string, fileName = 'plot'): Promise<string> {
  const { material, salt, iterations } = legacyPlotKeyMaterial(text, patternOf(text), fileName)
  const bytes = await pbkdf2Async(material, salt, iterations, PLOT_PASSWORD_CHARACTERS, 'sha512')
  return [...bytes].map((byte) => PASSWORD_ALPHABET.charAt(byte % PASSWORD_ALPHABET.length)).join('')
}

/**
 * Derives the 32-byte join key. Nodes that share a key file use this key to authenticate each other when joining. The join key cannot unlock
 * a vault, because the vault key is derived with a different label.
 */
export function plotJoinKey(password: string): Uint8Array {
  return hkdf('sha256', utf8(password), 'p2p-core/plot/v2/join', 32)
}

/** Returns a fingerprint for comparing key files: sixteen hex digits in four groups. It is safe to display. */
export function plotFingerprint(password: string): string {
  return formatFingerprint(plotHint(password))
}

/** @throws {StorageError} P2P_STORAGE_PASSWORD_INVALID */
export function checkPassword(password: string): void {
  const { length } = Array.from(password)
  if (length >= PASSWORD_CHARACTERS_MIN && length <= PASSWORD_CHARACTERS_MAX) return
  const message = `The password must be ${PASSWORD_CHARACTERS_MIN} to ${PASSWORD_CHARACTERS_MAX} characters long, but it has ${length}`
  throw new StorageError('P2P_STORAGE_PASSWORD_INVALID', message)
}

/**
 * Creates a key slot that the secret unlocks.
 * @throws {StorageError} P2P_STORAGE_PASSWORD_INVALID
 */
export async function makeSlot(
  random: Random,
  unlock: UnlockKey,
  storageId: Uint8Array,
  masterKey: Uint8Array,
): Promise<KeySlot> {
  const slot = {
    kind: unlock.kind,
    iterations: unlock.kind === 'password' ? PASSWORD_ITERATIONS_MIN : 0,
    salt: random.bytes(SALT_BYTES),
    hint: unlock.kind === 'plot' ? plotHint(unlock.secret) : new Uint8Array(HINT_BYTES),
  }
  return wrapMasterKey(slot, await slotKey(unlock, slot), storageId, masterKey)
}

/**
 * Unwraps the master key from the slot that matches the secret's kind.
 * @throws {StorageError} P2P_STORAGE_UNLOCK_FAILED if there is no such slot or the secret is wrong; P2P_STORAGE_PASSWORD_INVALID
 */
export async function openSlot(
  path: string,
  slots: readonly KeySlot[],
  storageId: Uint8Array,
  unlock: UnlockKey,
): Promise<Uint8Array> {
  const slot = slots.find(({ kind }) => kind === unlock.kind)
  if (!slot) {
    const kinds = slots.map(({ kind }) => SECRET_NAMES[kind]).join(' or ')
    throw unlockFailed(`${path} cannot be opened with ${SECRET_NAMES[unlock.kind]}, only with ${kinds}`, path)
  }
  const masterKey = unwrapMasterKey(slot, await slotKey(unlock, slot), storageId)
  if (!masterKey) throw unlockFailed(wrongSecret(path, slot, unlock), path)
  return masterKey
}

const SECRET_NAMES: Record<SlotKind, string> = {
  plot: 'a key file',
  password: 'a password',
  recovery: 'the recovery key',
}

function wrongSecret(path: string, slot: KeySlot, unlock: UnlockKey): string {
  if (unlock.kind === 'password') return `Wrong password for ${path}. If you have lost it, use the recovery key`
  if (unlock.kind === 'recovery')
    return `Wrong recovery key for ${path}: it belongs to another vault or has been replaced. The backups of several coordinators open only with the key that the first coordinator had when the others were added`
  return (
    `Wrong key file for ${path}: the vault needs the one with fingerprint ${formatFingerprint(slot.hint)}, ` +
    `but this one has fingerprint ${plotFingerprint(unlock.secret)}. Restore the original key file, or use the recovery key`
  )
}

function unlockFailed(message: string, path: string): StorageError {
  return new StorageError('P2P_STORAGE_UNLOCK_FAILED', message, { path })
}

/**
 * Only a user's password needs key stretching. A recovery key has 160 random bits, and a password derived from a key file was already
 * stretched during the derivation.
 */
async function slotKey(unlock: UnlockKey, slot: Omit<KeySlot, 'wrappedKey'>): Promise<Uint8Array> {
  switch (unlock.kind) {
    case 'password': {
      // Different systems may encode the same typed password as different code points.
      const password = unlock.secret.normalize('NFC')
      checkPassword(password)
      return pbkdf2Async(utf8(password), slot.salt, slot.iterations, 32, 'sha256')
    }
    case 'plot':
      return hkdf('sha256', utf8(unlock.secret), 'p2p-core/vault/v1/slot/plot', 32, slot.salt)
    case 'recovery':
      return hkdf('sha256', parseRecoveryKey(unlock.secret), 'p2p-core/vault/v1/slot/recovery', 32, slot.salt)
    default:
      return assertNever(unlock.kind)
  }
}

function patternOf(text: string): string {
  checkPlot(text, 'The text')
  return findPattern(text) as string
}

function plotHint(password: string): Uint8Array {
  return hkdf('sha256', utf8(password), 'p2p-core/plot/v2/fingerprint', HINT_BYTES)
}

function formatFingerprint(hint: Uint8Array): string {
  return (toHex(hint).match(/.{4}/g) ?? []).join('-')
}

function hkdf(
  hash: string,
  key: Uint8Array,
  label: string,
  length: number,
  salt: Uint8Array = new Uint8Array(0),
): Uint8Array {
  return new Uint8Array(hkdfSync(hash, key, salt, label, length))
}

/** Skips bytes of 182 and above to avoid modulo bias. */
function unbiasedText(stream: Uint8Array): string {
  const usable = 256 - (256 % PASSWORD_ALPHABET.length)
  const characters = [...stream].filter((byte) => byte < usable).slice(0, PLOT_PASSWORD_CHARACTERS)
  return characters.map((byte) => PASSWORD_ALPHABET.charAt(byte % PASSWORD_ALPHABET.length)).join('')
}
