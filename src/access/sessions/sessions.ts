import { type Grant, grantOf } from '../../base/cluster/identity.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { type ControlStore, jsonValue, type StoreWrite, parseJsonValue } from '../../base/store/control-store.ts'
import { RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Recovery, requireConfirmed } from '../../base/cluster/recovery.ts'
import type { Clock } from '../../base/time.ts'
import type { TransactionStep } from '../../base/store/transact-steps.ts'
import { TOKEN_TTL_S_DEFAULT, TOKEN_TTL_S_MAX } from '../tokens/access-token.ts'
import { expiredSessionsId } from '../tokens/expired-sessions.ts'
import { hashOfCredential } from '../tokens/operator-credential.ts'
import type { RecordAction } from '../tokens/record-action.ts'
import { newRefreshToken, refreshedBy, sessionIdOf } from './refresh-token.ts'
import type { TokenResponse, TokenIssuer } from '../tokens/token-issuer.ts'
import type { SessionKind, SessionView, SignedInUser, StoredSession } from './session.ts'

/** Options for a sign-in. */
export interface SessionOptions {
  /** The client's IP address. */
  from: string
  kind: SessionKind
  ttlS?: number
  record: RecordAction
}

export interface SignedIn {
  name: string
  token: TokenResponse
  /** A token that can be exchanged once for a new access token. Browsers do not get a refresh token, because their cookie is renewed instead. */
  refreshToken?: string
  /** When the session expires regardless of renewals, in Unix milliseconds. */
  endsAtMs: number
}

export interface SessionsNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
  tokens: Pick<TokenIssuer, 'sign' | 'withdraw' | 'isRevoked'>
  recovery?: Pick<Recovery, 'pendingSinceMs'>
}

const PREFIX = 'auth/sessions/'
const LIFETIME_MS = TOKEN_TTL_S_MAX * 1_000
const PER_USER_MAX = 50
const ID_BYTES = 16

/** Stores the sessions of all users. The caller must make only one change at a time. */
export class Sessions {
  readonly #needs: SessionsNeeds
  readonly #sessions = new Map<string, StoredSession>()
  /** Session IDs by user name. */
  readonly #idsByUser = new Map<string, Set<string>>()

  constructor(needs: SessionsNeeds) {
    this.#needs = needs
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#needs.store.range(PREFIX))
      this.#add(key.slice(PREFIX.length), parseJsonValue(value) as StoredSession)
  }

