import type { z } from 'zod'
import type { ACME_CREDENTIAL } from './api-schemas.ts'

/** A credential that lets a client create an ACME account (external account binding, RFC 8555 section 7.3.4). */
export type AcmeCredentialFacts = z.infer<typeof ACME_CREDENTIAL>

/** The response to an ACME request. `body` is an object (sent as JSON), a string of type `contentType`, or absent. */
export interface AcmeResult {
  status: number
  headers: Record<string, string>
  contentType?: string
  body?: object | string
}

/** An ACME request as a node received it, in a form that can be passed to the leader. `base` is as in {@link AcmeRequest}. */
export type AcmeCall =
  | { kind: 'directory'; base: string }
  | { kind: 'nonce'; base: string }
  | { kind: 'renewal-info'; base: string; certificate: string }
  | (Pick<AcmeRequest, 'base' | 'path' | 'isSameHost'> & {
      kind: 'post'
      body: unknown
      /** For the audit log: the client's address and the trace ID. */
      from: string
      traceId: string
    })

/** An ACME request without its body. */
export interface AcmeRequest {
  /** `https://host:port` as sent by the client. The signed URL starts with this prefix. */
  base: string
  /** `/acme/…` */
  path: string
  /** Whether the client is on this machine. Only then may a challenge target a loopback address. */
  isSameHost: boolean
  /** Reports the credential label and the requested names for the audit log, as soon as each has been verified. */
  onKnown: (facts: { label?: string; names?: string }) => void
  /**
   * Called once if this request started a challenge and the challenge fails. That often happens after the response was sent. The argument is
   * the problem type (RFC 8555 section 6.7).
   */
  onChallengeFailed: (problemType: string) => void
}

/**
 * The coordinator's ACME server (RFC 8555, with RFC 9773 renewal information). It issues certificates to machines and applications that are
 * not nodes. An invalid request produces an error response, never an exception.
 */
export interface Acme {
  directory(base: string): object
  nonce(): string
  /** Handles a POST. @param body the parsed flattened JWS (RFC 7515 section 7.2.2) */
  post(request: AcmeRequest, body: unknown, signal: AbortSignal): Promise<AcmeResult>
  renewalInfo(base: string, certificateId: string): Promise<AcmeResult>
}

/** Administration of the ACME server. */
export interface AcmeAdmin {
  /** Creates a credential. @returns its base64url key, which is shown only once. @throws {PkiError} P2P_RPC_INVALID_PARAMS, P2P_PKI_BUSY */
  createCredential(options: {
    label: string
    names: string[]
    uses: number
    ttlMs: number
  }): Promise<{ hmac_key: string; facts: AcmeCredentialFacts }>
  listCredentials(): Promise<AcmeCredentialFacts[]>
  /** Revokes a credential and every account created with it. @throws {PkiError} P2P_PKI_REQUEST_UNKNOWN */
  revokeCredential(kid: string): Promise<void>
}
