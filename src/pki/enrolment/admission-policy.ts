import { X509Certificate } from 'node:crypto'
import { assertNever } from '../../base/assert.ts'
import { PkiError } from '../../base/errors.ts'
import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import { type Clock, isoTime } from '../../base/time.ts'
import type { Bans } from '../authority/bans.ts'
import { type CertificateAuthority, DEMOTED } from '../authority/certificate-authority.ts'
import type { IssuingDecision } from '../authority/certificate-issuer.ts'
import { issuedAtMs } from '../authority/issued-register.ts'
import type { CertificateRequest } from '../contract/enrolment.ts'
import { isSameMac, type JoinFacts, joinMac } from '../proof.ts'
import { type CertificateFacts, certificateFacts } from '../x509/certificate-facts.ts'
import { isIssuedBy } from '../x509/chain.ts'
import type { CertificateSigningRequest } from '../x509/read-csr.ts'
import type { JoinTokenStore } from './join-token-store.ts'
import type { Applicant, PendingQueue } from './pending-queue.ts'

export interface AdmissionPolicyNeeds {
  ca: CertificateAuthority
  clock: Clock
  bans: Bans
  pending: PendingQueue
  tokens: JoinTokenStore
  recovery?: Pick<Recovery, 'restoredAtMs'>
  /** Returns the role in the renewed certificate of a node that has the role `current`. By default, roles never change. */
  roleOf?: (nodeId: NodeId, current: NodeRole) => NodeRole
}

export interface AdmissionPolicyOptions {
  /** 32 bytes derived from the key file. Nodes that have the same key file join without approval. */
  plotJoinKey?: Uint8Array
  /** 32-byte key. Nodes that can read this machine's join secret join without approval. */
  hostJoinKey?: Uint8Array
}

/** A request whose form, nonce and key have been checked. */
export interface CheckedRequest {
  request: CertificateRequest
  csr: CertificateSigningRequest
  join: JoinFacts
  applicant: Applicant
  peerCertificateDer: Uint8Array | undefined
}

/** Decides who may have a certificate. */
export class AdmissionPolicy {
  readonly #needs: AdmissionPolicyNeeds
  readonly #options: AdmissionPolicyOptions

  constructor(needs: AdmissionPolicyNeeds, options: AdmissionPolicyOptions) {
    this.#needs = needs
    this.#options = options
  }

