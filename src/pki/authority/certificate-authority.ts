import { assert } from '../../base/assert.ts'
import type { Component } from '../../base/component.ts'
import type { RevocationList } from '../../base/secrets/credentials.ts'
import { Listeners } from '../../base/async/listeners.ts'
import {
  type CaDescription,
  type CaRotationPhase,
  gatewayHolder,
  isGatewayHolder,
  isHostHolder,
  type IssuedCertificate,
  type RevokeOptions,
  type TrustResponse,
} from '../contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { DAY_MS, MINUTE_MS } from '../../base/time.ts'
import { AuthorityStore, type AuthorityStoreNeeds, type StoredRotation } from './authority-store.ts'
import type { BanRecord } from './bans.ts'
import {
  CertificateIssuer,
  type IssuedChain,
  type IssueRequest,
  type ServerIssueRequest,
} from './certificate-issuer.ts'
import { issuedAtMs, IssuedRegister, type NodeHolder, type Registration } from './issued-register.ts'
import { CRL_LIFETIME_MS, RevocationLists } from './revocation-lists.ts'
import { type IssuedRecord, RecordSeals } from './sealed-record.ts'
import type { CertificateSigningRequest } from '../x509/read-csr.ts'
import type { ServerSigningRequest } from '../x509/signing.ts'

/** Default lifetime of a node certificate: one year, as in version 2. */
const LEAF_LIFETIME_MS = 365 * DAY_MS
const LEAF_LIFETIME_MS_MIN = MINUTE_MS
/** CRL reason for the certificates of a former coordinator: `privilegeWithdrawn` (RFC 5280 section 5.3.1). */
export const DEMOTED = 9

export interface CertificateAuthorityOptions {
  /** Name of the cluster, which cannot change after the first start. Defaults to `p2p-` followed by 8 hex digits of the root key's hash. */
  cluster?: string
  /** Lifetime of a node certificate. Must be at least one minute. Defaults to one year. */
  leafLifetimeMs?: number
  /** CRL URL, for example `http://coordinator:8001/internal/crl`. If omitted, certificates have no CRL distribution point. */
  crlUrl?: string
  /** Returns the CRL URLs of the other coordinators, which leaf certificates name after `crlUrl`. */
  otherCrlUrls?: () => readonly string[]
  /** Store key that holds the root's PEM private key. Defaults to `certs/ca_key.key`. */
  rootKeyEntry?: string
}

type NodeRecord = Registration['certificate']

/**
 * The cluster's certificate authority: a root that signs one issuing CA, which in turn signs node certificates.
 * It must be started before use. `start` loads the CA from the control store, or creates and stores one if there is none.
 */
export class CertificateAuthority implements Component {
  readonly name = 'certificate authority'
  readonly #needs: AuthorityStoreNeeds
  readonly #options: CertificateAuthorityOptions
  readonly #leafLifetimeMs: number
  readonly #register: IssuedRegister
  readonly #store: AuthorityStore
  readonly #trustListeners = new Listeners()
  readonly #issuer: CertificateIssuer
  readonly #seals: RecordSeals
  readonly #lists: RevocationLists

  constructor(needs: AuthorityStoreNeeds, options: CertificateAuthorityOptions = {}) {
    this.#needs = needs
    this.#options = options
    this.#leafLifetimeMs = options.leafLifetimeMs ?? LEAF_LIFETIME_MS
    assert(this.#leafLifetimeMs >= LEAF_LIFETIME_MS_MIN, 'the leaf lifetime must be at least one minute')
    const { cluster, rootKeyEntry, crlUrl } = options
    this.#store = new AuthorityStore(needs, { cluster, rootKeyEntry, crlUrl })
    this.#register = new IssuedRegister(needs.store)
    this.#seals = new RecordSeals((issuerId) => this.#store.issuer(issuerId)?.keyPem)
    const { clock, random, log } = needs
    const parts = { store: this.#store, register: this.#register, clock }
    this.#issuer = new CertificateIssuer({
      ...parts,
      random,
      log,
      leafLifetimeMs: this.#leafLifetimeMs,
      crlUrl: () => crlUrl && [crlUrl, ...(options.otherCrlUrls?.() ?? [])],
    })
    this.#lists = new RevocationLists({ ...parts, leafSigner: (issuerId) => this.#issuer.leafSigner(issuerId) })
  }

