import { z } from 'zod'
import { projectRequests } from '../../access/projects/project-requests.ts'
import type { Rights } from '../../access/rights/rights.ts'
import type { Permit } from '../../access/rights/permit.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { PROJECT } from '../../deploy/contract/project-schemas.ts'
import {
  OUTDATED,
  OUTDATED_QUERY,
  UPDATE_PLAN,
  UPDATE_REQUEST,
  type Updates,
  type UpdateFilter,
} from '../../updates/contract/updates.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

const LISTING = { querystring: OUTDATED_QUERY, response: { 200: OUTDATED } }
const UPDATING = { params: z.object({ project: PROJECT_NAME }), body: UPDATE_REQUEST }

/** Routes that list and install newer builds of images and runtimes. Coordinator only. */
export function registerUpdateRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const cluster = coordinatorPart(needs.updates, needs.membership, 'manage projects')
  const { known, rightsOf, updateOf, shownPlan, deploy } = projectRequests(needs)

  function filterOf(
    { project, nodes }: z.infer<typeof OUTDATED_QUERY>,
    rights: Rights,
    { hasService, limits }: Permit,
  ): UpdateFilter {
    if (project !== undefined) known(project, rights)
    return { project, hasService, hasNodes: nodes === 'true' && !limits }
  }

  function prepare(
    project: string,
    body: z.infer<typeof UPDATE_REQUEST>,
    rights: Rights,
  ): ReturnType<Updates['prepare']> {
    // Preparing stores bundles, so the caller's rights are checked first.
    rightsOf(known(project, rights).name, rights)
    return cluster().prepare(project, toCamelCase(body).images)
  }

  route('GET /api/outdated', {
    ...LISTING,
    operationId: 'listOutdated',
    summary: 'List images and runtimes, and whether they had a newer build at the last check',
    handler: async ({ query, rights }) =>
      toSnakeCase({ items: await cluster().list(filterOf(query, rights, rights.visible())) }),
  })

  route('POST /api/outdated', {
    ...LISTING,
    operationId: 'checkOutdated',
    summary: 'Check for newer builds',
    description: 'It checks and lists only the services that the caller may change.',
    handler: async ({ query, rights }) => {
      const own = rights.own()
      const filter = filterOf(query, rights, own)
      if (query.project !== undefined) rightsOf(query.project, rights)

      await cluster().check(filter, !own.limits)
      return toSnakeCase({ items: await cluster().list(filter) })
    },
  })

  route('POST /api/projects/{project}/update/plan', {
    ...UPDATING,
    operationId: 'planUpdate',
    summary: "Preview an update of a project's images and runtimes",
    response: { 200: UPDATE_PLAN },
    handler: async ({ params: { project }, body, rights }) => {
      const { updates, items } = await prepare(project, body, rights)
      const change = { updates, isIntended: body.is_intended }
      const plan = updates.length > 0 ? await shownPlan(updateOf(project, change, rights), rights) : undefined
      return toSnakeCase({ plan, items })
    },
  })

  route('POST /api/projects/{project}/update', {
    ...UPDATING,
    operationId: 'updateProject',
    summary: "Update a project's images and runtimes, and keep its code",
    description:
      'If one service fails, the others return to their previous versions, unless they may have converted data.',
    response: { 202: PROJECT },
    handler: async (incoming, reply) => {
      const {
        params: { project },
        body,
        rights,
      } = incoming
      const { updates } = await prepare(project, body, rights)
      if (updates.length === 0)
        return reply.code(202).send(toSnakeCase({ ...known(project, rights), operation: undefined }))

      const change = { updates, isIntended: body.is_intended }
      const status = await deploy(change, updateOf(project, change, rights), incoming)
      return reply.code(202).send(toSnakeCase(status))
    },
  })
}
