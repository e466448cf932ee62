import { createPublicKey, X509Certificate } from 'node:crypto'
import { assert } from '../../base/assert.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import type { CertificateResponse, JoinProof, NonceResponse, TrustResponse } from '../contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import type { TlsMaterial } from '../../base/secrets/credentials.ts'
import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { CertificateOutcome, CertificateSource, RequestedCertificate, CurrentTrust } from './certificate-source.ts'
import { CHALLENGE_PORT, keyAuthorization } from '../challenge.ts'
import { type ChallengeServer, type ListenChallenge, listenChallenge } from './challenge-server.ts'
import { CoordinatorSession, type EnrolmentDial } from './coordinator-session.ts'
import type { MachineJoinSecret } from '../machine-join-secret.ts'
import { type JoinToken, parseJoinToken, tokenId, tokenKey } from '../join-token.ts'
import { isSameMac, type JoinFacts, joinMac, plotProof } from '../proof.ts'
import { keyFingerprint, rootFingerprint } from '../x509/certificate-facts.ts'
import { rootFingerprints, trustableRoots } from '../succession.ts'
import type { JoinStatus } from './join-status.ts'
import { isChainTo, type VerifiedLeaf, verifyChainToOneOf } from '../x509/chain.ts'
import { fromPem, splitCertificates } from '../x509/pem.ts'

/** Maximum length of a chain: leaf, issuing CA, and the link from the previous root. */
const CHAIN_LENGTH_MAX = 3
/**
 * A warning is logged if the clock skew exceeds this value. Certificates are backdated by more than this value, so the warning appears before
 * the skew affects peers.
 */
const SKEW_WARNING_MS = 60_000

/** Time limit for connecting if there are other addresses to try. */
const DIAL_MS_MAX = 2_000
const WRONG_ADDRESS: ReadonlySet<string> = new Set(['P2P_PKI_UNTRUSTED_COORDINATOR', 'P2P_HTTP_COORDINATOR_ONLY'])

type DialLimit = { timeoutMs?: number }
type Attempt = DialLimit & { signal: AbortSignal }

export interface EnrolmentClientNeeds {
  clock: Clock
  random: Random
  log: Logger
  dial: EnrolmentDial
  /** Listens for the coordinator's challenge. Default: a plain HTTP server. */
  listenChallenge?: ListenChallenge
}

export interface EnrolmentClientOptions {
  nodeId: NodeId
  role: NodeRole
  /** `host:port` of one or more coordinators, tried in this order. */
  coordinatorAddresses: readonly string[]
  /** Returns coordinator addresses that the node has discovered, which are tried after the configured ones. Called on each attempt. */
  knownCoordinators?: () => readonly string[]
  /** `token` is the join token as the user pasted it, in the form `P2P1-…`. */
  join?: { token?: string }
  /** 32 bytes derived from this node's key file. They are used if the coordinator proves that it has the same key file. */
  plotJoinKey?: Uint8Array
  /**
   * Reads this machine's join secret. A coordinator writes that secret for workers that run as the same user on the same machine. Called on
   * each attempt.
   */
  hostJoinSecret?: () => Promise<MachineJoinSecret | undefined>
  /** Port of the challenge server used while joining. Defaults to 8802, or any free port if that is in use. */
  challengePort?: number
  /** Address that the challenge server listens on. Defaults to all addresses. */
  challengeAddress?: string
  onWaiting?: (waiting: JoinStatus) => void
}

/** The reason for trusting a coordinator, and the join proof that may be sent to that coordinator. */
interface TrustReason {
  how: 'certificate' | 'token' | 'plot' | 'host' | 'first use'
  /** Fingerprints of the roots that the coordinator may chain to. */
  trusted: string[]
  prove: (facts: JoinFacts) => JoinProof
}

/** Responses from a coordinator that has not been verified yet. */
interface UnverifiedResponses {
  trust: TrustResponse
  fingerprint: string
  clientNonce: string
  nonce: NonceResponse
}

/** A verified coordinator and its responses. */
interface RecognisedCoordinator {
  session: CoordinatorSession
  trustReason: TrustReason
  trust: TrustResponse
  /** The PEM roots from `trust` that may be trusted, starting with the root that currently issues certificates. */
  roots: string[]
  nonce: NonceResponse
}

/**
 * Joins and renews through a coordinator over the network. The order matters: connect without verification, read the chain, identify the root,
 * verify the chain, and only then send the proof.
 */
