import { z } from 'zod'
import { projectRequests } from '../../access/projects/project-requests.ts'
import type { Rights } from '../../access/rights/rights.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { NO_HOST_STEPS } from '../../deploy/contract/host-steps.ts'
import { HOST_COMPARISON, PROJECT, PROJECT_PLAN } from '../../deploy/contract/project-schemas.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'
import { formatHost, parseHost } from '../../gateway/index.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { HOST_COMPARISON_QUERY, MIGRATE_QUERY } from './requests.ts'

const PARAMS = z.object({ project: PROJECT_NAME })

/** Routes for the changes of a project that need no file. Coordinator only. */
export function registerProjectChangeRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')
  const growth = coordinatorPart(needs.copyGrowth, needs.membership, 'manage projects')
  const { known } = projectRequests(needs)

  function migrationOf(project: string, query: z.infer<typeof MIGRATE_QUERY>, rights: Rights): ProjectRequest {
    known(project, rights)
    return projects().releaseCommandRequest({
      project,
      rights: rights.toDeploy(project),
      isForAll: query.all === 'true',
    })
  }

  route('GET /api/projects/{project}/migrate', {
    operationId: 'previewProjectMigration',
    summary: "Preview which release commands a project's data lacks",
    params: PARAMS,
    querystring: MIGRATE_QUERY,
    response: { 200: PROJECT_PLAN },
    handler: async ({ params: { project }, query, rights }) =>
      toSnakeCase(await projects().plan(migrationOf(project, query, rights))),
  })

  route('POST /api/projects/{project}/migrate', {
    operationId: 'migrateProject',
    summary: "Run the release commands that a project's data lacks, as after a restore",
    params: PARAMS,
    querystring: MIGRATE_QUERY,
    response: { 202: PROJECT },
    handler: async ({ params: { project }, query, caller, rights }, reply) => {
      const status = await projects().deploy(migrationOf(project, query, rights), NO_HOST_STEPS, principalLabel(caller))
      return reply.code(202).send(toSnakeCase(status))
    },
  })

  route('POST /api/projects/{project}/copies', {
    operationId: 'addProjectCopies',
    summary:
      'Add the copies that have become possible to the databases and buckets whose file names no number of copies',
    params: PARAMS,
    response: { 202: PROJECT },
    handler: async ({ params: { project }, caller, rights }, reply) => {
      known(project, rights)
      const request = await growth().requestFor(project, rights.toDeploy(project))
      return reply.code(202).send(toSnakeCase(await projects().deploy(request, NO_HOST_STEPS, principalLabel(caller))))
    },
  })

  route('GET /api/projects/{project}/host-comparison', {
    operationId: 'compareProjectHost',
    summary: 'Preview what routing or removing one host would change in a project',
    params: PARAMS,
    querystring: HOST_COMPARISON_QUERY,
    response: { 200: HOST_COMPARISON },
    handler: async ({ params: { project }, query, rights }) => {
      const host = formatHost(parseHost(query.host))
      return { comparison: toSnakeCase(projects().compareHost(known(project, rights).name, host, query.service)) }
    },
  })
}
