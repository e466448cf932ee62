import type { AccessRole, Principal } from '../../base/identity.ts'

/** Who may call a route: anyone (`open`), or callers with one of the listed roles. */
export type AccessRule = 'open' | readonly AccessRole[]

const NODES = ['node', 'coordinator'] as const
const VIEWERS = ['viewer', 'operator', 'admin'] as const
const OPERATORS = ['operator', 'admin'] as const
const ADMINS = ['admin'] as const
const AUTHENTICATED = [...VIEWERS, ...NODES] as const

/**
 * Access rules for all routes, keyed by `METHOD /path` with parameters in braces as in OpenAPI.
 * A route that is not listed is denied. HEAD uses the rule for GET. Methods called through `POST /rpc` have their own rules (MethodDescriptor
 * `isPublic` and `requiredRole`), which the service runtime enforces.
 */
export const ACCESS = {
  'GET /health': 'open',
  'GET /health/leader': 'open',
  'GET /cluster/nodes': AUTHENTICATED,
  'GET /cluster/events': AUTHENTICATED,
  'GET /services': AUTHENTICATED,
  'GET /services/{name}': AUTHENTICATED,
  'POST /services/{name}/restart': OPERATORS,
  'POST /services/{name}/exec': OPERATORS,
  'PUT /services/{name}/exec/{run}': OPERATORS,
  'GET /services/{name}/forward/{port}': OPERATORS, // rechecked while the connection is open
  'GET /metrics': AUTHENTICATED,
  'GET /metrics/targets': AUTHENTICATED,
  'GET /openapi.json': AUTHENTICATED,
  'POST /rpc': AUTHENTICATED,
  'POST /p2p/v1/channel': NODES, // the transport checks the certificate

  // The documentation pages contain no cluster data. They load /openapi.json, which requires a credential.
  'GET /docs': 'open',
  'GET /redoc': 'open',
  'GET /docs/assets/{file}': 'open',

  // The dashboard page contains no cluster data either. It loads its data with authenticated requests.
  'GET /': 'open',
  'GET /dashboard': 'open',
  'GET /dashboard/{page}': 'open',
  'GET /dashboard/{page}/{item}': 'open',
  'GET /dashboard/assets/{file}': 'open',

  'POST /auth/token': 'open', // the credential is in the body
  'POST /auth/refresh': 'open', // the refresh token is in the body
  'POST /auth/revoke': 'open', // the token being revoked is the credential
  'POST /auth/invitation': 'open', // the invitation secret is in the body
  'GET /auth/methods': 'open',
  'GET /auth/oidc/start': 'open',
  'GET /auth/oidc/callback': 'open', // the provider's response is verified
  'POST /auth/link': 'open', // the credential is in the body
  'POST /auth/session': 'open', // the credential or link secret is in the body
  'POST /auth/passkeys/sign-in': 'open', // returns the challenge to sign
  'GET /auth/session': VIEWERS,
  'DELETE /auth/session': VIEWERS,
  'POST /auth/hosts': VIEWERS,

  // These routes manage the caller's own account. Those that could make the account less secure also require the password.
  'GET /auth/account': VIEWERS,
  'PUT /auth/password': VIEWERS,
  'DELETE /auth/sessions/{id}': VIEWERS,
  'POST /auth/totp': VIEWERS,
  'PUT /auth/totp': VIEWERS,
  'POST /auth/totp/remove': VIEWERS,
  'POST /auth/passkeys/begin': VIEWERS,
  'POST /auth/passkeys': VIEWERS,
  'DELETE /auth/passkeys/{id}': VIEWERS,
  'GET /api/users': ADMINS,
  'POST /api/users': ADMINS,
  'PUT /api/users/{name}/role': ADMINS,
  'POST /api/users/{name}/reset': ADMINS,
  'DELETE /api/users/{name}': ADMINS,

  // Enrolment routes are open because a joining node sends its proof of identity in the request. The responses are useless to anyone without
  // that proof (docs/internals/enrolment.md).
  'GET /internal/ca-cert': 'open',
  'GET /internal/crl': 'open',
  'POST /internal/cert-nonce': 'open',
  'POST /internal/cert-request': 'open',

  // Installation on a new machine (docs/internals/install.md).
  'GET /install': 'open',
  'POST /install/program': 'open', // the credential is in the body
  'GET /install/cli': OPERATORS,

  // ACME: each request is signed by its account, and creating an account requires a credential (docs/reference/acme.md).
  'GET /acme/directory': 'open',
  'GET /acme/new-nonce': 'open',
  'GET /acme/renewal-info/{certificate}': 'open',
  'POST /acme/directory': 'open',
  'POST /acme/new-nonce': 'open',
  'POST /acme/new-account': 'open',
  'POST /acme/account/{id}': 'open',
  'POST /acme/account/{id}/orders': 'open',
  'POST /acme/key-change': 'open',
  'POST /acme/new-order': 'open',
  'POST /acme/order/{id}': 'open',
  'POST /acme/order/{id}/finalize': 'open',
  'POST /acme/authorization/{id}/{index}': 'open',
  'POST /acme/challenge/{id}/{index}/{type}': 'open',
  'POST /acme/certificate/{serial}': 'open',
  'POST /acme/revoke-cert': 'open',

  'GET /api/status': AUTHENTICATED,
  'GET /api/audit': ADMINS,
  'POST /api/audit/verify': ADMINS,
  'GET /api/acme/credentials': ADMINS,
  'POST /api/acme/credentials': ADMINS,
  'DELETE /api/acme/credentials/{kid}': ADMINS,
  'GET /api/logs': VIEWERS,
  'GET /api/logs/events': VIEWERS,
  'GET /api/logs/sources': VIEWERS,
  'DELETE /api/logs': ADMINS,
  'GET /api/events': VIEWERS,
  'GET /api/events/follow': VIEWERS,
  'GET /api/why/{kind}/{name}': VIEWERS,
  'GET /api/alerts': VIEWERS,
  'POST /api/alerts/acknowledge': OPERATORS,
  'POST /api/alerts/silences': OPERATORS,
  'DELETE /api/alerts/silences/{id}': OPERATORS,
  'POST /api/alerts/test': OPERATORS,
  'POST /api/alerts/targets': ADMINS, // the coordinator sends requests to the URL
  'DELETE /api/alerts/targets/{name}': ADMINS,
  'GET /api/ca': VIEWERS,
  'GET /api/ca/rotation': VIEWERS,
  'POST /api/ca/rotation': ADMINS,
  'POST /api/ca/rotation/finish': ADMINS,
  'GET /api/nodes/pending': OPERATORS,
  'POST /api/nodes/{id}/approve': ADMINS,
  'POST /api/nodes/{id}/reject': ADMINS,
  'DELETE /api/nodes/{id}': ADMINS,
  'DELETE /api/nodes/{id}/certificates': ADMINS,
  'GET /api/nodes/banned': OPERATORS,
  'POST /api/nodes/{id}/ban': ADMINS,
  'DELETE /api/nodes/{id}/ban': ADMINS,
  'GET /api/coordinators': VIEWERS,
  'POST /api/coordinators/add': ADMINS,
  'POST /api/coordinators/remove': ADMINS,
  'GET /api/tokens': ADMINS,
  'POST /api/tokens': ADMINS,
  'DELETE /api/tokens/{id}': ADMINS,

  // Deployments control what runs on every machine and which secrets it receives.
  'GET /api/deployments': VIEWERS,
  'GET /api/deployments/{service}': VIEWERS,
  'GET /api/deployments/{service}/history': VIEWERS,
  'GET /api/deployments/{service}/env': OPERATORS, // values may be confidential
  'GET /api/deployments/{service}/rollout': VIEWERS,
  'GET /api/deployments/{service}/rollout/events': VIEWERS,
  'POST /api/deployments/{service}/plan': OPERATORS,
  'PUT /api/deployments/{service}': OPERATORS,
  'POST /api/deployments/{service}/hosts': OPERATORS,
  'POST /api/deployments/{service}/scale': OPERATORS,
  'POST /api/deployments/{service}/move': OPERATORS,
  'POST /api/deployments/{service}/data/export': ADMINS,
  'POST /api/deployments/{service}/data/import': ADMINS,
  'GET /api/default-backups': VIEWERS,
  'PUT /api/default-backups': ADMINS,
  'DELETE /api/default-backups': ADMINS,
  'GET /api/backups': VIEWERS,
  'PUT /api/backups': ADMINS,
  'POST /api/backups': OPERATORS,
  'POST /api/data/upgrades': ADMINS,
  'POST /api/restores': ADMINS,
  'POST /api/restores/plan': ADMINS,
  'GET /api/backups/{name}': VIEWERS,
  'GET /api/backups/{name}/restore-points': VIEWERS,
  'PUT /api/backups/{name}': ADMINS, // sends data and a secret to any destination
  'DELETE /api/backups/{name}': ADMINS,
  'POST /api/backups/{name}/run': OPERATORS,
  'POST /api/backups/{name}/verify': OPERATORS,
  'POST /api/backups/{name}/scan': ADMINS, // sends the key to any node
  'POST /api/backups/{name}/restore': ADMINS,
  'POST /api/backups/{name}/key': ADMINS,
  'GET /api/volumes': OPERATORS, // reads the disks of all nodes
  'GET /api/data': OPERATORS, // reads the disks of all nodes
  'POST /api/data/{service}/{id}/restore': ADMINS,
  'DELETE /api/data/{service}/{id}': ADMINS,
  'GET /api/deployments/{service}/rollback': OPERATORS, // shows the values of variables
  'POST /api/deployments/{service}/rollback': OPERATORS,
  'POST /api/deployments/{service}/start': OPERATORS,
  'POST /api/deployments/{service}/stop': OPERATORS,
  'POST /api/deployments/{service}/restart': OPERATORS,
  'DELETE /api/deployments/{service}': ADMINS,
  'GET /api/projects': VIEWERS,
  'GET /api/projects/{project}': VIEWERS,
  'GET /api/projects/{project}/definitions': OPERATORS, // may contain variables
  'POST /api/projects/{project}/plan': OPERATORS,
  'PUT /api/projects/{project}': OPERATORS,
  'DELETE /api/projects/{project}': ADMINS,
  'GET /api/projects/{project}/revisions': VIEWERS,
  'GET /api/projects/{project}/revisions/{revision}/builds': VIEWERS,
  'GET /api/projects/{project}/rollback': OPERATORS, // shows the values of variables
  'POST /api/projects/{project}/rollback': OPERATORS,
  'POST /api/projects/{project}/stop': OPERATORS,
  'POST /api/projects/{project}/start': OPERATORS,
  'POST /api/projects/{project}/restart': OPERATORS,
  'POST /api/projects/{project}/move': OPERATORS,
  'POST /api/projects/{project}/database-form': OPERATORS,
  'GET /api/databases/{service}': VIEWERS,
  'POST /api/databases/{service}/url': OPERATORS, // shows the password, as a command could
  'POST /api/databases/{service}/shell': OPERATORS,
  'POST /api/databases/{service}/rotate': OPERATORS,
  'POST /api/databases/{service}/export': ADMINS,
  'POST /api/databases/{service}/import': ADMINS,
  'GET /api/previews': VIEWERS,
  'PUT /api/previews/{project}': ADMINS, // may hand out another project's data
  'DELETE /api/previews/{project}': ADMINS,
  'DELETE /api/previews/{project}/{name}': OPERATORS,
  'GET /api/repos': OPERATORS,
  'POST /api/repos': ADMINS,
  'DELETE /api/repos/{name}': ADMINS,
  'POST /api/repos/{name}/deploy': OPERATORS,
  'POST /api/repos/{name}/approve': OPERATORS,
  'GET /api/repos/{name}/log': OPERATORS, // shows the values of variables
  'POST /api/repos/{name}/webhook': 'open', // the signature is in a header
  'GET /api/node-check': VIEWERS,
  'GET /api/operations': VIEWERS,
  'GET /api/operations/{id}': VIEWERS,
  'POST /api/operations/{id}/cancel': OPERATORS, // some kinds only for admins
  'POST /api/nodes/{id}/drain': OPERATORS,
  'POST /api/nodes/{id}/undrain': OPERATORS,
  'POST /api/dashboard/control-service': OPERATORS,
  'GET /api/dashboard/metrics': VIEWERS,
  'GET /api/dashboard/full-data': VIEWERS,
  'GET /api/dashboard/history/{node}': VIEWERS,
  'GET /api/dashboard/services/{service}/history': VIEWERS,
  'GET /api/dashboard/hosts/{host}/history': VIEWERS,
  'GET /api/dashboard/stats': VIEWERS,
  'GET /ws/dashboard': VIEWERS, // rechecked while the socket is open
  'GET /api/recovery': ADMINS,
  'POST /api/recovery/confirm': ADMINS,
  'GET /api/artifacts': VIEWERS,
  'GET /api/artifacts/{digest}': VIEWERS,
  'GET /api/images': OPERATORS,
  'GET /api/layers': OPERATORS,
  'GET /api/segments': OPERATORS,
  'POST /api/artifacts': OPERATORS,
  'PUT /api/artifacts/{digest}': OPERATORS,
  'GET /api/secrets': OPERATORS, // names, never values
  'PUT /api/secrets': OPERATORS, // operators: only secrets that a service uses
  'PUT /api/secrets/{name}': OPERATORS, // operators: only secrets that a service uses
  'DELETE /api/secrets/{name}': ADMINS,

  // Admins decide which machines accept external requests. Operators decide which service each host routes to.
  'GET /api/gateways': VIEWERS,
  'PUT /api/gateways/{id}': ADMINS,
  'DELETE /api/gateways/{id}': ADMINS,
  'GET /api/hosts': VIEWERS,
  'PUT /api/hosts': OPERATORS,
  'POST /api/hosts/{host}/plan': OPERATORS,
  'DELETE /api/hosts/{host}': OPERATORS,
  'GET /api/hosts/{host}/routes': VIEWERS,
  'GET /api/hosts/{host}/check': OPERATORS, // contacts other machines
  'GET /api/certificates': VIEWERS, // without keys
  'POST /api/certificates': OPERATORS,
  'DELETE /api/certificates/{name}': OPERATORS,
  'POST /api/certificates/{name}/renew': OPERATORS,
} as const satisfies Record<string, AccessRule>