export class EnrolmentClient implements CertificateSource {
  readonly token: { id: string; caFingerprint: string } | undefined
  readonly addresses: readonly string[]
  readonly #needs: EnrolmentClientNeeds
  readonly #options: EnrolmentClientOptions
  readonly #token: JoinToken | undefined
  #challengeServer: ChallengeServer | undefined
  /** The last warning logged, used to suppress repeats. */
  #lastWarning = ''
  #hasRoundFailed = false

  constructor(needs: EnrolmentClientNeeds, options: EnrolmentClientOptions) {
    this.#needs = needs
    this.#options = options
    this.addresses = options.coordinatorAddresses
    const token = options.join?.token === undefined ? undefined : parseJoinToken(options.join.token)
    this.#token = token
    this.token = token && { id: tokenId(token.secret), caFingerprint: token.caFingerprint }
  }

  obtain(requested: RequestedCertificate, signal: AbortSignal): Promise<CertificateOutcome> {
    return this.#tryEach(
      (address, limit) => this.#obtainFrom(address, requested, { signal, ...limit }),
      signal,
      requested.renewFrom,
    )
  }

  /** Does not present a client certificate. The response is public and is trusted only on the basis of its signatures. */
  trust(current: TlsMaterial, signal: AbortSignal): Promise<CurrentTrust> {
    return this.#tryEach((address, limit) => this.#trustFrom(address, current, { signal, ...limit }), signal)
  }

  /**
   * Tries each address once, and the leader's address if a standby names it. Stops as soon as the leader rejects the request, since any other
   * leader would reject it too.
   */
  async #tryEach<T>(
    ask: (address: string, limit: DialLimit) => Promise<T>,
    signal: AbortSignal,
    only?: string,
  ): Promise<T> {
    const known = this.#options.knownCoordinators?.() ?? []
    const addresses = new Set(only === undefined ? [...this.#options.coordinatorAddresses, ...known] : [only])
    const addressesMax = 2 * addresses.size
    // After a round in which no address worked, the cause may be a slow link.
    const limit = addresses.size > 1 && !this.#hasRoundFailed ? { timeoutMs: DIAL_MS_MAX } : {}
    let wrongAddress: unknown
    let blocker: unknown
    let hasMetCoordinator = known.length > 0
    for (const address of addresses) {
      try {
        const result = await ask(address, limit)
        this.#hasRoundFailed = false
        return result
      } catch (error) {
        signal.throwIfAborted()
        if (!(error instanceof PkiError)) blocker ??= error
        else if (typeof error.details.leader === 'string' || error.code === 'P2P_CLUSTER_NO_LEADER') {
          hasMetCoordinator = true
          blocker ??= new PkiError('P2P_CLUSTER_NO_LEADER', error.message, error.details)
          if (typeof error.details.leader === 'string' && addresses.size < addressesMax)
            addresses.add(error.details.leader)
        }
        // A coordinator's old address may now belong to another machine, or the coordinator may have become a worker.
        else if (WRONG_ADDRESS.has(error.code)) wrongAddress ??= error
        else if (error.facts.retryable) blocker ??= error
        else throw error
      }
    }
    this.#hasRoundFailed = true
    // A node that has reached its coordinators before keeps retrying. A new node fails immediately if it was given a wrong address.
    const failure = hasMetCoordinator ? (blocker ?? wrongAddress) : (wrongAddress ?? blocker)
    throw failure ?? new PkiError('P2P_CLUSTER_NO_LEADER', 'This node knows no address of another coordinator')
  }

  async #trustFrom(address: string, current: TlsMaterial, { signal, ...limit }: Attempt): Promise<CurrentTrust> {
    const connection = await this.#needs.dial(address, { signal, ...limit })
    try {
      const session = new CoordinatorSession(address, connection, this.#needs.clock)
      const trust = await session.trust(signal)
      const trusted = rootFingerprints(current.trustPem)
      const roots = trustableRoots(trust, trusted)
      if (roots.length === 0) {
        throw otherCluster(address, 'this node belongs to', trusted.join(', '), {
          fingerprint: fingerprintOf(trust, address),
        })
      }
      this.#checkCoordinator(session, trust, roots)
      const [, issuingPem = ''] = splitCertificates(current.certificateChainPem)
      // Keep trusting the root that the node's own certificate chains to, until the node has a certificate under another root.
      const isUnderOne = roots.some((rootPem) => isChainTo(issuingPem, rootPem))
      const own = splitCertificates(current.trustPem).filter((rootPem) => isChainTo(issuingPem, rootPem))
      const issuerId = keyFingerprint(new X509Certificate(trust.issuing_certificate).publicKey)
      return { trustPem: joinPem(isUnderOne ? roots : [...roots, ...own]), issuerId }
    } finally {
      await connection.close()
    }
  }

  async release(): Promise<void> {
    const server = this.#challengeServer
    this.#challengeServer = undefined
    await server?.close()
  }

  async #obtainFrom(
    address: string,
    requested: RequestedCertificate,
    { signal, ...limit }: Attempt,
  ): Promise<CertificateOutcome> {
    const connection = await this.#needs.dial(address, {
      signal,
      ...limit,
      ...(requested.current && { clientCertificate: requested.current }),
    })
    try {
      const session = new CoordinatorSession(address, connection, this.#needs.clock)
      const recognised = await this.#recognise(session, requested, signal)
      const response = await this.#request(recognised, requested, signal)
      if (response.status === 'issued') return this.#accept(response, recognised, requested)
      this.#notePending(response.fingerprint, recognised.trust.ca_fingerprint, address)
      return { status: 'pending', rootPem: recognised.trust.ca_certificate }
    } catch (error) {
      if (error instanceof PkiError && error.code === 'P2P_PKI_CHALLENGE_FAILED') this.#noteChallengeFailure(error)
      throw error
    } finally {
      await connection.close()
    }
  }

  /** Checks that the coordinator belongs to the right cluster. @throws {PkiError} P2P_PKI_UNTRUSTED_COORDINATOR, P2P_PKI_CLOCK_SKEW */
  async #recognise(
    session: CoordinatorSession,
    requested: RequestedCertificate,
    signal: AbortSignal,
  ): Promise<RecognisedCoordinator> {
    const trust = await session.trust(signal)
    const clientNonce = toBase64Url(this.#needs.random.bytes(24))
    const nonce = await session.nonce(clientNonce, signal)
    const fingerprint = fingerprintOf(trust, session.address)
    const trustReason = await this.#trustReason(session, requested, { trust, fingerprint, clientNonce, nonce })
    const roots = trustableRoots(trust, trustReason.trusted)
    const leaf = this.#checkCoordinator(session, trust, roots)
    this.#checkTime(leaf, nonce.time_ms, `the certificate of coordinator ${session.address}`)
    return { session, trustReason, trust: { ...trust, ca_fingerprint: fingerprint }, roots, nonce }
  }

  /**
   * Verifies that the server is a coordinator of the cluster. During a rotation, its certificate may still come from the previous CA.
   * @throws {PkiError} P2P_PKI_UNTRUSTED_COORDINATOR
   */
  #checkCoordinator(session: CoordinatorSession, trust: TrustResponse, roots: readonly string[]): VerifiedLeaf {
    const [leafPem = '', shownIssuingPem] = session.peerChainPem
    const leaf = verifyChainToOneOf({ leafPem, issuingPem: shownIssuingPem ?? trust.issuing_certificate }, roots)
    if (leaf.identity.role !== 'coordinator' || leaf.identity.cluster !== trust.cluster) {
      throw untrusted(session.address, `its certificate belongs to ${leaf.identity.role} ${leaf.identity.nodeId}`)
    }
    return leaf
  }

  /** Determines the basis for trusting this root. A node that requests manual approval sends no proof. */
  async #trustReason(
    session: CoordinatorSession,
    requested: RequestedCertificate,
    seen: UnverifiedResponses,
  ): Promise<TrustReason> {
    const reason = await this.#strongestReason(session, requested, seen)
    return requested.rejoin?.needsApproval ? { ...reason, prove: () => ({ kind: 'none' }) } : reason
  }

  /** Uses the strongest available basis for trust. A mismatch fails the attempt instead of falling back. */
  async #strongestReason(
    session: CoordinatorSession,
    requested: RequestedCertificate,
    seen: UnverifiedResponses,
  ): Promise<TrustReason> {
    const { plotJoinKey, hostJoinSecret } = this.#options
    const token = this.#token
    // Whether the coordinator's root is a trusted root or a successor of a trusted root.
    const chainsToCoordinator = (trusted: string[]): boolean => trustableRoots(seen.trust, trusted).length > 0
    if (requested.current) {
      const trusted = rootFingerprints(requested.current.trustPem)
      if (!chainsToCoordinator(trusted))
        throw otherCluster(session.address, 'this node belongs to', trusted.join(', '), seen)
      return { how: 'certificate', trusted, prove: () => ({ kind: 'none' }) }
    }
    const known = requested.rejoin?.trustPem === undefined ? undefined : rootFingerprints(requested.rejoin.trustPem)
    if (known && !chainsToCoordinator(known))
      throw otherCluster(session.address, 'this node belongs to', known.join(', '), seen)
    if (token) {
      const trusted = [token.caFingerprint]
      if (!chainsToCoordinator(trusted))
        throw otherCluster(session.address, 'the join token is for', token.caFingerprint, seen)
      const key = tokenKey(token.secret)
      const token_id = tokenId(token.secret)
      return { how: 'token', trusted, prove: (facts) => ({ kind: 'token', token_id, mac: joinMac(key, facts) }) }
    }
    const shown = [seen.fingerprint]
    if (plotJoinKey && seen.nonce.plot_proof !== undefined) {
      const facts = { exporter: session.exporter(), clientNonce: seen.clientNonce, caFingerprint: seen.fingerprint }
      const isSamePlot = isSameMac(plotProof(plotJoinKey, facts), seen.nonce.plot_proof)
      // Every node has a key file, and it often differs from the coordinator's key file, so a mismatch is not an error.
      if (isSamePlot) {
        return { how: 'plot', trusted: shown, prove: (join) => ({ kind: 'plot', mac: joinMac(plotJoinKey, join) }) }
      }
    }
    const secret = await hostJoinSecret?.()
    if (secret && chainsToCoordinator([secret.fingerprint])) {
      const trusted = [secret.fingerprint]
      return { how: 'host', trusted, prove: (facts) => ({ kind: 'host', mac: joinMac(secret.key, facts) }) }
    }
    if (known) return { how: 'certificate', trusted: known, prove: () => ({ kind: 'none' }) }
    const first = requested.firstUseRootPem === undefined ? shown : [rootFingerprint(requested.firstUseRootPem)]
    if (!chainsToCoordinator(first))
      throw otherCluster(session.address, 'this node is awaiting approval from', first.join(', '), seen)
    return { how: 'first use', trusted: first, prove: () => ({ kind: 'none' }) }
  }

  async #request(
    recognised: RecognisedCoordinator,
    requested: RequestedCertificate,
    signal: AbortSignal,
  ): Promise<CertificateResponse> {
    const { session, trustReason, nonce } = recognised
    const { nodeId, role } = this.#options
    const server = await this.#challengeListener()
    const challenge = toBase64Url(this.#needs.random.bytes(32))
    const publicKeyDer = createPublicKey(requested.key).export({ type: 'spki', format: 'der' })
    server.answer(challenge, keyAuthorization(challenge, publicKeyDer))
    const csrDer = fromPem('CERTIFICATE REQUEST', requested.csrPem)
    assert(csrDer, 'the generated CSR must be valid PEM')
    return session.certificate(
      {
        node_id: nodeId,
        role,
        csr: requested.csrPem,
        ip_addresses: [...requested.ipAddresses],
        dns_names: [...requested.dnsNames],
        challenge,
        challenge_port: server.port,
        nonce: nonce.nonce,
        proof: trustReason.prove({ exporter: session.exporter(), csrDer, nodeId, role, nonce: nonce.nonce }),
      },
      signal,
    )
  }

  /** Accepts a certificate only if it matches the request and chains to a verified root. */
  #accept(
    response: CertificateResponse & { status: 'issued' },
    { session, trustReason, trust, roots, nonce }: RecognisedCoordinator,
    requested: RequestedCertificate,
  ): CertificateOutcome {
    const chain = splitCertificates(response.certificate_chain).slice(0, CHAIN_LENGTH_MAX)
    const [leafPem = '', issuingPem = ''] = chain
    // The response repeats the roots, because a rotation may have advanced. Only roots that were already verified are accepted.
    const named = [response.ca_certificate, ...(response.trusted_roots ?? [])]
    const known = new Set(roots.map(rootFingerprint))
    const trusted = named.filter((pem, index) => known.has(rootFingerprint(pem)) && named.indexOf(pem) === index)
    const leaf = verifyChainToOneOf({ leafPem, issuingPem }, trusted)
    const { nodeId, role } = this.#options
    const isOurs =
      leaf.keyFingerprint === keyFingerprint(createPublicKey(requested.key)) &&
      leaf.identity.nodeId === nodeId &&
      // The leader promotes or demotes a node by renewing its certificate with the other role.
      (leaf.identity.role === role || requested.current !== undefined) &&
      leaf.identity.cluster === trust.cluster
    if (!isOurs) throw untrusted(session.address, 'it returned a certificate for a different key or name')
    this.#checkTime(leaf, nonce.time_ms, 'the new certificate')
    this.#needs.log.info('Certificate received', {
      coordinator: session.address,
      cluster: trust.cluster,
      caFingerprint: trust.ca_fingerprint,
      trustedBy: trustReason.how,
    })
    if (leaf.ipAddresses.length === 0) {
      this.#needs.log.info(
        "The coordinator cannot connect to this machine's challenge port, so the certificate names no address. The node is a full member. Open the port only if HTTPS clients connect to this node directly",
        { port: this.#challengeServer?.port },
      )
    }
    return { status: 'issued', certificateChainPem: joinPem(chain), trustPem: joinPem(trusted) }
  }

  /**
   * Checks a certificate's validity period. If the certificate is valid according to the coordinator's clock but not according to this
   * machine's clock, the error reports clock skew.
   */
  #checkTime(leaf: { notBeforeMs: number; notAfterMs: number }, coordinatorMs: number, what: string): void {
    const nowMs = this.#needs.clock.wallMs()
    const skew = describeSkew(nowMs - coordinatorMs)
    const isValidAt = (ms: number): boolean => leaf.notBeforeMs <= ms && ms < leaf.notAfterMs
    if (!isValidAt(nowMs)) {
      const state = nowMs < leaf.notBeforeMs ? 'is not valid yet' : 'has expired'
      if (!isValidAt(coordinatorMs)) throw untrusted(what, `it ${state}`)
      throw new PkiError(
        'P2P_PKI_CLOCK_SKEW',
        `This machine's clock is ${skew} the coordinator's, so ${what} ${state}. Correct the clock (for example with NTP). The node will retry automatically`,
        { skewMs: nowMs - coordinatorMs },
      )
    }
    if (Math.abs(nowMs - coordinatorMs) > SKEW_WARNING_MS) {
      this.#warnOnce('skew', () =>
        this.#needs.log.warning(`This machine's clock is ${skew} the coordinator's`, {
          skewMs: nowMs - coordinatorMs,
        }),
      )
    }
  }

  async #challengeListener(): Promise<ChallengeServer> {
    if (this.#challengeServer) return this.#challengeServer
    const { challengePort: port = CHALLENGE_PORT, challengeAddress: address } = this.#options
    this.#challengeServer = await (this.#needs.listenChallenge ?? listenChallenge)({ port, address })
    if (this.#challengeServer.port !== port && port !== 0) {
      this.#needs.log.info('Challenge port in use; falling back to another port', {
        taken: port,
        port: this.#challengeServer.port,
      })
    }
    return this.#challengeServer
  }

  #notePending(fingerprint: string, caFingerprint: string, coordinator: string): void {
    const { nodeId, onWaiting } = this.#options
    this.#warnOnce(`pending ${fingerprint}`, () => {
      this.#needs.log.warning(
        `Waiting for approval by a cluster admin (p2p nodes approve ${nodeId}). Verify the fingerprints of both the node's key and the CA`,
        { fingerprint, caFingerprint, coordinator },
      )
      onWaiting?.({ type: 'pending', nodeId, fingerprint, coordinator })
    })
  }

  #noteChallengeFailure({ message: reason }: PkiError): void {
    const port = this.#challengeServer?.port ?? this.#options.challengePort ?? CHALLENGE_PORT
    this.#warnOnce('challenge', () => this.#options.onWaiting?.({ type: 'challenge-failed', port, reason }))
  }

  #warnOnce(what: string, write: () => void): void {
    if (this.#lastWarning === what) return
    this.#lastWarning = what
    write()
  }
}

