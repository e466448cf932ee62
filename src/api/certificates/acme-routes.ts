import { ACME_CREDENTIALS, CREATED_ACME_CREDENTIAL } from '../../pki/contract/api-schemas.ts'
import { SCHEMA_DOCS } from '../../base/schema-docs.ts'
import { z } from 'zod'
import type { Acme, AcmeAdmin, AcmeResult } from '../../pki/contract/acme.ts'
import type { AuditAction } from '../../base/audit.ts'
import { RpcError } from '../../base/errors.ts'
import { coordinatorPart } from '../server/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { responses } from '../server/response-schemas.ts'
import { CREATE_ACME_CREDENTIAL_BODY } from './requests.ts'

const TAGS = ['acme']
const JOSE = 'application/jose+json'
const LOOPBACK = /^127\.|^::1$/

/** Resources that accept signed POST requests (RFC 8555 section 7.1). */
const RESOURCES = {
  '/acme/directory': ['getAcmeDirectorySigned', 'Get the directory with a signed request'],
  '/acme/new-nonce': ['getAcmeNonceSigned', 'Get a nonce with a signed request'],
  '/acme/new-account': ['openAcmeAccount', 'Create an ACME account, using an ACME credential'],
  '/acme/account/:id': ['updateAcmeAccount', 'Get or update an account'],
  '/acme/account/:id/orders': ['listAcmeOrders', 'List the orders of an account'],
  '/acme/key-change': ['changeAcmeKey', 'Change the key of an account'],
  '/acme/new-order': ['createAcmeOrder', 'Create an order'],
  '/acme/order/:id': ['getAcmeOrder', 'Get an order'],
  '/acme/order/:id/finalize': ['finalizeAcmeOrder', 'Finalize an order with a CSR'],
  '/acme/authorization/:id/:index': ['getAcmeAuthorization', 'Get or deactivate an authorization'],
  '/acme/challenge/:id/:index/:type': ['answerAcmeChallenge', 'Ask the server to validate a challenge'],
  '/acme/certificate/:serial': ['getAcmeCertificate', 'Download a certificate and its chain'],
  '/acme/revoke-cert': ['revokeAcmeCertificate', 'Revoke a certificate'],
} as const

/**
 * Requests that are written to the audit log before the client receives the result. Other ACME requests are not audited, because they are only
 * preparatory steps.
 */
const AUDITED_RESOURCES: ReadonlySet<string> = new Set([
  '/acme/new-account',
  '/acme/key-change',
  '/acme/order/:id/finalize',
  '/acme/revoke-cert',
])

/**
 * Returns the reason why a request was rejected, or undefined if it was not. A `badNonce` error does not count as a rejection, because clients
 * simply retry the request (RFC 8555 section 6.5).
 */
function acmeRefusalOf({ status, body }: AcmeResult): string | undefined {
  const kind = kindOf((body as { type?: string } | undefined)?.type)
  return status < 400 || status >= 500 || kind === 'badNonce' ? undefined : `${status} ${kind}`.trim()
}

/** Returns the last part of an ACME error type, such as `badNonce` for `urn:ietf:params:acme:error:badNonce`. */
function kindOf(problemType = ''): string {
  return problemType.slice(problemType.lastIndexOf(':') + 1)
}

/** Routes for standard ACME clients on machines that are not nodes. Coordinator only. The logic is in the ACME server in `pki/`. */
export function registerAcmeRoutes(app: App, { acme, acmeAdmin, membership, transport, audit }: RouteNeeds): void {
  const server = coordinatorPart(acme, membership, 'issue certificates')
  registerDirectory(app, server)
  for (const [url, [operationId, summary]] of Object.entries(RESOURCES)) {
    app.route({
      method: 'POST',
      url,
      schema: {
        operationId,
        summary,
        description:
          'The body is a flattened JWS. Errors are returned as ACME problem documents (RFC 8555 section 6.7).',
        tags: TAGS,
        consumes: [JOSE],
        body: z.unknown(),
        response: responses({ 200: z.unknown() }),
      },
      handler: async (request, reply) => {
        // The protocol requires this media type (RFC 8555 section 6.2). A cross-origin page cannot send it without a CORS preflight request.
        if (request.headers['content-type'] !== JOSE) {
          throw new RpcError('P2P_HTTP_MEDIA_TYPE_UNSUPPORTED', `${request.url} requires Content-Type ${JOSE}`)
        }
        const { remoteAddress } = transport.facts(request.raw)
        const target = Object.values(request.params as Record<string, string>).join(' ')
        const action: AuditAction = {
          act: `POST ${url.replace(/:(\w+)/g, '{$1}')}`,
          who: 'anonymous',
          from: remoteAddress,
          ...(target !== '' && { target }),
          traceId: request.id,
        }
        const signed = {
          base: baseOf(request),
          path: request.url,
          isSameHost: LOOPBACK.test(remoteAddress),
          onKnown: ({ label, names }: { label?: string; names?: string }) => {
            if (label !== undefined) action.who = `acme:${label}`
            if (names !== undefined) action.target = names
          },
          onChallengeFailed: (type: string) => audit?.refused(action, kindOf(type)),
        }
        const response = await server().post(signed, request.body, closedSignal(reply))
        const refusal = acmeRefusalOf(response)
        if (refusal !== undefined) audit?.refused(action, refusal)
        else if (response.status < 400 && AUDITED_RESOURCES.has(url))
          (await audit?.begin(action))?.('succeeded', String(response.status))
        return send(reply, response)
      },
    })
  }
  registerCredentials(app, coordinatorPart(acmeAdmin, membership, 'issue certificates'))
}

