import { z } from 'zod'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { RpcError } from '../../base/errors.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { parseDefaultDomain } from '../../base/net/default-host.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type {
  GatewayAdmin,
  Gateway,
  CustomCertificate,
  Host,
  HostChange,
} from '../../gateway/contract/gateway-admin.ts'
import { formatHost, HostTable, isAddressRange, isDashboard, parseHost } from '../../gateway/index.ts'
import { ROUTE_RANGES_MS } from '../../gateway/contract/route-traffic.ts'
import { percentileMs } from '../../base/duration-histogram.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { registerDomainRoutes } from './domain-routes.ts'
import {
  DASHBOARD_NAME,
  movedRoute,
  requireKnownPort,
  inheritedRules,
  requireKeptRules,
} from '../../gateway/hosts/index.ts'
import { hostPermit } from '../../access/hosts/host-rights.ts'
import {
  DEFAULT_DOMAIN,
  GATEWAY,
  GATEWAYS,
  CUSTOM_CERTIFICATE,
  CUSTOM_CERTIFICATES,
  HOST,
  HOST_FINDINGS,
  HOST_ROUTES,
  HOST_ROUTES_QUERY,
  HOSTS,
} from './schemas.ts'
import { ADD_CERTIFICATE_BODY, HOST_TEXT, PLAN_HOST_BODY, setGatewayBody, SET_HOST_BODY } from './requests.ts'
import { permittedChange, permittedTarget, requireRemovable } from '../../access/hosts/host-changes.ts'
import type { ClientRules } from '../../base/net/client-rules.ts'
import { encodePath } from '../../base/net/web-paths.ts'

const DELETED = noBody('Deleted')
const CHECK_MS_MAX = 25_000

