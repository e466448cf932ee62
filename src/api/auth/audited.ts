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

/** Whether calls to the route are audited: sign-ins, and restricted routes that change something. */
export function isAudited(key: RouteKey): boolean {
  if (AUDITED_OPEN_ROUTES.has(key)) return true
  return !key.startsWith('GET ') && ACCESS[key] !== 'open' && !NOT_AUDITED.has(key)
}
