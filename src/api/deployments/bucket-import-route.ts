import { z } from 'zod'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { IMPORT_VOLUME } from '../../buckets/contract/volume-import.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

/** Coordinator only. */
export function registerBucketImportRoute(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const operations = coordinatorPart(needs.operations, needs.membership, 'manage deployments')
  route('POST /api/buckets/{service}/import', {
    operationId: 'importVolume',
    summary: "Copy a volume's files into a bucket of the same project",
    description: 'It replaces no object that an app has written, and can be repeated.',
    params: z.object({ service: SERVICE_NAME }),
    body: IMPORT_VOLUME,
    response: { 202: OPERATION },
    handler: async ({ params, body, caller }, reply) => {
      const operation = await operations().importVolume(params.service, body, principalLabel(caller))
      return reply.code(202).send(toSnakeCase(operation))
    },
  })
}