  /** Returns the IDs of the user's active sessions. */
  of(name: string): string[] {
    const ids = [...(this.#idsByUser.get(name) ?? [])]
    return ids.filter((id) => !this.#isInactive(id, this.#sessions.get(id) as StoredSession))
  }

  /** Returns all users with an active session. */
  users(): SignedInUser[] {
    return [...this.#idsByUser.keys()].flatMap((name) => {
      const ids = this.of(name)
      const open = ids.map((id) => this.#sessions.get(id) as StoredSession)
      const [first, ...others] = open
      if (!first) return []
      const newest = others.reduce((a, b) => (a.created_at_ms >= b.created_at_ms ? a : b), first)
      return [{ name, ...grantOf(newest), sessions: open.length, signedInAtMs: newest.created_at_ms }]
    })
  }

  /** Newest first. */
  views(name: string): SessionView[] {
    return this.of(name)
      .map((id) => {
        const { kind, from, created_at_ms, ends_at_ms } = this.#sessions.get(id) as StoredSession
        return { id, kind, from, createdAtMs: created_at_ms, endsAtMs: ends_at_ms }
      })
      .sort((a, b) => b.createdAtMs - a.createdAtMs)
  }

  /**
   * Creates a session and applies any additional store operations in the same commit. If the user has too many sessions, the oldest are
   * revoked.
   * @throws {StorageError}
   */
  async open(
    user: Grant & { name: string },
    { kind, from, ttlS, record }: SessionOptions,
    extraOperations: readonly StoreWrite[] = [],
  ): Promise<SignedIn> {
    const { clock, random, log, recovery } = this.#needs
    const { name, role } = user
    requireConfirmed(recovery, 'Only the operator can sign in')
    await record({ name, role })
    const id = toBase64Url(random.bytes(ID_BYTES))
    const refreshToken = kind === 'program' ? newRefreshToken(id, random) : undefined
    const nowMs = clock.wallMs()
    const session: StoredSession = {
      name,
      ...grantOf(user),
      kind,
      from,
      created_at_ms: nowMs,
      ends_at_ms: nowMs + LIFETIME_MS,
      ...(refreshToken !== undefined && { refresh: hashOfCredential(refreshToken) }),
      spent: [],
    }
    const surplus = this.views(name).slice(PER_USER_MAX - 1)
    await this.end(
      surplus.map((other) => other.id),
      [sessionPut(id, session), ...extraOperations],
      this.#inactiveIds(),
    )
    this.#add(id, session)
    log.info('Signed in', { name, role, kind, from })
    return this.#signedIn(id, session, ttlS, refreshToken)
  }

  /** Exchanges a refresh token for new tokens. @throws {RpcError} P2P_AUTH_TOKEN_INVALID, P2P_AUTH_TOKEN_EXPIRED, P2P_AUTH_TOKEN_REVOKED */
  async refresh(refreshToken: string, { ttlS, record }: Pick<SessionOptions, 'ttlS' | 'record'>): Promise<SignedIn> {
    requireConfirmed(this.#needs.recovery, 'Only the operator can sign in')
    const { id, session } = await this.#ofRefreshToken(refreshToken)
    await record(session)
    const next = newRefreshToken(id, this.#needs.random)
    const changed = refreshedBy(session, hashOfCredential(next))
    await this.#needs.store.transact({ operations: [sessionPut(id, changed)] })
    this.#sessions.set(id, changed)
    return this.#signedIn(id, changed, ttlS, next)
  }

  /** Revokes the session that a refresh token belongs to. @throws {RpcError} the same codes as `refresh` */
  async revoke(refreshToken: string, record: RecordAction): Promise<void> {
    const { id, session } = await this.#ofRefreshToken(refreshToken)
    await record(session)
    await this.end([id])
  }

  /**
   * Revokes sessions across the cluster and then applies the related operations.
   * @param over sessions that are already expired or revoked, to delete from the store at the same time
   */
  async end(
    ids: readonly string[],
    extraOperations: readonly StoreWrite[] = [],
    over: readonly string[] = [],
  ): Promise<void> {
    await this.#withdraw(ids, extraOperations, over, [])
  }

  /** Like `end`, but also revokes the user's expired sessions, whose commands may still be running. */
  async endWithExpired(name: string, ids: readonly string[], extraOperations: readonly StoreWrite[]): Promise<void> {
    const nowMs = this.#needs.clock.wallMs()
    await this.#withdraw(
      ids,
      extraOperations,
      [],
      [{ id: expiredSessionsId(name, nowMs), endsMs: nowMs + LIFETIME_MS }],
    )
  }

  async #withdraw(
    ids: readonly string[],
    extraOperations: readonly StoreWrite[],
    over: readonly string[],
    others: readonly { id: string; endsMs: number }[],
  ): Promise<void> {
    const endings = ids.map((id) => ({ id, endsMs: (this.#sessions.get(id) as StoredSession).ends_at_ms }))
    const gone = [...ids, ...over].map(
      (id): TransactionStep => ({
        operations: [{ type: 'delete', key: PREFIX + id }],
        onDurable: () => this.#remove(id),
      }),
    )
    await this.#needs.tokens.withdraw([...others, ...endings], [{ operations: extraOperations }, ...gone])
  }

  async #signedIn(
    sid: string,
    session: StoredSession,
    ttlS = TOKEN_TTL_S_DEFAULT,
    refreshToken: string | undefined,
  ): Promise<SignedIn> {
    const { clock, tokens } = this.#needs
    const { name, created_at_ms, ends_at_ms: endsAtMs } = session
    const lifetimeS = Math.max(1, Math.min(ttlS, Math.floor((endsAtMs - clock.wallMs()) / 1_000)))
    const token = await tokens.sign(
      { name, ...grantOf(session), sid, signedInS: Math.floor(created_at_ms / 1_000) },
      lifetimeS,
    )
    return { name, token, endsAtMs, ...(refreshToken !== undefined && { refreshToken }) }
  }

  /** @throws {RpcError} P2P_AUTH_TOKEN_INVALID, P2P_AUTH_TOKEN_EXPIRED, P2P_AUTH_TOKEN_REVOKED */
  async #ofRefreshToken(refreshToken: string): Promise<{ id: string; session: StoredSession }> {
    const { clock, tokens, log } = this.#needs
    const id = sessionIdOf(refreshToken) ?? ''
    const session = this.#sessions.get(id)
    const hash = hashOfCredential(refreshToken)
    const isSpent = session?.spent.includes(hash) === true
    // A wrongly guessed token must not cause the session to be revoked. Only the reuse of a token that used to be valid shows that two parties
    // hold that token.
    if (!session || (session.refresh !== hash && !isSpent)) {
      throw new RpcError('P2P_AUTH_TOKEN_INVALID', 'The refresh token is not valid. Sign in again')
    }
    if (tokens.isRevoked(id)) {
      throw new RpcError('P2P_AUTH_TOKEN_REVOKED', 'The session has been revoked. Sign in again')
    }
    if (isSpent) {
      await this.end([id])
      log.warning('Refresh token reused; session revoked', { name: session.name, from: session.from })
      throw new RpcError(
        'P2P_AUTH_TOKEN_REVOKED',
        'The refresh token has already been used, so its session was revoked. Sign in again',
      )
    }
    if (session.ends_at_ms <= clock.wallMs()) {
      throw new RpcError('P2P_AUTH_TOKEN_EXPIRED', 'The session has expired. Sign in again')
    }
    return { id, session }
  }

  #add(id: string, session: StoredSession): void {
    this.#sessions.set(id, session)
    const userSessions = this.#idsByUser.get(session.name) ?? new Set()
    this.#idsByUser.set(session.name, userSessions.add(id))
  }

  #remove(id: string): void {
    const name = this.#sessions.get(id)?.name ?? ''
    this.#sessions.delete(id)
    const userSessions = this.#idsByUser.get(name)
    userSessions?.delete(id)
    if (userSessions?.size === 0) this.#idsByUser.delete(name)
  }

  #inactiveIds(): string[] {
    return [...this.#sessions].filter(([id, session]) => this.#isInactive(id, session)).map(([id]) => id)
  }

  #isInactive(id: string, { ends_at_ms: endsMs }: StoredSession): boolean {
    const { clock, tokens } = this.#needs
    return endsMs <= clock.wallMs() || tokens.isRevoked(id)
  }
}

function sessionPut(id: string, session: StoredSession): StoreWrite {
  return { type: 'put', key: PREFIX + id, value: jsonValue(session) }
}
