import { X509Certificate } from 'node:crypto'
import { backoffMs } from '../../base/async/backoff.ts'
import { type ControlStore, jsonValue, parseJsonValue, put } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { type Clock, isoSecond, type Timer } from '../../base/time.ts'
import type { HostCertificate } from '../contract/gateway-admin.ts'
import { validityOf } from './certificate-validity.ts'
import type { HostProbes } from './host-check.ts'
import {
  checkIntervalMs,
  defaultRenewalMs,
  earliestRenewalMs,
  type RenewalFailureKind,
  failureKindOf,
  type RenewalInfo,
  retryDelayMs,
  suggestedRenewalMs,
} from './renewal-schedule.ts'
import type { PublishChallenge } from './zones/dns-challenge.ts'
import { RoundRobin } from '../../base/services/fair-share.ts'
import { type Order, OrderBudget } from './order-budget.ts'

const PREFIX = 'gateway/public/'
/** Pauses after refused orders. They outlast the leader, because authorities count refusals. */
const PAUSES = 'gateway/order-pauses/'
/** How often a name whose project has used its share of the CA's limits is checked again. */
const BUDGET_RETRY_MS = 10 * 60_000
const LETS_ENCRYPT = /^https:\/\/acme-v\d+\.api\.letsencrypt\.org\//
const PROBE_MS_MAX = 5_000
/**
 * How long an order waits while only some addresses of a name respond. The CA may pick a dead one, and counts the failure. The wait ends,
 * because the CA may also pick a live one, or reach an address that this machine cannot.
 */
const PARTIAL_MS_MAX = 5 * 60_000
/** This machine has no route for the address, as for IPv6 on many networks. That says nothing about the gateway. */
const NO_ROUTE = /ENETUNREACH|EADDRNOTAVAIL|EAFNOSUPPORT/
/** Maximum delay of a single timer. */
const TIMER_MS_MAX = 24 * 3_600_000
/** A renewal counts as early if it happens within this time of the previous renewal. */
const EARLY_RENEWAL_MS = 48 * 3_600_000
/** Backoff after a failed request for renewal information. */
const CHECK_RETRY = { minMs: 30_000, maxMs: 6 * 3_600_000 }

/** A publicly trusted certificate authority. */
export interface PublicAuthority {
  /** Account key thumbprint, which gateways append to the token in HTTP-01 challenge responses. */
  readonly thumbprint: string
  /** URL of the CA's ACME directory. Certificates that were issued through a different directory are replaced. */
  readonly directory?: string
  /**
   * Orders a certificate.
   * @param replacesPem the certificate from this CA that is being renewed
   * @param publish selects the DNS-01 challenge
   * @throws {P2PError} with the CA's reason; P2P_PKI_BUSY for an outage. `details.retryAfterMs` is set if the CA specifies a delay
   */
  order(
    name: string,
    signal: AbortSignal,
    replacesPem?: string,
    publish?: PublishChallenge,
  ): Promise<Pick<HostCertificate, 'chainPem' | 'keyPem'>>
  /** @returns undefined if the CA offers no renewal information */
  renewalInfo?(chainPem: string, signal: AbortSignal): Promise<RenewalInfo | undefined>
  /** Whether this CA issued the certificate. Used for certificates that were stored without their ACME directory URL. */
  hasIssued?(chainPem: string, signal: AbortSignal): Promise<boolean>
}

export interface PublicCertificatesNeeds {
  clock: Clock
  random: Random
  store: ControlStore
  log: Logger
  authority: PublicAuthority
  probes: HostProbes
  /** Returns undefined if no connected zone can answer the name's DNS-01 challenge. Rejects while that zone is unavailable. */
  challengeFor?: (name: string) => Promise<PublishChallenge | undefined>
  /** Called when the result of {@link PublicCertificates.get} or `problem` changes. */
  onChange: () => void
}

interface Stored extends HostCertificate {
  /**
   * URL of the ACME directory that issued the certificate. The value is `other` if the URL is unknown but is not the configured directory.
   * It is absent until the CA has been asked, as for a certificate that was recovered from a gateway.
   */
  directory?: string | undefined
}

