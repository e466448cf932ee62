import { setImmediate as nextTurn } from 'node:timers/promises'
import { assert } from '../../base/assert.ts'
import type { StoreWrite, Transaction } from '../../base/store/control-store.ts'
import { PkiError } from '../../base/errors.ts'
import type { NodeIdentity, NodeRole, NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type AuthorityStore, BACKDATE_MS_MAX, wholeSecond } from './authority-store.ts'
import type { IssuedCertificate } from '../contract/enrolment.ts'
import { createGate } from '../gate.ts'
import type { IssuedRegister, NodeHolder, Registration } from './issued-register.ts'
import type { CrlUrl } from '../x509/crl-url.ts'
import { createLeafSigner, type LeafSigner } from '../x509/leaf.ts'
import { type CertificateSigningRequest, readCsr } from '../x509/read-csr.ts'
import { serialFrom } from '../x509/serial.ts'
import type { ServerSigningRequest, Signer } from '../x509/signing.ts'
import type { Validity } from '../x509/ca-material.ts'
import type { IssuedRecord } from './sealed-record.ts'

/** Certificates are signed one at a time. Parsing and signing block the event loop, so other work must be able to run in between. */
const SIGNING_MAX = 1
/** Maximum number of certificates being recorded at once. Concurrent writes are batched into the same journal commit. */
const RECORDING_MAX = 8
const WAITING_MAX = 4_096
/**
 * Maximum number of attempts to record a certificate. An attempt fails only when a competing write succeeds, and at most {@link RECORDING_MAX}
 * writes run concurrently.
 */
const RECORDING_ATTEMPTS_MAX = 32
/**
 * Maximum number of valid certificates per node. A limit is needed because each certificate must be tracked until it expires. This value stops
 * a node that renews in a loop, but is high enough for a laptop that changes its address three times a day.
 */
const VALID_PER_NODE_MAX = 1_000

/**
 * The decision to issue a certificate. It is made just before the certificate is recorded, and the commit fails if the underlying state has
 * changed in between.
 */
export interface IssuingDecision {
  holder: NodeHolder | undefined
  approvedDnsNames?: string[]
  /** Set to revoke the node's earlier certificates. */
  isReplacement?: boolean
  /** Serial of the certificate that is renewed. */
  renews?: string
  /** Role in the new certificate, if it is not the requested one. */
  role?: NodeRole
  /** Changes to commit together with the certificate, for example the use of a token. */
  alongside?: Transaction
}

export interface IssueRequest {
  csr: CertificateSigningRequest
  identity: Pick<NodeIdentity, 'nodeId' | 'role'>
  /** Validated or approved names. Names in the CSR are never used. */
  dnsNames: readonly string[]
  ipAddresses: readonly string[]
  /**
   * Decides whether to issue the certificate, and throws to refuse it. Called again after a write conflict. By default, a request is refused
   * only if its node ID is registered with a different role.
   */
  admit?: () => Promise<IssuingDecision>
}

/** A request for a server certificate. All of its names have been validated. */
export interface ServerIssueRequest {
  csr: Pick<CertificateSigningRequest, 'publicKeyDer' | 'keyFingerprint'>
  /** Name under which the certificate's holder is recorded, such as `acme:ACCOUNT`. */
  holder: string
  /** Identity of the gateway that opens tunnels with the certificate. */
  gatewayId?: string
  dnsNames: readonly string[]
  ipAddresses: readonly string[]
  /** Expiry in Unix milliseconds, if it should be earlier than the default. */
  notAfterMs?: number
  /** Returns the operations to commit atomically with the certificate, given its serial and chain. */
  alongside?: (issued: IssuedChain) => StoreWrite[]
}

/** An issued certificate with its chain and trusted roots, all in PEM format. */
export interface IssuedChain {
  /** The leaf certificate, its issuing CA and, after a root rotation, the link certificate signed by the previous root. */
  certificateChainPem: string
  rootPem: string
  /** All roots to trust, starting with the root that currently issues certificates. */
  trustPem: string
  record: IssuedCertificate
}

type NodeRecord = Registration['certificate']