function registerDirectory(app: App, server: () => Acme): void {
  app.route({
    method: 'GET',
    url: '/acme/directory',
    schema: {
      operationId: 'getAcmeDirectory',
      summary: 'Get the ACME directory (RFC 8555 section 7.1.1)',
      tags: TAGS,
      response: responses({ 200: z.record(z.string(), z.unknown()) }),
    },
    handler: async (request) => server().directory(baseOf(request)) as Record<string, unknown>,
  })
  app.route({
    method: 'GET',
    url: '/acme/new-nonce',
    schema: {
      operationId: 'getAcmeNonce',
      summary: 'Get a nonce',
      tags: TAGS,
      response: responses({
        204: z.undefined().register(SCHEMA_DOCS, { description: 'The nonce is in the Replay-Nonce header' }),
      }),
    },
    handler: async (request, reply) => {
      const link = `<${baseOf(request)}/acme/directory>;rel="index"`
      void reply.headers({ 'replay-nonce': server().nonce(), 'cache-control': 'no-store', link })
      return reply.code(request.method === 'HEAD' ? (200 as 204) : 204).send(undefined)
    },
  })
  app.route({
    method: 'GET',
    url: '/acme/renewal-info/:certificate',
    schema: {
      operationId: 'getAcmeRenewalInfo',
      summary: 'Get the suggested renewal window of a certificate (RFC 9773)',
      tags: TAGS,
      params: z.object({ certificate: z.string().max(200) }),
      response: responses({ 200: z.unknown() }),
    },
    handler: async (request, reply) =>
      send(reply, await server().renewalInfo(baseOf(request), request.params.certificate)),
  })
}

function registerCredentials(app: App, admin: () => AcmeAdmin): void {
  app.route({
    method: 'GET',
    url: '/api/acme/credentials',
    schema: {
      operationId: 'listAcmeCredentials',
      summary: 'List ACME credentials, without their keys',
      tags: TAGS,
      response: responses({ 200: ACME_CREDENTIALS }),
    },
    handler: async () => ({ credentials: await admin().listCredentials() }),
  })
  app.route({
    method: 'POST',
    url: '/api/acme/credentials',
    schema: {
      operationId: 'createAcmeCredential',
      summary: "Create an ACME credential. The credential's key is shown only in this response",
      tags: TAGS,
      body: CREATE_ACME_CREDENTIAL_BODY,
      response: responses({
        201: CREATED_ACME_CREDENTIAL,
      }),
    },
    handler: async (request, reply) => {
      const { ttl_s: ttlS, ...options } = request.body
      const created = await admin().createCredential({ ...options, ttlMs: ttlS * 1_000 })
      return reply.code(201).send({ ...created, directory: `${baseOf(request)}/acme/directory` })
    },
  })
  app.route({
    method: 'DELETE',
    url: '/api/acme/credentials/:kid',
    schema: {
      operationId: 'revokeAcmeCredential',
      summary: 'Revoke an ACME credential and the accounts created with it',
      tags: TAGS,
      params: z.object({ kid: z.string().min(1).max(64) }),
      response: responses({ 204: z.undefined().register(SCHEMA_DOCS, { description: 'Revoked' }) }),
    },
    handler: async (request, reply) => {
      await admin().revokeCredential(request.params.kid)
      return reply.code(204).send(undefined)
    },
  })
}

/** Returns the origin (scheme, hostname and port) that the client used. Every URL that the client receives or signs starts with this origin. */
function baseOf(request: { host: string }): string {
  return `https://${request.host}`
}

interface Reply {
  code(status: number): Reply
  headers(headers: Record<string, string>): Reply
  send(body: unknown): never
}

/** Sends the ACME server's response unchanged, as bytes. */
function send(reply: unknown, { status, headers, contentType = 'application/json', body }: AcmeResult): never {
  const type: Record<string, string> = body === undefined ? {} : { 'content-type': contentType }
  const bytes = typeof body === 'string' ? Buffer.from(body) : body && Buffer.from(JSON.stringify(body))
  return (reply as Reply)
    .code(status)
    .headers({ 'cache-control': 'no-store', ...type, ...headers })
    .send(bytes)
}

function closedSignal(reply: { raw: { once(event: 'close', listener: () => void): unknown } }): AbortSignal {
  const controller = new AbortController()
  reply.raw.once('close', () => controller.abort())
  return controller.signal
}
