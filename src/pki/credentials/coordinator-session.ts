import { z } from 'zod'
import type { CertificateResponse, CertificateRequest, NonceResponse, TrustResponse } from '../contract/enrolment.ts'
import { isErrorCode, PkiError } from '../../base/errors.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import { SUCCESSIONS_MAX } from '../succession.ts'

const RESPONSE_MS_MAX = 10_000
/** Maximum time that one request waits for manual approval. The coordinator holds the request open during this time. */
const DECISION_MS_MAX = 120_000

/** A TLS connection to a coordinator that has not been verified yet. All requests of one enrolment attempt use the same connection. */
export interface EnrolmentSession {
  /** Certificates that the server presented, leaf first, not verified. */
  readonly peerChainPem: string[]
  /** Returns 32 bytes of keying material. The value is unique to this connection and the same on both ends. */
  exporter(): Uint8Array
  request(
    method: string,
    path: string,
    json?: unknown,
    signal?: AbortSignal,
  ): Promise<{ status: number; body: unknown }>
  close(): Promise<void>
}

/** Connects to `host:port` without verifying the server's certificate, and presents `clientCertificate` if there is one. */
export type EnrolmentDial = (
  address: string,
  options: {
    clientCertificate?: { certificateChainPem: string; keyPem: string }
    signal: AbortSignal
    timeoutMs?: number
  },
) => Promise<EnrolmentSession>

const PEM = z.string().max(16_384)
const HEX_SHA256 = z.string().regex(/^[0-9a-f]{64}$/)
const trustSchema: z.ZodType<TrustResponse> = z.object({
  cluster: z.string().max(63),
  ca_certificate: PEM,
  issuing_certificate: PEM,
  ca_fingerprint: HEX_SHA256,
  trusted_roots: z.array(PEM).max(4).optional(),
  succession: z
    .array(z.object({ root: PEM, link: PEM }))
    .max(SUCCESSIONS_MAX + 1)
    .optional(),
})
const nonceSchema: z.ZodType<NonceResponse> = z.object({
  nonce: z.string().max(128),
  expires_in_ms: z.number(),
  time_ms: z.number(),
  plot_proof: HEX_SHA256.optional(),
})
const certificateSchema: z.ZodType<CertificateResponse> = z.discriminatedUnion('status', [
  z.object({
    status: z.literal('issued'),
    cluster: z.string().max(63),
    certificate_chain: z.string().max(65_536),
    ca_certificate: PEM,
    trusted_roots: z.array(PEM).max(4).optional(),
  }),
  z.object({ status: z.literal('pending'), request_id: z.string().max(128), fingerprint: HEX_SHA256 }),
])

/** Problem details (RFC 9457) with our error code. */
const problemSchema = z.object({
  code: z.string(),
  detail: z.string().max(2_000).optional(),
  details: z
    .object({ leader: z.string().max(300).optional() })
    .optional()
    .catch(undefined),
})

/** Sends a joining node's requests, validates the responses and converts rejections to errors. */
export class CoordinatorSession {
  readonly address: string
  readonly #session: EnrolmentSession
  readonly #clock: Clock

  constructor(address: string, session: EnrolmentSession, clock: Clock) {
    this.address = address
    this.#session = session
    this.#clock = clock
  }

  get peerChainPem(): string[] {
    return this.#session.peerChainPem
  }

  exporter(): Uint8Array {
    return this.#session.exporter()
  }

  trust(signal: AbortSignal): Promise<TrustResponse> {
    return this.#request('GET', '/internal/ca-cert', undefined, trustSchema, RESPONSE_MS_MAX, signal)
  }

  nonce(clientNonce: string, signal: AbortSignal): Promise<NonceResponse> {
    return this.#request(
      'POST',
      '/internal/cert-nonce',
      { client_nonce: clientNonce },
      nonceSchema,
      RESPONSE_MS_MAX,
      signal,
    )
  }

  certificate(request: CertificateRequest, signal: AbortSignal): Promise<CertificateResponse> {
    return this.#request('POST', '/internal/cert-request', request, certificateSchema, DECISION_MS_MAX, signal)
  }

  async #request<T>(
    method: string,
    path: string,
    json: unknown,
    schema: z.ZodType<T>,
    limitMs: number,
    signal: AbortSignal,
  ): Promise<T> {
    const late = (): Error => this.#retryableError(`did not respond to ${path} within ${limitMs / 1_000} s`)
    const { status, body } = await withDeadline(this.#clock, limitMs, { signal, late }, (until) =>
      this.#session.request(method, path, json, until),
    )
    if (status >= 400) throw this.#refusal(status, path, body)
    const result = schema.safeParse(body)
    if (!result.success) throw this.#retryableError(`returned an invalid response for ${path}`)
    return result.data
  }

  #refusal(status: number, path: string, body: unknown): Error {
    const problem = problemSchema.safeParse(body)
    const code = problem.data?.code
    if (!isErrorCode(code))
      return this.#retryableError(`returned status ${status} for ${path}. Check that this is a coordinator's address`)
    const detail = problem.data?.detail ?? code
    if (code === 'P2P_RPC_INTERNAL') return this.#retryableError(`failed to handle ${path}: ${detail}`)
    const leader = problem.data?.details?.leader
    return new PkiError(code, `Coordinator ${this.address}: ${detail}`, {
      coordinator: this.address,
      ...(leader !== undefined && { leader }),
    })
  }

  /** Creates a retryable error. */
  #retryableError(what: string): PkiError {
    return new PkiError('P2P_PKI_BUSY', `${this.address} ${what}`, { coordinator: this.address })
  }
}
