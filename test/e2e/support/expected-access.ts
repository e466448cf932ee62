/*
 * Who may do what. Each row is one effect, with every HTTP route and built-in method that has that effect, so two ways to the same effect
 * cannot need different roles. access-walk.test.ts fails for a route or method that has no row.
 */

export const CALLERS = [
  'service',
  'anonymous',
  'metrics',
  'previews',
  'viewer',
  'limited',
  'operator',
  'admin',
  'worker',
] as const
export type Caller = (typeof CALLERS)[number]

const ADMINS: Caller[] = ['admin']
const OPERATORS: Caller[] = ['operator', ...ADMINS]
const DEPLOYERS: Caller[] = ['limited', ...OPERATORS]
const VIEWERS: Caller[] = ['viewer', ...DEPLOYERS]
const MEMBERS: Caller[] = [...VIEWERS, 'worker']
/** A service has no credential for routes, and a worker can relay a viewer's call, so both may call the methods that a viewer may. */
const READERS: Caller[] = [...MEMBERS, 'service']

const BUILT_IN = [
  'artifacts',
  'deploy_agent',
  'gateway',
  'log_collector',
  'metrics_dashboard',
  'metrics_reporter',
  'orchestrator',
  'program',
  'system',
  'update_manager',
  'upgrades',
]
const DIGEST = 'a'.repeat(64)
const NAMED = { service_name: 'x' }
const BUILD_JOB = {
  id: 'x',
  project: 'x',
  service: 'x',
  cache: DIGEST,
  source: DIGEST,
  commands: [{ line: 'true', folder: '' }],
  folder: '',
  env: {},
  secrets: {},
  timeoutMs: 1_000,
  salt: '',
}
const COPY = { ...NAMED, id: 'x-00000000', is_pinned: false }

/** A token for previews is in no row. It gets only these routes and the open ones. */
export const FOR_PREVIEWS = [
  ...['/install/cli', '/auth/session', '/cluster/nodes'].map((path) => `GET ${path}`),
  ...'status gateways hosts images layers segments artifacts artifacts/{digest} deployments deployments/{service}'
    .split(' ')
    .map((path) => `GET /api/${path}`),
  ...['projects', 'operations', 'operations/{id}', 'previews'].map((path) => `GET /api/${path}`),
  'POST /api/artifacts',
  'PUT /api/artifacts/{digest}',
  'POST /api/projects/{project}/database-form',
  'POST /api/projects/{project}/plan',
  'PUT /api/projects/{project}',
  'DELETE /api/previews/{project}/{name}',
]

/** A method whose handler checks the caller comes with valid parameters, because they are validated first. */
type Way = string | [method: string, params: object]

