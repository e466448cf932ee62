import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { JOIN_TOKEN } from '../../base/services/bounds.ts'
import { toHex } from '../../base/binary/bytes.ts'
import {
  type ControlStore,
  type Entry,
  jsonValue,
  parseJsonValue,
  type Transaction,
} from '../../base/store/control-store.ts'
import type { JoinTokenFacts } from '../contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import type { NodeRole } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import { downloadCredential, TOKEN_SECRET_BYTES, tokenId, tokenKey } from '../join-token.ts'
import { isSameMac, type JoinFacts, joinMac } from '../proof.ts'

const PREFIX = 'pki/tokens/'
/**
 * Prefix of the `<token id>/<hash>` store keys. These entries record which nodes used a token, so that a node can retry if its response was
 * lost.
 */
const REDEEMED_PREFIX = 'pki/redeemed/'
const TOKENS_MAX = 1_000
/** How long an expired token is retained, so that a node that joins too late gets an "expired" error rather than an "unknown token" error. */
const EXPIRED_RETENTION_MS = DAY_MS

interface TokenOptions {
  role: NodeRole
  uses: number
  ttlMs: number
}

interface StoredToken extends JoinTokenFacts {
  /** A key derived from the token's secret with HKDF, in hex. It can verify proofs but does not reveal the secret. */
  mac_key: string
  /** Set while the token and its redemption records are being deleted. The token no longer admits nodes. */
  is_revoked?: true
  /** Hex SHA-256 of the token's {@link downloadCredential}. A token without it cannot download the installer. */
  download_hash?: string
}

/** A token that matches the join proof and may be used to admit the requesting key. */
export interface RedeemableToken {
  createdAtMs: number
  /** Changes to commit with the certificate. They consume one use, unless this key has already joined with the token. */
  redemption: Transaction
}

export interface JoinTokenStoreNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  recovery?: Pick<Recovery, 'restoredAtMs'>
}

/**
 * Keeps the join tokens in the control store. Tokens from a restored backup are invalid, because they may have been used up or revoked since
 * the backup was taken.
 */
export class JoinTokenStore {
  readonly #store: ControlStore
  readonly #clock: Clock
  readonly #random: Random
  readonly #recovery: JoinTokenStoreNeeds['recovery']
  #lastCreation: Promise<unknown> = Promise.resolve()

  constructor({ store, clock, random, recovery }: JoinTokenStoreNeeds) {
    this.#store = store
    this.#clock = clock
    this.#random = random
    this.#recovery = recovery
  }

  /**
   * Creates a token.
   * @returns the secret, which is not stored, and the token's details
   * @throws {PkiError} P2P_RPC_INVALID_PARAMS, P2P_PKI_BUSY when there are too many tokens
   */
  async create(options: TokenOptions): Promise<{ secret: Uint8Array; facts: JoinTokenFacts }> {
    checkOptions(options)
    // Serialised, so that concurrent calls cannot exceed the limit.
    const created = this.#lastCreation.then(() => this.#create(options))
    this.#lastCreation = created.catch(() => {})
    return created
  }