export interface CertificateIssuerNeeds {
  store: AuthorityStore
  register: IssuedRegister
  clock: Clock
  random: Random
  log: Logger
  leafLifetimeMs: number
  /** See {@link CertificateAuthorityOptions}. */
  crlUrl: () => CrlUrl
}

/** Signs certificates with the current issuing CA and records them. */
export class CertificateIssuer {
  readonly #needs: CertificateIssuerNeeds
  readonly #signing = createGate('certificate requests', SIGNING_MAX, WAITING_MAX)
  readonly #recording = createGate('certificate requests', RECORDING_MAX, WAITING_MAX)
  readonly #signers = new Map<string, Promise<Signer>>()
  readonly #leafSigners = new Map<string, LeafSigner>()

  constructor(needs: CertificateIssuerNeeds) {
    this.#needs = needs
  }

  readCsr(pem: string): Promise<CertificateSigningRequest> {
    return this.#signing.run(async () => {
      await nextTurn()
      return readCsr(pem)
    })
  }

  async issue(request: IssueRequest): Promise<IssuedChain> {
    this.#checkValidCount(request.identity.nodeId)
    const { chainPem, record } = await this.#signing.run(async () => {
      await nextTurn()
      return this.#sign(request)
    })
    await this.#recording.run(() => this.#record(request, record))
    return this.#chainOf(chainPem, record)
  }

  readServerCsr(der: Uint8Array): Promise<ServerSigningRequest> {
    return this.#signing.run(async () => (await import('../x509/signing.ts')).readServerCsr(der))
  }

  async issueServer(request: ServerIssueRequest): Promise<IssuedChain> {
    const { csr, holder, dnsNames, ipAddresses, alongside } = request
    this.#checkValidCount(holder)
    const signing = await import('../x509/signing.ts')
    const issuedAtMs = this.#needs.clock.wallMs()
    const validity = this.#validity(issuedAtMs)
    if (request.notAfterMs !== undefined) {
      validity.notAfterMs = Math.min(validity.notAfterMs, wholeSecond(request.notAfterMs))
    }
    const serial = serialFrom(this.#needs.random.bytes(20))
    const issuer = this.#needs.store.issuingId
    const chainPem = this.#needs.store.chainPem
    const leafPem = await this.#signing.run(async () =>
      signing.signServerLeaf(await this.#signer(issuer), {
        publicKeyDer: csr.publicKeyDer,
        dnsNames,
        ipAddresses,
        gatewayId: request.gatewayId,
        serial,
        validity,
        crlUrl: this.#needs.crlUrl(),
      }),
    )
    const record: IssuedRecord = {
      serial,
      node_id: holder,
      role: 'server',
      names: [...dnsNames, ...ipAddresses],
      issued_at_ms: issuedAtMs,
      not_before_ms: validity.notBeforeMs,
      not_after_ms: validity.notAfterMs,
      key_fingerprint: csr.keyFingerprint,
      issuer,
    }
    const issued = this.#chainOf(leafPem + chainPem, record)
    const operations = alongside?.(issued) ?? []
    await this.#recording.run(() => this.#needs.register.registerServer(record, operations, this.#needs.clock.wallMs()))
    this.#needs.log.info('Certificate issued', { holder, names: record.names, serial, notAfterMs: record.not_after_ms })
    return issued
  }

  get latestEndMs(): number {
    return this.#validity(this.#needs.clock.wallMs()).notAfterMs
  }

  #sign(request: IssueRequest): { chainPem: string; record: NodeRecord } {
    const { cluster, issuingId: issuer, chainPem } = this.#needs.store
    const { identity, csr } = request
    const issuedAtMs = this.#needs.clock.wallMs()
    const validity = this.#validity(issuedAtMs)
    const serial = serialFrom(this.#needs.random.bytes(20))
    const leafPem = this.leafSigner(issuer).sign({
      publicKeyDer: csr.publicKeyDer,
      identity: { cluster, ...identity },
      dnsNames: request.dnsNames,
      ipAddresses: request.ipAddresses,
      serial,
      validity,
      crlUrl: this.#needs.crlUrl(),
    })
    const record: NodeRecord = {
      serial,
      node_id: identity.nodeId,
      role: identity.role,
      issued_at_ms: issuedAtMs,
      not_before_ms: validity.notBeforeMs,
      not_after_ms: validity.notAfterMs,
      key_fingerprint: csr.keyFingerprint,
      issuer,
    }
    return { chainPem: leafPem + chainPem, record }
  }

  async #record(request: IssueRequest, certificate: NodeRecord): Promise<void> {
    const { nodeId, role } = request.identity
    const admit = request.admit ?? (() => this.#admitOwnRole(nodeId, role))
    for (let attempt = 1; attempt <= RECORDING_ATTEMPTS_MAX; attempt++) {
      const admission = await admit()
      const { renews } = admission
      const isRecorded = await this.#needs.register.register({
        certificate: { ...certificate, ...(renews !== undefined && { renews }) },
        holder: admission.holder,
        approvedDnsNames: admission.approvedDnsNames ?? [],
        isReplacement: admission.isReplacement ?? false,
        alongside: admission.alongside,
        nowMs: this.#needs.clock.wallMs(),
      })
      if (!isRecorded) continue
      const { serial, not_after_ms: notAfterMs } = certificate
      this.#needs.log.info('Certificate issued', { nodeId, role, serial, notAfterMs })
      return
    }
    throw new PkiError('P2P_PKI_BUSY', `Cannot record the certificate for ${nodeId}: too many concurrent changes`)
  }

  async #admitOwnRole(nodeId: NodeId, role: NodeRole): Promise<IssuingDecision> {
    const holder = this.#needs.register.holder(nodeId)
    if (holder && holder.role !== role) {
      throw new PkiError(
        'P2P_PKI_NODE_ID_TAKEN',
        `Node ID ${nodeId} belongs to a ${holder.role}. Choose a different ID for this ${role}`,
      )
    }
    return { holder }
  }

  /** Returns the validity period of a new certificate, rounded to whole seconds as X.509 requires. A certificate never outlives its CA. */
  #validity(nowMs: number): Validity {
    // Backdate by at most half the lifetime, so that a 60-second certificate does not appear to be six minutes old.
    const backdateMs = Math.min(BACKDATE_MS_MAX, this.#needs.leafLifetimeMs / 2)
    const notAfterMs = Math.min(nowMs + this.#needs.leafLifetimeMs, this.#needs.store.notAfterMs)
    if (notAfterMs <= nowMs) {
      throw new PkiError(
        'P2P_PKI_CLOCK_SKEW',
        "The certificate authority has expired, or this machine's clock is years ahead",
      )
    }
    return { notBeforeMs: wholeSecond(nowMs - backdateMs), notAfterMs: wholeSecond(notAfterMs) }
  }

  #checkValidCount(holder: string): void {
    if (this.#needs.register.validCount(holder, this.#needs.clock.wallMs()) < VALID_PER_NODE_MAX) return
    throw new PkiError('P2P_PKI_BUSY', `${holder} has reached the limit of ${VALID_PER_NODE_MAX} valid certificates`, {
      holder,
    })
  }

  #chainOf(certificateChainPem: string, record: IssuedRecord): IssuedChain {
    const roots = this.#needs.store.trustedRoots()
    return { certificateChainPem, rootPem: roots[0] as string, trustPem: roots.join(''), record }
  }

  /** Returns the signer for a stored issuing CA. */
  leafSigner(issuerId: string): LeafSigner {
    const material = this.#needs.store.issuer(issuerId)
    assert(material, 'the issuing CA must be in the store')
    const created = this.#leafSigners.get(issuerId) ?? createLeafSigner(material)
    this.#leafSigners.set(issuerId, created)
    return created
  }

  #signer(issuerId: string): Promise<Signer> {
    const material = this.#needs.store.issuer(issuerId)
    assert(material, 'the issuing CA must be in the store')
    const loaded =
      this.#signers.get(issuerId) ?? import('../x509/signing.ts').then((module) => module.loadSigner(material))
    this.#signers.set(issuerId, loaded)
    return loaded
  }
}
