import { messageOf, StorageError } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'

export type EtcdFailureKind =
  'unreachable' | 'no-quorum' | 'misconfigured' | 'busy' | 'too-large' | 'lease-unknown' | 'full' | 'other'

export interface Failure {
  kind: EtcdFailureKind
  /** A lower-case clause, followed by the fix if one is known. */
  reason: string
  /** Whether the request certainly had no effect. */
  isRejected: boolean
  /** Set if nothing listens at the endpoint. */
  isNotRunning?: true
}

/** A request that no endpoint served. `failure` is that of the last endpoint that was tried. */
export class EtcdError extends StorageError {
  readonly failure: Failure

  constructor(message: string, failure: Failure) {
    super('P2P_CLUSTER_ETCD_UNAVAILABLE', message)
    this.failure = failure
  }
}

export function failureKindOf(error: unknown): EtcdFailureKind | undefined {
  return error instanceof EtcdError ? error.failure.kind : undefined
}

/** Returns an error's message. Adds the fix if etcd did not answer at all, as when a member is frozen or has started without a quorum. */
export function problemOf(error: unknown, isExternal: boolean): string {
  const isSilent = error instanceof EtcdError && error.failure.kind === 'unreachable' && !error.failure.isNotRunning
  if (!isSilent) return messageOf(error)
  const fix = isExternal
    ? 'Check the etcd cluster and the network'
    : 'Start a majority of the members. If they are running, restart this node'
  return `${error.message}. ${fix}`
}

/** Describes a full database. A node frees the space of its own member, but never that of an external cluster. */
export function databaseFull(isExternal: boolean): string {
  const fix = isExternal
    ? 'Compact and defragment it, then run "etcdctl alarm disarm"'
    : 'The node is compacting it, so try again in a minute. If that fails, free some disk space'
  return `the database has reached its quota. ${fix}`
}

/** etcd's responses that prove that a request had no effect. They are recognised by text, because statuses differ between versions. */
const REJECTIONS: readonly [pattern: RegExp, kind: EtcdFailureKind, reason?: string][] = [
  [
    /etcdserver: no leader/,
    'no-quorum',
    'no quorum. Start a majority of the members, and check that they can reach each other',
  ],
  [/too many requests/, 'busy'],
  [/request is too large|larger than max|too many operations/, 'too-large'],
  [/requested lease not found/, 'lease-unknown'],
  [
    /CommonName of client|user name is empty|permission denied|invalid auth token/,
    'misconfigured',
    'user authentication is enabled, which P2P Core does not support. Use an etcd cluster that relies on client certificates alone',
  ],
]

/** Interprets an error response. Any response that is not recognised counts as no response. */
export function responseFailure(status: number, body: string, isExternal: boolean): Failure {
  const message = errorMessageIn(body)
  for (const [pattern, kind, reason = message] of REJECTIONS) {
    if (pattern.test(message)) return { kind, reason, isRejected: true }
  }
  // etcd applies the write that crosses the quota and still returns this error.
  if (/database space exceeded/.test(message))
    return { kind: 'full', reason: databaseFull(isExternal), isRejected: false }
  if (status === 404 && !body.startsWith('{')) {
    const reason =
      'the JSON interface is not available (HTTP 404). Set "enable-grpc-gateway: true" in the config file of etcd and restart it'
    return { kind: 'misconfigured', reason, isRejected: true }
  }
  return { kind: 'other', reason: `${message} (HTTP ${status})`, isRejected: false }
}

const TLS_FIXES: readonly [code: RegExp, reason: string][] = [
  [
    /ALERT_(BAD_CERTIFICATE|CERTIFICATE_|UNKNOWN_CA)/,
    'the client certificate was rejected or is missing. Check etcd_cert_file and etcd_key_file',
  ],
  [
    /ALTNAME_INVALID/,
    'the server certificate does not cover this address. Use a name from the certificate in etcd_endpoints',
  ],
  [
    /CERT_HAS_EXPIRED|CERT_NOT_YET_VALID/,
    "the server certificate has expired or is not yet valid. Renew it, or correct this machine's clock",
  ],
  [
    /UNABLE_TO_(VERIFY|GET_ISSUER)|SELF_SIGNED|CERT_SIGNATURE/,
    'the server certificate is not trusted. Set etcd_ca_file to the CA that issued it',
  ],
  [
    /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/,
    'the endpoint does not use TLS. Start etcd with --cert-file and --key-file',
  ],
  [/ERR_OSSL_/, 'etcd_cert_file and etcd_key_file are not a matching certificate and unencrypted key in PEM format'],
]

/** Interprets a connection error or a timeout. */
export function connectionFailure(error: unknown, isSent: boolean): Failure {
  const code = systemCode(error) ?? ''
  // In TLS 1.3 the server rejects a client certificate after the client has sent its request, but without reading that request.
  const reason = TLS_FIXES.find(([pattern]) => pattern.test(code))?.[1]
  if (reason !== undefined) return { kind: 'misconfigured', reason, isRejected: true }
  const failure = { kind: 'unreachable', isRejected: !isSent } as const
  if (code !== 'ECONNREFUSED' && code !== 'ENOENT') return { ...failure, reason: messageOf(error) }
  return { ...failure, reason: 'connection refused. Check that etcd is running', isNotRunning: true }
}

function errorMessageIn(body: string): string {
  try {
    const { message, error } = JSON.parse(body) as { message?: string; error?: string | { message?: string } }
    return String(message ?? (typeof error === 'string' ? error : error?.message)).slice(0, 300)
  } catch {
    return body.trim().replace(/\s+/g, ' ').slice(0, 300)
  }
}
