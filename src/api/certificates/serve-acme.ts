import type { AuditAction, AuditTrail } from '../../base/logging/audit.ts'
import type { Acme, AcmeCall, AcmeResult } from '../../pki/contract/acme.ts'
import { ACCESS } from '../../access/rights/access-table.ts'

/**
 * Requests that are written to the audit log before the client receives the result. Other ACME requests are not audited, because they are only
 * preparatory steps.
 */
const AUDITED_ROUTES: ReadonlySet<string> = new Set([
  '/acme/new-account',
  '/acme/key-change',
  '/acme/order/{id}/finalize',
  '/acme/revoke-cert',
])

const ROUTES = Object.keys(ACCESS)
  .filter((key) => key.startsWith('POST /acme/'))
  .map((key) => key.slice('POST '.length))
  .map((route) => ({ route, pattern: new RegExp(`^${route.replace(/\{\w+\}/g, '([^/?]+)')}(?:\\?|$)`) }))

const NOT_FOUND: AcmeResult = {
  status: 404,
  headers: {},
  contentType: 'application/problem+json',
  body: { type: 'urn:ietf:params:acme:error:malformed', detail: 'Resource not found', status: 404 },
}

/** Returns the route of a POST request's path and the values of its parameters, as the audit log records them. */
function acmeRouteOf(path: string): { route: string; target: string } | undefined {
  for (const { route, pattern } of ROUTES) {
    const match = pattern.exec(path)
    if (match) return { route, target: match.slice(1).join(' ') }
  }
  return undefined
}

/** Serves an ACME request on the leader, whichever node received it. */
export async function serveAcme(
  { acme, audit }: { acme: Acme; audit?: AuditTrail | undefined },
  call: AcmeCall,
  signal: AbortSignal,
): Promise<AcmeResult> {
  const { base } = call
  if (call.kind === 'directory') return { status: 200, headers: {}, body: acme.directory(base) }
  if (call.kind === 'renewal-info') return acme.renewalInfo(base, call.certificate)
  if (call.kind === 'nonce') {
    return { status: 204, headers: { 'replay-nonce': acme.nonce(), link: `<${base}/acme/directory>;rel="index"` } }
  }
  const { path, from, traceId, isSameHost, body } = call
  // The ACME server acts on the path and ignores surplus segments, so any other spelling could escape the audit log.
  const found = acmeRouteOf(path)
  if (!found) return NOT_FOUND
  const { route, target } = found
  const action: AuditAction = {
    act: `POST ${route}`,
    who: 'anonymous',
    from,
    ...(target !== '' && { target }),
    traceId,
  }
  const request = {
    base,
    path,
    isSameHost,
    onKnown: ({ label, names }: { label?: string; names?: string }) => {
      if (label !== undefined) action.who = `acme:${label}`
      if (names !== undefined) action.target = names
    },
    onChallengeFailed: (type: string) => audit?.refused(action, kindOf(type)),
  }
  const response = await acme.post(request, body, signal)
  const refusal = refusalOf(response)
  if (refusal !== undefined) audit?.refused(action, refusal)
  else if (response.status < 400 && AUDITED_ROUTES.has(route))
    void (await audit?.begin(action))?.('succeeded', String(response.status))
  return response
}

/**
 * Returns the reason why a request was rejected, or undefined if it was not. A `badNonce` error does not count as a rejection, because clients
 * simply retry the request (RFC 8555 section 6.5).
 */
function refusalOf({ status, body }: AcmeResult): string | undefined {
  const kind = kindOf((body as { type?: string } | undefined)?.type)
  return status < 400 || status >= 500 || kind === 'badNonce' ? undefined : `${status} ${kind}`.trim()
}

/** Returns the last part of an ACME error type, such as `badNonce` for `urn:ietf:params:acme:error:badNonce`. */
function kindOf(problemType = ''): string {
  return problemType.slice(problemType.lastIndexOf(':') + 1)
}