  async #create(options: TokenOptions): Promise<{ secret: Uint8Array; facts: JoinTokenFacts }> {
    if ((await this.list()).length >= TOKENS_MAX) {
      throw new PkiError(
        'P2P_PKI_BUSY',
        `The limit of ${TOKENS_MAX} join tokens has been reached. Revoke unused tokens with: p2p token revoke`,
      )
    }
    const secret = this.#random.bytes(TOKEN_SECRET_BYTES)
    const nowMs = this.#clock.wallMs()
    const facts: JoinTokenFacts = {
      token_id: tokenId(secret),
      role: options.role,
      uses_left: options.uses,
      created_at_ms: nowMs,
      expires_at_ms: nowMs + options.ttlMs,
    }
    const stored: StoredToken = {
      ...facts,
      mac_key: toHex(tokenKey(secret)),
      download_hash: sha256(downloadCredential(secret)),
    }
    await this.#store.transact({
      operations: [{ type: 'put', key: PREFIX + facts.token_id, value: jsonValue(stored) }],
    })
    return { secret, facts }
  }

  /** Lists the tokens, including those that expired within the last day. Tokens that expired earlier are deleted. */
  async list(): Promise<JoinTokenFacts[]> {
    const entries = await this.#store.range(PREFIX)
    const tokens = entries.map(parse)
    const endMs = this.#clock.wallMs() - EXPIRED_RETENTION_MS
    const isOver = (token: StoredToken): boolean => this.#isVoid(token) || token.expires_at_ms < endMs
    for (const { token_id } of tokens.filter(isOver)) await this.#delete(token_id)
    return tokens.filter((token) => !isOver(token)).map(factsOf)
  }

  /** Revokes a token. @throws {PkiError} P2P_PKI_REQUEST_UNKNOWN */
  async revoke(id: string): Promise<void> {
    if (await this.#delete(id)) return
    throw new PkiError('P2P_PKI_REQUEST_UNKNOWN', `Join token ${id} not found`, { tokenId: id })
  }

  /**
   * Deletes a token's dependent records and then the token, so that an interrupted deletion can be resumed. @returns false if the token does
   * not exist
   */
  async #delete(id: string): Promise<boolean> {
    const key = PREFIX + id
    for (let entry = await this.#store.get(key); entry; entry = await this.#store.get(key)) {
      const redeemed = await this.#store.range(`${REDEEMED_PREFIX}${id}/`)
      const revoked: StoredToken = { ...parse(entry), is_revoked: true }
      const { succeeded } = await transactSteps(
        this.#store,
        [
          { operations: [{ type: 'put', key, value: jsonValue(revoked) }] },
          ...redeemed.map((redeemer) => ({ operations: [{ type: 'delete' as const, key: redeemer.key }] })),
          { operations: [{ type: 'delete', key }] },
        ],
        [{ key, revision: entry.revision }],
      )
      // A failure means that a node joined with the token concurrently, so retry.
      if (succeeded) return true
    }
    return false
  }

  /**
   * Checks a proof against the token it names.
   * @throws {PkiError} P2P_PKI_TOKEN_INVALID, P2P_PKI_PROOF_REJECTED, P2P_PKI_TOKEN_EXPIRED, P2P_PKI_TOKEN_USED_UP
   */
  async check(
    proof: { token_id: string; mac: string },
    join: JoinFacts,
    keyFingerprint: string,
  ): Promise<RedeemableToken> {
    const key = PREFIX + proof.token_id
    const entry = await this.#store.get(key)
    const token = entry && parse(entry)
    if (!token || this.#isVoid(token)) throw unknownToken()
    if (!isSameMac(joinMac(Buffer.from(token.mac_key, 'hex'), join), proof.mac)) {
      throw new PkiError('P2P_PKI_PROOF_REJECTED', 'The proof does not match this join token and connection')
    }
    if (token.role !== join.role) {
      throw new PkiError('P2P_PKI_PROOF_REJECTED', `The join token is for a ${token.role}, not a ${join.role}`)
    }
    const compare = { key, revision: entry.revision }
    const redeemer = redeemerKey(proof.token_id, join.nodeId, keyFingerprint)
    if (await this.#store.get(redeemer)) {
      return { createdAtMs: token.created_at_ms, redemption: { compares: [compare], operations: [] } }
    }
    this.#requireUnexpired(token)
    return { createdAtMs: token.created_at_ms, redemption: redemptionOf(token, compare, redeemer) }
  }

  /**
   * Verifies that the credential belongs to a token that is still usable. Does not consume a use of the token.
   * @throws {PkiError} P2P_PKI_TOKEN_INVALID, P2P_PKI_TOKEN_EXPIRED, P2P_PKI_TOKEN_USED_UP
   */
  async checkDownload(credential: string): Promise<void> {
    const hash = sha256(credential)
    const token = (await this.#store.range(PREFIX)).map(parse).find(({ download_hash }) => download_hash === hash)
    if (!token || this.#isVoid(token)) throw unknownToken()
    this.#requireUnexpired(token)
    if (token.uses_left === 0) throw tokenExhaustedError()
  }

  #isVoid({ is_revoked: isRevoked, created_at_ms: createdAtMs }: StoredToken): boolean {
    return isRevoked === true || createdAtMs < (this.#recovery?.restoredAtMs ?? 0)
  }

  #requireUnexpired(token: StoredToken): void {
    if (token.expires_at_ms > this.#clock.wallMs()) return
    const endedAt = new Date(token.expires_at_ms).toISOString()
    throw new PkiError(
      'P2P_PKI_TOKEN_EXPIRED',
      `The join token expired at ${endedAt}. Create another with: p2p token create`,
      { expiresAtMs: token.expires_at_ms },
    )
  }
}

function unknownToken(): PkiError {
  return new PkiError(
    'P2P_PKI_TOKEN_INVALID',
    'Unknown join token. It may have been mistyped or revoked, or it may have expired more than a day ago. A token is also invalid if it was created before the coordinator was restored from a backup. Create a new token with: p2p token create',
  )
}

function tokenExhaustedError(): PkiError {
  return new PkiError(
    'P2P_PKI_TOKEN_USED_UP',
    'The join token has reached its use limit. Create another with: p2p token create (add --uses N for several nodes)',
  )
}

function redemptionOf(token: StoredToken, compare: { key: string; revision: number }, redeemer: string): Transaction {
  if (token.uses_left === 0) throw tokenExhaustedError()
  const used: StoredToken = { ...token, uses_left: token.uses_left - 1 }
  return {
    compares: [compare],
    operations: [
      { type: 'put', key: compare.key, value: jsonValue(used) },
      { type: 'put', key: redeemer, value: jsonValue(true) },
    ],
  }
}

function redeemerKey(id: string, nodeId: string, keyFingerprint: string): string {
  return `${REDEEMED_PREFIX}${id}/${sha256(`${nodeId}/${keyFingerprint}`)}`
}

function sha256(text: string): string {
  return createHash('sha256').update(text).digest('hex')
}

function checkOptions({ uses, ttlMs }: { uses: number; ttlMs: number }): void {
  if (!Number.isInteger(uses) || uses < 1 || uses > JOIN_TOKEN.usesMax) {
    throw new PkiError('P2P_RPC_INVALID_PARAMS', `A join token must have 1 to ${JOIN_TOKEN.usesMax} uses, got ${uses}`)
  }
  if (!(ttlMs >= JOIN_TOKEN.ttlSMin * 1_000 && ttlMs <= JOIN_TOKEN.ttlSMax * 1_000)) {
    throw new PkiError(
      'P2P_RPC_INVALID_PARAMS',
      `The join token lifetime must be between 1 minute and ${(JOIN_TOKEN.ttlSMax * 1_000) / DAY_MS} days, got ${ttlMs} ms`,
    )
  }
}

function factsOf(token: StoredToken): JoinTokenFacts {
  const { mac_key: _key, download_hash: _hash, is_revoked: _revoked, ...facts } = token
  return facts
}

function parse(entry: Entry): StoredToken {
  return parseJsonValue(entry.value) as StoredToken
}
