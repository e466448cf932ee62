import type { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { EXPORTER_LABEL, type RevocationList } from '../base/secrets/credentials.ts'
import { messageOf, TransportError } from '../base/errors.ts'
import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import type { PeerChannel } from '../base/cluster/peer.ts'
import type { Clock } from '../base/time.ts'
import { gatewayOf, nodeIdentityOf, serialsOf } from './peer-certificate.ts'
import type { TrustedIssuers } from './trusted-issuers.ts'

/** Facts about the TLS connection of a request; no client can forge them. */
export interface ConnectionFacts {
  /** The remote IP address, without the port. IPv4-mapped IPv6 addresses are returned as IPv4. */
  readonly remoteAddress: string
  readonly remotePort: number
  /** The channel that carries the connection, if it is not a TCP connection. The remote address is then empty. */
  readonly via?: PeerChannel | undefined
  /** `TLSv1.3` or `TLSv1.2`. */
  readonly tlsVersion: string
  /**
   * The node that the client certificate identifies, or undefined for any other client. The chain is verified during the handshake and must
   * belong to this cluster. Each time this property is read, it checks again that neither the certificate nor its CA has expired or been
   * revoked, and that the CA chains to a trusted root.
   */
  readonly identity: NodeIdentity | undefined
  /** If the client presented a gateway certificate, the ID of the node that runs the gateway. It is verified in the same way as `identity`. */
  readonly gateway?: NodeId | undefined
  /** Serial number of the client certificate in lower-case hex, whether or not the certificate was accepted. */
  readonly serial: string | undefined
  /** Expiry of the client certificate in Unix milliseconds, or 0 if none was presented. */
  readonly notAfterMs?: number
  /** The issuing CA's certificate, as presented by the client. */
  readonly issuer?: X509Certificate | undefined
  /** The client certificate as DER, if any. The handshake only proves possession of the key; the certificate may have expired. */
  readonly peerCertificateDer: Uint8Array | undefined
  /**
   * Returns 32 bytes of keying material for {@link EXPORTER_LABEL}. The value is unique to this connection and the same on both ends.
   * @throws {TransportError} P2P_TRANSPORT_CHANNEL_CLOSED if the connection is closed
   */
  exporter(): Uint8Array
}

/** Checks that are repeated on a client certificate for as long as its connection is open. */
export interface ConnectionTrust {
  revocations: RevocationList
  issuers: TrustedIssuers
  clock: Pick<Clock, 'wallMs'>
}

/** Reads the facts of a TLS connection after its handshake. */
export class TlsConnection implements ConnectionFacts {
  readonly remoteAddress: string
  readonly remotePort: number
  readonly via: PeerChannel | undefined
  readonly tlsVersion: string
  readonly serial: string | undefined
  readonly #certificate: X509Certificate | undefined
  /** Cached because every request checks them for revocation. */
  readonly #serials: readonly string[]
  readonly issuer: X509Certificate | undefined
  /** The node identified by the verified certificate. Cluster and revocation are checked on every read. */
  readonly #named: NodeIdentity | undefined
  readonly #gateway: ReturnType<typeof gatewayOf>
  readonly #socket: TLSSocket
  readonly #cluster: () => string
  readonly notAfterMs: number
  readonly #trust: ConnectionTrust
  readonly #verifiedUnder: string
  #exported: Uint8Array | undefined

  constructor(socket: TLSSocket, cluster: () => string, trust: ConnectionTrust, via?: PeerChannel) {
    this.via = via
    this.remoteAddress = plainAddress(socket.remoteAddress)
    this.remotePort = socket.remotePort ?? 0
    this.tlsVersion = socket.getProtocol() ?? ''
    this.#certificate = socket.getPeerX509Certificate()
    this.#serials = serialsOf(this.#certificate)
    this.serial = this.#serials[0]
    this.issuer = this.#certificate?.issuerCertificate
    this.#named = this.#certificate && socket.authorized ? nodeIdentityOf(this.#certificate) : undefined
    this.#gateway = this.#certificate && socket.authorized ? gatewayOf(this.#certificate) : undefined
    this.#socket = socket
    this.#cluster = cluster
    this.notAfterMs = this.#certificate?.validToDate.getTime() ?? 0
    this.#trust = trust
    this.#verifiedUnder = trust.issuers.trustPem
  }

  get identity(): NodeIdentity | undefined {
    return this.#isValid(this.#named) ? this.#named : undefined
  }

  get gateway(): NodeId | undefined {
    return this.#isValid(this.#gateway) ? this.#gateway?.nodeId : undefined
  }

  #isValid(named: { cluster: string } | undefined): boolean {
    if (!named || named.cluster !== this.#cluster()) return false
    const { issuers, revocations, clock } = this.#trust
    if (clock.wallMs() > this.notAfterMs || !issuers.isTrusted(this.issuer, this.#verifiedUnder)) return false
    return !this.#serials.some((serial) => revocations.isRevoked(serial))
  }

  get peerCertificateDer(): Uint8Array | undefined {
    return this.#certificate?.raw
  }

  exporter(): Uint8Array {
    this.#exported ??= exportKeyingMaterial(this.#socket)
    return this.#exported
  }
}

const EXPORTER_BYTES = 32

/**
 * The connection's keying material under {@link EXPORTER_LABEL} (RFC 8446 section 7.5), with an empty context.
 * @throws {TransportError} P2P_TRANSPORT_CHANNEL_CLOSED
 */
export function exportKeyingMaterial(socket: TLSSocket): Uint8Array {
  try {
    return socket.exportKeyingMaterial(EXPORTER_BYTES, EXPORTER_LABEL, Buffer.alloc(0))
  } catch (cause) {
    throw new TransportError(
      'P2P_TRANSPORT_CHANNEL_CLOSED',
      `The TLS connection is closed: ${messageOf(cause)}`,
      {},
      { cause },
    )
  }
}

/** Strips the `::ffff:` prefix that a dual-stack socket adds to IPv4 addresses. */
export function plainAddress(address: string | undefined): string {
  return address?.replace(/^::ffff:(?=\d+\.)/i, '') ?? ''
}
