import { ACME_CREDENTIALS, CREATED_ACME_CREDENTIAL } from '../../pki/contract/api-schemas.ts'
import { z } from 'zod'
import type { AcmeAdmin, AcmeCall, AcmeResult } from '../../pki/contract/acme.ts'
import { RpcError } from '../../base/errors.ts'
import { coordinatorOnly, coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { CREATE_ACME_CREDENTIAL_BODY } from './requests.ts'
import { serveAcme } from './serve-acme.ts'

const JOSE = 'application/jose+json'
const LOOPBACK = /^127\.|^::1$/

/** Resources that accept signed POST requests (RFC 8555 section 7.1). */
const RESOURCES = {
  '/acme/directory': ['getAcmeDirectorySigned', 'Get the directory with a signed request'],
  '/acme/new-nonce': ['getAcmeNonceSigned', 'Get a nonce with a signed request'],
  '/acme/new-account': ['openAcmeAccount', 'Create an ACME account, using an ACME credential'],
  '/acme/account/{id}': ['updateAcmeAccount', 'Get or update an account'],
  '/acme/account/{id}/orders': ['listAcmeOrders', 'List the orders of an account'],
  '/acme/key-change': ['changeAcmeKey', 'Change the key of an account'],
  '/acme/new-order': ['createAcmeOrder', 'Create an order'],
  '/acme/order/{id}': ['getAcmeOrder', 'Get an order'],
  '/acme/order/{id}/finalize': ['finalizeAcmeOrder', 'Finalize an order with a CSR'],
  '/acme/authorization/{id}/{index}': ['getAcmeAuthorization', 'Get or deactivate an authorization'],
  '/acme/challenge/{id}/{index}/{type}': ['answerAcmeChallenge', 'Ask the server to validate a challenge'],
  '/acme/certificate/{serial}': ['getAcmeCertificate', 'Download a certificate and its chain'],
  '/acme/revoke-cert': ['revokeAcmeCertificate', 'Revoke a certificate'],
} as const

type Serve = (call: AcmeCall, reply: Parameters<typeof closedSignal>[0]) => Promise<AcmeResult>

/** Routes for standard ACME clients on machines that are not nodes. Served by the leader. The logic is in the ACME server in `pki/`. */
export function registerAcmeRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'acme')
  const { acme, acmeAdmin, forwardAcme, membership, transport, audit } = needs
  const serve: Serve = (call, reply) => {
    if (acme) return serveAcme({ acme, audit }, call, closedSignal(reply))
    if (forwardAcme) return forwardAcme(call)
    throw coordinatorOnly(membership, 'issue certificates')
  }
  registerDirectory(app, serve)
  for (const path of Object.keys(RESOURCES) as (keyof typeof RESOURCES)[]) {
    const [operationId, summary] = RESOURCES[path]
    route(`POST ${path}`, {
      operationId,
      summary,
      description: 'The body is a flattened JWS. Errors are returned as ACME problem documents (RFC 8555 section 6.7).',
      consumes: [JOSE],
      body: z.unknown(),
      response: { 200: z.unknown() },
      handler: async (request, reply) => {
        // The protocol requires this media type (RFC 8555 section 6.2). A cross-origin page cannot send it without a CORS preflight request.
        if (request.headers['content-type'] !== JOSE) {
          throw new RpcError('P2P_HTTP_MEDIA_TYPE_UNSUPPORTED', `${request.url} requires Content-Type ${JOSE}`)
        }
        const { remoteAddress } = transport.facts(request.raw)
        const call = {
          kind: 'post',
          base: baseOf(request),
          path: request.url,
          body: request.body,
          isSameHost: LOOPBACK.test(remoteAddress),
          from: remoteAddress,
          traceId: request.id,
        } as const
        return send(reply, await serve(call, reply))
      },
    })
  }
  registerCredentials(app, coordinatorPart(acmeAdmin, membership, 'issue certificates'))
}

function registerDirectory(app: App, serve: Serve): void {
  const route = routesOf(app, 'acme')

  route('GET /acme/directory', {
    operationId: 'getAcmeDirectory',
    summary: 'Get the ACME directory (RFC 8555 section 7.1.1)',
    response: { 200: z.record(z.string(), z.unknown()) },
    handler: async (request, reply) =>
      (await serve({ kind: 'directory', base: baseOf(request) }, reply)).body as Record<string, unknown>,
  })
  route('GET /acme/new-nonce', {
    operationId: 'getAcmeNonce',
    summary: 'Get a nonce',
    response: {
      204: noBody('The nonce is in the Replay-Nonce header'),
    },
    handler: async (request, reply) => {
      const { headers } = await serve({ kind: 'nonce', base: baseOf(request) }, reply)
      void reply.headers({ ...headers, 'cache-control': 'no-store' })
      return reply.code(request.method === 'HEAD' ? (200 as 204) : 204).send(undefined)
    },
  })
  route('GET /acme/renewal-info/{certificate}', {
    operationId: 'getAcmeRenewalInfo',
    summary: 'Get the suggested renewal window of a certificate (RFC 9773)',
    params: z.object({ certificate: z.string().max(200) }),
    response: { 200: z.unknown() },
    handler: async (request, reply) =>
      send(reply, await serve({ kind: 'renewal-info', base: baseOf(request), ...request.params }, reply)),
  })
}

function registerCredentials(app: App, admin: () => AcmeAdmin): void {
  const route = routesOf(app, 'acme')

  route('GET /api/acme/credentials', {
    operationId: 'listAcmeCredentials',
    summary: 'List ACME credentials, without their keys',
    response: { 200: ACME_CREDENTIALS },
    handler: async () => ({ credentials: await admin().listCredentials() }),
  })
  route('POST /api/acme/credentials', {
    operationId: 'createAcmeCredential',
    summary: "Create an ACME credential. The credential's key is shown only in this response",
    body: CREATE_ACME_CREDENTIAL_BODY,
    response: {
      201: CREATED_ACME_CREDENTIAL,
    },
    handler: async (request, reply) => {
      const { ttl_s: ttlS, ...options } = request.body
      const created = await admin().createCredential({ ...options, ttlMs: ttlS * 1_000 })
      return reply.code(201).send({ ...created, directory: `${baseOf(request)}/acme/directory` })
    },
  })
  route('DELETE /api/acme/credentials/{kid}', {
    operationId: 'revokeAcmeCredential',
    summary: 'Revoke an ACME credential and the accounts created with it',
    params: z.object({ kid: z.string().min(1).max(64) }),
    response: { 204: noBody('Revoked') },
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