function joinPem(certificates: readonly string[]): string {
  return certificates.map((pem) => `${pem.trim()}\n`).join('')
}

function fingerprintOf(trust: TrustResponse, address: string): string {
  try {
    return rootFingerprint(trust.ca_certificate)
  } catch {
    throw untrusted(address, 'its CA certificate is malformed')
  }
}

function otherCluster(address: string, owner: string, expected: string, seen: { fingerprint: string }): PkiError {
  return untrusted(
    address,
    `${owner} the cluster with CA ${expected}, but this coordinator has CA ${seen.fingerprint}. Check the address and the token. If the cluster was recreated, this node must join it as a new node`,
  )
}

function untrusted(address: string, why: string): PkiError {
  return new PkiError('P2P_PKI_UNTRUSTED_COORDINATOR', `Cannot trust ${address}: ${why}`, { coordinator: address })
}

function describeSkew(skewMs: number): string {
  const hours = Math.abs(skewMs) / 3_600_000
  const inDays = `${(hours / 24).toFixed(1)} days`
  const size = hours < 2 ? `${(hours * 60).toFixed(1)} minutes` : hours < 48 ? `${hours.toFixed(1)} hours` : inDays
  return `${size} ${skewMs < 0 ? 'behind' : 'ahead of'}`
}
