import { SECRET, SECRETS } from '../../deploy/contract/api-schemas.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { principalLabel } from '../../base/cluster/identity.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { SET_SECRET_BODY, SET_SECRETS_BODY } from './requests.ts'
import { requireDeletable, requireSettable, visibleSecrets } from '../../access/projects/secret-rights.ts'

const PARAMS = z.object({
  name: z.string().min(1).max(128).register(SCHEMA_DOCS, {
    description: 'May contain letters, digits, `_`, `-`, `.` and `/`. In the URL, encode `/` as `%2F`',
  }),
})

/** Routes for secrets. Coordinator only. The API never returns a secret's value. Only the services that reference a secret receive its value. */
export function registerSecretRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'secrets')
  const secrets = coordinatorPart(needs.secrets, needs.membership, 'store secrets')

  route('GET /api/secrets', {
    operationId: 'listSecrets',
    summary: 'List secrets and the services that use them. The values of the secrets are not included',
    response: { 200: SECRETS },
    handler: async ({ rights }) => ({ secrets: toSnakeCase(visibleSecrets(needs, rights, secrets().list())) }),
  })

  route('PUT /api/secrets/{name}', {
    operationId: 'setSecret',
    summary: 'Set a secret; the services that use it are updated one at a time',
    description:
      'The value is sent only in the body, so it never appears in request logs. An operator may set only a secret that a service uses, or that is named after a project or a service.',
    params: PARAMS,
    body: SET_SECRET_BODY,
    response: { 200: SECRET },
    handler: async ({ params: { name }, body: { value, mode }, caller, rights }) => {
      requireSettable(needs, rights, secrets().list([name]), [name])
      return toSnakeCase(await secrets().set(name, value, principalLabel(caller), mode))
    },
  })

  route('PUT /api/secrets', {
    operationId: 'setSecrets',
    summary: 'Set several secrets, all or none; each service that uses them is updated once',
    description: 'The limits of `PUT /api/secrets/{name}` apply to each.',
    body: SET_SECRETS_BODY,
    response: { 200: SECRETS },
    handler: async (request) => {
      const { body, caller } = request
      const names = body.secrets.map(({ name }) => name)
      request.actNote = names.join(', ')
      requireSettable(needs, request.rights, secrets().list(names), names)
      return { secrets: toSnakeCase(await secrets().setAll(body.secrets, principalLabel(caller))) }
    },
  })

  route('DELETE /api/secrets/{name}', {
    operationId: 'deleteSecret',
    summary: 'Delete a secret that no service uses',
    params: PARAMS,
    response: { 204: noBody('Deleted') },
    handler: async ({ params: { name }, caller, rights }, reply) => {
      requireDeletable(needs, rights, name)
      await secrets().delete(name, principalLabel(caller))
      return reply.code(204).send(undefined)
    },
  })
}
