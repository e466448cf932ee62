import { CERTIFICATE_RESPONSES, CERTIFICATE_NONCE, CERTIFICATE_REQUEST, TRUST } from '../../pki/contract/api-schemas.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type { ServerResponse } from 'node:http'
import { z } from 'zod'
import type { AuditAction } from '../../base/logging/audit.ts'
import { codeOf, type ErrorCode } from '../../base/errors.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { bodyOf, HEX_256 } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'

/** How long a request waits for approval before it returns `pending`. The node then retries. */
const APPROVAL_WAIT_MS = 25_000

/** Errors that are not rejections, because a retry may succeed. */
const RETRYABLE_CODES: ReadonlySet<ErrorCode> = new Set<ErrorCode>(['P2P_PKI_BUSY', 'P2P_PKI_PENDING'])

/** Routes through which a node obtains its certificate. Coordinator only. The logic is in the certificate authority. */
export function registerEnrolmentRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'joining')
  const { clock, enrolment, membership, transport, audit } = needs
  const authority = coordinatorPart(enrolment, membership, 'issue certificates')

  route('GET /internal/ca-cert', {
    operationId: 'getTrust',
    summary: "Get the cluster's CA certificates",
    description:
      'Trust these certificates only after you have verified the fingerprint, either manually or against a join token.',
    response: {
      200: TRUST,
    },
    handler: async () => authority().trust(),
  })

  route('POST /internal/cert-nonce', {
    operationId: 'createCertificateNonce',
    summary: 'Create a nonce that is valid for one certificate request on this connection',
    body: z.object({ client_nonce: z.string().min(16).max(128) }),
    response: {
      200: CERTIFICATE_NONCE,
    },
    handler: async (request) => authority().nonce(request.body.client_nonce, transport.facts(request.raw)),
  })

  route('POST /internal/cert-request', {
    operationId: 'requestCertificate',
    summary: 'Request a certificate for a CSR',
    description:
      'Waits up to 25 s for approval. If the node has not been approved by then, the response has status 202 and the node should retry.',
    body: CERTIFICATE_REQUEST,
    response: CERTIFICATE_RESPONSES,
    handler: async (request, reply) => {
      using wait = waitFor(clock, reply.raw)
      const connection = transport.facts(request.raw)
      const action: AuditAction = {
        act: 'POST /internal/cert-request',
        who: principalLabel(request.caller),
        from: connection.remoteAddress,
        target: request.body.node_id,
        traceId: request.id,
      }
      const response = await authority()
        .request(request.body, connection, wait.signal)
        .catch((error: unknown) => {
          const code = codeOf(error)
          if (code !== undefined && !RETRYABLE_CODES.has(code)) audit?.refused(action, code)
          throw error
        })
      // Write the audit record before the certificate can be used. Renewals are not audited, because they are automatic; only the CA's list of
      // issued certificates records them.
      if (response.status === 'issued' && connection.peerCertificateDer === undefined) {
        const finishAction = await audit?.begin(action)
        void finishAction?.('succeeded', request.body.proof.kind === 'none' ? 'approved' : request.body.proof.kind)
      }
      return response.status === 'issued' ? reply.code(200).send(response) : reply.code(202).send(response)
    },
  })

  route('GET /internal/crl', {
    operationId: 'getRevocationList',
    summary: 'Get the certificate revocation list in DER format (RFC 5280)',
    querystring: z.object({
      issuer: HEX_256.optional().register(SCHEMA_DOCS, {
        description: 'Key identifier of the issuing CA. Defaults to the current issuing CA',
      }),
    }),
    response: { 200: bodyOf('application/pkix-crl', 'The current list') },
    handler: async (request, reply) => {
      const der = await authority().crl(request.query.issuer)
      return reply.type('application/pkix-crl').send(Buffer.from(der))
    },
  })
}

/** Returns a signal that aborts when the wait times out or the client disconnects. */
function waitFor(clock: Clock, response: ServerResponse): Disposable & { signal: AbortSignal } {
  const controller = new AbortController()
  const abort = (): void => controller.abort()
  const timer = clock.after(APPROVAL_WAIT_MS, abort)
  response.once('close', abort)
  return {
    signal: controller.signal,
    [Symbol.dispose]() {
      timer.cancel()
      response.off('close', abort)
    },
  }
}
