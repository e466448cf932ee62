import { PASSKEY } from '../../access/contract/user-schemas.ts'
import { PASSKEY_OPTIONS } from './schemas.ts'
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { relyingPartyOf } from './relying-party.ts'
import { isFromOwnPage } from '../auth/session-cookie.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { userNameOf } from './account-routes.ts'
import { ADD_PASSKEY_BODY, BEGIN_PASSKEY_BODY } from './requests.ts'

/** Routes for adding and removing passkeys (WebAuthn) and for starting a passkey sign-in. Coordinator only. */
export function registerPasskeyRoutes(app: App, { people: known, membership, transport }: RouteNeeds): void {
  const route = routesOf(app, 'access')
  const people = coordinatorPart(known, membership, 'manage users')

  route('POST /auth/passkeys/sign-in', {
    operationId: 'beginPasskeySignIn',
    summary: 'Get a challenge for a passkey sign-in; send the signed result to `POST /auth/session`',
    response: { 200: PASSKEY_OPTIONS },
    handler: async ({ headers }) => {
      if (!isFromOwnPage(headers)) throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Cross-origin requests cannot sign in')
      return { options: (await people().signIns.beginPasskey(relyingPartyOf(headers))) as Record<string, unknown> }
    },
  })

  route('POST /auth/passkeys/begin', {
    operationId: 'beginPasskey',
    summary: 'Get the options for creating a passkey',
    body: BEGIN_PASSKEY_BODY,
    response: { 200: PASSKEY_OPTIONS },
    handler: async ({ caller, body, headers, raw }) => {
      const party = relyingPartyOf(headers)
      const from = transport.facts(raw).remoteAddress
      const { accounts } = people()
      const options = await accounts.beginPasskey(userNameOf(accounts, caller), body.password, { from, party })
      return { options: options as Record<string, unknown> }
    },
  })

  route('POST /auth/passkeys', {
    operationId: 'addPasskey',
    summary: 'Register a passkey created by the browser',
    body: ADD_PASSKEY_BODY,
    response: { 201: PASSKEY },
    handler: async ({ caller, body, headers }, reply) => {
      const created = { label: body.label, registration: body.passkey }
      const { accounts } = people()
      const passkey = await accounts.addPasskey(userNameOf(accounts, caller), created, relyingPartyOf(headers))
      return reply.code(201).send(toSnakeCase(passkey))
    },
  })

  route('DELETE /auth/passkeys/{id}', {
    operationId: 'removePasskey',
    summary: 'Remove one of your passkeys',
    params: z.object({ id: z.string().max(64) }),
    response: { 204: noBody('Removed') },
    handler: async ({ caller, params }, reply) => {
      const { accounts } = people()
      await accounts.removePasskey(userNameOf(accounts, caller), params.id)
      return reply.code(204).send(undefined)
    },
  })
}
