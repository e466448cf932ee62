import { PASSKEY } from '../../access/contract/user-schemas.ts'
import { PASSKEY_OPTIONS } from './schemas.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { relyingPartyOf } from './relying-party.ts'
import { isFromOwnPage } from '../auth/session-cookie.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { responses } from '../server/response-schemas.ts'
import { userNameOf } from './account-routes.ts'
import { ADD_PASSKEY_BODY, BEGIN_PASSKEY_BODY } from './requests.ts'

/** Routes for adding and removing passkeys (WebAuthn) and for starting a passkey sign-in. Coordinator only. */
export function registerPasskeyRoutes(app: App, { people: known, membership, transport }: RouteNeeds): void {
  const people = coordinatorPart(known, membership, 'manage users')
  const tags = ['access']

  app.route({
    method: 'POST',
    url: '/auth/passkeys/sign-in',
    schema: {
      operationId: 'beginPasskeySignIn',
      summary: 'Get a challenge for a passkey sign-in; send the signed result to `POST /auth/session`',
      tags,
      response: responses({ 200: PASSKEY_OPTIONS }),
    },
    handler: async ({ headers }) => {
      if (!isFromOwnPage(headers)) throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Cross-origin requests cannot sign in')
      return { options: (await people().signIns.beginPasskey(relyingPartyOf(headers))) as Record<string, unknown> }
    },
  })

  app.route({
    method: 'POST',
    url: '/auth/passkeys/begin',
    schema: {
      operationId: 'beginPasskey',
      summary: 'Get the options for creating a passkey',
      tags,
      body: BEGIN_PASSKEY_BODY,
      response: responses({ 200: PASSKEY_OPTIONS }),
    },
    handler: async ({ caller, body, headers, raw }) => {
      const party = relyingPartyOf(headers)
      const from = transport.facts(raw).remoteAddress
      const { accounts } = people()
      const options = await accounts.beginPasskey(userNameOf(accounts, caller), body.password, { from, party })
      return { options: options as Record<string, unknown> }
    },
  })

  app.route({
    method: 'POST',
    url: '/auth/passkeys',
    schema: {
      operationId: 'addPasskey',
      summary: 'Register a passkey created by the browser',
      tags,
      body: ADD_PASSKEY_BODY,
      response: responses({ 201: PASSKEY }),
    },
    handler: async ({ caller, body, headers }, reply) => {
      const created = { label: body.label, registration: body.passkey }
      const { accounts } = people()
      const passkey = await accounts.addPasskey(userNameOf(accounts, caller), created, relyingPartyOf(headers))
      return reply.code(201).send(toSnakeCase(passkey))
    },
  })

  app.route({
    method: 'DELETE',
    url: '/auth/passkeys/:id',
    schema: {
      operationId: 'removePasskey',
      summary: 'Remove one of your passkeys',
      tags,
      params: z.object({ id: z.string().max(64) }),
      response: responses({ 204: z.undefined().register(SCHEMA_DOCS, { description: 'Removed' }) }),
    },
    handler: async ({ caller, params }, reply) => {
      const { accounts } = people()
      await accounts.removePasskey(userNameOf(accounts, caller), params.id)
      return reply.code(204).send(undefined)
    },
  })
}
