import { ACCESS_TOKEN, LOGIN_LINK, REVOCATION, SESSION } from './schemas.ts'
import { RpcError } from '../../base/errors.ts'
import { isoTime } from '../../base/time.ts'
import { tokenOf } from '../auth/authenticator.ts'
import { isServiceAccountToken, serviceAccountOf } from '../../access/tokens/service-account-token.ts'
import { LOGIN_LINK_TTL_S } from '../../access/tokens/login-links.ts'
import { relyingPartyOf } from './relying-party.ts'
import {
  isFromOwnPage,
  NO_SESSION_COOKIE,
  SERVICE_ACCOUNT_COOKIE_TTL_S,
  SESSION_TTL_S,
  sessionCookie,
  sessionTokenOf,
} from '../auth/session-cookie.ts'
import type { SignedIn } from '../../access/sessions/sessions.ts'
import type { SignIns } from '../../access/sign-in/sign-ins.ts'
import { OPERATOR } from '../../base/secrets/account-rules.ts'
import type { TokenResponse } from '../../access/tokens/token-issuer.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import {
  CREATE_ACCESS_TOKEN_BODY,
  CREATE_LOGIN_LINK_BODY,
  OPEN_SESSION_BODY,
  REFRESH_ACCESS_TOKEN_BODY,
  REVOKE_ACCESS_TOKEN_BODY,
} from './requests.ts'
import { grantOf } from '../../base/cluster/identity.ts'

