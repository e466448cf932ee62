import { z } from 'zod'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  APPROVE_PUSH,
  CONNECTED_REPOSITORY,
  DEPLOY_HEAD,
  PUSH_LOG,
  PUSH_LOG_QUERY,
  REPOSITORIES,
  REPOSITORY,
  REPOSITORY_REQUEST,
  type RepositoryStatus,
} from '../../pushes/contract/repository.ts'
import { FILE_EDIT, FILE_VERSION, NEW_FILE, STORED_FILE } from '../../pushes/contract/stored-file.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import type { Permit } from '../../access/rights/permit.ts'
import {
  ownersProject,
  requireBranch,
  requireItsPreviews,
  visibleRepository,
} from '../../access/projects/repository-rights.ts'
import { approverRank } from '../../access/projects/approvals.ts'

const params = z.object({ name: PROJECT_NAME })

/** Routes for the repositories whose pushes are deployed. Coordinator only. */
export function registerRepositoryRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const repositories = coordinatorPart(needs.repositories, needs.membership, 'watch repositories')

  function shown(repository: RepositoryStatus, permit: Permit) {
    return toSnakeCase(visibleRepository(permit, repository))
  }

  function find(name: string): RepositoryStatus | undefined {
    return repositories()
      .list()
      .find((each) => each.name === name)
  }

  route('GET /api/repos', {
    operationId: 'listRepositories',
    summary: 'List the connected repositories and their latest pushes',
    response: { 200: REPOSITORIES },
    handler: async ({ rights }) => {
      const permit = rights.own()
      const own = repositories()
        .list()
        .filter(({ name }) => permit.hasProject(name))
      return {
        repositories: own.map((repository) => shown(repository, permit)),
        database_versions: needs.databases?.suggestedVersions(),
      }
    },
  })

  route('POST /api/repos', {
    operationId: 'addRepository',
    summary: 'Connect a repository, or change its settings',
    description: 'A connected repository keeps its credentials, and the settings that the request omits.',
    body: REPOSITORY_REQUEST,
    response: { 200: CONNECTED_REPOSITORY },
    handler: async (request) => {
      const { body, caller, rights } = request
      const settings = rights.isAdmin ? body : { ...body, project: ownersProject(rights, body) }
      const connected = await repositories().add(toCamelCase(settings), principalLabel(caller), !rights.isAdmin)
      const { name, url, branch } = connected.repository
      request.actNote = `${name} from ${branch} of ${url}${body.without_sandbox ? ', without a sandbox' : ''}`
      return { ...toSnakeCase(connected), repository: shown(connected.repository, rights.own()) }
    },
  })

  route('DELETE /api/repos/{name}', {
    operationId: 'removeRepository',
    summary: 'Disconnect a repository and delete its credentials. The project and its previews keep running',
    params,
    response: { 204: noBody('Disconnected') },
    handler: async ({ params: { name }, rights }, reply) => {
      requireItsPreviews(rights.owned(), find(name), 'disconnect the repository')
      await repositories().remove(name)
      return reply.code(204).send(undefined)
    },
  })

  route('POST /api/repos/{name}/deploy', {
    operationId: 'deployRepository',
    summary: 'Deploy the head of a branch, even if it has failed or was rolled back',
    params,
    body: DEPLOY_HEAD.nullish(),
    response: { 202: REPOSITORY },
    handler: async ({ params: { name }, body, rights }, reply) => {
      requireBranch(rights.own(), find(name), body?.branch)
      const repository = await repositories().deploy(name, body?.branch, body?.skip_checks)
      return reply.code(202).send(shown(repository, rights.own()))
    },
  })

  route('POST /api/repos/{name}/approve', {
    operationId: 'approvePush',
    summary: 'Approve what a push is waiting for, and deploy it',
    description: "Its plan is in the push's log. The approval is refused if the branch has a newer commit.",
    params,
    body: APPROVE_PUSH,
    response: { 202: REPOSITORY },
    handler: async (request, reply) => {
      const { params, body, caller, rights } = request
      requireBranch(rights.own(), find(params.name), body.branch)
      const rank = approverRank(rights)
      request.actNote = `commit ${body.commit}`
      const status = await repositories().approve(params.name, toCamelCase(body), { by: principalLabel(caller), rank })
      return reply.code(202).send(shown(status, rights.own()))
    },
  })

  route('GET /api/repos/{name}/log', {
    operationId: 'getPushLog',
    summary: "Get the log of a branch's latest push",
    params,
    querystring: PUSH_LOG_QUERY,
    response: { 200: PUSH_LOG },
    handler: async ({ params: { name }, query, rights }) => {
      requireBranch(rights.own(), find(name), query.branch)
      const { push, log } = await repositories().log(name, query.branch, query.poll === 'true')
      // The log quotes the plan as the project's token saw it.
      const { text: lines } = rights.withoutForeignNames({ text: log.lines }, [push.branch, push.subject])
      return toSnakeCase({ push, log: { ...log, lines } })
    },
  })

  route('POST /api/repos/{name}/file', {
    operationId: 'createFromFile',
    summary: 'Create a project that has a stored file and no repository. It waits for approval as a push does',
    params,
    body: NEW_FILE,
    response: { 202: REPOSITORY },
    handler: async ({ params: { name }, body, caller }, reply) =>
      reply.code(202).send(toSnakeCase(await repositories().createFromFile(name, body, principalLabel(caller)))),
  })

  route('GET /api/repos/{name}/file', {
    operationId: 'getStoredFile',
    summary: 'Get the project file that the cluster stores, and its draft',
    params,
    response: { 200: STORED_FILE },
    handler: async ({ params: { name } }) => toSnakeCase(repositories().file(name)),
  })

  route('PUT /api/repos/{name}/file', {
    operationId: 'editStoredFile',
    summary: 'Store a draft of the project file. A push plans it, and waits for approval',
    params,
    body: FILE_EDIT,
    response: { 202: REPOSITORY },
    handler: async ({ params: { name }, body, caller, rights }, reply) => {
      requireItsPreviews(rights.own(), find(name), 'edit the stored file')
      const repository = await repositories().editFile(name, toCamelCase(body), principalLabel(caller))
      return reply.code(202).send(shown(repository, rights.own()))
    },
  })

  route('POST /api/repos/{name}/discard', {
    operationId: 'discardDraft',
    summary: "Discard the stored file's draft",
    params,
    body: FILE_VERSION,
    response: { 200: REPOSITORY },
    handler: async ({ params: { name }, body, rights }) =>
      shown(await repositories().discardDraft(name, body.version), rights.own()),
  })

  // The signature covers the bytes of the body, so this route reads them itself.
  void app.register(async (subApp: App) => {
    subApp.removeAllContentTypeParsers()
    subApp.addContentTypeParser('*', (_request, _payload, done) => done(null))
    routesOf(subApp, 'deployments')('POST /api/repos/{name}/webhook', {
      operationId: 'notifyRepository',
      summary: 'Make the leader check a repository now',
      description:
        'Needs `X-Hub-Signature-256`, `X-Hub-Signature`, `X-Gitea-Signature` or `X-Gitlab-Token`. The content of the body is ignored.',
      params,
      response: { 204: noBody('Accepted') },
      handler: async ({ params: { name }, headers, raw }, reply) => {
        await repositories().notify(name, { headers, body: raw.iterator({ destroyOnReturn: false }) })
        return reply.code(204).send(undefined)
      },
    })
  })
}