/**
 * Routes that a service account with `deploy` rights may call in addition to the viewer routes. They cover everything that `p2p deploy` and a
 * rollback need, and the list of the data that they affect.
 */
const DEPLOY_ROUTES: ReadonlySet<RouteKey> = new Set<RouteKey>([
  'GET /install/cli',
  'GET /api/images',
  'GET /api/layers',
  'GET /api/segments',
  'GET /api/volumes',
  'POST /api/artifacts',
  'PUT /api/artifacts/{digest}',
  'POST /api/deployments/{service}/plan',
  'PUT /api/deployments/{service}',
  'GET /api/deployments/{service}/rollback',
  'POST /api/deployments/{service}/rollback',
  'POST /api/projects/{project}/plan',
  'POST /api/projects/{project}/database-form',
  'PUT /api/projects/{project}',
  'GET /api/projects/{project}/rollback',
  'POST /api/projects/{project}/rollback',
  'POST /api/operations/{id}/cancel',
  'POST /api/deployments/{service}/hosts',
  'PUT /api/hosts',
  'POST /api/hosts/{host}/plan',
])

/** The only routes that a service account with `previews` rights may call. Those that list applications show it only its previews. */
const PREVIEW_ROUTES: ReadonlySet<RouteKey> = new Set<RouteKey>([
  'GET /install/cli',
  'GET /auth/session',
  'GET /api/status',
  'GET /cluster/nodes',
  'GET /api/gateways',
  'GET /api/hosts',
  'GET /api/images',
  'GET /api/layers',
  'GET /api/segments',
  'GET /api/artifacts',
  'GET /api/artifacts/{digest}',
  'POST /api/artifacts',
  'PUT /api/artifacts/{digest}',
  'GET /api/deployments',
  'GET /api/deployments/{service}',
  'GET /api/projects',
  'POST /api/projects/{project}/database-form',
  'POST /api/projects/{project}/plan',
  'PUT /api/projects/{project}',
  'GET /api/operations',
  'GET /api/operations/{id}',
  'GET /api/previews',
  'DELETE /api/previews/{project}/{name}',
])

/** A key of the access table, such as `GET /services/{name}`. */
export type RouteKey = keyof typeof ACCESS

/** Returns the caller's role, or undefined for an anonymous caller. */
export function accessRoleOf(principal: Principal): AccessRole | undefined {
  if (principal.kind === 'anonymous') return undefined
  if (principal.kind === 'person') return principal.role
  return principal.role === 'coordinator' ? 'coordinator' : 'node'
}

/** Whether the caller may use the route. */
export function isAllowed(key: RouteKey, principal: Principal): boolean {
  const rule: AccessRule = ACCESS[key]
  if (rule === 'open') return true
  const rights = principal.kind === 'person' ? principal.rights : undefined
  if (rights === 'metrics') return key === 'GET /metrics' || key === 'GET /metrics/targets'
  if (rights === 'previews') return PREVIEW_ROUTES.has(key)
  if (rights === 'deploy' && DEPLOY_ROUTES.has(key)) return true
  const role = accessRoleOf(principal)
  return role !== undefined && rule.includes(role)
}
