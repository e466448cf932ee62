import { X509Certificate } from 'node:crypto'
import {
  type ClientHttp2Session,
  connect,
  type IncomingHttpHeaders,
  type IncomingHttpStatusHeader,
  type OutgoingHttpHeaders,
} from 'node:http2'
import type { Readable } from 'node:stream'
import type { PeerCertificate, TLSSocket } from 'node:tls'
import { TransportError } from '../../base/errors.ts'
import { MTU_REMEDY, MTU_SYMPTOM } from '../../base/net/mtu-advice.ts'
import { tryOr } from '../../base/try-or.ts'
import { readBody } from '../body.ts'
import { connectTls, unreachable } from './connect-tls.ts'
import { exportKeyingMaterial, plainAddress } from '../connection-facts.ts'
import { respondsToSmallRequest } from './responds-to-small-request.ts'

export interface UnverifiedDialOptions {
  /** Presented if the server requests a client certificate. */
  clientCertificate?: { certificateChainPem: string; keyPem: string }
  signal?: AbortSignal
  /** Timeout for connecting and completing the handshake. Default: 10 s. */
  timeoutMs?: number
}

const TIMEOUT_MS = 10_000
const SMALL_REQUEST_MS_MAX = 2_000
const RESPONSE_BYTES_MAX = 256 * 1024
/** Maximum number of certificates to read from a chain. A cluster's chain has only a leaf and one or two CAs. */
const CHAIN_LENGTH_MAX = 8

/**
 * Connects to `host:port` without verifying the server's certificate. Use this only for enrolment. Before sending anything sensitive,
 * enrolment verifies the chain with a join token or with proof of a shared key file.
 * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE
 * @throws the signal's reason if aborted
 */
export async function dialUnverified(
  address: string,
  options: UnverifiedDialOptions = {},
): Promise<UnverifiedConnection> {
  // A real socket never runs in simulated time, so this one deadline needs no Clock.
  const timeout = AbortSignal.timeout(options.timeoutMs ?? TIMEOUT_MS)
  const certificate = options.clientCertificate
  const tls = { cert: certificate?.certificateChainPem, key: certificate?.keyPem, rejectUnauthorized: false }
  const signal = options.signal ? AbortSignal.any([options.signal, timeout]) : timeout
  const socket = await connectTls(address, { ...tls, minVersion: 'TLSv1.3' }, signal).catch(async (error: unknown) => {
    throw error === timeout.reason ? await timeoutError(address, options.signal) : error
  })
  return new UnverifiedConnection(address, socket)
}

/** Tells a node that does not respond from a path that loses only large packets. */
async function timeoutError(address: string, signal: AbortSignal | undefined): Promise<TransportError> {
  const inTime = AbortSignal.any([AbortSignal.timeout(SMALL_REQUEST_MS_MAX), ...(signal ? [signal] : [])])
  if (!(await respondsToSmallRequest(address, inTime))) return unreachable(address, 'the connection timed out')
  const message = `${address} cannot be reached: ${MTU_SYMPTOM}; ${MTU_REMEDY}`
  return new TransportError('P2P_TRANSPORT_UNREACHABLE', message, { address, loses_large_packets: true })
}

type ResponseHeaders = IncomingHttpHeaders & IncomingHttpStatusHeader

/** A TLS connection to an unverified server. All requests share the connection, so the exporter value stays the same. */
class UnverifiedConnection {
  /** The certificates that the server presented, leaf first. They are not verified. */
  readonly peerChainPem: string[]
  /** The server's address, without port. */
  readonly remoteAddress: string
  readonly #address: string
  readonly #socket: TLSSocket
  readonly #session: ClientHttp2Session
  readonly #ended: Promise<void>

  constructor(address: string, socket: TLSSocket) {
    this.peerChainPem = presentedChain(socket.getPeerCertificate(true))
    this.remoteAddress = plainAddress(socket.remoteAddress)
    this.#address = address
    this.#socket = socket
    this.#session = connect(`https://${address}`, { createConnection: () => socket, settings: { enablePush: false } })
    // Session errors are reported to each request through its stream.
    this.#session.on('error', () => {})
    this.#ended = new Promise((resolve) => this.#session.once('close', resolve))
  }

  /**
   * Returns 32 bytes of keying material for EXPORTER_LABEL. The value is unique to this connection and the same on both ends.
   * @throws {TransportError} P2P_TRANSPORT_CHANNEL_CLOSED if the connection is closed
   */
  exporter(): Uint8Array {
    return exportKeyingMaterial(this.#socket)
  }

  /**
   * Sends a request with an optional JSON body and reads a response of at most 256 KiB. A JSON response is parsed; anything else is returned
   * as a string. Resolves for any HTTP status.
   * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE if the connection closes first, P2P_TRANSPORT_TOO_LARGE
   * @throws the signal's reason if aborted
   */
  request(
    method: string,
    path: string,
    json?: unknown,
    signal?: AbortSignal,
  ): Promise<{ status: number; body: unknown }> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#session.closed || this.#session.destroyed) return Promise.reject(this.#lost())
    const headers: OutgoingHttpHeaders = { ':method': method, ':path': path, accept: 'application/json' }
    const payload = json === undefined ? undefined : JSON.stringify(json)
    if (payload !== undefined) headers['content-type'] = 'application/json'
    return new Promise((resolve, reject) => {
      const stream = this.#session.request(headers, { endStream: payload === undefined })
      const onAbort = (): void => {
        stream.close()
        reject(signal?.reason)
      }
      signal?.addEventListener('abort', onAbort, { once: true })
      stream.once('close', () => {
        signal?.removeEventListener('abort', onAbort)
        reject(this.#lost())
      })
      stream.on('error', () => {})
      stream.once('response', (response) => {
        this.#read(stream, response).then(resolve, (error: unknown) => {
          stream.close()
          reject(error)
        })
      })
      stream.end(payload)
    })
  }

  async close(): Promise<void> {
    this.#session.destroy()
    await this.#ended
  }

  async #read(stream: Readable, response: ResponseHeaders): Promise<{ status: number; body: unknown }> {
    const body = await readBody(stream, RESPONSE_BYTES_MAX, response['content-length'])
    if (!body) throw this.#lost()
    return { status: response[':status'] ?? 0, body: decode(body, response['content-type']) }
  }

  #lost(): TransportError {
    return unreachable(this.#address, 'the connection closed before a response arrived')
  }
}

function decode(body: Buffer, contentType: string | undefined): unknown {
  const text = body.toString('utf8')
  if (!/^application\/([\w.-]+\+)?json\b/i.test(contentType ?? '')) return text
  return tryOr<unknown>(() => JSON.parse(text), text)
}

/** Returns the certificates in the order in which the server sent them. Node.js lists the root as its own issuer, so the loop must stop there. */
function presentedChain(leaf: PeerCertificate & { issuerCertificate?: PeerCertificate }): string[] {
  const chain: string[] = []
  let certificate: typeof leaf | undefined = leaf.raw ? leaf : undefined
  while (certificate && chain.length < CHAIN_LENGTH_MAX) {
    chain.push(new X509Certificate(certificate.raw).toString())
    const issuer: typeof leaf | undefined = certificate.issuerCertificate
    certificate = issuer === certificate ? undefined : issuer
  }
  return chain
}
