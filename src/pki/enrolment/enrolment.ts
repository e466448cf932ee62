import { z } from 'zod'
import type { Component } from '../../base/component.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import {
  type CaDescription,
  type CertificateRequest,
  type CertificateResponse,
  type Enrolment,
  type EnrolmentConnection,
  type IssuedCertificate,
  type JoinTokenFacts,
  type NodeBan,
  type NonceResponse,
  type PendingNode,
  type RevokeOptions,
  type TrustAdmin,
  type TrustResponse,
} from '../contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import { isNodeId, type NodeId, type NodeRole, ROLES } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import type { Clock } from '../../base/time.ts'
import { canonicalAddress } from '../address.ts'
import {
  AdmissionPolicy,
  type AdmissionPolicyNeeds,
  type AdmissionPolicyOptions,
  type CheckedRequest,
} from './admission-policy.ts'
import { AddressProver, type Challenge, type ResolveHost, resolveHost } from './address-proof.ts'
import type { Bans } from '../authority/bans.ts'
import type { CertificateAuthority } from '../authority/certificate-authority.ts'
import { CHALLENGE_PATTERN, type FetchChallenge, fetchChallenge, keyAuthorization } from '../challenge.ts'
import { formatJoinToken } from '../join-token.ts'
import { JoinTokenStore } from './join-token-store.ts'
import { NONCE_LIFETIME_MS, Nonces } from './nonces.ts'
import { PendingQueue } from './pending-queue.ts'
import { plotProof } from '../proof.ts'
import { CERTIFICATE_NAMES_MAX } from '../../base/services/bounds.ts'

const PENDING_MAX = 256
const CLIENT_NONCE = /^[A-Za-z0-9_-]{16,128}$/

export interface EnrolmentNeeds extends Pick<AdmissionPolicyNeeds, 'roleOf'> {
  ca: CertificateAuthority
  bans: Bans
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
  /** Fetches a challenge response. Defaults to one GET over plain HTTP. */
  fetchChallenge?: FetchChallenge
  /** Resolves hostnames. Defaults to the system resolver. */
  resolveHost?: ResolveHost
  /** When this coordinator was restored from a backup. It has no record of certificates issued after the backup was taken. */
  recovery?: Pick<Recovery, 'restoredAtMs'>
}

export interface EnrolmentOptions extends AdmissionPolicyOptions {
  /** Maximum number of nodes awaiting approval. Defaults to 256. */
  pendingMax?: number
}

const MAC = z.string().regex(/^[0-9a-fA-F]{64}$/)

/** Schema of a certificate request. The names are checked later, during validation. */
const REQUEST_SCHEMA = z.object({
  node_id: z.string().refine(isNodeId, 'must be a node ID of 1 to 63 letters, digits, "-", "_" or "."'),
  role: z.enum(ROLES),
  csr: z.string().max(16 * 1024),
  ip_addresses: z.array(z.string().max(64)).max(CERTIFICATE_NAMES_MAX),
  dns_names: z.array(z.string().max(253)).max(CERTIFICATE_NAMES_MAX),
  challenge: z.string().regex(CHALLENGE_PATTERN),
  // Unprivileged ports only, so that a callback cannot be used to reach other services.
  challenge_port: z.int().min(1_024).max(65_535),
  nonce: z.string().max(128),
  proof: z.discriminatedUnion('kind', [
    z.object({ kind: z.literal('none') }),
    z.object({ kind: z.literal('token'), token_id: z.string().regex(/^[0-9a-f]{16}$/), mac: MAC }),
    z.object({ kind: z.literal('plot'), mac: MAC }),
    z.object({ kind: z.literal('host'), mac: MAC }),
  ]),
})

/** Handles join requests and their administration. */
export class CoordinatorEnrolment implements Enrolment, TrustAdmin, Component {
  readonly name = 'enrolment'
  readonly #needs: EnrolmentNeeds
  readonly #options: EnrolmentOptions
  readonly #nonces: Nonces
  readonly #tokens: JoinTokenStore
  readonly #pending: PendingQueue
  readonly #bans: Bans
  readonly #admission: AdmissionPolicy
  readonly #prover: AddressProver
  readonly #stopped = new AbortController()

