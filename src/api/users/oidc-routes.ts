import { SIGN_IN_METHODS } from './schemas.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { FastifyReply } from 'fastify'
import { z } from 'zod'
import { codeOf, RpcError, StorageError } from '../../base/errors.ts'
import { type Oidc, OIDC_LOGIN_TTL_S } from '../../access/oidc/oidc.ts'
import { canHavePasskeys } from './relying-party.ts'
import { originOf, SESSION_TTL_S, sessionCookie } from '../auth/session-cookie.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'

/**
 * This cookie ties a sign-in to the browser that started it. It uses `SameSite=Lax` because the browser arrives at the callback from the
 * provider's site.
 */
const STATE_COOKIE = 'p2p_oidc'
const STATE_ATTRIBUTES = 'Path=/auth/oidc; HttpOnly; Secure; SameSite=Lax'
const STATE_FORM = /(?:^|;\s*)p2p_oidc=([\w-]{43})\s*(?:;|$)/
const CALLBACK = '/auth/oidc/callback'

const TEXT = z.string().max(4_096)
const FOUND = { 302: noBody('Redirect to the next step') }

/** Routes for listing sign-in methods and for signing in with OpenID Connect. Coordinator only. */
export function registerOidcRoutes(app: App, { oidc, people, membership, transport, log }: RouteNeeds): void {
  const route = routesOf(app, 'access')
  const provider = (): Oidc => {
    if (oidc) return oidc
    if (!people) throw coordinatorOnly(membership, 'sign users in')
    throw new RpcError(
      'P2P_HTTP_NOT_FOUND',
      'This cluster has no OpenID Connect provider. Configure one with the `oidc` key',
    )
  }

  route('GET /auth/methods', {
    operationId: 'listSignInMethods',
    summary: 'List the sign-in methods available on this node',
    response: {
      200: SIGN_IN_METHODS,
    },
    handler: async ({ headers }) => ({
      password: people !== undefined,
      passkey: people !== undefined && canHavePasskeys(URL.parse(originOf(headers) ?? '')?.hostname ?? ''),
      oidc: oidc ? { issuer: oidc.issuer } : null,
    }),
  })

  route('GET /auth/oidc/start', {
    operationId: 'beginOidc',
    summary: 'Redirect the browser to the OpenID Connect provider',
    response: FOUND,
    handler: async ({ headers }, reply) => {
      const login = provider()
      try {
        const { address, state } = await login.begin(`${originOf(headers) ?? ''}${CALLBACK}`)
        void reply.header('set-cookie', `${STATE_COOKIE}=${state}; Max-Age=${OIDC_LOGIN_TTL_S}; ${STATE_ATTRIBUTES}`)
        return await reply.redirect(address, 302)
      } catch (error) {
        if (codeOf(error) !== 'P2P_AUTH_OIDC_UNAVAILABLE') throw error
        log.warning('OpenID Connect sign-in failed', { error })
        return toPage(reply, '#oidc=unavailable')
      }
    },
  })

  route(`GET ${CALLBACK}`, {
    operationId: 'finishOidc',
    summary: 'Handle the redirect from the provider and create a session',
    querystring: z.looseObject({
      state: TEXT.optional(),
      code: TEXT.optional(),
      iss: TEXT.optional(),
      error: TEXT.optional(),
      error_description: TEXT.optional(),
    }),
    response: FOUND,
    handler: async (request, reply) => {
      const { query, headers, raw } = request
      const { state, code, iss } = query
      const login = provider()
      void reply.header('set-cookie', `${STATE_COOKIE}=; Max-Age=0; ${STATE_ATTRIBUTES}`)
      const started = STATE_FORM.exec(headers.cookie ?? '')?.[1]
      // Pass only an error code to the page and let the page supply the wording, because anyone could forge message text in a URL.
      if (state !== undefined && started === state && query.error !== undefined) {
        const { error, error_description: description } = query
        request.actFailure = Object.hasOwn(PROVIDER_ERRORS, error) ? error : 'rejected by the provider'
        log.warning('OpenID Connect provider rejected a sign-in', { error, description })
        return toPage(reply, ownValue(PROVIDER_ERRORS, error) ?? '#oidc=refused')
      }
      if (state === undefined || code === undefined || started !== state) {
        request.actFailure = 'started elsewhere'
        return toPage(reply, '#oidc=refused')
      }
      try {
        const user = await login.finish({ state, code, issuer: iss })
        const from = transport.facts(raw).remoteAddress
        const { recordAct: record } = request
        const signedIn = await people?.signIns.byProvider(user, {
          from,
          kind: 'browser',
          ttlS: SESSION_TTL_S,
          record,
        })
        if (!signedIn) throw coordinatorOnly(membership, 'sign users in')
        request.actNote = signedIn.name
        const { access_token: token, expires_in: lifetimeS } = signedIn.token
        void reply.header('set-cookie', sessionCookie(token, lifetimeS))
        return toPage(reply, '')
      } catch (error) {
        const code = codeOf(error)
        if (code === undefined || error instanceof StorageError) throw error
        request.actFailure = code
        log.warning('OpenID Connect sign-in failed', { error })
        return toPage(reply, code === 'P2P_AUTH_OIDC_UNAVAILABLE' ? '#oidc=unavailable' : '#oidc=refused')
      }
    },
  })
}

/**
 * Maps each error that a provider can send to the callback (RFC 6749 section 4.1.2.1) to a URL fragment. The fragment selects the message that
 * the sign-in page shows.
 */
const PROVIDER_ERRORS: Readonly<Record<string, PageFragment>> = {
  access_denied: '#oidc=denied',
  server_error: '#oidc=unavailable',
  temporarily_unavailable: '#oidc=unavailable',
}

type PageFragment = '' | '#oidc=refused' | '#oidc=denied' | '#oidc=unavailable'

function toPage(reply: FastifyReply, fragment: PageFragment) {
  return reply.redirect(`/dashboard${fragment}`, 302)
}
