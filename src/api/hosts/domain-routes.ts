import { z } from 'zod'
import { principalLabel } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import { parseDefaultDomain } from '../../base/net/default-host.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import type { DomainGrant } from '../../gateway/contract/gateway-admin.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { knownProjects } from '../../access/rights/rights.ts'
import { HOST_TEXT } from './requests.ts'
import { DOMAIN_GRANT, DOMAIN_GRANTS } from './schemas.ts'
import { requireGrantable } from '../../access/hosts/domain-rights.ts'

/** Routes for the domains that admins grant to projects. Coordinator only. */
export function registerDomainRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'hosts')
  const admin = coordinatorPart(needs.gatewayAdmin, needs.membership, 'manage gateways and hosts')
  const params = z.object({ domain: HOST_TEXT, project: PROJECT_NAME })
  const viewOf = ({ atMs, ...grant }: DomainGrant, known: readonly string[]): z.infer<typeof DOMAIN_GRANT> => ({
    ...grant,
    set_at_ms: atMs,
    is_project_known: known.includes(grant.project),
  })

  route('GET /api/domain-grants', {
    operationId: 'listDomainGrants',
    summary: 'List the domains that are granted to projects',
    response: { 200: DOMAIN_GRANTS },
    handler: async ({ rights }) => {
      const { hasProject } = rights.visible()
      const known = knownProjects(needs)
      const visible = admin()
        .domainGrants.list()
        .filter(({ project }) => hasProject(project))
      return { grants: visible.map((grant) => viewOf(grant, known)) }
    },
  })

  route('PUT /api/domain-grants/{domain}/{project}', {
    operationId: 'grantDomain',
    summary: "Let a project's members, tokens and pushes add hosts at and below a domain",
    params,
    response: { 200: DOMAIN_GRANT },
    handler: async ({ params: { domain: typed, project }, caller }) => {
      const domain = parseDefaultDomain(typed)
      requireGrantable(domain)
      const grant = { domain, project, by: principalLabel(caller), atMs: needs.clock.wallMs() }
      await admin().domainGrants.add(grant)
      return viewOf(grant, knownProjects(needs))
    },
  })

  route('DELETE /api/domain-grants/{domain}/{project}', {
    operationId: 'revokeDomain',
    summary: "Revoke a project's domain, and keep the existing hosts",
    params,
    response: { 204: noBody('Revoked') },
    handler: async ({ params: { domain: typed, project } }, reply) => {
      const domain = parseDefaultDomain(typed)
      if (!(await admin().domainGrants.remove({ domain, project })))
        throw new RpcError('P2P_HTTP_NOT_FOUND', `${domain} is not granted to ${project}. See: p2p hosts grants`)
      return reply.code(204).send(undefined)
    },
  })
}
