import { createPrivateKey, hash, type KeyObject, sign, verify, X509Certificate } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import type { Credentials, NodeSigner, NodeVerifier, RevocationList, TlsMaterial } from '../base/secrets/credentials.ts'
import { type NodeId, type NodeIdentity, parseSpiffeId } from '../base/cluster/identity.ts'
import type { Clock } from '../base/time.ts'

/** A verifier that remembers the certificates it has seen. */
export interface CachingVerifier extends NodeVerifier {
  /**
   * Considers the valid certificates with which the node has signed its records, and returns the latest expiry time in Unix milliseconds.
   * Returns 0 if there is no such certificate.
   */
  certifiedUntil(nodeId: NodeId): number
}

export interface RecordVerifierNeeds {
  credentials: Credentials
  revocations: RevocationList
  clock: Clock
  /** Cache of verified chains. Defaults to an empty cache; simulated nodes share one. */
  chains?: VerifiedChains
}

/** Verified chains, keyed by the hashes of the chain and its trust anchors. */
export interface VerifiedChains {
  get(key: string): CheckedChain | undefined
  set(key: string, chain: CheckedChain): unknown
}

/** Leaf, issuing CA and up to two more certificates. */
const CHAIN_LENGTH_MAX = 4
/** Clock skew tolerated at both ends of a certificate's validity period. */
const CLOCK_TOLERANCE_MS = 5 * 60_000
/** Maximum number of cached chains: one per possible member. */
const CHAINS_MAX = 4_096
/** Maximum number of cached CA certificates. A cluster has two, and a few more during a rotation. */
const ISSUERS_MAX = 32

interface CheckedChain {
  identity: NodeIdentity
  publicKey: KeyObject
  serials: string[]
  /** Period in which every certificate in the chain is valid, in Unix milliseconds. */
  notBeforeMs: number
  notAfterMs: number
}

// Bounded with `maxSize`, because `max` would preallocate memory for all entries.
const BOUNDS = { maxSize: CHAINS_MAX, sizeCalculation: () => 1 }

export function createVerifiedChains(): VerifiedChains {
  return new LRUCache(BOUNDS)
}

/** Signs with the node's current certificate key: ECDSA in IEEE P1363 form with SHA-256, RSA with SHA-256, or EdDSA. */
export function createRecordSigner(credentials: Credentials): NodeSigner {
  let material: TlsMaterial | undefined
  let key: KeyObject | undefined
  return {
    sign: (bytes) => {
      const current = credentials.current()
      if (!key || current !== material) key = createPrivateKey(current.keyPem)
      material = current
      return sign(digestFor(key), bytes, { key, dsaEncoding: 'ieee-p1363' })
    },
    get certificateChainPem() {
      return credentials.current().certificateChainPem
    },
  }
}

/** Verifies against the node's current trust anchors. A chain is verified once; dates and revocation are checked each time. */
export function createRecordVerifier(needs: RecordVerifierNeeds): CachingVerifier {
  const { credentials, revocations, clock, chains = createVerifiedChains() } = needs
  /** For each signer, the chain that expires last. */
  const longest = new LRUCache<NodeId, CheckedChain>(BOUNDS)
  let trustPem = ''
  let trustId = ''
  const issuers = new Issuers()
  const isRevoked = ({ serials }: CheckedChain, from = 0): boolean =>
    serials.slice(from).some((serial) => revocations.isRevoked(serial))
  return {
    verify: (bytes, signature, certificateChainPem, { isFormerAllowed } = { isFormerAllowed: false }) => {
      const current = credentials.current().trustPem
      if (current !== trustPem) {
        longest.clear()
        trustId = hash('sha256', current, 'base64')
      }
      trustPem = current
      const id = trustId + hash('sha256', certificateChainPem, 'base64')
      const chain = chains.get(id) ?? checkChain(certificateChainPem, trustPem, issuers)
      if (!chain) return undefined
      chains.set(id, chain)
      const wallMs = clock.wallMs()
      const isInTime =
        wallMs >= chain.notBeforeMs - CLOCK_TOLERANCE_MS &&
        (isFormerAllowed || wallMs <= chain.notAfterMs + CLOCK_TOLERANCE_MS)
      if (!isInTime || isRevoked(chain, isFormerAllowed ? 1 : 0)) return undefined
      const key = { key: chain.publicKey, dsaEncoding: 'ieee-p1363' } as const
      if (!verify(digestFor(chain.publicKey), bytes, key, signature)) return undefined
      const { nodeId } = chain.identity
      if (!isFormerAllowed && chain.notAfterMs > (longest.get(nodeId)?.notAfterMs ?? 0)) longest.set(nodeId, chain)
      return chain.identity
    },
    certifiedUntil: (nodeId) => {
      const chain = longest.get(nodeId)
      return chain && credentials.current().trustPem === trustPem && !isRevoked(chain) ? chain.notAfterMs : 0
    },
  }
}

