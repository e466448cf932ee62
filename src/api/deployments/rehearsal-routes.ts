import { z } from 'zod'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { rehearsalOf } from '../../access/projects/rehearsal-rights.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
import { REHEARSAL_START } from '../../deploy/contract/project-schemas.ts'
import { PORT_FORWARD_PROTOCOL } from '../../gateway/index.ts'
import { PREVIEW_NAME } from '../../pushes/contract/preview-schemas.ts'
import { REHEARSAL_DATA } from '../../pushes/contract/rehearsals.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

const PARAMS = z.object({ project: PROJECT_NAME, name: PREVIEW_NAME })

/** Routes for the steps of `p2p try`. A rehearsal is deployed and removed like any preview. Coordinator only. */
export function registerRehearsalRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const previews = coordinatorPart(needs.previews, needs.membership, 'manage previews')
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')

  route('GET /api/projects/{project}/rehearsal', {
    params: z.object({ project: PROJECT_NAME }),
    operationId: 'getRehearsalStart',
    summary: "Get what the rehearsal of a project's next change starts from",
    response: { 200: REHEARSAL_START },
    handler: async ({ params: { project }, rights }) => {
      rights.own().requireProject(project, projects().servicesOf(project))
      return projects().rehearsalStart(project)
    },
  })

  route('GET /api/previews/{project}/{name}/site', {
    operationId: 'visitRehearsal',
    summary: "Open HTTP connections to a rehearsal's own gateway",
    description:
      'It is an upgrade like that of `GET /services/{name}/forward/{port}`. A rehearsal is removed a minute after its last such connection or operation. An agent may also name a preview that only agents have deployed.',
    params: PARAMS,
    response: {},
    handler: ({ params, rights }) => {
      rights.own().requirePreview(params)
      const message = `This route supports only an upgrade to ${PORT_FORWARD_PROTOCOL}. Use p2p try`
      throw new RpcError('P2P_HTTP_UPGRADE_REQUIRED', message)
    },
  })

  route('POST /api/previews/{project}/{name}/examine', {
    operationId: 'examineRehearsal',
    summary: "Look for the data that a rehearsal's instances keep outside their volumes",
    params: PARAMS,
    response: { 200: REHEARSAL_DATA },
    handler: async ({ params, rights }) =>
      toSnakeCase(await previews().rehearsals.examine(rehearsalOf(params, rights))),
  })

  route('POST /api/previews/{project}/{name}/restart', {
    operationId: 'restartRehearsal',
    summary: 'Replace every instance of a rehearsal',
    params: PARAMS,
    response: { 202: OPERATION },
    handler: async ({ params, caller, rights }, reply) => {
      const operation = await previews().rehearsals.restart(rehearsalOf(params, rights), principalLabel(caller))
      return reply.code(202).send(toSnakeCase(operation))
    },
  })
}
