import { createHash, createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto'
import { assert } from '../../base/assert.ts'
import { backoffMs } from '../../base/async/backoff.ts'
import type { Component } from '../../base/component.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { Credentials, TlsMaterial } from '../../base/secrets/credentials.ts'
import { codeOf, messageOf, PkiError } from '../../base/errors.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { NodeId, NodeIdentity, NodeRole } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, delay } from '../../base/time.ts'
import { Acceptance, type NodeRefusal } from './acceptance.ts'
import type { CertificateOutcome, CertificateSource, Rejoin } from './certificate-source.ts'
import {
  type IdentityEntries,
  IdentityStore,
  type RequestedNames,
  type StoredIdentity,
  toKeyPem,
} from './identity-store.ts'
import { renewalTimeMs } from './renewal-schedule.ts'
import { rootFingerprints } from '../succession.ts'
import type { JoinStatus } from './join-status.ts'
import { type CertificateFacts, keyFingerprint, readCertificate, rootFingerprint } from '../x509/certificate-facts.ts'
import { createCsr } from '../x509/csr.ts'
import { splitCertificates } from '../x509/pem.ts'
import { CERTIFICATE_NAMES_MAX } from '../../base/services/bounds.ts'

/** Retry backoff. It starts short, because the coordinator is often starting at the same time. */
const RETRY = { minMs: 250, maxMs: 30_000 }
/**
 * Delay between requests while awaiting approval. The coordinator normally holds each request open. The delay prevents a busy loop if the
 * coordinator responds immediately instead.
 */
const PENDING_DELAY_MS = 1_000
/** Maximum interval between wall clock checks. The clock jumps when a laptop sleeps or the time is set. */
const RECHECK_MS_MAX = 60_000

/** Retry delay for a banned node. Once the ban is lifted, the node requests approval. */
const BANNED_DELAY_MS = 10_000

/** Errors after which a node that previously had a certificate falls back to manual approval. */
const FALLS_BACK_TO_APPROVAL: ReadonlySet<string | undefined> = new Set([
  'P2P_PKI_NODE_ID_TAKEN',
  'P2P_PKI_PROOF_REJECTED',
  'P2P_PKI_TOKEN_EXPIRED',
  'P2P_PKI_TOKEN_INVALID',
  'P2P_PKI_TOKEN_USED_UP',
])

export interface CredentialRenewerNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
}

export interface CredentialRenewerOptions {
  nodeId: NodeId
  role: NodeRole
  /** Whether a stored certificate is used whatever its role, because the node has been promoted or demoted before. */
  hasVariableRole?: boolean
  /** Returns the names for the certificate. Called for each request. */
  dnsNames: () => readonly string[]
  ipAddresses: () => readonly string[]
  /** Control store keys. Defaults to those of {@link IdentityStore}. */
  entries?: IdentityEntries
  /** Called while the node has no certificate, with the reason why it is waiting. */
  onWaiting?: (waiting: JoinStatus) => void
}

export interface CoordinatorRejection {
  reason: string
  /** Set if another machine has this node's identity, so that manual approval is required. */
  isClone?: boolean
  /** The only coordinator to ask for the next certificate, apart from the leader that it names. */
  renewFrom?: string | undefined
}

export interface IdentityTrust {
  /** Fingerprints of the roots. */
  roots: string[]
  /** Key identifier of the issuing CA of the node's certificate, hex. */
  issuerId: string
}

interface ActiveCertificate {
  stored: StoredIdentity
  facts: CertificateFacts & { identity: NodeIdentity }
  trust: IdentityTrust
  renewAtMs: number
}

/** Implements {@link CredentialRenewer} over any {@link CertificateSource}. */
export class CredentialRenewer implements Credentials, Component {
  readonly name = 'identity'
  readonly #needs: CredentialRenewerNeeds
  readonly #source: CertificateSource
  readonly #options: CredentialRenewerOptions
  readonly #store: IdentityStore
  readonly #listeners = new Listeners()
  readonly #stopped = new AbortController()
  #active: ActiveCertificate | undefined
  #renewing: Promise<void> | undefined
  /** Interrupts the current sleep. */
  #wake: (() => void) | undefined
  /** Set after a permanent refusal. No more attempts are made until something changes. */
  #hasGivenUp = false
  /** Set by {@link renewNow} until the next request starts. An earlier request does not count, because it may get the node's former role. */
  #isRenewalRequested = false
  /** Set when the CA may have changed. */
  #isTrustStale = false
  #trustFailures = 0
  /** Rejoin options, set while the certificate cannot be renewed. */
  #rejoin: Rejoin | undefined
  #renewFrom: string | undefined
  readonly #acceptance = new Acceptance()
  #lastFailure: string | undefined

