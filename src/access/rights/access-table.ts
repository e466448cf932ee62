import { type AccessRole, type Principal, seesOnlyProjects } from '../../base/cluster/identity.ts'
import { PUSH_ACCOUNT_PREFIX } from '../../pushes/contract/push-account.ts'

/** Who may call a route that needs a credential. */
export interface RouteRule {
  roles: readonly AccessRole[]
  /** The service accounts that may call it whatever their role. Only `deploy` may also call other routes. An agent has those of `previews` too. */
  tokens?: readonly ('metrics' | 'deploy' | 'previews' | 'agent')[]
  /** Opens a route of admins to the owners of a project. The permit then covers only the projects that they own. */
  owners?: true
  /** What a refusal says that the caller cannot do, if the route's summary does not name the user's job. */
  job?: string
  /**
   * How a caller who has only some projects is kept to them. **A route without a `check` is denied to members and limited deploy tokens.**
   * - `service`, `project`, `host`, `data`: the path's first parameter must name one of the caller's. `Rights.requireTarget` checks that.
   * - `handler`: the handler filters its response and checks its changes with `request.rights`.
   * - `shared`: it neither shows nor changes anything of a project.
   */
  check?: 'service' | 'project' | 'host' | 'data' | 'handler' | 'shared'
}

export type AccessRule = 'open' | RouteRule

const NODES: RouteRule = { roles: ['node', 'coordinator'] }
const VIEWERS: RouteRule = { roles: ['viewer', 'operator', 'admin'] }
const OPERATORS: RouteRule = { roles: ['operator', 'admin'] }
const ADMINS: RouteRule = { roles: ['admin'] }
const OWNERS: RouteRule = { ...ADMINS, owners: true }
const AUTHENTICATED: RouteRule = { roles: [...VIEWERS.roles, ...NODES.roles] }

/**
 * Access rules for all routes, keyed by `METHOD /path` with parameters in braces as in OpenAPI.
 * A route that is not listed is denied. HEAD uses the rule for GET. Methods called through `POST /rpc` have their own rules (MethodDescriptor
 * `isPublic` and `requiredRole`), which the service runtime enforces.
 */
