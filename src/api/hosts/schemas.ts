import { z } from 'zod'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { FINDING_SUBJECTS, GATEWAY_STATES, PLAN_STATES } from '../../gateway/contract/gateway-admin.ts'
import { HOST_STATS } from '../../telemetry/contract/dashboard-schemas.ts'

export const GATEWAY = z
  .object({
    node_id: z.string(),
    http_port: z.int(),
    https_port: z.int(),
    trusted_proxies: z
      .array(z.string())
      .register(SCHEMA_DOCS, { description: 'Addresses whose `X-Forwarded-*` headers are trusted' }),
    proxy_protocol: z
      .array(z.string())
      .optional()
      .register(SCHEMA_DOCS, { description: 'Addresses whose connections must start with a PROXY protocol header' }),
    state: z.enum(GATEWAY_STATES).optional(),
    problem: z.string().optional().register(SCHEMA_DOCS, { description: 'Why the gateway is not accepting requests' }),
    warning: z.string().optional().register(SCHEMA_DOCS, { description: 'Set only by a leader of 3.20' }),
    withdrawal: z
      .string()
      .optional()
      .register(SCHEMA_DOCS, { description: 'Why the gateway of a drained node still serves' }),
    plan_state: z.enum(PLAN_STATES).optional().register(SCHEMA_DOCS, {
      description:
        'Set if the gateway has not confirmed the current hosts (`pending`), or applies them but could not store them (`unsaved`)',
    }),
    plan_problem: z.string().optional().register(SCHEMA_DOCS, { description: 'Explains `plan_state`' }),
  })
  .register(SCHEMA_DOCS, { id: 'Gateway' })

export const GATEWAYS = z.object({
  gateways: z.array(GATEWAY),
  former: z
    .array(z.object({ node_id: z.string(), has_rejoined: z.boolean() }))
    .optional()
    .register(SCHEMA_DOCS, {
      description: 'Nodes that stopped being gateways because they were revoked or removed. Absent if there are none',
    }),
})

const enabled = (description: string) => z.literal(true).optional().register(SCHEMA_DOCS, { description })

const CLIENT_RULES = z.object({
  deny: z.array(z.string()).optional().register(SCHEMA_DOCS, { description: 'Client addresses that are refused' }),
  rate_limit: z.string().optional().register(SCHEMA_DOCS, { description: 'Requests that each client may send' }),
})

export const HOST = z
  .object({
    host: z
      .string()
      .register(SCHEMA_DOCS, { description: 'A hostname with an optional path, such as `shop.example/docs`' }),
    service: z.string().optional().register(SCHEMA_DOCS, { description: 'The service that the host routes to' }),
    redirect: z.string().optional().register(SCHEMA_DOCS, { description: 'The URL that clients are redirected to' }),
    is_dashboard: z.literal(true).optional().register(SCHEMA_DOCS, {
      description: 'Set if the host routes to the built-in dashboard rather than to a service named `dashboard`',
    }),
    project: z
      .string()
      .optional()
      .register(SCHEMA_DOCS, { description: 'The project whose owners manage the redirect' }),
    login: z.enum(USER_ROLES).optional().register(SCHEMA_DOCS, {
      description: 'Minimum role required to access the host. Absent if the host does not require sign-in',
    }),
    certificate: z
      .object({
        ends_at_ms: z.number().optional().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
        is_public: z
          .boolean()
          .register(SCHEMA_DOCS, { description: 'Whether the certificate is from a publicly trusted CA' }),
        problem: z
          .string()
          .optional()
          .register(SCHEMA_DOCS, { description: 'Why there is no publicly trusted certificate yet' }),
      })
      .optional(),
    dns: z
      .object({ zone: z.string(), problem: z.string().optional() })
      .optional()
      .register(SCHEMA_DOCS, { description: 'Set if the name is in a connected DNS zone' }),
    timeout_ms: z
      .number()
      .optional()
      .register(SCHEMA_DOCS, { description: 'Timeout for the first byte of a response' }),
    body_bytes_max: z.number().optional().register(SCHEMA_DOCS, { description: 'Maximum request body size' }),
    has_password: z
      .literal(true)
      .optional()
      .register(SCHEMA_DOCS, { description: 'Set if the host requires a password' }),
    is_paused: z.literal(true).optional().register(SCHEMA_DOCS, {
      description: 'Set while the host serves a maintenance page',
    }),
    allow: z
      .array(z.string())
      .optional()
      .register(SCHEMA_DOCS, { description: 'Client addresses that may access the host' }),
    ...CLIENT_RULES.shape,
    file_rules: CLIENT_RULES.optional().register(SCHEMA_DOCS, {
      description:
        "The rules of the project's file. Both deny lists apply, and the host's own `rate_limit` overrides this one",
    }),
    inherited_rules: z
      .array(CLIENT_RULES.extend({ from: z.string() }))
      .optional()
      .register(SCHEMA_DOCS, {
        description: 'The rate limits and deny lists of parent hosts, which apply too',
      }),
    headers: z
      .array(z.object({ name: z.string(), value: z.string() }))
      .optional()
      .register(SCHEMA_DOCS, { description: 'Response headers that the gateway sets' }),
    port: z.string().optional().register(SCHEMA_DOCS, { description: "Name of the service's port" }),
    strip_prefix: enabled("Set when the host's path is removed from requests"),
    sticky: enabled('Set when each client stays on one instance'),
    compress: enabled('Set when responses are compressed'),
    grpc: enabled('Set when the gateway uses HTTP/2 to connect to the service'),
    inherits: z
      .array(z.object({ rule: z.enum(['login', 'password', 'pause', 'allow']), from: z.string() }))
      .optional()
      .register(SCHEMA_DOCS, { description: 'Access rules inherited from other hosts' }),
    ...HOST_STATS.omit({ host: true, service: true }).partial().shape,
    by: z.string(),
    set_at_ms: z.number().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
  })
  .register(SCHEMA_DOCS, { id: 'Host' })

