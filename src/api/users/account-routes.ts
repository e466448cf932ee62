import { ACCOUNT, INVITEE, RECOVERY_CODES, TOTP_SECRET } from './schemas.ts'
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { grantOf, type Principal } from '../../base/cluster/identity.ts'
import { tokenOf } from '../auth/authenticator.ts'
import { isServiceAccountToken } from '../../access/tokens/service-account-token.ts'
import type { Accounts } from '../../access/accounts/accounts.ts'
import { isFromOwnPage } from '../auth/session-cookie.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import {
  BEGIN_TOTP_BODY,
  CHANGE_PASSWORD_BODY,
  CONFIRM_TOTP_BODY,
  REMOVE_TOTP_BODY,
  TAKE_INVITATION_BODY,
} from './requests.ts'

/** @throws {RpcError} P2P_AUTH_USER_UNKNOWN if the caller used the operator credential or no credential */
export function userNameOf(accounts: Accounts, caller: Principal): string {
  if (caller.kind === 'person' && accounts.get(caller.name)) return caller.name
  throw new RpcError(
    'P2P_AUTH_USER_UNKNOWN',
    'You are not signed in with a user account. Only user accounts have passwords, second factors, passkeys and sessions',
  )
}

/** Routes for the caller's own account and for accepting an invitation. Coordinator only. */
export function registerAccountRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'access')
  const { membership, transport, tokenIssuer } = needs
  const people = coordinatorPart(needs.people, membership, 'manage users')
  const done = { 204: noBody('Done') }

  /** Returns the ID of the request's session, if it has one. */
  const sessionIdOf = async (headers: Parameters<typeof tokenOf>[0]): Promise<string | undefined> => {
    const token = tokenOf(headers)
    return token === undefined || isServiceAccountToken(token) ? undefined : (await tokenIssuer?.read(token))?.sid
  }
  const accounts = (): Accounts => people().accounts
  const userOf = (caller: Principal): string => userNameOf(accounts(), caller)

  route('GET /auth/account', {
    operationId: 'getAccount',
    summary: 'Get your account, including its role, second factor and active sessions',
    response: { 200: ACCOUNT },
    handler: async ({ caller, rights, headers }) => {
      if (caller.kind !== 'person') throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Only users have accounts')
      const { name } = caller
      const account = accounts().get(name)
      if (!account) return { name, ...grantOf(caller), is_user: false, has_code: false, passkeys: [], sessions: [] }
      const sid = await sessionIdOf(headers)
      return {
        name,
        ...(rights.grant ?? grantOf(caller)),
        is_user: true,
        has_code: account.hasCode,
        passkeys: account.passkeys.map(toSnakeCase),
        sessions: account.sessions.map((session) => ({ ...toSnakeCase(session), is_current: session.id === sid })),
      }
    },
  })

  route('PUT /auth/password', {
    operationId: 'changePassword',
    summary: 'Change your password and sign out all other sessions',
    body: CHANGE_PASSWORD_BODY,
    response: done,
    handler: async ({ caller, body, headers, raw }, reply) => {
      const from = transport.facts(raw).remoteAddress
      await accounts().changePassword(userOf(caller), body, { from, sid: await sessionIdOf(headers) })
      return reply.code(204).send(undefined)
    },
  })

  route('DELETE /auth/sessions/{id}', {
    operationId: 'endSession',
    summary: 'Sign out one of your sessions',
    params: z.object({ id: z.string().max(64) }),
    response: done,
    handler: async ({ caller, params }, reply) => {
      await accounts().endSession(userOf(caller), params.id)
      return reply.code(204).send(undefined)
    },
  })

  route('POST /auth/totp', {
    operationId: 'beginTotp',
    summary: 'Start setting up a second factor; returns the secret for an authenticator app (RFC 6238)',
    body: BEGIN_TOTP_BODY,
    response: {
      200: TOTP_SECRET,
    },
    handler: async ({ caller, body, raw }) =>
      accounts().beginTotp(userOf(caller), body.password, transport.facts(raw).remoteAddress),
  })

  route('PUT /auth/totp', {
    operationId: 'confirmTotp',
    summary: 'Confirm the second factor with a code. From then on, signing in requires a code',
    body: CONFIRM_TOTP_BODY,
    response: {
      200: RECOVERY_CODES,
    },
    handler: async ({ caller, body }) => ({ recovery_codes: await accounts().confirmTotp(userOf(caller), body.code) }),
  })

  route('POST /auth/totp/remove', {
    operationId: 'removeTotp',
    summary: 'Remove your second factor',
    body: REMOVE_TOTP_BODY,
    response: done,
    handler: async ({ caller, body, raw }, reply) => {
      await accounts().removeTotp(userOf(caller), body.password, transport.facts(raw).remoteAddress)
      return reply.code(204).send(undefined)
    },
  })

  route('POST /auth/invitation', {
    operationId: 'takeInvitation',
    summary:
      'Accept an invitation by setting a password. If no password is sent, the request only looks up the invited user',
    body: TAKE_INVITATION_BODY,
    response: { 200: INVITEE },
    handler: async (request) => {
      const { body, headers, raw } = request
      const { secret, password } = body
      if (!isFromOwnPage(headers))
        throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Cross-origin requests cannot accept invitations')
      const { name, role } =
        password === undefined
          ? people().invitations.find(secret)
          : await people().invitations.accept(secret, password, {
              from: transport.facts(raw).remoteAddress,
              record: request.recordAct,
            })
      request.actNote = name
      return { name, role }
    },
  })
}