/** Routes for managing gateways and hosts. Coordinator only. */
export function registerHostRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'hosts')
  const gatewayAdmin = coordinatorPart(needs.gatewayAdmin, needs.membership, 'manage gateways and hosts')
  registerGatewayRoutes(app, needs, gatewayAdmin)
  registerCertificateRoutes(app, gatewayAdmin)
  registerDefaultDomainRoutes(app, gatewayAdmin)
  registerDomainRoutes(app, needs)

  route('GET /api/hosts', {
    operationId: 'listHosts',
    summary: 'List hosts and their targets',
    response: { 200: HOSTS },
    handler: async ({ rights }) => {
      const admin = gatewayAdmin()
      const stats = new Map(needs.dashboard?.hosts().map((each) => [each.host, each]))
      const hosts = admin.hosts()
      const table = new HostTable(hosts)
      const permit = rights.visible()
      const dns = dnsViews(needs)
      const shown = hosts.filter((host) => permit.hasHost(host, hosts))
      return {
        hosts: shown.map((host) => ({
          ...hostView(admin, host, table),
          ...stats.get(formatHost(host)),
          dns: dns.get(host.name),
        })),
        default_domain: admin.defaultDomain(),
      }
    },
  })

  route('GET /api/hosts/{host}/routes', {
    operationId: 'listHostRoutes',
    summary: "List a host's recent requests by method and path pattern, busiest first",
    params: z.object({ host: HOST_TEXT.register(SCHEMA_DOCS, { description: 'With `/` as `%2F`' }) }),
    querystring: HOST_ROUTES_QUERY,
    response: { 200: HOST_ROUTES },
    handler: async ({ params, query }) => {
      const admin = gatewayAdmin()
      const host = formatHost(parseHost(params.host))
      if (!admin.hosts().some((each) => formatHost(each) === host)) throw unknown(`Host ${host} not found`, host, [])
      const { routes, spanMs, missing } = await admin.routes(host, ROUTE_RANGES_MS[query.range])
      const rows = routes.map(([route, { requests, failures, clientErrors, fineDurations = [] }]) => ({
        route,
        requests,
        requests_per_s: requests / Math.max(1, spanMs / 1_000),
        errors: failures,
        client_errors: clientErrors,
        p95_ms: percentileMs(fineDurations, 0.95) ?? null,
      }))
      return {
        routes: rows.sort((a, b) => b.requests - a.requests),
        span_ms: Math.round(spanMs),
        missing_gateways: missing,
      }
    },
  })

  route('PUT /api/hosts', {
    operationId: 'setHost',
    summary: 'Route a host to a service or a redirect, or change its settings',
    body: SET_HOST_BODY,
    response: { 200: HOST },
    handler: async ({ body: { service: named, move, force, ...request }, rights }) => {
      const service = named === undefined ? undefined : permittedTarget(needs, rights, named)
      const admin = gatewayAdmin()
      const permitted = (): Promise<HostChange> =>
        permittedChange({ needs, admin, rights, permit: hostPermit(needs, rights) }, { ...request, service })
      let change = await permitted()
      requireKnownPort(needs, admin.hosts(), change)

      if (!force) {
        await admin.setHost(change, { move, dryRun: true })
        const route = movedRoute(needs, admin.hosts(), change)
        const problem = (route && (await needs.operations?.moveProblem(route))) || (await admin.openPortProblem(change))
        if (problem)
          throw new RpcError('P2P_DEPLOY_REFUSED', `${problem}. To route it anyway, run p2p hosts set with --force`)
        // The host may have changed hands during the checks.
        change = await permitted()
      }

      const set = await admin.setHost(change, { move })
      return { ...hostView(admin, set, new HostTable(admin.hosts())), dns: dnsViews(needs).get(set.name) }
    },
  })

  route('POST /api/hosts/{host}/plan', {
    operationId: 'planHost',
    summary: 'Check that the caller could route a host to a service',
    description:
      'Changes nothing. Fails with the same errors as `PUT /api/hosts`, but the service need not be deployed yet. Like a deploy, it also refuses a host that would open a protected service.',
    params: z.object({ host: HOST_TEXT.register(SCHEMA_DOCS, { description: 'With `/` as `%2F`' }) }),
    body: PLAN_HOST_BODY,
    response: {
      204: noBody('The change would be accepted'),
    },
    handler: async ({ params: { host }, body, rights }, reply) => {
      const admin = gatewayAdmin()
      const change = await permittedChange(
        { needs, admin, rights, permit: hostPermit(needs, rights) },
        { host, ...body },
      )
      await admin.setHost(change, { dryRun: true })
      requireKeptRules(admin.hosts(), [{ ...body, host: formatHost(change) }])
      return reply.code(204).send(undefined)
    },
  })

  route('DELETE /api/hosts/{host}', {
    operationId: 'removeHost',
    summary: 'Remove a host',
    params: z.object({
      host: HOST_TEXT.register(SCHEMA_DOCS, { description: 'With `/` as `%2F`' }),
    }),
    response: { 204: DELETED },
    handler: async ({ params: { host }, rights }, reply) => {
      const admin = gatewayAdmin()
      requireRemovable({ needs, admin, rights }, parseHost(host))
      if (!(await admin.removeHost(parseHost(host)))) {
        throw unknown(`Host ${host} not found`, host, rights.seesAll ? admin.hosts().map(formatHost) : [])
      }
      return reply.code(204).send(undefined)
    },
  })
}

function registerDefaultDomainRoutes(app: App, gatewayAdmin: () => GatewayAdmin): void {
  const route = routesOf(app, 'hosts')

  route('PUT /api/default-domain', {
    operationId: 'setDefaultDomain',
    summary: 'Set the domain in which new projects get a host',
    body: DEFAULT_DOMAIN,
    response: { 200: DEFAULT_DOMAIN },
    handler: async ({ body }) => {
      const domain = parseDefaultDomain(body.domain)
      await gatewayAdmin().setDefaultDomain(domain)
      return { domain }
    },
  })

  route('DELETE /api/default-domain', {
    operationId: 'removeDefaultDomain',
    summary: 'Remove the default domain, and keep the existing hosts',
    response: { 204: DELETED },
    handler: async (_, reply) => {
      await gatewayAdmin().setDefaultDomain(undefined)
      return reply.code(204).send(undefined)
    },
  })
}