export const ACCESS = {
  'GET /health': 'open',
  'GET /health/leader': 'open',
  'GET /cluster/nodes': { ...AUTHENTICATED, check: 'handler', tokens: ['previews'] },
  'GET /cluster/events': AUTHENTICATED,
  'GET /services': { ...AUTHENTICATED, check: 'handler', tokens: ['agent'] },
  'GET /services/{name}': { ...AUTHENTICATED, check: 'service', tokens: ['agent'] },
  'POST /services/{name}/restart': { ...OPERATORS, check: 'service' },
  'POST /services/{name}/exec': { ...OPERATORS, check: 'service', tokens: ['agent'] }, // an agent only in its previews
  'PUT /services/{name}/exec/{run}': { ...OPERATORS, check: 'service', tokens: ['agent'] },
  'GET /services/{name}/forward/{port}': { ...OPERATORS, check: 'service', job: 'forward a port' }, // rechecked while the connection is open
  'GET /metrics': { ...AUTHENTICATED, tokens: ['metrics'] },
  'GET /metrics/targets': { ...AUTHENTICATED, tokens: ['metrics'] },
  'GET /openapi.json': AUTHENTICATED,
  'POST /p2p/v1/channel': NODES,
  'POST /rpc': { ...AUTHENTICATED, check: 'handler', job: 'call a method' },

  // The documentation pages contain no cluster data. They load /openapi.json, which requires a credential.
  'GET /docs': 'open',
  'GET /redoc': 'open',
  'GET /docs/assets/{file}': 'open',

  // The dashboard page contains no cluster data either. It loads its data with authenticated requests.
  'GET /': 'open',
  'GET /dashboard': 'open',
  'GET /dashboard/{page}': 'open',
  'GET /dashboard/{page}/{item}': 'open',
  'GET /dashboard/{page}/{item}/{tab}': 'open',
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
  'GET /auth/session': { ...VIEWERS, check: 'shared', tokens: ['previews'] },
  'DELETE /auth/session': { ...VIEWERS, check: 'shared' },
  'POST /auth/hosts': { ...VIEWERS, check: 'handler' },

  // These routes manage the caller's own account. Those that could make the account less secure also require the password.
  'GET /auth/account': { ...VIEWERS, check: 'shared' },
  'PUT /auth/password': { ...VIEWERS, check: 'shared' },
  'DELETE /auth/sessions/{id}': { ...VIEWERS, check: 'shared' },
  'POST /auth/totp': { ...VIEWERS, check: 'shared' },
  'PUT /auth/totp': { ...VIEWERS, check: 'shared' },
  'POST /auth/totp/remove': { ...VIEWERS, check: 'shared' },
  'POST /auth/passkeys/begin': { ...VIEWERS, check: 'shared' },
  'POST /auth/passkeys': { ...VIEWERS, check: 'shared' },
  'DELETE /auth/passkeys/{id}': { ...VIEWERS, check: 'shared' },
  'GET /api/users': { ...OWNERS, check: 'handler' },
  'POST /api/users': { ...OWNERS, check: 'handler', job: 'add a user' },
  'PUT /api/users/{name}/role': { ...OWNERS, check: 'handler', job: "change a user's role" },
  'POST /api/users/{name}/reset': ADMINS,
  'DELETE /api/users/{name}': { ...OWNERS, check: 'handler', job: 'remove a user' },

  // Enrolment routes are open because a joining node sends its proof of identity in the request. The responses are useless to anyone without
  // that proof (docs/internals/enrolment.md).
  'GET /internal/ca-cert': 'open',
  'GET /internal/crl': 'open',
  'POST /internal/cert-nonce': 'open',
  'POST /internal/cert-request': 'open',

  // Installation on a new machine (docs/internals/install.md).
  'GET /install': 'open',
  'POST /install/program': 'open', // the credential is in the body
  'GET /install/cli': { ...OPERATORS, check: 'shared', tokens: ['deploy', 'previews'] },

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

  'GET /api/status': { ...AUTHENTICATED, check: 'handler', tokens: ['previews'] },
  'GET /api/audit': ADMINS,
  'POST /api/audit/verify': ADMINS,
  'GET /api/acme/credentials': ADMINS,
  'POST /api/acme/credentials': ADMINS,
  'DELETE /api/acme/credentials/{kid}': ADMINS,
  'GET /api/logs': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/logs/events': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/logs/sources': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'DELETE /api/logs': ADMINS,
  'GET /api/traces': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/traces/{id}': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/flows': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/tasks': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/tasks/{task}': { ...VIEWERS, check: 'handler', tokens: ['agent'] }, // its values only for those who may retry it
  'POST /api/tasks/{task}/retry': { ...OPERATORS, check: 'handler' },
  'POST /api/tasks/{task}/cancel': { ...OPERATORS, check: 'handler' },
  'POST /api/tasks/{task}/drop': { ...OPERATORS, check: 'handler' },
  'POST /api/tasks/{task}/signal': { ...OPERATORS, check: 'handler' },
  'POST /api/tasks/retry': { ...OPERATORS, check: 'handler' },
  'POST /api/tasks/cancel': { ...OPERATORS, check: 'handler' },
  'POST /api/tasks/drop': { ...OPERATORS, check: 'handler' },
  'GET /api/events': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/events/follow': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/why/{kind}/{name}': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'GET /api/alerts': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'POST /api/alerts/acknowledge': { ...OPERATORS, check: 'handler' },
  'POST /api/alerts/silences': { ...OPERATORS, check: 'handler' },
  'DELETE /api/alerts/silences/{id}': { ...OPERATORS, check: 'handler' },
  'POST /api/alerts/test': { ...OPERATORS, check: 'handler' },
  'POST /api/alerts/targets': { ...OWNERS, check: 'handler', job: 'choose where alerts go' }, // the coordinator sends requests to the URL
  'DELETE /api/alerts/targets/{name}': { ...OWNERS, check: 'handler', job: 'choose where alerts go' },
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
  'GET /api/coordinators': { ...VIEWERS, check: 'shared' },
  'POST /api/coordinators/add': ADMINS,
  'POST /api/coordinators/remove': ADMINS,
  'GET /api/tokens': ADMINS,
  'POST /api/tokens': ADMINS,
  'DELETE /api/tokens/{id}': ADMINS,

  // Deployments control what runs on every machine and which secrets it receives.
  'GET /api/services': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'GET /api/deployments': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'GET /api/deployments/{service}': { ...VIEWERS, check: 'service', tokens: ['previews'] },
  'GET /api/deployments/{service}/history': { ...VIEWERS, check: 'service', tokens: ['agent'] },
  'GET /api/deployments/{service}/env': { ...OPERATORS, check: 'service' }, // values may be confidential
  'GET /api/deployments/{service}/rollout': { ...VIEWERS, check: 'service', tokens: ['agent'] },
  'GET /api/deployments/{service}/rollout/events': { ...VIEWERS, check: 'service', tokens: ['agent'] },
  'POST /api/deployments/{service}/plan': {
    ...OPERATORS,
    check: 'service',
    tokens: ['deploy'],
    job: 'deploy or scale a single service',
  },
  'PUT /api/deployments/{service}': { ...OPERATORS, check: 'service', tokens: ['deploy'] },
  'POST /api/deployments/{service}/hosts': { ...OPERATORS, check: 'service', tokens: ['deploy'] },
  'POST /api/deployments/{service}/scale': { ...OPERATORS, check: 'service' },
  'POST /api/deployments/{service}/move': { ...OPERATORS, check: 'service' },
  'POST /api/deployments/{service}/data/export': { ...OWNERS, check: 'service', job: "export a service's data" },
  'POST /api/buckets/{service}/import': { ...OWNERS, check: 'service', job: 'copy a volume into a bucket' }, // may publish its files
  'POST /api/deployments/{service}/data/import': { ...OWNERS, check: 'service', job: "import a service's data" },
  'GET /api/default-backups': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'PUT /api/default-backups': ADMINS,
  'DELETE /api/default-backups': ADMINS,
  'GET /api/backups': { ...VIEWERS, check: 'handler' },
  'PUT /api/backups': ADMINS,
  'POST /api/backups': { ...OPERATORS, check: 'handler' },
  'POST /api/data/upgrades': ADMINS,
  'POST /api/repairs/plan': ADMINS,
  'POST /api/restores': { ...OWNERS, check: 'handler', job: 'restore a backup' },
  'POST /api/restores/plan': { ...OWNERS, check: 'handler', job: 'restore a backup' },
  'GET /api/backups/{name}': { ...VIEWERS, check: 'data' },
  'GET /api/backups/{name}/restore-points': { ...VIEWERS, check: 'data' },
  'PUT /api/backups/{name}': ADMINS, // sends data and a secret to any destination
  'DELETE /api/backups/{name}': ADMINS,
  'POST /api/backups/{name}/default': ADMINS,
  'POST /api/backups/{name}/run': { ...OPERATORS, check: 'data' },
  'POST /api/backups/{name}/verify': { ...OPERATORS, check: 'data' },
  'POST /api/backups/{name}/scan': { ...OWNERS, check: 'data', job: 'restore or rescan backups' }, // sends the key to any node
  'POST /api/backups/{name}/restore': { ...OWNERS, check: 'data', job: 'restore a backup' },
  'POST /api/backups/{name}/key': ADMINS,
  'GET /api/volumes': { ...OPERATORS, check: 'handler', tokens: ['deploy'] }, // reads the disks of all nodes
  'GET /api/data': { ...OPERATORS, check: 'handler' }, // reads the disks of all nodes
  'POST /api/data/{service}/{id}/restore': { ...OWNERS, check: 'data', job: 'restore unused data' },
  'POST /api/deployments/{service}/data/keep/plan': { ...OPERATORS, check: 'service', job: 'move data into volumes' },
  'POST /api/deployments/{service}/data/keep': { ...OPERATORS, check: 'service', job: 'move data into volumes' }, // deletes nothing
  'DELETE /api/data/{service}/{id}': ADMINS,
  'GET /api/deployments/{service}/rollback': { ...OPERATORS, check: 'service', tokens: ['deploy'] }, // shows the values of variables
  'POST /api/deployments/{service}/rollback': { ...OPERATORS, check: 'service', tokens: ['deploy'] },
  'POST /api/deployments/{service}/start': { ...OPERATORS, check: 'service' },
  'POST /api/deployments/{service}/stop': { ...OPERATORS, check: 'service' },
  'POST /api/deployments/{service}/restart': { ...OPERATORS, check: 'service' },
  'DELETE /api/deployments/{service}': ADMINS,
  'GET /api/projects': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'POST /api/projects': { ...OPERATORS, check: 'handler' },
  'GET /api/projects/{project}': { ...VIEWERS, check: 'project', tokens: ['agent'] },
  'GET /api/projects/{project}/variables': { ...VIEWERS, check: 'project', tokens: ['agent'] }, // values only for operators
  'POST /api/projects/{project}/variables': { ...OPERATORS, check: 'project' },
  'GET /api/projects/{project}/limits': { ...VIEWERS, check: 'project' },
  'POST /api/projects/{project}/limits': ADMINS,
  'GET /api/projects/{project}/access': { ...VIEWERS, check: 'project' },
  'POST /api/projects/{project}/access': ADMINS,
  'GET /api/data-safety': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'POST /api/projects/{project}/copies': { ...OPERATORS, check: 'project', job: 'add copies of data' },
  'GET /api/projects/{project}/why': { ...VIEWERS, check: 'project', tokens: ['agent'] },
  'GET /api/projects/{project}/loss': { ...VIEWERS, check: 'project' },
  'GET /api/projects/{project}/definitions': { ...OPERATORS, check: 'project' }, // may contain variables
  'GET /api/projects/{project}/rehearsal': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] }, // may contain variables
  'POST /api/projects/{project}/plan': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'PUT /api/projects/{project}': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'DELETE /api/projects/{project}': { ...OWNERS, check: 'project', job: 'remove a project' },
  'GET /api/projects/{project}/deletion': { ...OWNERS, check: 'project', job: 'delete a project' },
  'POST /api/projects/{project}/deletion': { ...OWNERS, check: 'project', job: 'delete a project' },
  'GET /api/projects/{project}/revisions': { ...VIEWERS, check: 'project', tokens: ['agent'] },
  'GET /api/projects/{project}/revisions/{revision}/builds': { ...VIEWERS, check: 'project', tokens: ['agent'] },
  'GET /api/projects/{project}/revisions/{revision}/trial': { ...VIEWERS, check: 'project', tokens: ['agent'] },
  'GET /api/projects/{project}/rollback': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] }, // shows the values of variables
  'POST /api/projects/{project}/rollback': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] },
  'GET /api/projects/{project}/migrate': { ...OPERATORS, check: 'project' },
  'POST /api/projects/{project}/migrate': { ...OPERATORS, check: 'project' },
  'GET /api/projects/{project}/host-comparison': { ...OPERATORS, check: 'project' },
  'GET /api/projects/{project}/undo': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] }, // shows the values of variables
  'POST /api/projects/{project}/undo': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] },
  'GET /api/outdated': { ...VIEWERS, check: 'handler', tokens: ['agent'] },
  'POST /api/outdated': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] }, // contacts registries
  'POST /api/projects/{project}/update/plan': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] },
  'POST /api/projects/{project}/update': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'agent'] },
  'POST /api/projects/{project}/stop': { ...OPERATORS, check: 'project' },
  'POST /api/projects/{project}/start': { ...OPERATORS, check: 'project' },
  'POST /api/projects/{project}/restart': { ...OPERATORS, check: 'project' },
  'POST /api/projects/{project}/move': { ...OPERATORS, check: 'project' },
  'POST /api/projects/{project}/database-form': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'POST /api/projects/{project}/bucket-form': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'GET /api/database-versions': { ...VIEWERS, check: 'shared', tokens: ['agent'] },
  'GET /api/databases/{service}': { ...VIEWERS, check: 'service' },
  'GET /api/databases/{service}/activity': { ...VIEWERS, check: 'service', tokens: ['agent'] }, // without values
  'DELETE /api/databases/{service}/sessions/{session}': { ...OPERATORS, check: 'service' },
  'POST /api/databases/{service}/url': { ...OPERATORS, check: 'service' }, // shows the password, as a command could
  'POST /api/databases/{service}/shell': { ...OPERATORS, check: 'service' },
  'POST /api/databases/{service}/reindex': { ...OPERATORS, check: 'service' },
  'POST /api/databases/{service}/rotate': { ...OPERATORS, check: 'service' },
  'POST /api/databases/{service}/switchover': { ...OPERATORS, check: 'service' },
  'POST /api/databases/{service}/rebuild': { ...OPERATORS, check: 'service' },
  'POST /api/databases/{service}/failover': ADMINS, // may lose commits
  'POST /api/databases/{service}/export': { ...OWNERS, check: 'service', job: 'export a database' },
  'POST /api/databases/{service}/import': { ...OWNERS, check: 'service', job: 'import a database' },
  'POST /api/buckets/{service}/rebuild': { ...OPERATORS, check: 'service' },
  'POST /api/buckets/{service}/recover': ADMINS, // may lose objects
  'GET /api/previews': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'PUT /api/previews/{project}': ADMINS, // may hand out another project's data
  'DELETE /api/previews/{project}': ADMINS,
  'DELETE /api/previews/{project}/{name}': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'GET /api/previews/{project}/{name}/site': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'POST /api/previews/{project}/{name}/examine': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'POST /api/previews/{project}/{name}/restart': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'GET /api/proposals': { ...VIEWERS, check: 'handler', tokens: ['agent'] }, // values only for operators
  'POST /api/proposals/{project}/{id}/approve': { ...OPERATORS, check: 'project' }, // never a service account
  'DELETE /api/proposals/{project}/{id}': { ...OPERATORS, check: 'project' },
  'GET /api/repos': { ...OPERATORS, check: 'handler' },
  'POST /api/repos': { ...OWNERS, check: 'handler' },
  'DELETE /api/repos/{name}': { ...OWNERS, check: 'project' },
  'POST /api/repos/{name}/deploy': { ...OPERATORS, check: 'project' },
  'POST /api/repos/{name}/approve': { ...OPERATORS, check: 'project' },
  'GET /api/repos/{name}/log': { ...OPERATORS, check: 'project' }, // shows the values of variables
  'POST /api/repos/{name}/file': ADMINS,
  'GET /api/repos/{name}/file': { ...OPERATORS, check: 'project' }, // shows the values of variables
  'PUT /api/repos/{name}/file': { ...OPERATORS, check: 'project' },
  'POST /api/repos/{name}/discard': { ...OPERATORS, check: 'project' },
  'POST /api/repos/{name}/webhook': 'open', // the signature is in a header
  'GET /api/node-check': VIEWERS,
  'GET /api/operations': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'GET /api/operations/{id}': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'POST /api/operations/{id}/cancel': { ...OPERATORS, check: 'handler', tokens: ['deploy'] }, // some kinds only for admins
  'POST /api/nodes/{id}/drain': OPERATORS,
  'POST /api/nodes/{id}/undrain': OPERATORS,
  'POST /api/dashboard/control-service': { ...OPERATORS, check: 'handler' },
  'GET /api/dashboard/metrics': { ...VIEWERS, check: 'handler' },
  'GET /api/dashboard/full-data': { ...VIEWERS, check: 'handler' },
  'GET /api/dashboard/history/{node}': { ...VIEWERS, check: 'shared' },
  'GET /api/dashboard/services/{service}/history': { ...VIEWERS, check: 'service', tokens: ['agent'] },
  'GET /api/dashboard/hosts/{host}/history': { ...VIEWERS, check: 'host', tokens: ['agent'] },
  'GET /api/dashboard/stats': { ...VIEWERS, check: 'handler' },
  'GET /ws/dashboard': { ...VIEWERS, check: 'handler', job: 'open the dashboard' }, // rechecked while the socket is open
  'GET /api/recovery': ADMINS,
  'POST /api/recovery/confirm': ADMINS,
  'GET /api/artifacts': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'GET /api/artifacts/{digest}': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'GET /api/images': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'GET /api/layers': { ...OPERATORS, check: 'shared', tokens: ['deploy', 'previews'] },
  'GET /api/segments': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'POST /api/artifacts': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'PUT /api/artifacts/{digest}': { ...OPERATORS, check: 'handler', tokens: ['deploy', 'previews'] },
  'GET /api/templates': { ...VIEWERS, check: 'shared' },
  'POST /api/templates/render': { ...OPERATORS, check: 'shared' },
  'POST /api/templates/projects': ADMINS,
  'PUT /api/templates/catalogue': ADMINS,
  'DELETE /api/templates/catalogue': ADMINS,
  'GET /api/secrets': { ...OPERATORS, check: 'handler' }, // names, never values
  'PUT /api/secrets': { ...OPERATORS, check: 'handler' },
  'PUT /api/secrets/{name}': { ...OPERATORS, check: 'handler' },
  'DELETE /api/secrets/{name}': { ...OWNERS, check: 'handler', job: 'delete a secret' },

  // Admins decide which machines accept external requests. Operators decide which service each host routes to.
  'GET /api/gateways': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'PUT /api/gateways/{id}': ADMINS,
  'DELETE /api/gateways/{id}': ADMINS,
  'GET /api/zones': { ...VIEWERS, check: 'handler' },
  'PUT /api/zones/{zone}': ADMINS,
  'DELETE /api/zones/{zone}': ADMINS,
  'POST /api/hosts/{host}/adopt': ADMINS,
  'POST /api/hosts/{host}/approve': ADMINS,
  'GET /api/domain-grants': { ...VIEWERS, check: 'handler' },
  'PUT /api/domain-grants/{domain}/{project}': ADMINS,
  'DELETE /api/domain-grants/{domain}/{project}': ADMINS,
  'PUT /api/default-domain': ADMINS,
  'DELETE /api/default-domain': ADMINS,
  'GET /api/hosts': { ...VIEWERS, check: 'handler', tokens: ['previews'] },
  'PUT /api/hosts': { ...OPERATORS, check: 'handler', tokens: ['deploy'] },
  'POST /api/hosts/{host}/plan': { ...OPERATORS, check: 'handler', tokens: ['deploy'] },
  'DELETE /api/hosts/{host}': { ...OPERATORS, check: 'host' },
  'GET /api/hosts/{host}/routes': { ...VIEWERS, check: 'host', tokens: ['agent'] },
  'GET /api/hosts/{host}/check': { ...OPERATORS, check: 'host' }, // contacts other machines
  'GET /api/certificates': VIEWERS, // without keys
  'POST /api/certificates': OPERATORS,
  'DELETE /api/certificates/{name}': OPERATORS,
  'POST /api/certificates/{name}/renew': OPERATORS,
} as const satisfies Record<string, AccessRule>

