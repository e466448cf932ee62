import { assert } from '../../base/assert.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import { RpcError } from '../../base/errors.ts'
import {
  type Grant,
  grantOf,
  includesRole,
  type NodeId,
  principalLabel,
  type UserRole,
} from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import type { Clock } from '../../base/time.ts'
import type { TransactionStep } from '../../base/store/transact-steps.ts'
import { type Assertion, ASSERTION_TYPE } from '../../gateway/contract/assertion.ts'
import {
  ACCESS_TOKEN_AUDIENCE,
  ACCESS_TOKEN_TYPE,
  MEMBER_ROLE,
  TOKEN_ALGORITHM,
  TOKEN_TTL_S_DEFAULT,
  TOKEN_TTL_S_MAX,
} from './access-token.ts'
import { LoginLinks } from './login-links.ts'
import { hashOfCredential, matchesCredential, newOperatorCredential } from './operator-credential.ts'
import { OPERATOR } from '../../base/secrets/account-rules.ts'
import type { RecordAction } from './record-action.ts'
import { RevokedTokens } from './revoked-tokens.ts'
import { loadSigningKey, replaceSigningKey, type SigningKey } from './signing-key.ts'
import type { TokenVerifier, VerifiedToken } from './token-verifier.ts'

/** Response of `POST /auth/token` (RFC 6749 section 5.1, plus the role). */
export interface TokenResponse extends Grant {
  access_token: string
  token_type: 'bearer'
  /** Lifetime in seconds. */
  expires_in: number
}

/** The user that a token is issued to. */
export interface TokenUser extends Grant {
  name: string
  /** ID of the session that the token belongs to. Omitted for a standalone token. */
  sid?: string
  /** When the user signed in, in Unix seconds. Defaults to now. */
  signedInS?: number
}

export interface TokenIssuerNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
  /**
   * Reports restores from backup. A restore invalidates all earlier tokens, because users may have been removed or signed out since the backup
   * was made.
   */
  recovery?: Pick<Recovery, 'pendingSinceMs' | 'number' | 'onChange'>
}

interface StoredCredential {
  hash: string
  role: UserRole
}

/**
 * Maximum number of revocations published in the key set. This many revocations take up 4 KB of the coordinator's gossip record. Nodes fetch
 * older revocations separately.
 */
const PUBLISHED_REVOCATIONS_MAX = 150
const CREDENTIAL_KEY = 'auth/credentials/operator'

/** Issues and revokes access tokens. Coordinator only. */
export class TokenIssuer implements Component {
  readonly name = 'token-issuer'
  readonly #needs: TokenIssuerNeeds
  readonly #cluster: string
  readonly #log: Logger
  readonly #revoked: RevokedTokens
  #key: SigningKey | undefined
  /** Operator credentials, by store key. */
  readonly #credentials = new Map<string, StoredCredential>()
  #verifier: TokenVerifier | undefined
  readonly #links: LoginLinks
  readonly #listeners = new Listeners()
  #unsubscribe: (() => void) | undefined

  /** @param options.cluster the issuer named in the tokens */
  constructor(needs: TokenIssuerNeeds, { cluster }: { cluster: string }) {
    this.#needs = needs
    this.#cluster = cluster
    this.#log = needs.log.child('Auth')
    this.#links = new LoginLinks(needs)
    this.#revoked = new RevokedTokens(needs.store, 'auth/revoked/')
  }