  /**
   * Decides whether to issue a certificate, and under which conditions. It is called before the challenge, to reject requests early, and again
   * when the certificate is issued. The commit succeeds only if the state read here has not changed.
   * @throws {PkiError} if the request is rejected
   */
  async decide(checked: CheckedRequest): Promise<IssuingDecision | 'pending'> {
    const { request, csr, applicant } = checked
    this.#needs.bans.check(applicant)
    if (this.#needs.ca.isRevokedKey(csr.keyFingerprint)) {
      throw new PkiError('P2P_PKI_REVOKED', `The key of ${request.node_id} was revoked. Rejoin with a new key`)
    }
    const renewed = this.#renewal(checked)
    if (renewed) return renewed
    switch (request.proof.kind) {
      case 'none':
        return this.#admitApproved(applicant)
      case 'token': {
        const token = await this.#needs.tokens.check(request.proof, checked.join, csr.keyFingerprint)
        return { ...this.#claim(applicant, token.createdAtMs), alongside: token.redemption }
      }
      case 'plot':
        return this.#admitBySharedSecret('plot', this.#options.plotJoinKey, request.proof.mac, checked)
      case 'host':
        return this.#admitBySharedSecret('host', this.#options.hostJoinKey, request.proof.mac, checked)
      default:
        return assertNever(request.proof)
    }
  }

  /** Like {@link decide}, but throws instead of returning `pending`. @throws {PkiError} P2P_PKI_PENDING */
  async decideNow(checked: CheckedRequest): Promise<IssuingDecision> {
    const admission = await this.decide(checked)
    if (admission === 'pending') {
      throw new PkiError(
        'P2P_PKI_PENDING',
        `The approval for ${checked.request.node_id} is no longer valid. The node must be approved again`,
      )
    }
    const { compares = [], operations = [] } = admission.alongside ?? {}
    const notBanned = this.#needs.bans.notBanned(checked.request.node_id)
    return { ...admission, alongside: { compares: [...compares, ...notBanned], operations } }
  }

  /**
   * Allows the holder of a certificate from this CA, even an expired one, to renew it under the same name. Certificates from other CAs are
   * ignored.
   */
  #renewal({ request, csr, peerCertificateDer }: CheckedRequest): IssuingDecision | undefined {
    if (!peerCertificateDer) return undefined
    const { ca } = this.#needs
    const certificate = new X509Certificate(peerCertificateDer)
    if (!ca.issuers().some((issuer) => isIssuedBy(certificate, new X509Certificate(issuer)))) return undefined
    const facts = certificateFacts(certificate)
    const record = ca.issued(facts.serial)
    if (!record && this.#isFromBeforeRestore(certificate, facts, request)) {
      const holder = ca.holder(request.node_id)
      return { holder, approvedDnsNames: holder?.approved_dns_names ?? [], renews: facts.serial }
    }
    // Compare the key as well as the serial. An attacker who stole the key of a former issuing CA can forge any serial, but does not have the
    // node's private key.
    if (record?.key_fingerprint !== facts.keyFingerprint) {
      throw new PkiError(
        'P2P_PKI_PROOF_REJECTED',
        `This coordinator has no record of the presented certificate. Either the certificate is very old, or the coordinator was restored from a backup that is older than the certificate. ${request.node_id} must rejoin using its original join method, a new token (p2p token create), or approval (p2p nodes approve ${request.node_id})`,
        { nodeId: request.node_id },
      )
    }
    const holder = ca.holder(record.node_id)
    // A coordinator that was removed while it was down returns as a worker. If it missed the response to that renewal, the node ID already
    // belongs to the key in its repeated request.
    const isDemoted =
      record.revocation_reason === DEMOTED &&
      holder?.revoked_at_ms === undefined &&
      (holder?.key_fingerprint === record.key_fingerprint || holder?.key_fingerprint === csr.keyFingerprint)
    if (record.revoked_at_ms !== undefined && !isDemoted) throw this.#revoked(record.node_id, record.revoked_at_ms)
    const { role } = record
    // Every node may ask for a worker's certificate. Only `roleOf` promotes a node.
    if (
      record.node_id !== request.node_id ||
      role === 'server' ||
      (request.role !== 'worker' && request.role !== role)
    ) {
      throw new PkiError(
        'P2P_PKI_PROOF_REJECTED',
        `The certificate of ${record.role} ${record.node_id} cannot be renewed as ${request.role} ${request.node_id}`,
      )
    }
    return {
      holder,
      approvedDnsNames: holder?.approved_dns_names ?? [],
      renews: facts.serial,
      role: isDemoted ? 'worker' : (this.#needs.roleOf?.(record.node_id, role) ?? role),
    }
  }

  /**
   * Whether the worker's certificate was issued between the time of the backup and the time of the restore. Such a certificate proves that the
   * worker was admitted, even if the backup lists the worker as revoked. If the worker had been revoked again afterwards, the other workers
   * would have reported the revocation.
   */
  #isFromBeforeRestore(
    certificate: X509Certificate,
    facts: CertificateFacts,
    { node_id: nodeId, role }: CertificateRequest,
  ): boolean {
    const { ca, clock, recovery } = this.#needs
    const [issuing = ''] = ca.issuers()
    const restoredAtMs = recovery?.restoredAtMs ?? 0
    const atMs = issuedAtMs({ not_before_ms: facts.notBeforeMs, not_after_ms: facts.notAfterMs })
    const { identity } = facts
    return (
      identity?.nodeId === nodeId &&
      identity.role === 'worker' &&
      role === 'worker' &&
      isIssuedBy(certificate, new X509Certificate(issuing)) &&
      facts.notAfterMs > clock.wallMs() &&
      atMs < restoredAtMs &&
      // Certificate times have one-second precision.
      atMs + 1_000 > (ca.holder(nodeId)?.revoked_at_ms ?? 0)
    )
  }

