import { backoffMs } from '../base/async/backoff.ts'
import { messageOf } from '../base/errors.ts'
import type { Logger } from '../base/logging/log.ts'
import { type Clock, type Timer, withDeadline } from '../base/time.ts'
import { openRedisClient, type RedisClient } from './redis-client.ts'
import { tryCommands } from './redis-probe.ts'
import { FULL_REMEDY, redisRemedy, withRemedy } from './redis-remedy.ts'
import { describeRedisUrl } from './redis-url.ts'

/** Timeout for one operation. Redis responds in under 1 ms on a LAN, and in 50 ms over a VPN. */
const OPERATION_MS_MAX = 100
/** Backoff between connection attempts. */
const RETRY = { minMs: 200, maxMs: 5_000 }
/** Interval between pings, which detect a server that disappeared without closing the connection. */
const PING_PERIOD_MS = 5_000
/** How long `start` waits for the first connection. The wait ensures that a healthy Redis server is used from the very first call. */
const FIRST_CONNECTION_MS_MAX = 250

export interface RedisLinkNeeds {
  clock: Clock
  log: Logger
}

export interface RedisLinkEvents {
  /** Called when a key's value may have changed since it was read. If `address` (the key) is undefined, any value may have changed. */
  onInvalidate(address: string | undefined): void
  /** Whether outdated values must be removed from Redis before a new connection may be used. */
  hasPendingDeletes(): boolean
  flushPendingDeletes(run: RunOnRedis): Promise<void>
}

/** Runs one operation on a connection, for at most 100 ms. */
export type RunOnRedis = <T>(operation: (client: RedisClient) => Promise<T>) => Promise<T>

/**
 * Circuit breaker around the connection to Redis. While the circuit is open, operations fail immediately and the link reconnects in the
 * background. A single failure or timeout opens the circuit, because cache invalidations arrive over the same connection and may have been
 * lost too.
 */
export class RedisLink {
  readonly server: string
  readonly #needs: RedisLinkNeeds
  readonly #redisUrl: string
  readonly #events: RedisLinkEvents
  readonly #stopping = new AbortController()
  #client: RedisClient | undefined
  #attempt: Promise<void> = Promise.resolve()
  #failures = 0
  #retry: Timer | undefined
  #ping: Timer | undefined
  /** The most recently logged reason for not using Redis. */
  #loggedReason: string | undefined
  #problem: string | undefined
  /** The error from a Redis server that rejects writes but still handles deletes and invalidations. */
  #refusal: string | undefined

  /** @throws {CacheError} P2P_CACHE_URL_INVALID */
  constructor(needs: RedisLinkNeeds, redisUrl: string, events: RedisLinkEvents) {
    this.server = describeRedisUrl(redisUrl)
    this.#needs = needs
    this.#redisUrl = redisUrl
    this.#events = events
  }

  /** Why Redis is not in use or rejects writes, with a fix if one is known. */
  get problem(): string | undefined {
    if (!this.#client) return this.#problem
    return this.#refusal === undefined ? undefined : withRemedy(this.#refusal, FULL_REMEDY)
  }

  get isReady(): boolean {
    return this.#client !== undefined
  }

  /** Starts connecting. Resolves once connected or after a short wait, and does not reject if Redis is unavailable. */
  async start(): Promise<void> {
    this.#ping = this.#needs.clock.every(PING_PERIOD_MS, () => {
      // A failure has already opened the circuit, so there is nothing more to do.
      this.run((client) => client.ping()).catch(() => {})
    })
    this.#attempt = this.#connect()
    await this.#within(FIRST_CONNECTION_MS_MAX, () => this.#attempt).catch(() => {})
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('The cache is stopping'))
    this.#ping?.cancel()
    this.#retry?.cancel()
    this.#client?.destroy()
    this.#client = undefined
    await this.#attempt
  }

  /** @throws immediately if the circuit is open; otherwise the operation's error, which opens the circuit */
  readonly run: RunOnRedis = async (operation) => {
    const client = this.#client
    if (!client) throw new Error('Redis is unavailable')
    try {
      return await this.#within(OPERATION_MS_MAX, () => operation(client))
    } catch (error) {
      this.#open(client, error)
      throw error
    }
  }

  /** Records why Redis rejects writes, and logs the rejection once. Pass undefined if Redis accepts writes. */
  noteRefusal(reason: string | undefined): void {
    const isNew = reason !== undefined && this.#refusal === undefined
    this.#refusal = reason
    const facts = { server: this.server, error: reason, remedy: FULL_REMEDY }
    if (isNew) this.#needs.log.warning('Redis is rejecting writes', facts)
  }

  /** Opens the circuit, unless `client` is no longer the current client. */
  #open(client: RedisClient, error: unknown): void {
    if (client !== this.#client) return
    this.#client = undefined
    client.destroy()
    this.#logUnavailable(error)
    this.#retryLater()
  }

  /** Makes one attempt to connect and close the circuit. Never rejects. */
  async #connect(): Promise<void> {
    const { clock, log } = this.#needs
    const { signal } = this.#stopping
    let client: RedisClient | undefined
    try {
      client = await openRedisClient(clock, this.#redisUrl, {
        onInvalidate: (address) => this.#events.onInvalidate(address),
        onFailure: (error) => client && this.#open(client, error),
        signal,
      })
      await this.#prepare(client)
      signal.throwIfAborted()
    } catch (error) {
      client?.destroy()
      if (signal.aborted) return
      this.#logUnavailable(error)
      this.#retryLater()
      return
    }
    // Any invalidations that were sent while the link was disconnected have been missed.
    this.#events.onInvalidate(undefined)
    this.#client = client
    this.#failures = 0
    this.#loggedReason = undefined
    log.info('Using Redis as the shared cache', { server: this.server })
  }

  async #prepare(client: RedisClient): Promise<void> {
    const run: RunOnRedis = (operation) => this.#within(OPERATION_MS_MAX, () => operation(client))
    // The ping fails while Redis is still loading its data.
    await run((connected) => connected.ping())
    this.noteRefusal(await run(tryCommands))
    while (this.#events.hasPendingDeletes()) await this.#events.flushPendingDeletes(run)
  }

  #retryLater(): void {
    this.#retry = this.#needs.clock.after(backoffMs(RETRY, ++this.#failures), () => {
      this.#attempt = this.#connect()
    })
  }

  #within<T>(limitMs: number, task: () => Promise<T>): Promise<T> {
    const late = (): Error => new Error(`no response within ${limitMs} ms`)
    return withDeadline(this.#needs.clock, limitMs, { late }, task)
  }

  /**
   * Logs why Redis is not in use, without repeating the warning. An outage causes many errors, and a rejected command keeps failing until an
   * operator fixes the cause.
   */
  #logUnavailable(error: unknown): void {
    const { log } = this.#needs
    const reason = messageOf(error)
    const remedy = redisRemedy(reason)
    this.#problem = remedy === undefined ? reason : withRemedy(reason, remedy)
    const logged = remedy ?? 'away'
    if (this.#loggedReason === logged) return
    this.#loggedReason = logged
    const facts = { server: this.server, error: reason }
    if (remedy === undefined) log.warning('Redis is unavailable; using the in-memory cache until Redis is back', facts)
    else log.warning('Redis rejected a required command; using the in-memory cache', { ...facts, remedy })
  }
}