function registerCertificateRoutes(app: App, gatewayAdmin: () => GatewayAdmin): void {
  const route = routesOf(app, 'hosts')
  const params = z.object({ name: HOST_TEXT })

  route('GET /api/hosts/{host}/check', {
    operationId: 'checkHost',
    summary: "Check each step that a client's request takes to reach a host, and report any problems",
    params: z.object({ host: HOST_TEXT.register(SCHEMA_DOCS, { description: 'With `/` as `%2F`' }) }),
    response: { 200: HOST_FINDINGS },
    handler: async ({ params: { host } }) => {
      const admin = gatewayAdmin()
      const findings = await admin.check(parseHost(host), AbortSignal.timeout(CHECK_MS_MAX))
      if (!findings) throw unknown(`Host ${host} not found`, host, admin.hosts().map(formatHost))
      return { findings: findings.map(({ isFine, ...finding }) => ({ ...finding, is_fine: isFine })) }
    },
  })

  route('GET /api/certificates', {
    operationId: 'listCertificates',
    summary: 'List custom certificates',
    response: { 200: CUSTOM_CERTIFICATES },
    handler: async () => ({ certificates: gatewayAdmin().certificates().map(certificateView) }),
  })

  route('POST /api/certificates', {
    operationId: 'addCertificate',
    summary: 'Upload a certificate and its key. Hosts that match the certificate start using it immediately',
    body: ADD_CERTIFICATE_BODY,
    response: { 200: CUSTOM_CERTIFICATE },
    handler: async ({ body, caller }) =>
      certificateView(await gatewayAdmin().addCertificate({ ...body, by: principalLabel(caller) })),
  })

  route('DELETE /api/certificates/{name}', {
    operationId: 'removeCertificate',
    summary: 'Delete a custom certificate',
    params,
    response: { 204: DELETED },
    handler: async ({ params: { name } }, reply) => {
      const admin = gatewayAdmin()
      if (!(await admin.removeCertificate(name))) {
        throw unknown(
          `No custom certificate found for ${name}`,
          name,
          admin.certificates().flatMap(({ names }) => names),
        )
      }
      return reply.code(204).send(undefined)
    },
  })

  route('POST /api/certificates/{name}/renew', {
    operationId: 'renewHostCertificate',
    summary: 'Order a new certificate for a hostname from the public CA now',
    params,
    response: { 204: noBody('Ordered') },
    handler: async ({ params: { name } }, reply) => {
      if (!gatewayAdmin().renewCertificate(name)) {
        throw unknown(
          `The certificate for ${name} is not managed by a public CA. To renew a custom certificate, upload a new one`,
          name,
          [],
        )
      }
      return reply.code(204).send(undefined)
    },
  })
}

function registerGatewayRoutes(app: App, needs: RouteNeeds, gatewayAdmin: () => GatewayAdmin): void {
  const route = routesOf(app, 'hosts')

  route('GET /api/gateways', {
    operationId: 'listGateways',
    summary: 'List gateways: the nodes that accept external requests',
    response: { 200: GATEWAYS },
    handler: async () => {
      const admin = gatewayAdmin()
      const former = admin
        .formerGateways()
        .map(({ nodeId, hasRejoined }) => ({ node_id: nodeId, has_rejoined: hasRejoined }))
      return {
        gateways: admin.gateways().map((gateway) => ({
          ...gatewayView(admin, gateway, needs.dashboard?.gatewayProblem(gateway.nodeId)),
          withdrawal: needs.zones?.withdrawalOf(gateway.nodeId)?.text,
        })),
        ...(former.length > 0 && { former }),
      }
    },
  })

  route('PUT /api/gateways/{id}', {
    operationId: 'setGateway',
    summary: 'Make a node a gateway, or change its gateway settings',
    params: z.object({ id: z.string() }),
    body: setGatewayBody(isAddressRange),
    response: { 200: GATEWAY },
    handler: async ({ params: { id: nodeId }, body }) => {
      const admin = gatewayAdmin()
      if (!needs.membership.get(nodeId)) {
        throw unknown(
          `Node ${nodeId} not found`,
          nodeId,
          needs.membership.members().map((each) => each.record.nodeId),
        )
      }
      const current = [...admin.gateways(), ...admin.formerGateways()].find((each) => each.nodeId === nodeId)
      const proxyProtocol = body.proxy_protocol ?? current?.proxyProtocol ?? []
      const gateway = {
        nodeId,
        httpPort: body.http_port ?? current?.httpPort ?? 80,
        httpsPort: body.https_port ?? current?.httpsPort ?? 443,
        trustedProxies: body.trusted_proxies ?? current?.trustedProxies ?? [],
        ...(proxyProtocol.length > 0 && { proxyProtocol }),
      }
      await admin.setGateway(gateway)
      return gatewayView(admin, gateway)
    },
  })

  route('DELETE /api/gateways/{id}', {
    operationId: 'removeGateway',
    summary: 'Stop using a node as a gateway',
    params: z.object({ id: z.string() }),
    response: { 204: DELETED },
    handler: async ({ params: { id: nodeId } }, reply) => {
      const admin = gatewayAdmin()
      if (!(await admin.removeGateway(nodeId))) {
        throw unknown(
          `${nodeId} is not a gateway`,
          nodeId,
          admin.gateways().map((each) => each.nodeId),
        )
      }
      return reply.code(204).send(undefined)
    },
  })
}