export const EXPECTED: [effect: string, allowed: readonly Caller[], ways: Way[]][] = [
  ['check health', CALLERS, ['GET /health', 'GET /health/leader']],
  [
    'load pages without cluster data',
    CALLERS,
    [
      '/',
      '/docs',
      '/redoc',
      '/docs/assets/{file}',
      '/dashboard',
      '/dashboard/{page}',
      '/dashboard/{page}/{item}',
      '/dashboard/assets/{file}',
    ].map((path) => `GET ${path}`),
  ],
  [
    'sign in with a credential in the request',
    CALLERS,
    [
      ...['token', 'refresh', 'revoke', 'invitation', 'link', 'session', 'passkeys/sign-in'].map(
        (path) => `POST /auth/${path}`,
      ),
      ...['methods', 'oidc/start', 'oidc/callback'].map((path) => `GET /auth/${path}`),
    ],
  ],
  [
    'join with a proof in the request',
    CALLERS,
    [
      'GET /internal/ca-cert',
      'GET /internal/crl',
      'POST /internal/cert-nonce',
      'POST /internal/cert-request',
      'GET /install',
      'POST /install/program',
    ],
  ],
  [
    'use ACME with a signed request',
    CALLERS,
    [
      ...['directory', 'new-nonce', 'renewal-info/{certificate}'].map((path) => `GET /acme/${path}`),
      ...[
        'directory',
        'new-nonce',
        'new-account',
        'account/{id}',
        'account/{id}/orders',
        'key-change',
        'new-order',
        'order/{id}',
        'order/{id}/finalize',
        'authorization/{id}/{index}',
        'challenge/{id}/{index}/{type}',
        'certificate/{serial}',
        'revoke-cert',
      ].map((path) => `POST /acme/${path}`),
    ],
  ],

  ['scrape metrics', ['metrics', ...MEMBERS], ['GET /metrics', 'GET /metrics/targets']],
  [
    'list nodes and services',
    MEMBERS,
    [
      'GET /cluster/nodes',
      'GET /cluster/events',
      'GET /services',
      'GET /services/{name}',
      'GET /openapi.json',
      'GET /api/status',
      'POST /rpc',
    ],
  ],
  [
    'read the state of the cluster',
    VIEWERS,
    [
      ...[
        'logs',
        'logs/events',
        'logs/sources',
        'events',
        'events/follow',
        'why/{kind}/{name}',
        'alerts',
        'ca',
        'ca/rotation',
        'coordinators',
        'artifacts',
        'artifacts/{digest}',
        'gateways',
        'hosts',
        'certificates',
        'deployments',
        'previews',
        'projects',
        'projects/{project}',
        'projects/{project}/revisions',
        'projects/{project}/revisions/{revision}/builds',
        'operations',
        'operations/{id}',
      ].map((path) => `GET /api/${path}`),
      ...['', '/history', '/rollout', '/rollout/events'].map((path) => `GET /api/deployments/{service}${path}`),
      ...['metrics', 'full-data', 'history/{node}', 'services/{service}/history', 'hosts/{host}/history', 'stats'].map(
        (path) => `GET /api/dashboard/${path}`,
      ),
      'GET /ws/dashboard',
    ],
  ],
  [
    'read the state of the cluster through methods',
    READERS,
    [
      ...[
        'get_system_info',
        'get_system_metrics',
        'list_services',
        'describe_service',
        'get_gossip_stats',

        'ping_node',
        'list_tasks',
      ].map((name) => `system/${name}`),
      ...['list_services', 'get_service_details', 'get_orchestrator_status'].map((name) => `orchestrator/${name}`),
      ...['get_update_status', 'list_active_updates', 'get_update_history'].map((name) => `update_manager/${name}`),
      ...[
        'get_cluster_metrics',
        'get_metrics_history',
        'get_dashboard_stats',
        'get_cluster_services',
        'get_service_metrics',
        'get_service_data',
      ].map((name) => `metrics_dashboard/${name}`),
      ...['get_stats', 'get_disk_use', 'get_samples'].map((name) => `metrics_reporter/${name}`),
      ...BUILT_IN.flatMap((service) => [`${service}/ping`, `${service}/get_service_info`]),
      'deploy_agent/get_agent_status',
      'program/get_program',
      'upgrades/get_upgrade',
      'upgrades/follow',
    ],
  ],
  [
    "read a node's log",
    [...VIEWERS, 'service'],
    ['log_collector/get_logs', 'log_collector/get_log_sources', 'log_collector/get_stats'],
  ],
  [
    "manage the caller's own account",
    VIEWERS,
    [
      'GET /auth/session',
      'DELETE /auth/session',
      'POST /auth/hosts',
      'GET /auth/account',
      'PUT /auth/password',
      'DELETE /auth/sessions/{id}',
      'POST /auth/totp',
      'PUT /auth/totp',
      'POST /auth/totp/remove',
      'POST /auth/passkeys/begin',
      'POST /auth/passkeys',
      'DELETE /auth/passkeys/{id}',
    ],
  ],

  [
    "deploy within the token's limits",
    DEPLOYERS,
    [
      'GET /install/cli',
      'GET /api/images',
      'GET /api/layers',
      'GET /api/segments',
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
    ],
  ],
  [
    'deploy without limits',
    OPERATORS,
    ['orchestrator/install_service', 'update_manager/start_update', 'update_manager/rollback'],
  ],
  ['remove a preview', OPERATORS, ['DELETE /api/previews/{project}/{name}']],
  ['allow previews', ADMINS, ['PUT /api/previews/{project}', 'DELETE /api/previews/{project}']],
  ['scale a service', OPERATORS, ['POST /api/deployments/{service}/scale', 'orchestrator/scale_service']],
  [
    'start, stop or restart a service',
    OPERATORS,
    [
      ...['start', 'stop', 'restart'].flatMap((verb) => [
        `POST /api/deployments/{service}/${verb}`,
        `POST /api/projects/{project}/${verb}`,
        `orchestrator/${verb}_service`,
      ]),
      'POST /services/{name}/restart',
      'POST /api/dashboard/control-service',
      'deploy_agent/control_service',
      'metrics_dashboard/control_service',
    ],
  ],
  ['read the state and logs of repositories', OPERATORS, ['GET /api/repos', 'GET /api/repos/{name}/log']],
  [
    'connect a repository, or deploy its head',
    ADMINS,
    ['POST /api/repos', 'DELETE /api/repos/{name}', 'POST /api/repos/{name}/deploy'],
  ],
  ['announce a push with a signed request', CALLERS, ['POST /api/repos/{name}/webhook']],
  ['forward a port', OPERATORS, ['GET /services/{name}/forward/{port}']],
  [
    'run a command',
    OPERATORS,
    [
      'POST /services/{name}/exec',
      'PUT /services/{name}/exec/{run}',
      'deploy_agent/run_command',
      ['deploy_agent/give_command_input', { run: 'a'.repeat(32), offset: 0 }],
    ],
  ],
  [
    'move services between nodes',
    OPERATORS,
    [
      'POST /api/deployments/{service}/move',
      'POST /api/projects/{project}/move',
      'POST /api/nodes/{id}/drain',
      'POST /api/nodes/{id}/undrain',
      'orchestrator/confirm_node_lost',
    ],
  ],
  [
    'list service backups',
    VIEWERS,
    [
      'GET /api/node-check',
      'GET /api/backups',
      'GET /api/default-backups',
      'GET /api/backups/{name}',
      'GET /api/backups/{name}/restore-points',
    ],
  ],
  [
    'make or test a service backup',
    OPERATORS,
    ['POST /api/backups', 'POST /api/backups/{name}/run', 'POST /api/backups/{name}/verify'],
  ],
  [
    "send a service's data elsewhere, read it or restore it",
    ADMINS,
    [
      'PUT /api/backups',
      'PUT /api/default-backups',
      'DELETE /api/default-backups',
      'POST /api/data/upgrades',
      'POST /api/restores',
      'POST /api/restores/plan',
      'PUT /api/backups/{name}',
      'DELETE /api/backups/{name}',
      ...['scan', 'restore', 'key'].map((verb) => `POST /api/backups/{name}/${verb}`),
    ],
  ],
  ["list all data within the token's limits", DEPLOYERS, ['GET /api/volumes']],
  ['describe a database', VIEWERS, ['GET /api/databases/{service}']],
  [
    "use or change a database's password",
    OPERATORS,
    ['url', 'shell', 'rotate'].map((verb) => `POST /api/databases/{service}/${verb}`),
  ],
  [
    'export or replace the contents of a database',
    ADMINS,
    ['export', 'import'].map((verb) => `POST /api/databases/{service}/${verb}`),
  ],
  ['list unused data', OPERATORS, ['GET /api/data']],
  [
    'restore or delete unused data',
    ADMINS,
    ['POST /api/data/{service}/{id}/restore', 'DELETE /api/data/{service}/{id}'],
  ],
  [
    'read variables and configuration',
    OPERATORS,
    ['GET /api/deployments/{service}/env', 'GET /api/projects/{project}/definitions', 'system/get_config'],
  ],
  ['list secrets', OPERATORS, ['GET /api/secrets']],
  ['set a secret that a service uses', OPERATORS, ['PUT /api/secrets', 'PUT /api/secrets/{name}']],
  ['retry or drop tasks', OPERATORS, ['system/retry_tasks', 'system/drop_tasks']],
  ['control metrics reporting', OPERATORS, ['metrics_reporter/control_reporter', 'metrics_reporter/set_interval']],
  [
    'handle alerts',
    OPERATORS,
    [
      'POST /api/alerts/acknowledge',
      'POST /api/alerts/silences',
      'DELETE /api/alerts/silences/{id}',
      'POST /api/alerts/test',
    ],
  ],
  ['manage alert targets', ADMINS, ['POST /api/alerts/targets', 'DELETE /api/alerts/targets/{name}']],
  ['list pending and banned nodes', OPERATORS, ['GET /api/nodes/pending', 'GET /api/nodes/banned']],
  [
    'manage hosts and their certificates',
    OPERATORS,
    [
      'DELETE /api/hosts/{host}',
      'GET /api/hosts/{host}/check',
      'POST /api/certificates',
      'DELETE /api/certificates/{name}',
      'POST /api/certificates/{name}/renew',
    ],
  ],

  [
    'remove a service',
    ADMINS,
    ['DELETE /api/deployments/{service}', 'DELETE /api/projects/{project}', 'orchestrator/uninstall_service'],
  ],
  [
    "export or replace a service's data",
    ADMINS,
    ['export', 'import'].flatMap((verb) => [
      `POST /api/deployments/{service}/data/${verb}`,
      `deploy_agent/${verb}_data`,
    ]),
  ],
  [
    'delete logs or metrics',
    ADMINS,
    ['DELETE /api/logs', 'log_collector/clear_logs', 'metrics_dashboard/clear_metrics_history'],
  ],
  ['delete a secret', ADMINS, ['DELETE /api/secrets/{name}']],
  [
    'manage users',
    ADMINS,
    [
      'GET /api/users',
      'POST /api/users',
      'PUT /api/users/{name}/role',
      'POST /api/users/{name}/reset',
      'DELETE /api/users/{name}',
    ],
  ],
  ['read the audit log', ADMINS, ['GET /api/audit', 'POST /api/audit/verify']],
  [
    'admit and remove nodes',
    ADMINS,
    [
      ...['approve', 'reject', 'ban'].map((verb) => `POST /api/nodes/{id}/${verb}`),
      ...['', '/certificates', '/ban'].map((path) => `DELETE /api/nodes/{id}${path}`),
      ...['tokens', 'acme/credentials'].flatMap((path) => [`GET /api/${path}`, `POST /api/${path}`]),
      'DELETE /api/tokens/{id}',
      'DELETE /api/acme/credentials/{kid}',
    ],
  ],
  [
    'replace certificates',
    ADMINS,
    ['POST /api/ca/rotation', 'POST /api/ca/rotation/finish', 'system/renew_certificate'],
  ],
  [
    'manage coordinators',
    ADMINS,
    ['POST /api/coordinators/add', 'POST /api/coordinators/remove', 'GET /api/recovery', 'POST /api/recovery/confirm'],
  ],
  ['manage gateways', ADMINS, ['PUT /api/gateways/{id}', 'DELETE /api/gateways/{id}']],
  ['upgrade nodes', ADMINS, ['upgrades/plan', 'upgrades/begin']],

  ['queue a task', ['service'], ['system/keep_call']],
  ['open a channel', ['worker'], ['POST /p2p/v1/channel']],
  ["report a node's own logs and metrics", ['worker'], ['log_collector/add_logs', 'metrics_dashboard/report_metrics']],
  [
    "act as one of a node's own components",
    [],
    [
      ['artifacts/describe', { digest: DIGEST }],
      ['artifacts/read', { digest: DIGEST, offset: 0 }],
      ['artifacts/segments', { digest: DIGEST }],
      ['deploy_agent/call_database', { ...NAMED, call: 'facts' }],
      ['deploy_agent/check_engine', {}],
      ['deploy_agent/delete_copy', COPY],
      ['deploy_agent/end_build', { id: 'x' }],
      ['deploy_agent/erase_project', { project: 'x', directories: [] }],
      ['deploy_agent/get_plan', {}],
      ['deploy_agent/grant_repository', { name: 'x', node: 'worker-1', access: 'read' }],
      ['deploy_agent/list_copies', { pinned: [] }],
      ['deploy_agent/measure_data', NAMED],
      ['deploy_agent/read_ahead', NAMED],
      ['deploy_agent/read_build', { id: 'x', digest: DIGEST, offset: 0 }],
      ['deploy_agent/run_build', { job: BUILD_JOB, known_lines: 0 }],
      ['deploy_agent/read_data', { ...NAMED, entries: 0, offset: 0 }],
      ['deploy_agent/read_files', { ...NAMED, entries: 0, offset: 0 }],
      ['deploy_agent/read_upload', { upload: '00000000-0000-4000-8000-000000000000' }],
      ['deploy_agent/renew_lease', { id: 'x' }],
      ['deploy_agent/restore_copy', COPY],
      ['deploy_agent/resume_backup_task', { id: 'x' }],
      ['deploy_agent/run_backup_task', { task: { action: 'probe' } }],
      ['deploy_agent/take_plan', { plan: '', signature: '', chain: '' }],
      ['deploy_agent/use_coordinator_backups', { request: { op: 'list' } }],
      ['deploy_agent/use_repository', { name: 'x', request: { op: 'check' } }],
      ['gateway/dial_gateway', { token: 'x', addresses: [] }],
      ['gateway/get_plan', {}],
      ['gateway/take_plan', { plan: null }],
      ['orchestrator/read_secrets', { secrets: [] }],
      ['orchestrator/report', { report: { nodeId: 'worker-1', revision: 1, assignments: [] }, started_at_ms: 1 }],
      ['program/switch', { upgrade: 'x', digest: DIGEST, version: '9.0.0' }],
      ['upgrades/report', { node_id: 'worker-1', version: '9.0.0' }],
      'gateway/end_session',
      'gateway/redeem_code',
      'system/coordinate',
      'system/list_revoked_certificates',
      'system/list_revoked_tokens',
      'system/recall_revocations',
    ],
  ],
]