/** Routes for access tokens and browser sessions. Only a coordinator issues them. */
export function registerSignInRoutes(
  app: App,
  { tokenIssuer, people, membership, clock, transport, publicUrl }: RouteNeeds,
): void {
  const route = routesOf(app, 'access')
  const known = coordinatorPart(people, membership, 'sign users in')
  const signIns = (): SignIns => known().signIns
  /**
   * Returns a user name that is safe to write to the audit log. An unknown name is not recorded, because it could be a password that was typed
   * into the wrong field.
   */
  const knownName = (typed: string): string => signIns().userNamed(typed) ?? 'unknown name'
  const withRefresh = ({ token, refreshToken, endsAtMs }: SignedIn) => ({
    ...token,
    ...(refreshToken !== undefined && {
      refresh_token: refreshToken,
      refresh_expires_in: Math.floor((endsAtMs - clock.wallMs()) / 1_000),
    }),
  })
  const issuer = coordinatorPart(tokenIssuer, membership, 'issue access tokens')

  route('POST /auth/token', {
    operationId: 'createAccessToken',
    summary: 'Exchange a user name and password, or an operator credential, for an access token',
    body: CREATE_ACCESS_TOKEN_BODY,
    response: { 200: ACCESS_TOKEN },
    handler: async (request) => {
      const { body, raw } = request
      const { credential, name, password, code, role, ttl_s: ttlS } = body
      const { recordAct: record } = request
      if (credential !== undefined && name === undefined && password === undefined) {
        request.actNote = OPERATOR
        return issuer().issue(credential, { ttlS, record, ...(role !== undefined && { role }) })
      }
      if (credential !== undefined || name === undefined || password === undefined) {
        throw new RpcError(
          'P2P_HTTP_BODY_INVALID',
          'The body must contain either `credential`, or `name` and `password`',
        )
      }
      request.actNote = knownName(name)
      const from = transport.facts(raw).remoteAddress
      return withRefresh(
        await signIns().byPassword({ name, password, code }, { from, kind: 'program', ttlS, role, record }),
      )
    },
  })

  route('POST /auth/refresh', {
    operationId: 'refreshAccessToken',
    summary: 'Exchange a refresh token for a new access token and refresh token',
    description:
      'The change is stored durably before the response is sent. A refresh token can be used only once. Using it a second time revokes the session, because reuse shows that two parties hold the token.',
    body: REFRESH_ACCESS_TOKEN_BODY,
    response: { 200: ACCESS_TOKEN },
    handler: async (request) => {
      const { refresh_token: token, ttl_s: ttlS } = request.body
      const refreshed = await signIns().refresh(token, { ttlS, record: request.recordAct })
      request.actNote = refreshed.name
      return withRefresh(refreshed)
    },
  })

  route('POST /auth/link', {
    operationId: 'createLoginLink',
    summary: 'Exchange an operator credential for the secret of a single-use sign-in link',
    description: 'Open `/dashboard#login=<secret>` in a browser within ten minutes.',
    body: CREATE_LOGIN_LINK_BODY,
    response: {
      200: LOGIN_LINK,
    },
    handler: async ({ body, recordAct }) => ({
      secret: await issuer().makeLink(body.credential, recordAct),
      expires_in: LOGIN_LINK_TTL_S,
      ...(publicUrl !== undefined && { public_url: publicUrl }),
    }),
  })

  /** Returns the session cookie and the session details for the page. */
  const sessionResponse = ({ access_token: token, expires_in: lifetimeS, ...grant }: TokenResponse, name: string) => ({
    cookie: sessionCookie(token, lifetimeS),
    session: { name, ...grantOf(grant), expires_at: isoTime(clock.wallMs() + lifetimeS * 1_000) },
  })

  route('POST /auth/session', {
    operationId: 'openSession',
    summary: 'Create a browser session by storing an access token in an HttpOnly cookie',
    body: OPEN_SESSION_BODY,
    response: { 200: SESSION },
    handler: async (request, reply) => {
      const { body, headers, raw } = request
      // Reject cross-origin requests. Otherwise a malicious page could sign the browser in to an account that the attacker chose.
      if (!isFromOwnPage(headers)) throw foreignPage()
      const shown = 'link' in body ? body.link : 'credential' in body ? body.credential : ''
      if (isServiceAccountToken(shown)) {
        const { name, role, rights } = serviceAccountOf(shown, known().users.serviceAccounts())
        if (rights !== undefined && rights !== 'deploy')
          throw new RpcError(
            'P2P_RPC_ACCESS_DENIED',
            `${name} cannot sign in: this service account can only ${{ metrics: 'read metrics', previews: 'deploy previews', agent: 'use the CLI and the API' }[rights]}`,
          )
        request.actNote = name
        await request.recordAct({ name, role })
        void reply.header('set-cookie', sessionCookie(shown, SERVICE_ACCOUNT_COOKIE_TTL_S))
        return { name, role, expires_at: null }
      }
      const options = { ttlS: SESSION_TTL_S, record: request.recordAct }
      const from = transport.facts(raw).remoteAddress
      const byBrowser = { ...options, from, kind: 'browser' } as const
      if ('passkey' in body) request.actNote = signIns().ownerOfPasskey(body.passkey.id) ?? 'unknown passkey'
      else request.actNote = 'password' in body ? knownName(body.name) : OPERATOR
      const { token, name } =
        'passkey' in body
          ? await signIns().byPasskey(body.passkey, { ...byBrowser, party: relyingPartyOf(headers) })
          : 'password' in body
            ? await signIns().byPassword(body, byBrowser)
            : {
                name: OPERATOR,
                token: await ('link' in body
                  ? issuer().issueForLink(body.link, options)
                  : issuer().issue(body.credential, options)),
              }
      const { cookie, session } = sessionResponse(token, name)
      void reply.header('set-cookie', cookie)
      return session
    },
  })

  route('GET /auth/session', {
    operationId: 'getSession',
    summary: 'Get the current session, and renew it if more than half of its lifetime has passed',
    response: { 200: SESSION },
    handler: async ({ caller, rights, headers }, reply) => {
      if (caller.kind !== 'person') throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Only users have sessions')
      const { name, role } = caller
      const token = tokenOf(headers)
      if (token !== undefined && isServiceAccountToken(token)) {
        if (sessionTokenOf(headers) === token)
          void reply.header('set-cookie', sessionCookie(token, SERVICE_ACCOUNT_COOKIE_TTL_S))
        if (rights.isAgent)
          return { name, role, program: 'agent' as const, projects: rights.grant?.projects, expires_at: null }
        return { name, role, ...(caller.rights === 'deploy' && { program: caller.rights }), expires_at: null }
      }
      if (token === undefined || !tokenIssuer) return { name, ...grantOf(caller), expires_at: null }
      const { expiresAtMs } = await tokenIssuer.read(token)
      const isCookie = sessionTokenOf(headers) === token
      const isOld = expiresAtMs - clock.wallMs() < (SESSION_TTL_S * 1_000) / 2
      const renewed = isCookie && isOld ? await tokenIssuer.renew(token, { ttlS: SESSION_TTL_S }) : undefined
      if (!renewed) return { name, role, ...rights.grant, expires_at: isoTime(expiresAtMs) }
      const { cookie, session } = sessionResponse(renewed, name)
      void reply.header('set-cookie', cookie)
      return { ...session, ...rights.grant }
    },
  })

  route('DELETE /auth/session', {
    operationId: 'closeSession',
    summary: "Sign out: revoke this request's access token and clear the session cookie",
    response: { 204: noBody('Revoked') },
    handler: async ({ headers }, reply) => {
      const token = tokenOf(headers)
      if (token !== undefined && !isServiceAccountToken(token)) await issuer().revoke(token)
      return reply.code(204).header('set-cookie', NO_SESSION_COOKIE).send(undefined)
    },
  })

  route('POST /auth/revoke', {
    operationId: 'revokeAccessToken',
    summary: "Revoke this request's access token, or a refresh token, together with its session",
    description:
      'The revocation is stored durably before the response is sent. The coordinator rejects the token immediately, and other nodes reject it as soon as the revocation reaches them.',
    body: REVOKE_ACCESS_TOKEN_BODY,
    response: { 200: REVOCATION },
    handler: async ({ headers, body, recordAct }) => {
      if (body?.refresh_token !== undefined) {
        await signIns().revokeRefresh(body.refresh_token, recordAct)
        return { message: 'Session ended' }
      }
      const token = tokenOf(headers)
      if (token === undefined) throw new RpcError('P2P_AUTH_TOKEN_INVALID', 'The request has no token to revoke')
      if (isServiceAccountToken(token)) {
        const message =
          'A service account token cannot be revoked here. Ask an admin to remove the account: p2p users remove NAME'
        throw new RpcError('P2P_RPC_ACCESS_DENIED', message)
      }
      await issuer().revoke(token, recordAct)
      return { message: 'Token revoked' }
    },
  })
}

function foreignPage(): RpcError {
  return new RpcError('P2P_RPC_ACCESS_DENIED', 'Cross-origin requests cannot sign in')
}