  async start(_signal: AbortSignal): Promise<void> {
    const { store, random, recovery } = this.#needs
    this.#key = await loadSigningKey(store, random)
    await this.#replaceOldKey()
    this.#unsubscribe = recovery?.onChange(() => {
      this.#replaceOldKey().catch((error: unknown) =>
        this.#log.error('Failed to invalidate access tokens issued before the restore', { error }),
      )
    })
    for (const { key, value } of await store.range(CREDENTIAL_KEY)) {
      this.#credentials.set(key, parseJsonValue(value) as StoredCredential)
    }
    await this.#revoked.load()
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
  }

  /** Creates a new key after a restore, so that every node rejects earlier tokens. */
  async #replaceOldKey(): Promise<void> {
    const { store, random, recovery } = this.#needs
    if (recovery?.pendingSinceMs === undefined || recovery.number === this.#key?.recovery) return
    this.#key = await replaceSigningKey(store, random, recovery.number)
    this.#log.info('Invalidated access tokens issued before the restore')
    this.#listeners.emit()
  }

  /**
   * Returns the public keys as a JWK set in JSON. The set is published in the coordinator's gossip record, so that every node can verify
   * tokens offline. Recent revocations are included as an extra field (RFC 7517 section 5), so that every node rejects the revoked tokens.
   */
  publicKeys(): string {
    const revoked = this.revokedIds()
    return JSON.stringify({
      keys: [this.#signingKey().publicJwk],
      ...(revoked.length > 0 && { revoked: revoked.slice(0, PUBLISHED_REVOCATIONS_MAX) }),
      ...(revoked.length > PUBLISHED_REVOCATIONS_MAX && { has_more_revoked: true }),
    })
  }

  /** Returns the IDs of revoked tokens and sessions that may still be in use, most recently revoked first. */
  revokedIds(): string[] {
    return this.#revoked.current(this.#needs.clock.wallMs())
  }

  /** Calls the listener when {@link publicKeys} changes. @returns a function that unsubscribes */
  onKeysChange(listener: () => void): () => void {
    const unsubscribe = this.#revoked.onChange(listener)
    const remove = this.#listeners.add(listener)
    return () => {
      unsubscribe()
      remove()
    }
  }

  /**
   * Returns this coordinator's operator credential. If `current` is valid, it is returned unchanged. Otherwise a new credential replaces it,
   * which happens on first start or after the credential file was lost. The caller must store the credential in a file that only the node's
   * operating system user can read. The issuer stores only a hash, which is durable once this resolves.
   * @param owner the coordinator that owns the credential, if there are several. If omitted, all other credentials are deleted.
   */
  async ensureOperatorCredential(current: string | undefined, owner?: NodeId): Promise<string> {
    const key = owner === undefined ? CREDENTIAL_KEY : `${CREDENTIAL_KEY}/${owner}`
    const [foundKey] = [...this.#credentials].find(([, { hash }]) => current && matchesCredential(current, hash)) ?? []
    const obsolete = [...this.#credentials.keys()].filter((one) => one !== key && (!owner || one === foundKey))
    const credential = (foundKey && current) ?? newOperatorCredential(this.#needs.random)
    if (foundKey === key && obsolete.length === 0) return credential
    const stored: StoredCredential = { hash: hashOfCredential(credential), role: 'admin' }
    const deletions = obsolete.map((one) => ({ type: 'delete' as const, key: one }))
    await this.#needs.store.transact({ operations: [{ type: 'put', key, value: jsonValue(stored) }, ...deletions] })
    if (!foundKey)
      this.#log.info(this.#credentials.has(key) ? 'Operator credential replaced' : 'Operator credential created')
    for (const one of obsolete) this.#credentials.delete(one)
    this.#credentials.set(key, stored)
    return credential
  }

  /** Deletes the operator credential of a former coordinator. */
  async deleteOperatorCredential(owner: NodeId): Promise<void> {
    const key = `${CREDENTIAL_KEY}/${owner}`
    if (!this.#credentials.has(key)) return
    await this.#needs.store.transact({ operations: [{ type: 'delete', key }] })
    this.#credentials.delete(key)
  }

  /**
   * @param options.role defaults to the credential's role and cannot exceed it
   * @param options.ttlS seconds, 1 to TOKEN_TTL_S_MAX
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID
   */
  async issue(
    credential: string,
    options: { role?: UserRole; ttlS?: number; record: RecordAction },
  ): Promise<TokenResponse> {
    const stored = this.#checked(credential)
    const { role = stored.role, ttlS = TOKEN_TTL_S_DEFAULT } = options
    assert(ttlS >= 1 && ttlS <= TOKEN_TTL_S_MAX, `token lifetime of ${ttlS} s is out of range`)
    if (!includesRole(stored.role, role)) {
      throw new RpcError(
        'P2P_RPC_ACCESS_DENIED',
        `The credential has the ${stored.role} role and cannot be used to request the ${role} role`,
        { role },
      )
    }
    await options.record({ name: OPERATOR, role })
    return this.sign({ name: OPERATOR, role }, ttlS)
  }

  /**
   * Creates the secret of a single-use sign-in link, valid for {@link LOGIN_LINK_TTL_S}.
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID
   */
  async makeLink(credential: string, record: RecordAction): Promise<string> {
    const { role } = this.#checked(credential)
    await record({ name: OPERATOR, role })
    this.#log.info('Sign-in link created', { name: OPERATOR, role })
    return this.#links.create(role)
  }

  /** Redeems a link secret for a token. @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID if it is unknown, used or expired */
  async issueForLink(secret: string, { ttlS, record }: { ttlS: number; record: RecordAction }): Promise<TokenResponse> {
    const role = this.#links.redeem(secret)
    if (!role) {
      throw new RpcError(
        'P2P_AUTH_CREDENTIAL_INVALID',
        'The sign-in link has already been used or is more than ten minutes old. Create a new one with "p2p login --link"',
      )
    }
    await record({ name: OPERATOR, role })
    return this.sign({ name: OPERATOR, role }, ttlS)
  }

  /**
   * Issues a successor to a valid token, expiring at most {@link TOKEN_TTL_S_MAX} after the user signed in. The old token stays valid until it
   * expires.
   * @returns undefined if the expiry cannot be extended
   * @throws {RpcError} P2P_AUTH_TOKEN_INVALID, P2P_AUTH_TOKEN_EXPIRED, P2P_AUTH_TOKEN_REVOKED
   */
  async renew(token: string, { ttlS }: { ttlS: number }): Promise<TokenResponse | undefined> {
    const { principal, expiresAtMs, signedInMs, jti, sid = jti } = await this.read(token)
    assert(principal.kind === 'person', 'a token must belong to a user')
    const nowS = Math.floor(this.#needs.clock.wallMs() / 1000)
    const endS = Math.min(nowS + ttlS, signedInMs / 1000 + TOKEN_TTL_S_MAX)
    if (endS * 1000 <= expiresAtMs) return undefined
    // If the token has no session, its ID becomes the session ID of every token renewed from it. Revoking the original token then revokes the
    // renewed tokens too.
    return this.sign({ ...principal, signedInS: signedInMs / 1000, sid }, endS - nowS)
  }

  /** Verifies a token. @throws {RpcError} the same codes as `renew` */
  async read(token: string): Promise<VerifiedToken> {
    return (await this.#tokenVerifier()).verify(token)
  }

  /** @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID */
  #checked(credential: string): StoredCredential {
    const stored = [...this.#credentials.values()].find(({ hash }) => matchesCredential(credential, hash))
    if (stored) return stored
    throw new RpcError(
      'P2P_AUTH_CREDENTIAL_INVALID',
      'The operator credential is not valid for this coordinator. Run "p2p login" as the user that runs the coordinator',
    )
  }

  /** Issues a token for a user whom the caller has already authenticated. */
  async sign(user: TokenUser, ttlS: number): Promise<TokenResponse> {
    const { name, role, sid, signedInS } = user
    const { SignJWT, importJWK } = await import('jose')
    const { kid, privateJwk } = this.#signingKey()
    const issuedAtS = Math.floor(this.#needs.clock.wallMs() / 1000)
    const jti = toBase64Url(this.#needs.random.bytes(16))
    const token = await new SignJWT({
      ...(user.projects ? { role: MEMBER_ROLE, member: grantOf(user) } : { role }),
      ...(sid !== undefined && { sid }),
      ...(signedInS !== undefined && { auth_time: signedInS }),
    })
      .setProtectedHeader({ alg: TOKEN_ALGORITHM, kid, typ: ACCESS_TOKEN_TYPE })
      .setIssuer(this.#cluster)
      .setAudience(ACCESS_TOKEN_AUDIENCE)
      .setSubject(name)
      .setJti(jti)
      .setIssuedAt(issuedAtS)
      .setExpirationTime(issuedAtS + ttlS)
      .sign(await importJWK(privateJwk, TOKEN_ALGORITHM))
    this.#log.info('Access token issued', { name, role, jti, ttl_s: ttlS })
    return { access_token: token, token_type: 'bearer', expires_in: ttlS, ...grantOf(user) }
  }

  /** Signs a statement that proves a user's identity to a host. Nodes do not accept this statement as an access token. */
  async signAssertion({ host, name, role, sid, browser, endsMs }: Assertion): Promise<string> {
    const { SignJWT, importJWK } = await import('jose')
    const { kid, privateJwk } = this.#signingKey()
    return new SignJWT({ role, sid, browser })
      .setProtectedHeader({ alg: TOKEN_ALGORITHM, kid, typ: ASSERTION_TYPE })
      .setIssuer(this.#cluster)
      .setAudience(host)
      .setSubject(name)
      .setIssuedAt(Math.floor(this.#needs.clock.wallMs() / 1000))
      .setExpirationTime(Math.floor(endsMs / 1000))
      .sign(await importJWK(privateJwk, TOKEN_ALGORITHM))
  }

  /**
   * Revokes a token and the session it belongs to. Durable once this resolves.
   * @throws {RpcError} P2P_AUTH_TOKEN_INVALID, P2P_AUTH_TOKEN_EXPIRED, P2P_AUTH_TOKEN_REVOKED
   */
  async revoke(token: string, record?: RecordAction): Promise<void> {
    const { principal, jti, expiresAtMs, sid, signedInMs } = await this.read(token)
    if (principal.kind === 'person') await record?.(principal)
    const ids = [{ id: jti, endsMs: expiresAtMs }]
    if (sid !== undefined) ids.push({ id: sid, endsMs: signedInMs + TOKEN_TTL_S_MAX * 1_000 })
    await this.withdraw(ids)
    this.#log.info('Access token revoked', { caller: principalLabel(principal), jti })
  }

  /**
   * Revokes tokens and sessions by ID and then applies the steps in `extraSteps`. The change is durable once this resolves.
   * @param ids the IDs to revoke, each with the time (Unix milliseconds) by which every token with that ID will have expired
   */
  async withdraw(
    ids: readonly { id: string; endsMs: number }[],
    extraSteps: readonly TransactionStep[] = [],
  ): Promise<void> {
    await this.#revoked.add(ids, this.#needs.clock.wallMs(), extraSteps)
  }

  /** @param id a token ID or session ID */
  isRevoked(id: string): boolean {
    return this.#revoked.has(id)
  }

  async #tokenVerifier(): Promise<TokenVerifier> {
    const { TokenVerifier } = await import('./token-verifier.ts')
    this.#verifier ??= new TokenVerifier(
      {
        clock: this.#needs.clock,
        // This key set does not need to list revocations, because `isRevoked` checks for them.
        tokenKeys: () => [JSON.stringify({ keys: [this.#signingKey().publicJwk] })],
        isRevoked: (id) => this.isRevoked(id),
      },
      { cluster: () => this.#cluster },
    )
    return this.#verifier
  }

  #signingKey(): SigningKey {
    if (!this.#key) throw new RpcError('P2P_RPC_INTERNAL', 'The token issuer has not been started')
    return this.#key
  }
}