  async start(_signal?: AbortSignal): Promise<void> {
    const { log } = this.#needs
    await this.#store.load()
    await this.#register.load()
    this.#register.revokeIssuing(this.#store.droppedSerials())
    const { cluster } = this.#options
    if (cluster !== undefined && cluster !== this.cluster) {
      log.warning('Ignoring configured cluster name: a cluster cannot be renamed after creation', {
        cluster: this.cluster,
        configured: cluster,
      })
    }
    log.info('Certificate authority ready', { cluster: this.cluster, fingerprint: this.trust.ca_fingerprint })
  }

  async stop(): Promise<void> {}

  get cluster(): string {
    return this.#store.cluster
  }

  get trust(): TrustResponse {
    return this.#store.trust()
  }

  /**
   * Returns the serials of revoked certificates. They are ordered so that a truncated list still covers every revoked node: each node's latest
   * unexpired certificate comes first, followed by the older unexpired certificates. Within each group, recent revocations come first. If all
   * of a revoked node's certificates have expired, its latest serial is listed at the end, so that other nodes still remove that node from
   * their member lists.
   */
  revokedSerials(): string[] {
    return this.#lists.serials()
  }

  /** Returns the serials of revoked, unexpired server certificates. Nodes do not need to reject these. */
  revokedServerSerials(): string[] {
    return this.#lists.serverSerials()
  }

  /** Revoked serials, looked up in memory. */
  get revocations(): RevocationList {
    return this.#register
  }

  /** Finds the record of an issued certificate, if it is still kept. */
  issued(serial: string): IssuedRecord | undefined {
    return this.#register.certificate(serial)
  }

  /** Returns the stored entry that says which key owns a node ID. */
  holder(nodeId: NodeId): NodeHolder | undefined {
    return this.#register.holder(nodeId)
  }

  /** Returns the fingerprints of all keys certified for the node. */
  keysOf(nodeId: NodeId): string[] {
    return this.#register.keysOf(nodeId)
  }

  isRevokedKey(keyFingerprint: string): boolean {
    return this.#register.isRevokedKey(keyFingerprint)
  }

  /** Reads and checks a certificate request. @throws {PkiError} P2P_PKI_CSR_REJECTED, P2P_PKI_BUSY */
  readCsr(pem: string): Promise<CertificateSigningRequest> {
    return this.#issuer.readCsr(pem)
  }

  /**
   * Signs and records a certificate; resolves once the record is durable.
   * @throws {PkiError} P2P_PKI_BUSY, or what `admit` throws
   * @throws {StorageError} as {@link ControlStore.transact}; nothing was issued
   */
  issue(request: IssueRequest): Promise<IssuedChain> {
    return this.#issuer.issue(request)
  }

  /** Parses and validates a CSR from a server that is not a node. @throws {PkiError} P2P_PKI_CSR_REJECTED, P2P_PKI_BUSY */
  readServerCsr(der: Uint8Array): Promise<ServerSigningRequest> {
    return this.#issuer.readServerCsr(der)
  }

  /**
   * Signs and records a certificate for a server that is not a node.
   * @throws {PkiError} P2P_PKI_BUSY
   * @throws {StorageError} in which case nothing was issued
   */
  issueServer(request: ServerIssueRequest): Promise<IssuedChain> {
    return this.#issuer.issueServer(request)
  }

  /** Latest possible expiry of a certificate issued now, in Unix milliseconds. */
  get latestEndMs(): number {
    return this.#issuer.latestEndMs
  }

  /**
   * Revokes one certificate.
   * @param reason CRL reason code (RFC 5280 section 5.3.1)
   * @returns false if the certificate is already revoked or does not exist
   */
  async revokeSerial(serial: string, reason?: number): Promise<boolean> {
    const isRevoked = await this.#register.revokeSerial(serial, this.#needs.clock.wallMs(), reason)
    if (isRevoked) this.#needs.log.warning('Certificate revoked', { serial, reason })
    return isRevoked
  }