/** @param reported a problem that the node has reported since the gateway started */
function gatewayView(admin: GatewayAdmin, gateway: Gateway, reported?: string): z.infer<typeof GATEWAY> {
  const { nodeId, httpPort, httpsPort, trustedProxies, proxyProtocol } = gateway
  const ports = { http_port: httpPort, https_port: httpsPort }
  const { state, plan, problem = state === 'running' ? reported : undefined } = admin.gatewayState(nodeId)
  return {
    node_id: nodeId,
    ...ports,
    trusted_proxies: [...trustedProxies],
    ...(proxyProtocol && { proxy_protocol: [...proxyProtocol] }),
    state,
    ...(plan && { plan_state: plan.state, plan_problem: plan.text }),
    ...(problem !== undefined && { problem }),
  }
}

function certificateView({
  endsMs,
  atMs,
  ...rest
}: CustomCertificate & { warning?: string }): z.infer<typeof CUSTOM_CERTIFICATE> {
  return { ...rest, ends_at_ms: endsMs, set_at_ms: atMs }
}

/** By hostname. A zone's own problems are not quoted, because they may name other projects' hosts. */
function dnsViews({ zones }: RouteNeeds): Map<string, z.infer<typeof HOST>['dns']> {
  return new Map(
    zones?.list().flatMap(({ zone, names, problems }) => {
      const general = problems.length > 0 ? `The DNS zone ${zone} has a problem. See: p2p zones` : undefined
      return names.map(({ name, problem = general }) => [name, { zone, problem }] as const)
    }),
  )
}

function hostView(admin: GatewayAdmin, host: Host, table: HostTable): z.infer<typeof HOST> {
  const inherits = inheritedRules(host, table)
  const parentRules = (table.clientRulesFor(host.name, host, encodePath(host.path)) ?? [])
    .map((rules) => ({ from: formatHost(rules.host), ...clientRulesView(rules) }))
    .filter(({ from }) => from !== formatHost(host))
  const { service, redirect, login, timeoutMs, bodyBytesMax, passwordHash, pause, by, atMs } = host
  const { endsMs, isPublic = false, problem } = admin.certificateOf(host.name) ?? {}
  return {
    host: formatHost(host),
    ...(service === undefined
      ? { redirect, project: host.project }
      : { service: isDashboard(host) ? DASHBOARD_NAME : service }),
    ...(isDashboard(host) && { is_dashboard: true as const }),
    ...(login !== undefined && { login }),
    ...(endsMs !== undefined && {
      certificate: { ends_at_ms: endsMs, is_public: isPublic, ...(problem !== undefined && { problem }) },
    }),
    ...(timeoutMs !== undefined && { timeout_ms: timeoutMs }),
    ...(bodyBytesMax !== undefined && { body_bytes_max: bodyBytesMax }),
    ...(passwordHash !== undefined && { has_password: true }),
    ...(pause && { is_paused: true }),
    ...(host.allow && { allow: [...host.allow] }),
    ...clientRulesView(host),
    ...(host.fileRules && { file_rules: clientRulesView(host.fileRules) }),
    ...(parentRules.length > 0 && { inherited_rules: parentRules }),
    ...(host.headers && { headers: [...host.headers] }),
    ...(host.port !== undefined && { port: host.port }),
    ...(host.stripPrefix && { strip_prefix: true }),
    ...(host.sticky && { sticky: true }),
    ...(host.compress && { compress: true }),
    ...(host.grpc && { grpc: true }),
    ...(inherits.length > 0 && { inherits }),
    by,
    set_at_ms: atMs,
  }
}

function clientRulesView({ deny, rateLimit }: ClientRules): { deny?: string[]; rate_limit?: string } {
  return { ...(deny && { deny: [...deny] }), ...(rateLimit !== undefined && { rate_limit: rateLimit }) }
}

function unknown(message: string, provided: string, known: readonly string[]): RpcError {
  const suggestion = didYouMean(provided, known)
  return new RpcError(
    'P2P_HTTP_NOT_FOUND',
    suggestion === undefined ? message : `${message}. Did you mean ${suggestion}?`,
  )
}