  constructor(needs: EnrolmentNeeds, options: EnrolmentOptions = {}) {
    const { clock, random, store, log } = needs
    this.#needs = needs
    this.#options = options
    this.#nonces = new Nonces(clock, random)
    this.#tokens = new JoinTokenStore(needs)
    this.#pending = new PendingQueue(store, clock, options.pendingMax ?? PENDING_MAX)
    this.#bans = needs.bans
    this.#admission = new AdmissionPolicy({ ...needs, pending: this.#pending, tokens: this.#tokens }, options)
    this.#prover = new AddressProver({
      clock,
      log,
      fetchChallenge: needs.fetchChallenge ?? fetchChallenge,
      resolveHost: needs.resolveHost ?? resolveHost,
    })
  }

  async start(): Promise<void> {
    await this.#pending.load()
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new PkiError('P2P_PKI_BUSY', 'The coordinator is stopping'))
  }

  trust(): TrustResponse {
    return this.#needs.ca.trust
  }

  nonce(clientNonce: string, connection: EnrolmentConnection): NonceResponse {
    if (!CLIENT_NONCE.test(clientNonce)) {
      throw new PkiError('P2P_RPC_INVALID_PARAMS', 'client_nonce must be 16 to 128 base64url characters')
    }
    const { plotJoinKey } = this.#options
    const exporter = connection.exporter()
    const caFingerprint = this.#needs.ca.trust.ca_fingerprint
    return {
      nonce: this.#nonces.issue(exporter),
      expires_in_ms: NONCE_LIFETIME_MS,
      time_ms: this.#needs.clock.wallMs(),
      ...(plotJoinKey && { plot_proof: plotProof(plotJoinKey, { exporter, clientNonce, caFingerprint }) }),
    }
  }

  async request(
    unchecked: CertificateRequest,
    connection: EnrolmentConnection,
    callerSignal: AbortSignal,
  ): Promise<CertificateResponse> {
    const signal = AbortSignal.any([callerSignal, this.#stopped.signal])
    const checked = await this.#check(unchecked, connection)
    const { request, csr } = checked
    const isAdmitted = (await this.#admission.decide(checked)) !== 'pending'

    const remoteAddress = canonicalAddress(connection.remoteAddress) ?? connection.remoteAddress
    const challenge: Challenge = {
      port: request.challenge_port,
      challenge: request.challenge,
      keyAuthorization: keyAuthorization(request.challenge, csr.publicKeyDer),
    }
    if (!isAdmitted) {
      // The admin who approves the request is shown this address, so it must belong to the holder of the key.
      await this.#prover.proveRequester(remoteAddress, challenge, signal)
      const waiting = await this.#awaitDecision(checked, remoteAddress, signal)
      if (waiting) return { status: 'pending', request_id: waiting.request_id, fingerprint: csr.keyFingerprint }
    }
    return this.#issue(checked, remoteAddress, challenge, signal).catch((error: unknown) => {
      // An approval can arrive just before the request's time is up. It is kept, so the next request succeeds.
      if (!callerSignal.aborted || error !== callerSignal.reason) throw error
      throw new PkiError('P2P_PKI_BUSY', "The request timed out while the node's addresses were being verified")
    })
  }

  crl(issuer?: string): Promise<Uint8Array> {
    return this.#needs.ca.crl(issuer)
  }

  pending(): PendingNode[] {
    return this.#pending.list()
  }

  async approve(requestIdOrNodeId: string, fingerprint?: string): Promise<PendingNode> {
    const node = await this.#pending.decide(requestIdOrNodeId, 'approved', fingerprint)
    this.#needs.log.info('Node approved', { nodeId: node.node_id, fingerprint: node.fingerprint })
    return node
  }

  async reject(requestIdOrNodeId: string): Promise<PendingNode> {
    const node = await this.#pending.decide(requestIdOrNodeId, 'rejected')
    this.#needs.log.info('Node rejected', { nodeId: node.node_id, fingerprint: node.fingerprint })
    return node
  }

  async createToken(options: {
    role: NodeRole
    uses: number
    ttlMs: number
  }): Promise<{ token: string; facts: JoinTokenFacts }> {
    const { secret, facts } = await this.#tokens.create(options)
    return { token: formatJoinToken({ caFingerprint: this.#needs.ca.trust.ca_fingerprint, secret }), facts }
  }

  checkDownload(credential: string): Promise<void> {
    return this.#tokens.checkDownload(credential)
  }

  listTokens(): Promise<JoinTokenFacts[]> {
    return this.#tokens.list()
  }

  revokeToken(tokenId: string): Promise<void> {
    return this.#tokens.revoke(tokenId)
  }

  async describeCa(): Promise<CaDescription> {
    return this.#needs.ca.describe()
  }

  async revokeNode(nodeId: NodeId, options?: RevokeOptions): Promise<IssuedCertificate[]> {
    await this.#pending.withdrawApprovals(nodeId)
    return this.#needs.ca.revokeNode(nodeId, options)
  }

  bans(): NodeBan[] {
    return this.#bans.list()
  }

  /** Stores the ban before revoking, so that earlier certificates are revoked and no new ones can be issued. */
  async banNode(nodeId: NodeId, options: { fingerprint?: string; reason?: string } = {}): Promise<NodeBan> {
    const { ca, clock, log } = this.#needs
    const { fingerprint, reason } = options
    const ban = await this.#bans.add({
      node_id: nodeId,
      key_fingerprints: [...ca.keysOf(nodeId), ...(fingerprint === undefined ? [] : [fingerprint])],
      ...(reason !== undefined && { reason }),
      banned_at_ms: clock.wallMs(),
    })
    log.warning('Node banned', { nodeId, reason })
    if (ca.holder(nodeId)) await this.revokeNode(nodeId)
    const isItsOwn = (node: PendingNode): boolean =>
      node.node_id === nodeId || ban.key_fingerprints.includes(node.fingerprint)
    for (const node of this.pending().filter(isItsOwn)) await this.reject(node.request_id)
    return ban
  }

  async unbanNode(nodeId: NodeId): Promise<NodeBan> {
    const ban = await this.#bans.lift(nodeId, this.#needs.clock.wallMs())
    this.#needs.log.warning('Ban lifted', { nodeId })
    return ban
  }

  async #check(unchecked: CertificateRequest, connection: EnrolmentConnection): Promise<CheckedRequest> {
    const request = checkRequest(unchecked)
    const exporter = connection.exporter()
    this.#nonces.use(request.nonce, exporter)
    const csr = await this.#needs.ca.readCsr(request.csr)
    const { node_id: nodeId, role, nonce } = request
    return {
      request,
      csr,
      join: { exporter, csrDer: csr.der, nodeId, role, nonce },
      applicant: { node_id: nodeId, role, fingerprint: csr.keyFingerprint },
      peerCertificateDer: connection.peerCertificateDer,
    }
  }

  /** Waits for an admin's decision. @returns the request if it is still pending, or undefined once it is approved */
  async #awaitDecision(
    checked: CheckedRequest,
    remoteAddress: string,
    signal: AbortSignal,
  ): Promise<PendingNode | undefined> {
    const { request, applicant } = checked
    // An admin may have decided during the challenge. In that case, do not queue the request again.
    do {
      if ((await this.#admission.decide(checked)) !== 'pending') return undefined
    } while (isDecided(this.#pending.find(applicant)))
    const holder = this.#needs.ca.holder(request.node_id)
    const isNew = this.#pending.find(applicant)?.decision !== 'none'
    const node = await this.#pending.add({
      ...applicant,
      remote_address: remoteAddress,
      ip_addresses: request.ip_addresses,
      dns_names: request.dns_names,
      ...(holder && holder.key_fingerprint !== applicant.fingerprint && { replaces: holder.key_fingerprint }),
    })
    if (isNew) {
      const { node_id: nodeId, fingerprint } = node
      this.#needs.log.warning('Node awaiting approval', { nodeId, fingerprint, remoteAddress })
      // Respond to the first request immediately, so that the node can display its fingerprint. Later requests are held open.
      return node
    }
    while (!signal.aborted) {
      const changed = this.#pending.changed(applicant, signal)
      if ((await this.#admission.decide(checked)) !== 'pending') return undefined
      await changed
    }
    return node
  }

  async #issue(
    checked: CheckedRequest,
    remoteAddress: string,
    challenge: Challenge,
    signal: AbortSignal,
  ): Promise<CertificateResponse> {
    const { ca } = this.#needs
    const { request, csr, applicant } = checked
    const admission = await this.#admission.decideNow(checked)
    const names = await this.#prover.proveNames(
      remoteAddress,
      {
        ipAddresses: request.ip_addresses,
        dnsNames: request.dns_names,
        approvedDnsNames: admission.approvedDnsNames ?? [],
      },
      challenge,
      signal,
    )
    const issued = await ca.issue({
      csr,
      identity: { nodeId: request.node_id, role: admission.role ?? request.role },
      ...names,
      admit: () => this.#admission.decideNow(checked),
    })
    await this.#pending.refresh(applicant)
    return {
      status: 'issued',
      cluster: ca.cluster,
      certificate_chain: issued.certificateChainPem,
      ca_certificate: issued.rootPem,
      ...(ca.trust.trusted_roots && { trusted_roots: ca.trust.trusted_roots }),
    }
  }
}

function isDecided(found: { decision: string } | undefined): boolean {
  return found?.decision === 'approved' || found?.decision === 'rejected'
}

/** Checks a certificate request. @throws {PkiError} P2P_RPC_INVALID_PARAMS naming the field */
function checkRequest(request: CertificateRequest): CertificateRequest {
  const result = REQUEST_SCHEMA.safeParse(request)
  if (result.success) return result.data
  const issue = result.error.issues[0]
  const field = issue?.path.join('.') ?? ''
  throw new PkiError('P2P_RPC_INVALID_PARAMS', `Invalid certificate request: ${field}: ${issue?.message}`, { field })
}
