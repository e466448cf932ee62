import { createHash, timingSafeEqual } from 'node:crypto'
import { Resolver } from 'node:dns/promises'
import { connect, type TLSSocket } from 'node:tls'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import { ipv6Digits } from '../../base/net/ipv6-groups.ts'
import { httpRequest } from '../../platform/http-request.ts'
import { AcmeProblem } from '../acme/problem.ts'
import { resolveHost } from '../enrolment/address-proof.ts'
import { canonicalAddress } from '../address.ts'
import type { ChallengeProbes, ChallengeQuestion } from './challenge-prover.ts'

const HTTP_PATH = '/.well-known/acme-challenge/'
/** Maximum response size. A key authorization is about 90 bytes, and trailing whitespace is allowed. */
const RESPONSE_BYTES_MAX = 512
const ALPN_PROTOCOL = 'acme-tls/1'
const TXT_RECORDS_MAX = 64

export interface ChallengeProbeOptions {
  /** Ports to connect to when validating challenges. They default to 80 for HTTP and 443 for TLS (RFC 8555). */
  httpPort?: number
  tlsPort?: number
  /** Name servers to query, as `host:port`. Defaults to the system's name servers. */
  nameServers?: readonly string[]
}

/** Creates the {@link ChallengeProbes} that use the network. */
export function createChallengeProbes(options: ChallengeProbeOptions = {}): ChallengeProbes {
  const { httpPort = 80, tlsPort = 443, nameServers } = options
  return {
    resolve: resolveHost,
    http: (address, question, signal) => probeHttp({ address, port: httpPort }, question, signal),
    tlsAlpn: (address, question, signal) => probeTls({ address, port: tlsPort }, question, signal),
    dns: (question, signal) => probeDns(nameServers, question, signal),
  }
}

interface Endpoint {
  address: string
  port: number
}

/** Sends one GET over plain HTTP/1.1. Redirects are not followed, because they would let a client reach other networks through this server. */
async function probeHttp({ address, port }: Endpoint, question: ChallengeQuestion, signal: AbortSignal): Promise<void> {
  const host = hostHeader(question.identifier.value, port)
  const path = HTTP_PATH + question.token
  const options = { headers: { host }, bytesMax: RESPONSE_BYTES_MAX, maxHeaderSize: 4_096, signal }
  const { status, text, isCut } = await httpRequest(`http://${hostHeader(address, port)}${path}`, options).catch(
    (error: unknown) => {
      throw new AcmeProblem('connection', `${address} port ${port}: ${messageOf(error)}`)
    },
  )

  const incorrect = (reason: string): AcmeProblem =>
    new AcmeProblem('incorrectResponse', `http://${host}${path} (${address}): ${reason}`)
  if (status !== 200) throw incorrect(`status ${status} (redirects are not followed)`)
  if (isCut) throw incorrect(`the response is longer than ${RESPONSE_BYTES_MAX} bytes`)
  if (text.trimEnd() !== question.keyAuthorization) throw incorrect('the response does not match the key authorization')
}

async function probeDns(
  nameServers: readonly string[] | undefined,
  { identifier, keyAuthorization }: ChallengeQuestion,
  signal: AbortSignal,
): Promise<void> {
  const name = `_acme-challenge.${identifier.value}`
  // Use a new resolver each time, because the system resolver may cache a negative result for minutes.
  const resolver = new Resolver({ timeout: 2_000, tries: 2 })
  if (nameServers) resolver.setServers(nameServers)
  const onAbort = (): void => resolver.cancel()
  signal.addEventListener('abort', onAbort, { once: true })
  let records: string[][]
  try {
    records = await resolver.resolveTxt(name)
  } catch (error) {
    throw new AcmeProblem('dns', `No TXT record found for ${name}: ${messageOf(error)}`)
  } finally {
    signal.removeEventListener('abort', onAbort)
  }
  const expected = toBase64Url(createHash('sha256').update(keyAuthorization).digest())
  if (records.slice(0, TXT_RECORDS_MAX).some((parts) => parts.join('') === expected)) return
  throw new AcmeProblem(
    'incorrectResponse',
    `None of the ${records.length} TXT records for ${name} matches ${expected}`,
  )
}

async function probeTls({ address, port }: Endpoint, question: ChallengeQuestion, signal: AbortSignal): Promise<void> {
  const where = `${address} port ${port}`
  const socket = await handshake({ address, port }, serverName(question.identifier.value), signal).catch((error) => {
    throw new AcmeProblem('tls', `TLS handshake with ${where} failed for ${ALPN_PROTOCOL}: ${messageOf(error)}`)
  })
  try {
    if (socket.alpnProtocol !== ALPN_PROTOCOL) {
      throw new AcmeProblem('tls', `${where} did not negotiate ${ALPN_PROTOCOL}`)
    }
    const certificate = socket.getPeerX509Certificate()
    if (!certificate) throw new AcmeProblem('tls', `${where} did not present a certificate`)
    const { readAcmeTlsCertificate } = await import('../x509/acme-tls-certificate.ts')
    const displayText = readAcmeTlsCertificate(certificate.raw)
    const digest = createHash('sha256').update(question.keyAuthorization).digest()
    const isOurs = displayText?.digest.length === digest.length && timingSafeEqual(displayText.digest, digest)
    if (displayText && isOurs && displayText.names.length === 1 && displayText.names[0] === question.identifier.value)
      return
    throw new AcmeProblem(
      'incorrectResponse',
      `The certificate presented by ${where} does not satisfy the challenge (RFC 8737)`,
    )
  } finally {
    socket.destroy()
  }
}

/** Opens a TLS connection without verifying the certificate, since only its contents matter (RFC 8737 section 3). */
function handshake({ address, port }: Endpoint, servername: string, signal: AbortSignal): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const socket = connect({
      host: address,
      port,
      servername,
      ALPNProtocols: [ALPN_PROTOCOL],
      rejectUnauthorized: false,
      minVersion: 'TLSv1.2',
    })
    const onAbort = (): void => void socket.destroy(new Error('timed out'))
    signal.addEventListener('abort', onAbort, { once: true })
    socket.once('close', () => signal.removeEventListener('abort', onAbort))
    socket.once('error', reject)
    socket.once('secureConnect', () => resolve(socket))
  })
}

/** Returns the SNI name to send. For an IP address, this is its reverse DNS name (RFC 8738 section 6). */
function serverName(value: string): string {
  const address = canonicalAddress(value)
  if (address === undefined) return value
  if (!address.includes(':')) return `${address.split('.').reverse().join('.')}.in-addr.arpa`
  return `${ipv6Digits(address).split('').reverse().join('.')}.ip6.arpa`
}

function hostHeader(value: string, port: number): string {
  const host = canonicalAddress(value)?.includes(':') ? `[${value}]` : value
  return port === 80 ? host : `${host}:${port}`
}