interface RenewalState {
  /** When the certificate should be ordered or renewed. */
  renewAtMs: number
  /** Earliest time at which a certificate may be ordered. Takes precedence over `renewAtMs`. */
  notBeforeMs: number
  /** When to next query the CA about the certificate. */
  checkAtMs: number
  /** Position within the CA's renewal window, in [0, 1). */
  jitter: number
  /** Set by {@link PublicCertificates.renew} until a new certificate arrives. */
  isRequested?: boolean
  failures: Partial<Record<RenewalFailureKind | 'check', number>>
  /** Number of consecutive early renewals. */
  earlyRenewals: number
  issuedAtMs?: number
  /** Set if the last order used DNS-01 and failed, as it does in a zone that the CA cannot see. */
  hasDnsFailed?: boolean
  /** Since when only some addresses of the name respond. */
  partialSinceMs?: number | undefined
  problem?: string | undefined
}

/** `account` identifies the directory and the account key, because a refusal applies only to those. */
type Pause = Pick<RenewalState, 'notBeforeMs' | 'failures' | 'problem'> & { account: string }

/** Orders and renews certificates for the hostnames that resolve to the gateways or are in a connected zone. A certificate is served until its replacement is stored. */
export class PublicCertificates {
  readonly #needs: PublicCertificatesNeeds
  readonly #managed = new Map<string, RenewalState>()
  readonly #orders = new SerialQueue()
  readonly #stopped = new AbortController()
  readonly #turns = new RoundRobin()
  readonly #budget = new OrderBudget()
  #projectOf: (name: string) => string = () => ''
  #stored = new Map<string, Stored>()
  #pauses = new Map<string, Pause>()
  #timer: Timer | undefined

  constructor(needs: PublicCertificatesNeeds) {
    this.#needs = needs
  }

  async start(): Promise<void> {
    const entries = await this.#needs.store.range(PREFIX)
    const read = entries.map(({ value }) => parseJsonValue(value) as Stored)
    this.#stored = new Map(read.map((certificate) => [certificate.name, certificate]))
    const pauses = await this.#needs.store.range(PAUSES)
    this.#pauses = new Map(pauses.map(({ key, value }) => [key.slice(PAUSES.length), parseJsonValue(value) as Pause]))
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopped.abort(new Error('the node is stopping'))
    await this.#orders.run(async () => {})
  }