  /** Revokes every certificate of a node's gateway. @returns false if there was nothing to revoke */
  async revokeGateway(nodeId: NodeId): Promise<boolean> {
    const holder = gatewayHolder(nodeId)
    const serials = this.#register
      .certificates()
      .flatMap((record) => (record.node_id === holder && record.revoked_at_ms === undefined ? record.serial : []))
    for (const serial of serials) await this.revokeSerial(serial)
    return serials.length > 0
  }

  /** Revokes the certificates that a node had as a coordinator. The node can still exchange its latest one for a worker's certificate. */
  async revokeCoordinator(nodeId: NodeId): Promise<void> {
    for (const { node_id: holder, role, serial } of this.#register.certificates()) {
      if (holder === nodeId && role === 'coordinator') await this.revokeSerial(serial, DEMOTED)
    }
  }

  /** See {@link TrustAdmin.revokeNode}. */
  async revokeNode(nodeId: NodeId, { serialInUse, isRemoved }: RevokeOptions = {}): Promise<IssuedCertificate[]> {
    const nowMs = this.#needs.clock.wallMs()
    if (serialInUse !== undefined) await this.#recordUnknown(nodeId, serialInUse, nowMs)
    if (!this.#register.holder(nodeId)) {
      throw new PkiError('P2P_PKI_REQUEST_UNKNOWN', `No certificate has been issued to node ${nodeId}`, { nodeId })
    }
    const revoked = await this.#register.revokeNode(nodeId, nowMs, isRemoved)
    this.#needs.log.warning(isRemoved ? 'Node removed' : 'Certificates revoked', {
      nodeId,
      serials: revoked.map(({ serial }) => serial),
    })
    return revoked.map(publicRecord)
  }

  /**
   * Returns a revocation record, authenticated with an HMAC, for workers to store. This CA can verify the record even after being restored
   * from a backup.
   */
  sealedRevocation(serial: string): string | undefined {
    const record = this.#register.certificate(serial)
    if (record?.revoked_at_ms === undefined) return undefined
    const issuer = this.#store.issuerIdOf(record)
    return this.#seals.seal('revoked certificates', { ...record, revoked_at_ms: record.revoked_at_ms, issuer })
  }

  /**
   * Recovers revocations after a restore from backup, using the records that {@link sealedRevocation} produced earlier. Any other input is
   * ignored.
   * @param onNew called before recording a revocation that was not yet known
   */
  async recall(sealed: readonly string[], onNew: (certificate: IssuedCertificate) => Promise<void>): Promise<void> {
    for (const text of sealed) {
      const record = this.#seals.open('revoked certificates', text)
      if (!record || this.#register.certificate(record.serial)?.revoked_at_ms !== undefined) continue
      await onNew(publicRecord(record))
      await this.#register.recall({ ...record, recalled_at_ms: this.#needs.clock.wallMs() })
    }
  }

  /** Like {@link sealedRevocation}, but for a ban. */
  sealBan(ban: BanRecord): string {
    const sealed = this.#seals.seal('bans', { ...ban, issuer: this.issuingId })
    assert(sealed !== undefined, 'the current issuing CA must have a key')
    return sealed
  }

  /** Verifies and parses a ban record. @returns undefined unless the input was produced by {@link sealBan} */
  openBan(sealed: string): BanRecord | undefined {
    const { issuer: _, ...ban } = this.#seals.open('bans', sealed) ?? {}
    return 'node_id' in ban ? ban : undefined
  }

  /**
   * Records a certificate so that it can be revoked. The certificate is unknown because this coordinator was restored from a backup that
   * predates it.
   */
  async #recordUnknown(nodeId: NodeId, serial: string, nowMs: number): Promise<void> {
    const certificate: NodeRecord = {
      serial,
      node_id: nodeId,
      role: 'worker',
      not_before_ms: nowMs,
      // Upper bound: the actual expiry may be earlier.
      not_after_ms: nowMs + this.#leafLifetimeMs,
      key_fingerprint: '',
    }
    while (!this.#register.certificate(serial)) {
      const holder = this.#register.holder(nodeId)
      const approvedDnsNames = holder?.approved_dns_names ?? []
      const registration = { certificate, holder, approvedDnsNames, isReplacement: false, alongside: undefined, nowMs }
      await this.#register.register(registration)
    }
  }

  /**
   * Returns the DER-encoded CRL of an issuing CA or the root. Defaults to the current issuing CA.
   * @throws {PkiError} P2P_PKI_REQUEST_UNKNOWN
   */
  crl(issuerId = this.issuingId): Promise<Uint8Array> {
    return this.#lists.der(issuerId)
  }

  /** Returns the PEM certificates of the issuing CAs that may still be in use, current CA first. */
  issuers(): string[] {
    return this.#store.issuers().map(({ certificatePem }) => certificatePem)
  }

  /** Key identifier of the current issuing CA: the hex SHA-256 of its public key. */
  get issuingId(): string {
    return this.#store.issuingId
  }

  /** Whether the current issuing CA signed the certificate. */
  isOfCurrentCa(serial: string): boolean {
    const record = this.#register.certificate(serial)
    return record !== undefined && this.#store.issuerIdOf(record) === this.issuingId
  }

  /** Returns the certificates in use by non-node servers, excluding revoked and superseded ones. */
  serverCertificates(): { names: readonly string[]; notBeforeMs: number; notAfterMs: number }[] {
    return (
      this.#register
        .newestOfServers()
        // Skip gateway and host certificates, which the coordinator renews itself for as long as they are needed.
        .filter(({ node_id: holder }) => !isGatewayHolder(holder) && !isHostHolder(holder))
        .filter((record) => record.revoked_at_ms === undefined)
        .map(({ names = [], not_before_ms: notBeforeMs, not_after_ms: notAfterMs }) => ({
          names,
          notBeforeMs,
          notAfterMs,
        }))
    )
  }

  /** Ids of nodes that hold a valid certificate. */
  validNodes(): NodeId[] {
    return this.#register.validNodes(this.#needs.clock.wallMs())
  }

  /** The latest rotation. */
  get rotation(): StoredRotation | undefined {
    return this.#store.rotation
  }

  /** Starts a rotation. @throws {PkiError} P2P_PKI_ROTATION_RUNNING */
  async beginRotation(kind: StoredRotation['kind']): Promise<void> {
    await this.#store.begin(kind, this.#lastExpiryMs())
    this.#trustChanged()
  }

  /** Advances the rotation to a phase, or stops waiting for some nodes. Listeners are called once the change is durable. */
  async advanceRotation(change: { phase?: CaRotationPhase; leftBehind?: readonly NodeId[] }): Promise<void> {
    await this.#store.advance(change, this.#lastExpiryMs())
    this.#register.revokeIssuing(this.#store.droppedSerials())
    this.#trustChanged()
  }

  /** Calls the listener when the trusted roots or the issuing CA have changed. @returns a function that removes it */
  onTrustChange(listener: () => void): () => void {
    return this.#trustListeners.add(listener)
  }

  #trustChanged(): void {
    this.#trustListeners.emit()
  }

  /**
   * Returns the latest expiry time of any certificate issued so far. To cover a certificate that is being signed right now, the result is
   * never earlier than the expiry of a new certificate.
   */
  #lastExpiryMs(): number {
    const nextEndMs = this.#needs.clock.wallMs() + this.#leafLifetimeMs
    const lastEndMs = this.#register.certificates().reduce((ms, record) => Math.max(ms, record.not_after_ms), nextEndMs)
    return lastEndMs + CRL_LIFETIME_MS
  }

  describe(): CaDescription {
    return {
      ...this.trust,
      not_after_ms: this.#store.notAfterMs,
      leaf_lifetime_ms: this.#leafLifetimeMs,
      issued: this.#register.certificates().map(publicRecord),
    }
  }
}

function publicRecord(record: IssuedRecord): IssuedCertificate {
  const { key_fingerprint: _, issuer: __, renews: ___, ...facts } = record
  return { ...facts, issued_at_ms: issuedAtMs(record) }
}