/** Returns the hash algorithm for this key type, or null for EdDSA, which has a built-in hash. */
function digestFor(key: KeyObject): 'sha256' | null {
  return key.asymmetricKeyType === 'ed25519' || key.asymmetricKeyType === 'ed448' ? null : 'sha256'
}

/** All nodes share a few CA certificates, so each is parsed once, and its signature is verified once. */
class Issuers {
  readonly #parsed = new LRUCache<string, X509Certificate>({ max: ISSUERS_MAX })
  readonly #signers = new WeakMap<X509Certificate, X509Certificate>()

  parse(pem: string): X509Certificate[] | undefined {
    const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []
    try {
      return blocks.slice(0, CHAIN_LENGTH_MAX * 2).map((block) => {
        const certificate = this.#parsed.get(block) ?? new X509Certificate(block)
        if (certificate.ca) this.#parsed.set(block, certificate)
        return certificate
      })
    } catch {
      return undefined
    }
  }

  isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
    if (this.#signers.get(certificate) === issuer) return true
    const isIssued = issuer.ca && certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey)
    if (isIssued) this.#signers.set(certificate, issuer)
    return isIssued
  }
}

/** Follows the chain from the leaf to a trust anchor (RFC 5280 section 6.1, the parts that apply to our CA). */
function checkChain(certificateChainPem: string, trustPem: string, issuers: Issuers): CheckedChain | undefined {
  const chain = issuers.parse(certificateChainPem)
  const anchors = issuers.parse(trustPem)
  const [leaf] = chain ?? []
  if (!chain || !anchors || !leaf || leaf.ca || chain.length > CHAIN_LENGTH_MAX) return undefined
  const identity = identityOf(leaf)
  if (!identity) return undefined
  const path: X509Certificate[] = []
  for (const [index, certificate] of chain.entries()) {
    path.push(certificate)
    const anchor = anchors.find((candidate) => issuers.isIssuedBy(certificate, candidate))
    if (anchor) {
      path.push(anchor)
      return describe(path, identity, leaf)
    }
    const issuer = chain[index + 1]
    if (!issuer || !issuers.isIssuedBy(certificate, issuer)) return undefined
  }
  return undefined
}

function describe(path: readonly X509Certificate[], identity: NodeIdentity, leaf: X509Certificate): CheckedChain {
  return {
    identity,
    publicKey: leaf.publicKey,
    serials: path.map((certificate) => certificate.serialNumber.toLowerCase()),
    notBeforeMs: Math.max(...path.map((certificate) => certificate.validFromDate.getTime())),
    notAfterMs: Math.min(...path.map((certificate) => certificate.validToDate.getTime())),
  }
}

/** Returns the certificate's SPIFFE ID, or undefined unless it has exactly one URI SAN (SPIFFE X.509-SVID section 2). */
function identityOf(certificate: X509Certificate): NodeIdentity | undefined {
  const uris = alternativeNames(certificate.subjectAltName ?? '').filter(([kind]) => kind === 'URI')
  return uris.length === 1 ? parseSpiffeId((uris[0] as [string, string])[1]) : undefined
}

/**
 * Parses the subject alternative names. If a name contains a comma or a quote, Node.js prints it as a JSON string, so that it cannot be
 * mistaken for two names.
 */
function alternativeNames(text: string): [string, string][] {
  const entries = text.matchAll(/([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^,]*)(?:, |$)/gy)
  return [...entries].map((entry) => [entry[1] as string, entry[2] as string])
}
