import { createHmac } from 'node:crypto'
import { isIPv6 } from 'node:net'
import { LRUCache } from 'lru-cache'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import { Semaphore } from '../../base/async/semaphore.ts'
import type { Clock } from '../../base/time.ts'
import { matchesPassword, type PasswordHash } from '../password-hash.ts'
import { ipv6Prefix } from '../failed-clients.ts'

/** Limits on concurrent and queued checks. Each check takes 19 MiB and about 25 ms of CPU time. */
const CHECKS_MAX = 2
const WAITING_MAX = 100
/** Maximum number of running or queued checks per password, so that one host cannot fill the queue. */
const PENDING_PER_HASH_MAX = 20
const CACHED_MAX = 1_000
const CLIENTS_MAX = 10_000
const HEADER_LENGTH_MAX = 1_024

export const THROTTLE_WINDOW_MS = 60_000
/**
 * Maximum number of failed attempts per client in each time window. After that, only credentials that the client has already used successfully
 * are accepted.
 */
const FAILURES_MAX = 10
/**
 * After this many attempts, even previously accepted credentials are rejected. Otherwise an attacker who shares an address with a real user
 * could guess without limit.
 */
const ATTEMPTS_MAX = 300

export type PasswordResult = 'right' | 'wrong' | 'throttled'

/**
 * Checks host passwords (RFC 7617); the user name is ignored. Browsers send the password with every request, so correct passwords are cached
 * as HMACs whose key never leaves this process. Failed attempts are rate-limited per client and host.
 */
export class PasswordCheck {
  readonly #key: Uint8Array
  readonly #clock: Clock
  /** Checks that are in progress or have succeeded. */
  readonly #results = new LRUCache<string, Promise<boolean>>({ max: CACHED_MAX })
  /** Records which credentials have been accepted from which client. */
  readonly #accepted = new LRUCache<string, true>({ max: CLIENTS_MAX })
  readonly #failures = new LRUCache<string, { count: number; untilMs: number }>({ max: CLIENTS_MAX })
  readonly #pending = new Map<PasswordHash, number>()
  readonly #checks = new Semaphore(CHECKS_MAX, { waitingMax: WAITING_MAX, full: overloadedError })

  constructor({ random, clock }: { random: Random; clock: Clock }) {
    this.#key = random.bytes(32)
    this.#clock = clock
  }

  /**
   * @param authorization the request's `Authorization` header
   * @param address the client's address
   * @throws {RpcError} P2P_RPC_RATE_LIMITED
   */
  async check(authorization: string | undefined, hash: PasswordHash, address: string): Promise<PasswordResult> {
    const [, encoded] = /^basic +([\w+/=-]+)$/i.exec(authorization ?? '') ?? []
    if (encoded === undefined || encoded.length > HEADER_LENGTH_MAX) return 'wrong'
    const provided = Buffer.from(encoded, 'base64').toString()
    const colonAt = provided.indexOf(':')
    if (colonAt === -1) return 'wrong'

    const client = `${networkOf(address)} ${hash}`
    const failures = this.#failuresOf(client)
    const credentials = this.#digest(`${client}\n${provided}`)
    if (failures.count < ATTEMPTS_MAX && this.#accepted.get(credentials)) return 'right'
    if (failures.count >= FAILURES_MAX) {
      failures.count++
      return 'throttled'
    }

    const password = provided.slice(colonAt + 1)
    const key = this.#digest(`${hash}\n${password}`)
    const known = this.#results.get(key)
    const result = known ?? this.#verify(key, password, hash)
    // Count a new guess before its result is known. Otherwise parallel guesses would bypass the limit.
    if (!known) failures.count++
    if (!(await result)) return 'wrong'
    if (!known) failures.count--
    this.#accepted.set(credentials, true)
    return 'right'
  }

  #failuresOf(client: string): { count: number } {
    const nowMs = this.#clock.nowMs()
    const current = this.#failures.get(client)
    if (current && current.count > 0 && current.untilMs > nowMs) return current
    const fresh = { count: 0, untilMs: nowMs + THROTTLE_WINDOW_MS }
    this.#failures.set(client, fresh)
    return fresh
  }

  #verify(key: string, password: string, hash: PasswordHash): Promise<boolean> {
    const pending = this.#pending.get(hash) ?? 0
    if (pending >= PENDING_PER_HASH_MAX) throw overloadedError()
    this.#pending.set(hash, pending + 1)
    const result = this.#checks.run(() => matchesPassword(password, hash))
    this.#results.set(key, result)
    const settle = (isRight: boolean): void => {
      if (!isRight) this.#results.delete(key)
      const left = (this.#pending.get(hash) as number) - 1
      if (left > 0) this.#pending.set(hash, left)
      else this.#pending.delete(hash)
    }
    result.then(settle, () => settle(false))
    return result
  }

  #digest(text: string): string {
    return createHmac('sha256', this.#key).update(text).digest('base64')
  }
}

function overloadedError(): RpcError {
  return new RpcError('P2P_RPC_RATE_LIMITED', 'Too many concurrent password checks')
}

/** Groups IPv6 addresses by /64, because a client can use any address in its /64. */
function networkOf(address: string): string {
  return isIPv6(address) ? ipv6Prefix(address, 4) : address
}