/** A key of the access table, such as `GET /services/{name}`. */
export type RouteKey = keyof typeof ACCESS

/** Returns the caller's role, or undefined for an anonymous caller. */
export function accessRoleOf(principal: Principal): AccessRole | undefined {
  if (principal.kind === 'anonymous') return undefined
  if (principal.kind === 'person') return principal.role
  return principal.role === 'coordinator' ? 'coordinator' : 'node'
}

/** The routes other than reads that packing needs. None of them changes what runs. */
const PACKING_ROUTES: ReadonlySet<RouteKey> = new Set([
  'POST /api/artifacts',
  'PUT /api/artifacts/{digest}',
  'POST /api/projects/{project}/database-form',
  'POST /api/projects/{project}/bucket-form',
])

/** Whether the caller is a push's sandbox, and asks for more than packing needs. The leader deploys in its place. */
export function exceedsSandbox(key: RouteKey, principal: Principal): boolean {
  const isServiceAccount = principal.kind === 'person' && principal.rights !== undefined
  if (!isServiceAccount || !principal.name.startsWith(PUSH_ACCOUNT_PREFIX)) return false

  return !key.startsWith('GET ') && !PACKING_ROUTES.has(key)
}

/** Whether the caller may use the route, for at least one project. */
export function isAllowed(key: RouteKey, principal: Principal): boolean {
  const rule: AccessRule = ACCESS[key]
  if (rule === 'open') return true
  if (principal.kind === 'person') {
    const { rights, projects } = principal
    if (rights && rule.tokens?.includes(rights)) return true
    if (rights === 'agent') return rule.tokens?.includes('previews') ?? false
    if (rights === 'metrics' || rights === 'previews') return false
    if (rule.owners && rule.check && (principal.owns ?? principal.creates)) return true
    if (principal.isLimited && !rule.check) return false
    if (projects && !rule.check) return !seesOnlyProjects(principal) && rule.roles.includes('viewer')
  }
  const role = accessRoleOf(principal)
  return role !== undefined && rule.roles.includes(role)
}