  constructor(needs: CredentialRenewerNeeds, source: CertificateSource, options: CredentialRenewerOptions) {
    this.#needs = needs
    this.#source = source
    this.#options = options
    this.#store = new IdentityStore(needs.store, options.entries)
  }

  /**
   * Resolves once there is a valid certificate, from the store or from the source, however long that takes.
   * @throws {PkiError} a refusal: P2P_PKI_TOKEN_*, P2P_PKI_PROOF_REJECTED, P2P_PKI_NODE_ID_TAKEN, P2P_PKI_REJECTED,
   *   P2P_PKI_REVOKED, P2P_PKI_UNTRUSTED_COORDINATOR …
   */
  async start(signal: AbortSignal): Promise<void> {
    const until = AbortSignal.any([signal, this.#stopped.signal])
    await this.#load()
    try {
      if (!this.#isValidNow()) await this.#renew(until)
    } finally {
      await this.#source.release()
    }
    this.#renewing = this.#renewWhenDue(this.#stopped.signal)
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new PkiError('P2P_PKI_BUSY', 'The node is stopping'))
    await this.#renewing
  }

  current(): TlsMaterial {
    return this.#now().stored
  }

  /** Returns the node identity in the certificate. */
  identity(): NodeIdentity {
    return this.#now().facts.identity
  }

  certificate(): CertificateFacts {
    return this.#now().facts
  }

  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /** Call this when the machine's addresses or names may have changed. If they did change, the certificate is renewed. */
  addressesChanged(): void {
    this.#hasGivenUp = false
    this.#wake?.()
  }

  /** Call this when the CA may have changed. The node polls the coordinator until it responds, then applies any change. */
  trustMayHaveChanged(): void {
    this.#isTrustStale = true
    this.#trustFailures = 0
    this.#wake?.()
  }

  /** Roots that the node trusts, and the issuing CA of its certificate. */
  trust(): IdentityTrust {
    return this.#now().trust
  }

  /** Renews immediately, for example after a revocation or at a user's request. Retries while no coordinator responds. */
  renewNow(): void {
    this.#isRenewalRequested = true
    this.#expedite()
  }

  #expedite(): void {
    if (this.#active) this.#active.renewAtMs = Number.NEGATIVE_INFINITY
    this.addressesChanged()
  }

  /** Call this when a coordinator rejects the node. The node determines the reason and requests to rejoin. */
  notAccepted({ reason, isClone = false, renewFrom }: CoordinatorRejection): void {
    this.#renewFrom = renewFrom ?? this.#renewFrom
    if (this.#acceptance.refusal) return
    this.#acceptance.refuse({ reason })
    this.#needs.log.warning('Node rejected by the cluster', { reason })
    if (isClone) this.#rejoin = { trustPem: this.#now().stored.trustPem, needsApproval: true }
    this.#expedite()
  }

  /** Returns why the cluster currently rejects the node, if it does. */
  refusal(): NodeRefusal | undefined {
    return this.#acceptance.refusal
  }

  /** Resolves once the cluster accepts the node. @throws {PkiError} P2P_PKI_REJECTED if an admin rejects it; the signal's reason if aborted */
  accepted(signal: AbortSignal): Promise<void> {
    return this.#acceptance.wait(signal)
  }

  /**
   * Returns pins for the current and next keys, so that they remain valid after a renewal (RFC 7469 section 2.5).
   * @returns `sha256//` followed by the base64 SHA-256 of each public key, the format of curl's `--pinnedpubkey`
   */
  async keyPins(): Promise<string[]> {
    // Read the next key before the current key. If a renewal happens between the two reads, the next key becomes the current key, so the
    // result is still correct.
    const next = await this.#store.nextKey()
    return [createPrivateKey(this.current().keyPem), next].map(pinOf)
  }

  async #load(): Promise<void> {
    const stored = await this.#store.load()
    if (!stored) return
    const { identity } = readCertificate(stored.certificateChainPem)
    const { nodeId, role } = this.#options
    const isSameNode = identity?.nodeId === nodeId && (identity.role === role || this.#options.hasVariableRole === true)
    const isSameCluster =
      !this.#hasNewToken(stored) || rootFingerprints(stored.trustPem).includes(this.#source.token?.caFingerprint ?? '')
    if (isSameNode && isSameCluster) return this.#use(stored)
    const what = isSameNode
      ? 'The join token is for another cluster'
      : 'The stored certificate is for a different node ID or role'
    this.#needs.log.warning(`${what}; joining as a new node`, { stored: identity, configured: { nodeId, role } })
  }

  /** Whether the operator has given the node a new join token since it got its certificate. */
  #hasNewToken(stored: StoredIdentity): boolean {
    return this.#source.token !== undefined && this.#source.token.id !== stored.tokenId
  }

  #use(stored: StoredIdentity): void {
    const facts = readCertificate(stored.certificateChainPem)
    assert(facts.identity, 'a stored certificate must identify a node')
    const renewAtMs = renewalTimeMs(facts, this.#needs.random.float())
    const trust = trustOf(stored)
    this.#active = { stored, facts: { ...facts, identity: facts.identity }, trust, renewAtMs }
  }

  #now(): ActiveCertificate {
    assert(this.#active, 'the identity must be started before use')
    return this.#active
  }

  #isValidNow(): boolean {
    const nowMs = this.#needs.clock.wallMs()
    return this.#active !== undefined && isWithin(this.#active.facts, nowMs)
  }

  async #renewWhenDue(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#isDue()) await this.#renewInBackground(signal)
      else if (this.#isTrustStale) await this.#refreshTrust(signal)
      else await this.#pause(signal)
    }
  }

