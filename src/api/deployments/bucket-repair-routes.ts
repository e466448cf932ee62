import { z } from 'zod'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { FAILOVER_BODY, REBUILD_BODY } from './requests.ts'

/** Routes for the copies of buckets. Coordinator only. */
export function registerBucketRepairRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const repairs = coordinatorPart(needs.bucketRepairs, needs.membership, 'repair buckets')
  const shared = {
    description: 'This starts the change. `bucket` in `GET /api/deployments/{service}` shows its progress.',
    params: z.object({ service: SERVICE_NAME }),
    response: { 202: z.object({}) },
  }

  route('POST /api/buckets/{service}/recover', {
    ...shared,
    operationId: 'recoverBucket',
    summary: 'Continue with the only copy of a bucket that is left',
    body: FAILOVER_BODY,
    handler: async ({ params, body }, reply) => {
      await repairs().recover(params.service, body.accept_loss)
      return reply.code(202).send({})
    },
  })

  route('POST /api/buckets/{service}/rebuild', {
    ...shared,
    operationId: 'rebuildBucketCopy',
    summary: 'Set a copy of a bucket aside, and fill a new one from the others',
    body: REBUILD_BODY,
    handler: async ({ params, body }, reply) => {
      await repairs().rebuild(params.service, body.node_id)
      return reply.code(202).send({})
    },
  })
}