export const HOST_FINDINGS = z
  .object({
    findings: z.array(
      z.object({
        subject: z.enum(FINDING_SUBJECTS),
        is_fine: z.boolean(),
        text: z.string(),
        remedy: z.string().optional(),
      }),
    ),
  })
  .register(SCHEMA_DOCS, { id: 'HostFindings' })

export const CUSTOM_CERTIFICATE = z
  .object({
    names: z.array(z.string()).register(SCHEMA_DOCS, { description: 'Hostnames that the certificate is valid for' }),
    issuer: z.string(),
    ends_at_ms: z.number().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
    warning: z.string().optional().register(SCHEMA_DOCS, { description: 'Why browsers might reject the certificate' }),
    by: z.string(),
    set_at_ms: z.number().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
  })
  .register(SCHEMA_DOCS, { id: 'GivenCertificate' })

export const CUSTOM_CERTIFICATES = z.object({ certificates: z.array(CUSTOM_CERTIFICATE) })
export const HOST_SIGN_IN = z.object({
  address: z.string().register(SCHEMA_DOCS, { description: 'The URL to send the browser to' }),
})

export const HOSTS = z.object({ hosts: z.array(HOST), default_domain: z.string().optional() })

export const DEFAULT_DOMAIN = z.strictObject({ domain: z.string().max(1_000) })

export const HOST_ROUTES_QUERY = z.strictObject({ range: z.enum(['15m', '1h', '6h', '1d']).default('1h') })

export const HOST_ROUTES = z.object({
  routes: z.array(
    z.object({
      route: z.string().register(SCHEMA_DOCS, { description: 'Such as `GET /orders/:id`, `(not found)` or `(other)`' }),
      requests: z.number(),
      requests_per_s: z.number(),
      errors: z.number(),
      client_errors: z.number().register(SCHEMA_DOCS, { description: 'Responses with a 4xx status' }),
      p95_ms: z
        .number()
        .nullable()
        .register(SCHEMA_DOCS, { description: 'Time to first byte, estimated from a histogram' }),
    }),
  ),
  span_ms: z.number().register(SCHEMA_DOCS, { description: 'The period that was counted' }),
  missing_gateways: z.array(z.string()).register(SCHEMA_DOCS, { description: 'Those that did not respond' }),
})

export const DOMAIN_GRANT = z
  .object({
    domain: z.string(),
    project: z.string(),
    is_project_known: z.boolean().register(SCHEMA_DOCS, {
      description: 'Whether the project is deployed, or has a member, a token or a repository',
    }),
    by: z.string(),
    set_at_ms: z.number(),
  })
  .register(SCHEMA_DOCS, { id: 'DomainGrant' })

export const DOMAIN_GRANTS = z.object({ grants: z.array(DOMAIN_GRANT) })