  /** Sets the names that need a certificate. Their projects take turns. */
  setNames(names: readonly string[], projectOf: (name: string) => string = () => ''): void {
    this.#projectOf = projectOf
    for (const name of this.#managed.keys()) if (!names.includes(name)) this.#managed.delete(name)
    for (const name of this.#pauses.keys()) if (!names.includes(name)) void this.#setPause(name, undefined)
    for (const name of names) {
      if (this.#managed.has(name)) continue
      const jitter = this.#needs.random.float()
      const desired = { renewAtMs: 0, notBeforeMs: 0, checkAtMs: Infinity, jitter, failures: {}, earlyRenewals: 0 }
      const { account, ...pause } = this.#pauses.get(name) ?? {}
      if (account === this.#account()) Object.assign(desired, pause)
      this.#managed.set(name, desired)
      this.#plan(name, desired)
    }
    this.#schedule()
  }

  /**
   * Stores a certificate that was recovered from a gateway after a restore. Does nothing if the certificate that is already stored expires
   * later.
   */
  async adopt(certificate: HostCertificate): Promise<void> {
    const { name, chainPem } = certificate
    const stored = this.#stored.get(name)
    if (stored && validityOf(stored.chainPem).endsMs >= validityOf(chainPem).endsMs) return
    await put(this.#needs.store, PREFIX + name, jsonValue(certificate))
    this.#stored.set(name, certificate)
    this.#managed.delete(name)
  }

  /** Deletes the certificate of a name that no longer needs one. */
  async delete(name: string): Promise<void> {
    const remove = async (): Promise<void> => {
      await this.#needs.store.transact({ operations: [{ type: 'delete', key: PREFIX + name }] })
      this.#stored.delete(name)
    }
    await remove()
    // An order in progress would store the certificate again.
    this.#orders.run(async () => this.#stored.has(name) && !this.#managed.has(name) && remove()).catch(() => {})
  }

  /** Orders a new certificate immediately. @returns false if the name is not managed here */
  renew(name: string): boolean {
    const desired = this.#managed.get(name)
    if (!desired) return false
    desired.isRequested = true
    desired.notBeforeMs = 0
    this.#schedule()
    return true
  }

  /** Retries the names that the CA has not been asked about, because a newly connected zone may validate them. */
  retryUnreachable(): void {
    for (const desired of this.#managed.values()) {
      if (
        Object.keys(desired.failures).some((kind) => kind === 'refusal' || kind === 'outage') ||
        !desired.failures.probe
      )
        continue
      desired.failures.probe = 0
      desired.problem = undefined
      desired.notBeforeMs = 0
    }
  }

  /** Whether an unexpired certificate is stored for the name, even if it is not managed now. */
  has(name: string): boolean {
    const stored = this.#stored.get(name)
    return stored !== undefined && validityOf(stored.chainPem).endsMs > this.#needs.clock.wallMs()
  }

  get(name: string): HostCertificate | undefined {
    const stored = this.#managed.has(name) ? this.#stored.get(name) : undefined
    if (!stored) return undefined
    const { directory: _directory, ...certificate } = stored
    return certificate
  }

  /** Returns why the name's certificate is missing, overdue for renewal or untrusted. */
  problem(name: string): string | undefined {
    const desired = this.#managed.get(name)
    const stored = this.#stored.get(name)
    if (!desired || !stored) return desired?.problem
    if (!this.#needsReplacing(stored)) return desired.problem
    return `issued by the previous directory, not replaced yet${desired.problem === undefined ? '' : `: ${desired.problem}`}`
  }

  #isFromOtherDirectory({ directory }: Stored): boolean {
    return directory !== undefined && directory !== this.#needs.authority.directory
  }

  /** A trusted certificate is never replaced early by a staging certificate, which browsers would reject. */
  #needsReplacing(stored: Stored): boolean {
    return this.#isFromOtherDirectory(stored) && (!this.#isStaging() || isStagingCertificate(stored))
  }

  #isStaging(): boolean {
    return /\bstaging\b/.test(this.#needs.authority.directory ?? '')
  }

  /** Schedules the renewal of the stored certificate, and the next request to the CA for renewal information. */
  #plan(name: string, desired: RenewalState): void {
    const { log, authority } = this.#needs
    const stored = this.#stored.get(name)
    if (!stored) return
    const isForeign = this.#isFromOtherDirectory(stored)
    const isReplaced = this.#needsReplacing(stored)
    desired.renewAtMs = isReplaced ? 0 : defaultRenewalMs(stored.chainPem)
    desired.checkAtMs = isForeign ? Infinity : 0
    const fields = { host: name, directory: authority.directory }
    if (isReplaced) log.info('Replacing certificate issued by previous ACME directory', fields)
    else if (isForeign) {
      log.warning(
        `ACME directory is a staging directory; keeping the trusted certificate until renewal is due. To replace it now: p2p certs renew ${name}`,
        fields,
      )
    }
  }

  #schedule(): void {
    this.#timer?.cancel()
    if (this.#managed.size === 0 || this.#stopped.signal.aborted) return
    const { clock } = this.#needs
    const nextMs = Math.min(
      ...[...this.#managed.values()].map((desired) => Math.min(dueMs(desired), desired.checkAtMs)),
    )
    const pauseMs = Math.min(Math.max(0, nextMs - clock.wallMs()), TIMER_MS_MAX)
    this.#timer = clock.after(pauseMs, () => void this.#orders.run(() => this.#runDue()))
  }

  /**
   * Runs the checks that are due, and the next order. Never rejects. Checks run first, because an order creates the ACME account, and the result of
   * `hasIssued` may depend on whether an account exists.
   */
  async #runDue(): Promise<void> {
    const { clock } = this.#needs
    const { signal } = this.#stopped
    for (const [name, desired] of this.#managed) {
      if (!signal.aborted && desired.checkAtMs <= clock.wallMs()) await this.#check(name, desired)
    }
    const due = [...this.#managed].filter(([, desired]) => dueMs(desired) <= clock.wallMs())
    const next = this.#turns.next(due, ([name]) => this.#projectOf(name))
    if (next && !signal.aborted && !this.#postpone(...next)) await this.#order(...next)
    this.#schedule()
  }

  /** Postpones a first certificate if its project has used its share of the CA's limits. Renewals are exempt from those. */
  #postpone(name: string, desired: RenewalState): boolean {
    const { clock, authority, onChange } = this.#needs
    if (desired.isRequested || this.#stored.has(name) || !LETS_ENCRYPT.test(authority.directory ?? '')) return false
    const orderOf = (each: string): Order => ({ name: each, project: this.#projectOf(each) })
    const problem = this.#budget.problem(orderOf(name), [...this.#managed.keys()].map(orderOf), clock.wallMs())
    if (problem === undefined) return false
    desired.notBeforeMs = clock.wallMs() + BUDGET_RETRY_MS
    if (desired.problem !== problem) {
      desired.problem = problem
      onChange()
    }
    return true
  }

  /** Asks the CA when to renew. If the certificate's directory is unknown, first checks whether this CA issued it. */
  async #check(name: string, desired: RenewalState): Promise<void> {
    const { clock, random, log, authority, onChange } = this.#needs
    const { signal } = this.#stopped
    const stored = this.#stored.get(name) as Stored
    const { chainPem } = stored
    try {
      if (stored.directory === undefined && authority.hasIssued) {
        const mayBeIssuer = this.#isStaging() || !isStagingCertificate(stored)
        const isIssuer = mayBeIssuer && (await authority.hasIssued(chainPem, signal))
        await this.#store({ ...stored, directory: isIssuer ? authority.directory : 'other' })
        if (!isIssuer) {
          this.#plan(name, desired)
          onChange()
          return
        }
      }
      // RFC 9773 forbids requesting renewal information for an expired certificate.
      const isExpired = validityOf(chainPem).endsMs <= clock.wallMs()
      const info = isExpired ? undefined : await authority.renewalInfo?.(chainPem, signal)
      if (info) desired.renewAtMs = suggestedRenewalMs(chainPem, info, desired.jitter)
      desired.checkAtMs = clock.wallMs() + checkIntervalMs(info)
      desired.failures.check = 0
    } catch (error) {
      if (signal.aborted) return
      const failures = (desired.failures.check = (desired.failures.check ?? 0) + 1)
      desired.checkAtMs = clock.wallMs() + backoffMs(CHECK_RETRY, failures, random.float())
      if (failures > 1) return
      log.warning('Failed to fetch certificate renewal information', { host: name, reason: messageOf(error) })
    }
  }

  async #order(name: string, desired: RenewalState): Promise<void> {
    const { clock, random, log, authority, onChange } = this.#needs
    const { signal } = this.#stopped
    const { directory } = authority
    const current = this.#stored.get(name)
    const problemBefore = desired.problem
    const order = { name, project: this.#projectOf(name) }
    let isReachable = false
    let partial: string | undefined
    try {
      const validation = await this.#chooseValidation(name, desired)
      partial = validation.partial
      desired.partialSinceMs = partial === undefined ? undefined : (desired.partialSinceMs ?? clock.wallMs())
      const isWaiting = clock.wallMs() - (desired.partialSinceMs ?? -Infinity) < PARTIAL_MS_MAX
      if (isWaiting && !desired.isRequested) throw new Error(partial)
      isReachable = true
      desired.hasDnsFailed = validation.publish !== undefined
      const replacesPem = current?.directory === directory ? current?.chainPem : undefined
      const certificate = {
        name,
        isPublic: true,
        ...(await authority.order(name, signal, replacesPem, validation.publish)),
        directory,
      }
      await this.#store(certificate)
      const nowMs = clock.wallMs()
      if (!current) this.#budget.add(order, nowMs, true)
      const { issuedAtMs = -Infinity, isRequested } = desired
      const isEarly = !isRequested && nowMs - issuedAtMs < EARLY_RENEWAL_MS
      const earlyRenewals = isEarly ? desired.earlyRenewals + 1 : 0
      const notBeforeMs = earliestRenewalMs(certificate.chainPem, earlyRenewals, nowMs)
      Object.assign(desired, {
        earlyRenewals,
        notBeforeMs,
        issuedAtMs: nowMs,
        failures: {},
      } satisfies Partial<RenewalState>)
      desired.isRequested = false
      desired.hasDnsFailed = false
      desired.partialSinceMs = undefined
      desired.problem = undefined
      await this.#setPause(name, undefined)
      this.#plan(name, desired)
      if (isStagingCertificate(certificate)) {
        log.warning('Browsers do not trust this staging certificate. Set acme.directory to the production URL', {
          host: name,
        })
      } else log.info('Obtained publicly trusted certificate', { host: name })
    } catch (error) {
      if (signal.aborted) return
      const kind = isReachable ? failureKindOf(error) : 'probe'
      const failures = (desired.failures[kind] = (desired.failures[kind] ?? 0) + 1)
      const nowMs = clock.wallMs()
      desired.notBeforeMs = nowMs + retryDelayMs({ kind, error, failures }, current?.chainPem, nowMs, random.float())
      desired.problem =
        isReachable && partial !== undefined ? `${partial}. The CA reported: ${messageOf(error)}` : messageOf(error)
      if (kind === 'refusal') {
        this.#budget.add(order, nowMs, false)
        const { notBeforeMs, problem } = desired
        await this.#setPause(name, {
          notBeforeMs,
          failures: { ...desired.failures },
          problem,
          account: this.#account(),
        })
      }
      if (isReachable) {
        const fields = { host: name, reason: desired.problem, retry_at: isoSecond(desired.notBeforeMs) }
        log.warning('Failed to order certificate', fields)
      }
      if (desired.problem === problemBefore) return
    }
    onChange()
  }

  #account(): string {
    const { directory, thumbprint } = this.#needs.authority
    return `${directory} ${thumbprint}`
  }

  /** Never rejects, because the pause in memory still applies. */
  async #setPause(name: string, pause: Pause | undefined): Promise<void> {
    const { store, log } = this.#needs
    if (pause) this.#pauses.set(name, pause)
    else if (!this.#pauses.delete(name)) return
    const key = PAUSES + name
    await store
      .transact({ operations: [pause ? { type: 'put', key, value: jsonValue(pause) } : { type: 'delete', key }] })
      .catch((error: unknown) => log.warning('Failed to save order pause', { host: name, reason: messageOf(error) }))
  }

  async #store(certificate: Stored): Promise<void> {
    await put(this.#needs.store, PREFIX + certificate.name, jsonValue(certificate))
    this.#stored.set(certificate.name, certificate)
  }

  /** Prefers DNS-01, which needs no gateway, and falls back on HTTP-01. @throws {Error} if neither can succeed now */
  async #chooseValidation(
    name: string,
    { hasDnsFailed }: RenewalState,
  ): Promise<{ publish?: PublishChallenge; partial?: string | undefined }> {
    let zoneFailure: unknown
    const publish = await this.#needs.challengeFor?.(name).catch((error: unknown) => void (zoneFailure = error))
    if (publish && !hasDnsFailed) return { publish }
    try {
      if (!name.startsWith('*')) return { partial: await this.#requireReachable(name) }
      throw new Error(`a wildcard needs _acme-challenge${name.slice(1)} in a connected zone; see p2p zones add --help`)
    } catch (error) {
      if (publish) return { publish }
      throw zoneFailure ?? error
    }
  }

  /**
   * Runs the HTTP-01 challenge locally first, because failed validations count against the CA's rate limits.
   * @returns the problem, if only some addresses respond
   * @throws {Error} describing why the check failed
   */
  async #requireReachable(name: string): Promise<string | undefined> {
    const { probes, authority } = this.#needs
    const signal = AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(PROBE_MS_MAX)])
    const addresses = await probes.resolve(name, signal).catch(() => [])
    if (addresses.length === 0) throw new Error('waiting for DNS: the name does not resolve yet')
    const question = { name, port: 80, thumbprint: authority.thumbprint }
    const results = await Promise.allSettled(addresses.map((address) => probes.ask(address, question, signal)))
    const reasons = results.map((result) => (result.status === 'rejected' ? messageOf(result.reason) : undefined))
    if (!reasons.includes(undefined))
      throw new Error(`port 80 of ${addresses[0]}: ${reasons[0]}; see p2p hosts check ${name}`)
    const dead = addresses.filter((_, index) => reasons[index] !== undefined && !NO_ROUTE.test(reasons[index]))
    if (dead.length === 0) return undefined
    return `DNS also lists ${dead.join(', ')}, where no gateway responds on port 80. Start that gateway, or remove its address from DNS; see p2p hosts check ${name}`
  }
}

function dueMs({ isRequested, renewAtMs, notBeforeMs }: RenewalState): number {
  return isRequested ? notBeforeMs : Math.max(renewAtMs, notBeforeMs)
}

/** Let's Encrypt includes "(STAGING)" in the names of its staging issuers. */
function isStagingCertificate({ chainPem }: HostCertificate): boolean {
  return new X509Certificate(chainPem).issuer.includes('(STAGING)')
}