  #isDue(): boolean {
    const { stored, renewAtMs } = this.#now()
    if (this.#hasGivenUp) return false
    if (this.#isRenewalRequested || this.#needs.clock.wallMs() >= renewAtMs) return true
    return !isSameNames(stored.requested, this.#desiredNames()) || this.#hasNewToken(stored)
  }

  /** Fetches the roots to trust, and triggers a renewal if the issuing CA has changed. Retries while no coordinator responds. */
  async #refreshTrust(signal: AbortSignal): Promise<void> {
    const { stored } = this.#now()
    // Cleared first, so that a change during the request triggers another refresh.
    this.#isTrustStale = false
    try {
      const { trustPem, issuerId } = await this.#source.trust(stored, signal)
      this.#trustFailures = 0
      if (String(rootFingerprints(trustPem)) !== String(rootFingerprints(stored.trustPem)))
        await this.#saveTrust(trustPem)
      if (issuerId !== this.trust().issuerId) this.renewNow()
    } catch (error) {
      if (signal.aborted) return
      if (isRefusal(error)) {
        const reason = messageOf(error)
        this.#needs.log.error('Coordinator presented an untrusted CA', { reason })
        return
      }
      this.#isTrustStale = true
      await this.#sleep(this.#retryMs(++this.#trustFailures), signal)
    }
  }

  async #saveTrust(trustPem: string): Promise<void> {
    const stored = { ...this.#now().stored, trustPem }
    await this.#store.saveTrust(trustPem)
    const { renewAtMs } = this.#now()
    this.#active = { ...this.#now(), stored, trust: trustOf(stored), renewAtMs }
    this.#needs.log.info('Trusted roots updated', { roots: this.trust().roots })
    this.#notify()
  }

  #pause(signal: AbortSignal): Promise<void> {
    const { clock } = this.#needs
    const leftMs = this.#hasGivenUp ? RECHECK_MS_MAX : this.#now().renewAtMs - clock.wallMs()
    return this.#sleep(Math.min(leftMs, RECHECK_MS_MAX), signal)
  }