  #admitApproved(applicant: Applicant): IssuingDecision | 'pending' {
    const found = this.#needs.pending.find(applicant)
    if (!found || found.decision === 'none') return 'pending'
    if (found.decision === 'rejected') {
      throw new PkiError('P2P_PKI_REJECTED', `A cluster admin rejected ${applicant.node_id}`)
    }
    const holder = this.#needs.ca.holder(applicant.node_id)
    const isOwn = holder?.key_fingerprint === applicant.fingerprint
    if (found.decision === 'issued') {
      // The node is retrying after a lost response. It may fetch its certificate again, but the same approval cannot be used to replace
      // another key a second time.
      return isOwn ? { holder, approvedDnsNames: holder.approved_dns_names } : 'pending'
    }
    return {
      holder,
      approvedDnsNames: found.request.dns_names.map((name) => name.toLowerCase()),
      isReplacement: holder !== undefined && !isOwn,
      alongside: this.#needs.pending.issuance(applicant),
    }
  }

  /**
   * Admits a node that has the same key file or this machine's join secret. Because these secrets never expire, they admit only workers, and
   * they never admit a revoked node.
   */
  #admitBySharedSecret(
    kind: 'plot' | 'host',
    key: Uint8Array | undefined,
    mac: string,
    checked: CheckedRequest,
  ): IssuingDecision {
    if (!key || !isSameMac(joinMac(key, checked.join), mac)) {
      throw new PkiError('P2P_PKI_PROOF_REJECTED', `The ${kind} proof does not match this coordinator's ${kind} key`)
    }
    if (checked.request.role !== 'worker') {
      throw new PkiError(
        'P2P_PKI_PROOF_REJECTED',
        `A ${kind} proof can only admit a worker, not a ${checked.request.role}`,
      )
    }
    return this.#claim(checked.applicant, undefined)
  }

  /**
   * Checks that the node ID is free or belongs to this key. An ID belongs to the first key that used it. After the node is revoked, another
   * key may claim the ID with a token that was created after the revocation.
   * @throws {PkiError} P2P_PKI_NODE_ID_TAKEN, P2P_PKI_REVOKED
   */
  #claim(applicant: Applicant, tokenCreatedAtMs: number | undefined): IssuingDecision {
    const nodeId = applicant.node_id
    const holder = this.#needs.ca.holder(nodeId)
    if (!holder) return { holder }
    if (holder.revoked_at_ms !== undefined) {
      if (tokenCreatedAtMs !== undefined && tokenCreatedAtMs >= holder.revoked_at_ms) return { holder }
      throw this.#revoked(nodeId, holder.revoked_at_ms)
    }
    if (holder.key_fingerprint === applicant.fingerprint && holder.role === applicant.role) {
      return { holder, approvedDnsNames: holder.approved_dns_names }
    }
    throw new PkiError(
      'P2P_PKI_NODE_ID_TAKEN',
      `Node ID ${nodeId} belongs to another key. Choose a different ID. If this is the same machine after a reinstall, either remove the old node (p2p nodes remove ${nodeId}) and join with a new token, or start without a token and have an admin approve the request`,
      { nodeId, holder: holder.key_fingerprint },
    )
  }

  /** Builds the error for a node with a revoked certificate, explaining the cause and how to rejoin. */
  #revoked(nodeId: NodeId, revokedAtMs: number): PkiError {
    const holder = this.#needs.ca.holder(nodeId)
    const what = holder?.is_removed
      ? `${nodeId} was removed from this cluster`
      : holder?.revoked_at_ms === undefined
        ? `Another machine replaced ${nodeId}`
        : `The certificates of ${nodeId} were revoked`
    const message = `${what} at ${isoTime(revokedAtMs)}. To readmit it, run p2p nodes approve ${nodeId} or use a new join token (p2p token create)`
    return new PkiError('P2P_PKI_REVOKED', message, { nodeId })
  }
}
