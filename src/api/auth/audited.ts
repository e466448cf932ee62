import type { AuditSubject } from '../../base/logging/audit.ts'
import { ACCESS, type RouteKey } from '../../access/rights/access-table.ts'

/** Routes that are read-only despite their HTTP method, or whose action is already audited elsewhere. */
const NOT_AUDITED: ReadonlySet<RouteKey> = new Set<RouteKey>([
  'POST /rpc', // audited per method, on the node that runs it
  'POST /p2p/v1/channel', // always refused
  'PUT /api/artifacts/{digest}', // parts of an upload started by POST
  'PUT /services/{name}/exec/{run}', // input for a command started by POST
  'POST /api/deployments/{service}/plan',
  'POST /api/projects/{project}/plan',
  'POST /api/projects/{project}/update/plan',
  'POST /api/projects/{project}/database-form',
  'POST /api/projects/{project}/bucket-form',
  'POST /api/hosts/{host}/plan',
  'POST /api/audit/verify',
])

/** Public routes that are audited anyway, to record who signed in. */
const AUDITED_OPEN_ROUTES: ReadonlySet<RouteKey> = new Set<RouteKey>([
  'POST /auth/token',
  'POST /auth/link',
  'POST /auth/session',
  'POST /auth/refresh',
  'POST /auth/revoke',
  'POST /auth/invitation',
  'GET /auth/oidc/callback',
])

/** Whether the route is both audited and public. Anyone can call such a route, so failed attempts could flood the audit log. */
export function isAuditedOpenRoute(key: RouteKey): boolean {
  return AUDITED_OPEN_ROUTES.has(key)
}

/** The names under which requests give their subject. No such field may ever hold a secret. */
const SUBJECT_FIELDS = {
  verb: ['action'],
  service: ['service', 'service_name'],
  node: ['node', 'node_id', 'worker_id'],
} as const

/** Finds what a request concerns. @param request after its validation */
export function subjectOf(key: RouteKey, request: { params: unknown; query: unknown; body: unknown }): AuditSubject {
  const params = Object(request.params) as Record<string, unknown>
  const ofPath = {
    service: key.includes(' /services/{name}') ? params['name'] : undefined,
    node: /\/(?:nodes|gateways)\/\{id\}/.test(key) ? params['id'] : undefined,
  }
  const sources = [ofPath, params, request.query, request.body].map((each) => Object(each) as Record<string, unknown>)

  const found = Object.entries(SUBJECT_FIELDS).flatMap(([part, names]) => {
    const values = sources.flatMap((source) => names.map((name) => source[name]))
    const value = values.find((each) => typeof each === 'string')
    return value === undefined ? [] : [[part, value]]
  })
  return Object.fromEntries(found) as AuditSubject
}

/** Whether calls to the route are audited: sign-ins, and restricted routes that change something. */
export function isAudited(key: RouteKey): boolean {
  if (AUDITED_OPEN_ROUTES.has(key)) return true
  return !key.startsWith('GET ') && ACCESS[key] !== 'open' && !NOT_AUDITED.has(key)
}