  /** Sleeps, waking early if something changes. */
  async #sleep(ms: number, signal: AbortSignal): Promise<void> {
    const { clock } = this.#needs
    const wakeUp = new AbortController()
    this.#wake = () => wakeUp.abort()
    await delay(clock, ms, AbortSignal.any([signal, wakeUp.signal])).catch(() => {})
    this.#wake = undefined
  }

  async #renewInBackground(signal: AbortSignal): Promise<void> {
    const { log } = this.#needs
    try {
      await this.#renew(signal)
    } catch (error) {
      if (signal.aborted) return
      this.#hasGivenUp = true
      this.#acceptance.giveUp(error)
      const { notAfterMs } = this.certificate()
      const reason = messageOf(error)
      log.critical('Certificate renewal failed permanently', { code: codeOf(error), reason, notAfterMs })
    } finally {
      await this.#source.release()
    }
  }

  /** Retries until there is a new certificate, or until the current one becomes valid because the clock was corrected. */
  async #renew(signal: AbortSignal): Promise<void> {
    const wasValid = this.#isValidNow()
    for (let failures = 0, attempts = 0; ; attempts++) {
      try {
        if (await this.#attempt(signal)) return
        failures = 0
        // The first response only reports that the request is pending; the coordinator holds later requests open.
        if (attempts > 0) await delay(this.#needs.clock, PENDING_DELAY_MS, signal)
      } catch (error) {
        signal.throwIfAborted()
        const isBanned = this.#active !== undefined && codeOf(error) === 'P2P_PKI_BANNED'
        if (isBanned) this.#acceptance.refuse({ reason: messageOf(error) })
        else if (isRefusal(error)) throw error
        this.#report(error)
        if (isBanned) await delay(this.#needs.clock, BANNED_DELAY_MS, signal)
        else if (!this.#isRenewalRequested) await this.#sleep(this.#retryMs(++failures), signal)
        signal.throwIfAborted()
        if (!wasValid && this.#isValidNow()) return
      }
    }
  }

  /** Makes one certificate request. @returns true if a certificate was issued, false if the request is awaiting approval */
  async #attempt(signal: AbortSignal): Promise<boolean> {
    this.#isRenewalRequested = false
    const current = this.#active?.stored
    if (this.#rejoin || !current) return this.#join(this.#rejoin, signal)
    try {
      const key = await this.#store.nextKey()
      return await this.#obtain({ key, current, rootPem: undefined }, signal)
    } catch (error) {
      const code = codeOf(error)
      const reason = messageOf(error)
      if (code === 'P2P_PKI_REVOKED') {
        this.#acceptance.refuse({ reason })
        this.#needs.log.warning('Node certificate revoked; requesting to rejoin', { reason })
      } else if (code === 'P2P_PKI_PROOF_REJECTED') {
        const { notAfterMs } = this.certificate()
        const message =
          'Coordinator refused to renew the certificate. This node will rejoin, and will keep using its current certificate until that certificate expires'
        this.#needs.log.warning(message, { reason, notAfterMs })
      } else throw error
      // After a revocation, only a newly configured token can readmit the node without manual approval.
      const needsApproval = code === 'P2P_PKI_REVOKED' && !this.#hasNewToken(current)
      this.#rejoin = { trustPem: current.trustPem, needsApproval }
      return this.#join(this.#rejoin, signal)
    }
  }

  /**
   * Joins with the node's token or secret. If that fails, a node that previously had a certificate, or whose name was revoked, falls back to
   * manual approval.
   */
  async #join(rejoin: Rejoin | undefined, signal: AbortSignal): Promise<boolean> {
    try {
      return await this.#joinOnce(rejoin, signal)
    } catch (error) {
      const code = codeOf(error)
      // The ban revoked the certificate. Go back to attempting renewals, because the responses show when the ban has been lifted.
      if (code === 'P2P_PKI_BANNED') this.#rejoin = undefined
      const mayRequestApproval = code === 'P2P_PKI_REVOKED' || (rejoin && FALLS_BACK_TO_APPROVAL.has(code))
      if (rejoin?.needsApproval || !mayRequestApproval) throw error
      this.#needs.log.warning('Node requires manual approval to join', { reason: messageOf(error) })
      this.#rejoin = { ...rejoin, needsApproval: true }
      return this.#joinOnce(this.#rejoin, signal)
    }
  }

  async #joinOnce(rejoin: Rejoin | undefined, signal: AbortSignal): Promise<boolean> {
    const joining = await this.#store.joining(this.#options.nodeId)
    try {
      return await this.#obtain({ ...joining, current: undefined, rejoin }, signal)
    } catch (error) {
      // Discard the key, so that the next start creates a new approval request.
      const isSpent = ['P2P_PKI_BANNED', 'P2P_PKI_REJECTED', 'P2P_PKI_REVOKED'].includes(codeOf(error) ?? '')
      if (isSpent) await this.#store.clearJoining()
      throw error
    }
  }

  async #obtain(
    from: {
      key: KeyObject
      current: TlsMaterial | undefined
      rootPem: string | undefined
      rejoin?: Rejoin | undefined
    },
    signal: AbortSignal,
  ): Promise<boolean> {
    const requested = this.#desiredNames()
    const wanted = {
      ...from,
      ...requested,
      firstUseRootPem: from.rootPem,
      renewFrom: from.current && this.#renewFrom,
      csrPem: createCsr(from.key, this.#options.nodeId),
    }
    const outcome = await this.#source.obtain(wanted, signal)
    this.#reportSuccess()
    const refusal = this.refusal()
    if (refusal && outcome.status === 'pending') {
      this.#acceptance.refuse({ ...refusal, fingerprint: keyFingerprint(createPublicKey(from.key)) })
    }
    if (outcome.status === 'issued') await this.#switch(from.key, outcome, requested)
    else if (outcome.rootPem !== from.rootPem)
      await this.#store.saveJoining(this.#options.nodeId, from.key, outcome.rootPem)
    return outcome.status === 'issued'
  }

  /** Stores the new certificate, then uses it. */
  async #switch(
    key: KeyObject,
    issued: CertificateOutcome & { status: 'issued' },
    requested: RequestedNames,
  ): Promise<void> {
    const tokenId = this.#source.token?.id
    const { certificateChainPem, trustPem } = issued
    const stored: StoredIdentity = {
      certificateChainPem,
      keyPem: toKeyPem(key),
      trustPem,
      requested,
      ...(tokenId !== undefined && { tokenId }),
    }
    await this.#store.save(stored)
    this.#use(stored)
    this.#rejoin = this.#renewFrom = undefined
    this.#acceptance.accept()
    const { serial, notAfterMs, dnsNames, ipAddresses } = this.certificate()
    this.#needs.log.info('Certificate installed', { serial, notAfterMs, dnsNames, ipAddresses })
    this.#notify()
  }

  #notify(): void {
    this.#listeners.emit()
  }

  #desiredNames(): RequestedNames {
    const first = (names: readonly string[]): string[] => names.slice(0, CERTIFICATE_NAMES_MAX).sort()
    return { dnsNames: first(this.#options.dnsNames()), ipAddresses: first(this.#options.ipAddresses()) }
  }

  #retryMs(failures: number): number {
    return backoffMs(RETRY, failures, this.#needs.random.float())
  }

  /** Logs a failure once rather than on every attempt. */
  #report(error: unknown): void {
    const blocker = codeOf(error) ?? 'other'
    if (blocker === this.#lastFailure) return
    this.#lastFailure = blocker
    this.#needs.log.warning('Failed to obtain certificate; retrying', {
      code: codeOf(error),
      reason: messageOf(error),
    })
    if (!this.#active && blocker !== 'P2P_PKI_CHALLENGE_FAILED')
      this.#options.onWaiting?.({ type: 'unreachable', addresses: this.#source.addresses, reason: messageOf(error) })
  }

  #reportSuccess(): void {
    if (this.#lastFailure !== undefined) this.#needs.log.info('Coordinator reachable again')
    this.#lastFailure = undefined
  }
}

function isRefusal(error: unknown): boolean {
  return error instanceof PkiError && !error.facts.retryable
}

function trustOf({ certificateChainPem, trustPem }: TlsMaterial): IdentityTrust {
  const [, issuingPem] = splitCertificates(certificateChainPem)
  return {
    roots: rootFingerprints(trustPem),
    issuerId: issuingPem === undefined ? '' : rootFingerprint(issuingPem),
  }
}

function isWithin(facts: CertificateFacts, nowMs: number): boolean {
  return facts.notBeforeMs <= nowMs && nowMs < facts.notAfterMs
}

function isSameNames(a: RequestedNames, b: RequestedNames): boolean {
  return String(a.dnsNames) === String(b.dnsNames) && String(a.ipAddresses) === String(b.ipAddresses)
}

function pinOf(key: KeyObject): string {
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' })
  return `sha256//${createHash('sha256').update(spki).digest('base64')}`
}
