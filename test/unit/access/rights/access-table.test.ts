import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Validator } from '@seriousme/openapi-schema-validator'
import { ACCESS_ROLES, type AccessRole } from '../../../../src/base/cluster/identity.ts'
import { ACCESS, type AccessRule, type RouteKey } from '../../../../src/access/rights/access-table.ts'
import { StoredProposals } from '../../../../src/pushes/coordinator/stored-proposals.ts'
import { SimulatedClock, SimulatedRandom } from '../../../../src/testing/index.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { StubAcme } from '../../api/support/stub-acme.ts'
import { StubAudit } from '../../api/support/stub-audit.ts'
import { stubBackups } from '../../api/support/stub-backups.ts'
import { StubDashboard } from '../../api/support/stub-dashboard.ts'
import { StubGatewayAdmin } from '../../api/support/stub-gateways.ts'
import {
  jsonBody,
  nodeConnection,
  type StubNode,
  startStubNode,
  strangerConnection,
} from '../../api/support/stub-node.ts'
import {
  DIGEST,
  StubDeployments,
  stubDatabases,
  stubOperations,
  stubPreviews,
  stubDeletions,
  stubProjects,
  StubRecovery,
  StubSecrets,
  StubUploads,
} from '../../api/support/stub-deployments.ts'
import { stubRepositories } from '../../api/support/stub-repositories.ts'
import { stubInstaller } from '../../api/support/stub-installer.ts'
import { StubAlerts } from '../../api/support/stub-alerts.ts'
import { stubTaskAdmin } from '../../api/support/stub-tasks.ts'
import { stubTimeline, stubWhy } from '../../api/support/stub-timeline.ts'
import { CERTIFICATE_REQUEST, stubCaRotation, stubEnrolment, stubTrustAdmin } from '../../api/support/stub-trust.ts'

const issuedAtOnce = stubEnrolment({
  request: async () => ({ status: 'issued', cluster: 'blue', certificate_chain: 'PEM', ca_certificate: 'ROOT' }),
})

const ALONE = { store: 'vault' as const, leader: 'c1', term: 1, failures_tolerated: 0, coordinators: [], notes: [] }

function startCoordinator(): Promise<StubNode> {
  return startStubNode({
    enrolment: issuedAtOnce,
    trustAdmin: stubTrustAdmin(),
    caRotation: stubCaRotation(),
    machineInstaller: stubInstaller,
    acme: new StubAcme(),
    acmeAdmin: new StubAcme(),
    auditReader: new StubAudit(),
    timeline: stubTimeline().timeline,
    why: stubWhy,
    alerts: new StubAlerts(),
    dashboard: new StubDashboard(),
    deployments: new StubDeployments(),
    projects: stubProjects,
    trials: { outlook: async () => ({ isUndecided: false }) },
    deletions: stubDeletions,
    databases: stubDatabases,
    bucketFormOf: () => ({ form: 'container', manifest: {} }),
    bucketRepairs: { recover: async () => {}, rebuild: async () => {} },
    previews: stubPreviews,
    proposals: new StoredProposals({
      records: { revisions: () => [] },
      artifacts: new Map(),
      clock: new SimulatedClock(),
      random: new SimulatedRandom(1),
      store: new MemoryStore(),
      projects: stubProjects,
      previews: stubPreviews,
      orchestrator: new StubDeployments(),
    }),
    repositories: stubRepositories,
    taskAdmin: stubTaskAdmin(),
    templates: {
      list: async () => ({ templates: [] }),
      connect: async ({ url }) => ({ url, commit: 'a'.repeat(40), templates: [] }),
      disconnect: async () => {},
      render: async () => ({ files: [{ path: 'p2p.yaml', text: '' }], secrets: {}, passwords: [] }),
      create: async () => ({ passwords: {}, reused: [] }),
    },
    updates: { list: async () => [], check: async () => {}, prepare: async () => ({ updates: [], items: [] }) },
    nodeCheck: { run: async () => [], ofProject: async () => undefined, dataSafety: () => [] },
    copyGrowth: { requestFor: async (project) => ({ project, rights: 'admin', services: [] }) },
    operations: stubOperations(new StubDeployments()),
    serviceBackups: stubBackups,
    artifacts: new StubUploads(),
    secrets: new StubSecrets(),
    recovery: new StubRecovery(),
    coordinators: { view: async () => ALONE, add: async () => ALONE, remove: async () => ALONE },
    gatewayAdmin: new StubGatewayAdmin(),
    zones: {
      list: () => [],
      add: async (zone) => ({ zone, changes: [], warnings: [] }),
      adopt: async (zone) => ({ zone, changes: [], warnings: [] }),
      approve: async (zone) => ({ zone, changes: [], warnings: [] }),
      connected: () => [],
      holdOf: () => undefined,
      remove: async () => true,
      withdrawalOf: () => undefined,
    },
    hostSignIns: { begin: ({ name }, { host }) => `https://${host}/?${name}` },
  })
}

const signed = (path: string): (() => { path: string; init: RequestInit }) => {
  const init = { method: 'POST', headers: { 'content-type': 'application/jose+json' }, body: '{}' }
  return () => ({ path, init })
}

const PROJECT = { services: [{ service: 'shop-web', request: { artifact: DIGEST } }] }

/** A valid request for each route, and its expected status. The type ensures that no route is missing. */
const SAMPLES: Record<AskedKey, (node: StubNode) => { path: string; init?: RequestInit; status?: number }> = {
  'GET /health': () => ({ path: '/health' }),
  'POST /p2p/v1/channel': () => ({
    path: '/p2p/v1/channel',
    init: { method: 'POST', headers: { 'content-type': 'application/octet-stream' }, body: 'frames' },
    status: 426,
  }),
  'GET /health/leader': () => ({ path: '/health/leader', status: 503 }),
  'GET /cluster/nodes': () => ({ path: '/cluster/nodes' }),
  'GET /services': () => ({ path: '/services' }),
  'GET /services/{name}': () => ({ path: '/services/inventory' }),
  'POST /services/{name}/exec': () => ({
    path: '/services/unknown/exec',
    init: jsonBody({ command: ['ls'] }),
    status: 404,
  }),
  'PUT /services/{name}/exec/{run}': () => ({
    path: `/services/unknown/exec/${'a'.repeat(32)}?node=worker-1&offset=0`,
    init: { method: 'PUT' },
  }),
  'POST /services/{name}/restart': () => ({ path: '/services/inventory/restart', init: { method: 'POST' } }),
  'GET /metrics': () => ({ path: '/metrics' }),
  'GET /metrics/targets': () => ({ path: '/metrics/targets' }),
  'GET /openapi.json': () => ({ path: '/openapi.json' }),
  'POST /rpc': () => ({ path: '/rpc', init: jsonBody({ jsonrpc: '2.0', method: 'inventory/list', id: 1 }) }),
  'GET /docs': () => ({ path: '/docs' }),
  'GET /redoc': () => ({ path: '/redoc' }),
  'GET /docs/assets/{file}': () => ({ path: '/docs/assets/docs.js' }),
  // The stub has no build, so these requests are admitted but return 404. See dashboard-page.test.ts for tests with files.
  'GET /': () => ({ path: '/', init: { redirect: 'manual' }, status: 302 }),
  'GET /dashboard': () => ({ path: '/dashboard', status: 404 }),
  'GET /dashboard/{page}': () => ({ path: '/dashboard/nodes', status: 404 }),
  'GET /dashboard/{page}/{item}': () => ({ path: '/dashboard/nodes/worker-1', status: 404 }),
  'GET /dashboard/{page}/{item}/{tab}': () => ({ path: '/dashboard/projects/shop/logs', status: 404 }),
  'GET /dashboard/assets/{file}': () => ({ path: '/dashboard/assets/index-abc.js', status: 404 }),
  'POST /auth/token': ({ credential }) => ({ path: '/auth/token', init: jsonBody({ credential }) }),
  // These public routes are admitted and then reject the credential in the body. See people-routes.test.ts for valid credentials.
  'POST /auth/refresh': () => ({ path: '/auth/refresh', init: jsonBody({ refresh_token: 'none' }), status: 401 }),
  'POST /auth/revoke': () => ({ path: '/auth/revoke', init: jsonBody({ refresh_token: 'none' }), status: 401 }),
  'POST /auth/invitation': () => ({ path: '/auth/invitation', init: jsonBody({ secret: 'none' }), status: 401 }),
  'GET /auth/account': () => ({ path: '/auth/account' }),
  'GET /auth/methods': () => ({ path: '/auth/methods' }),
  // The stub has no provider. See oidc.test.ts.
  'GET /auth/oidc/start': () => ({ path: '/auth/oidc/start', status: 404 }),
  'GET /auth/oidc/callback': () => ({ path: '/auth/oidc/callback', status: 404 }),
  // The caller uses the operator credential and has no user account.
  'PUT /auth/password': () => ({
    path: '/auth/password',
    init: jsonBody({ current: 'a', next: 'b' }, 'PUT'),
    status: 404,
  }),
  'DELETE /auth/sessions/{id}': () => ({ path: '/auth/sessions/s1', init: { method: 'DELETE' }, status: 404 }),
  'POST /auth/totp': () => ({ path: '/auth/totp', init: jsonBody({ password: 'a' }), status: 404 }),
  'PUT /auth/totp': () => ({ path: '/auth/totp', init: jsonBody({ code: '123456' }, 'PUT'), status: 404 }),
  'POST /auth/totp/remove': () => ({ path: '/auth/totp/remove', init: jsonBody({ password: 'a' }), status: 404 }),
  // Passkeys require a hostname rather than an IP address. See passkey-routes.test.ts.
  'POST /auth/passkeys/sign-in': () => ({ path: '/auth/passkeys/sign-in', init: { method: 'POST' }, status: 400 }),
  'POST /auth/passkeys/begin': () => ({ path: '/auth/passkeys/begin', init: jsonBody({ password: 'a' }), status: 400 }),
  'POST /auth/passkeys': () => ({ path: '/auth/passkeys', init: jsonBody({}), status: 400 }),
  'DELETE /auth/passkeys/{id}': () => ({ path: '/auth/passkeys/p1', init: { method: 'DELETE' }, status: 404 }),
  'GET /api/users': () => ({ path: '/api/users' }),
  'POST /api/users': () => ({ path: '/api/users', init: jsonBody({ name: 'ada', role: 'viewer' }), status: 201 }),
  'PUT /api/users/{name}/role': () => ({ path: '/api/users/ada/role', init: jsonBody({ role: 'operator' }, 'PUT') }),
  'POST /api/users/{name}/reset': () => ({ path: '/api/users/ada/reset', init: { method: 'POST' } }),
  'DELETE /api/users/{name}': () => ({ path: '/api/users/ada', init: { method: 'DELETE' }, status: 204 }),
  'POST /auth/link': ({ credential }) => ({ path: '/auth/link', init: jsonBody({ credential }) }),
  'POST /auth/session': ({ credential }) => ({ path: '/auth/session', init: jsonBody({ credential }) }),
  'GET /auth/session': () => ({ path: '/auth/session' }),
  'DELETE /auth/session': () => ({ path: '/auth/session', init: { method: 'DELETE' }, status: 204 }),
  'POST /auth/hosts': () => ({
    path: '/auth/hosts',
    init: jsonBody({ host: 'a.example', browser: 'b'.repeat(43), path: '/' }),
  }),
  'GET /internal/ca-cert': () => ({ path: '/internal/ca-cert' }),
  'GET /internal/crl': () => ({ path: '/internal/crl' }),
  'POST /internal/cert-nonce': () => ({
    path: '/internal/cert-nonce',
    init: jsonBody({ client_nonce: 'abcdefghijklmnop' }),
  }),
  'POST /internal/cert-request': () => ({ path: '/internal/cert-request', init: jsonBody(CERTIFICATE_REQUEST) }),
  'GET /install': () => ({ path: '/install' }),
  'POST /install/program': () => ({ path: '/install/program', init: jsonBody({ credential: 'a'.repeat(64) }) }),
  'GET /install/cli': () => ({ path: '/install/cli' }),
  'GET /acme/directory': () => ({ path: '/acme/directory' }),
  'GET /acme/new-nonce': () => ({ path: '/acme/new-nonce', status: 204 }),
  'GET /acme/renewal-info/{certificate}': () => ({ path: '/acme/renewal-info/AAAA.BBBB' }),
  'POST /acme/directory': signed('/acme/directory'),
  'POST /acme/new-nonce': signed('/acme/new-nonce'),
  'POST /acme/new-account': signed('/acme/new-account'),
  'POST /acme/account/{id}': signed('/acme/account/a1'),
  'POST /acme/account/{id}/orders': signed('/acme/account/a1/orders'),
  'POST /acme/key-change': signed('/acme/key-change'),
  'POST /acme/new-order': signed('/acme/new-order'),
  'POST /acme/order/{id}': signed('/acme/order/o1'),
  'POST /acme/order/{id}/finalize': signed('/acme/order/o1/finalize'),
  'POST /acme/authorization/{id}/{index}': signed('/acme/authorization/o1/0'),
  'POST /acme/challenge/{id}/{index}/{type}': signed('/acme/challenge/o1/0/http-01'),
  'POST /acme/certificate/{serial}': signed('/acme/certificate/ab'),
  'POST /acme/revoke-cert': signed('/acme/revoke-cert'),
  'GET /api/audit': () => ({ path: '/api/audit' }),
  'POST /api/audit/verify': () => ({ path: '/api/audit/verify', init: { method: 'POST' } }),
  'GET /api/acme/credentials': () => ({ path: '/api/acme/credentials' }),
  'POST /api/acme/credentials': () => ({
    path: '/api/acme/credentials',
    init: jsonBody({ label: 'web' }),
    status: 201,
  }),
  'DELETE /api/acme/credentials/{kid}': () => ({
    path: '/api/acme/credentials/k1',
    init: { method: 'DELETE' },
    status: 204,
  }),
  'GET /api/status': () => ({ path: '/api/status' }),
  'GET /api/alerts': () => ({ path: '/api/alerts' }),
  'POST /api/alerts/acknowledge': () => ({
    path: '/api/alerts/acknowledge',
    init: jsonBody({ id: 'node/worker-1' }),
  }),
  'POST /api/alerts/silences': () => ({
    path: '/api/alerts/silences',
    init: jsonBody({ node_id: 'worker-1', until: '2027-01-01T00:00:00Z' }),
    status: 201,
  }),
  'DELETE /api/alerts/silences/{id}': () => ({ path: '/api/alerts/silences/s1', init: { method: 'DELETE' } }),
  'POST /api/alerts/test': () => ({ path: '/api/alerts/test', init: jsonBody({}) }),
  'POST /api/alerts/targets': () => ({ path: '/api/alerts/targets', init: jsonBody({ url: 'http://127.0.0.1/hook' }) }),
  'DELETE /api/alerts/targets/{name}': () => ({
    path: '/api/alerts/targets/webhook%20a.example',
    init: { method: 'DELETE' },
  }),
  'GET /api/events': () => ({ path: '/api/events' }),
  'GET /api/why/{kind}/{name}': () => ({ path: '/api/why/node/worker-1' }),
  'GET /api/logs': () => ({ path: '/api/logs' }),
  'GET /api/logs/sources': () => ({ path: '/api/logs/sources' }),
  'DELETE /api/logs': () => ({ path: '/api/logs', init: { method: 'DELETE' } }),
  'GET /api/ca': () => ({ path: '/api/ca' }),
  'GET /api/ca/rotation': () => ({ path: '/api/ca/rotation' }),
  'POST /api/ca/rotation': () => ({ path: '/api/ca/rotation', init: jsonBody({ kind: 'root' }), status: 202 }),
  'POST /api/ca/rotation/finish': () => ({
    path: '/api/ca/rotation/finish',
    init: jsonBody({ force: true }),
    status: 202,
  }),
  'GET /api/nodes/pending': () => ({ path: '/api/nodes/pending' }),
  'POST /api/nodes/{id}/approve': () => ({ path: '/api/nodes/worker-7/approve', init: { method: 'POST' } }),
  'POST /api/nodes/{id}/reject': () => ({ path: '/api/nodes/worker-7/reject', init: { method: 'POST' } }),
  'DELETE /api/nodes/{id}': () => ({ path: '/api/nodes/worker-7', init: { method: 'DELETE' } }),
  'DELETE /api/nodes/{id}/certificates': () => ({
    path: '/api/nodes/worker-7/certificates',
    init: { method: 'DELETE' },
  }),
  'GET /api/nodes/banned': () => ({ path: '/api/nodes/banned' }),
  'POST /api/nodes/{id}/ban': () => ({ path: '/api/nodes/worker-7/ban', init: { method: 'POST' } }),
  'DELETE /api/nodes/{id}/ban': () => ({ path: '/api/nodes/worker-7/ban', init: { method: 'DELETE' } }),
  'GET /api/tokens': () => ({ path: '/api/tokens' }),
  'POST /api/tokens': () => ({ path: '/api/tokens', init: jsonBody({ role: 'worker' }), status: 201 }),
  'DELETE /api/tokens/{id}': () => ({ path: '/api/tokens/t1', init: { method: 'DELETE' }, status: 204 }),
  'GET /api/services': () => ({ path: '/api/services' }),
  'GET /api/deployments': () => ({ path: '/api/deployments' }),
  'GET /api/deployments/{service}': () => ({ path: '/api/deployments/shop' }),
  'GET /api/deployments/{service}/history': () => ({ path: '/api/deployments/shop/history' }),
  'GET /api/deployments/{service}/env': () => ({ path: '/api/deployments/shop/env' }),
  'GET /api/deployments/{service}/rollout': () => ({ path: '/api/deployments/shop/rollout' }),
  'POST /api/deployments/{service}/plan': () => ({ path: '/api/deployments/shop/plan', init: jsonBody({}) }),
  'PUT /api/deployments/{service}': () => ({ path: '/api/deployments/shop', init: jsonBody({}, 'PUT'), status: 202 }),
  'POST /api/deployments/{service}/scale': () => ({
    path: '/api/deployments/shop/scale',
    init: jsonBody({ count: 'every' }),
    status: 202,
  }),
  'POST /api/deployments/{service}/data/export': () => ({
    path: '/api/deployments/unknown/data/export',
    init: jsonBody({}),
    status: 404,
  }),
  'POST /api/deployments/{service}/data/import': () => ({
    path: '/api/deployments/unknown/data/import',
    init: jsonBody({}),
    status: 404,
  }),
  'GET /api/backups': () => ({ path: '/api/backups' }),
  'PUT /api/backups': () => ({ path: '/api/backups', init: jsonBody({ names: ['shop'] }, 'PUT'), status: 202 }),
  'POST /api/backups': () => ({
    path: '/api/backups',
    init: jsonBody({ names: ['shop'], action: 'run' }),
    status: 202,
  }),
  'POST /api/buckets/{service}/import': () => ({
    path: '/api/buckets/shop/import',
    init: jsonBody({ volume: 'uploads' }),
    status: 202,
  }),
  'POST /api/deployments/{service}/data/keep': () => ({
    path: '/api/deployments/shop/data/keep',
    init: jsonBody({}),
    status: 202,
  }),
  'POST /api/deployments/{service}/data/keep/plan': () => ({
    path: '/api/deployments/shop/data/keep/plan',
    init: jsonBody({}),
  }),
  'POST /api/data/upgrades': () => ({
    path: '/api/data/upgrades',
    init: jsonBody({ service: 'shop', artifact: 'a'.repeat(64) }),
    status: 202,
  }),
  'POST /api/repairs/plan': () => ({ path: '/api/repairs/plan', init: jsonBody({ nodes: ['w1'] }) }),
  'POST /api/restores': () => ({ path: '/api/restores', init: jsonBody({ name: 'shop' }), status: 202 }),
  'POST /api/restores/plan': () => ({ path: '/api/restores/plan', init: jsonBody({ name: 'shop' }) }),
  'GET /api/backups/{name}/restore-points': () => ({ path: '/api/backups/shop/restore-points' }),
  'GET /api/backups/{name}': () => ({ path: '/api/backups/shop' }),
  'PUT /api/backups/{name}': () => ({
    path: '/api/backups/shop',
    init: jsonBody({ settings: { to: '/nas' } }, 'PUT'),
    status: 202,
  }),
  'DELETE /api/backups/{name}': () => ({ path: '/api/backups/shop', init: { method: 'DELETE' }, status: 204 }),
  'POST /api/backups/{name}/run': () => ({ path: '/api/backups/shop/run', init: { method: 'POST' }, status: 202 }),
  'POST /api/backups/{name}/verify': () => ({
    path: '/api/backups/shop/verify',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/backups/{name}/scan': () => ({ path: '/api/backups/shop/scan', init: jsonBody({}), status: 202 }),
  'POST /api/backups/{name}/restore': () => ({
    path: '/api/backups/shop/restore',
    init: jsonBody({ id: '0badcafe' }),
    status: 202,
  }),
  'POST /api/backups/{name}/key': () => ({ path: '/api/backups/shop/key', init: { method: 'POST' } }),
  'GET /api/default-backups': () => ({ path: '/api/default-backups' }),
  'PUT /api/default-backups': () => ({
    path: '/api/default-backups',
    init: { ...jsonBody({ settings: { to: '/nas' } }), method: 'PUT' },
  }),
  'DELETE /api/default-backups': () => ({ path: '/api/default-backups', init: { method: 'DELETE' } }),
  'GET /api/volumes': () => ({ path: '/api/volumes' }),
  'GET /api/data': () => ({ path: '/api/data?service=shop' }),
  'POST /api/data/{service}/{id}/restore': () => ({
    path: '/api/data/shop/worker-1-3fa9c2d1/restore',
    init: jsonBody({}),
    status: 204,
  }),
  'DELETE /api/data/{service}/{id}': () => ({
    path: '/api/data/shop/worker-1-3fa9c2d1',
    init: { method: 'DELETE' },
    status: 204,
  }),
  'POST /api/deployments/{service}/move': () => ({
    path: '/api/deployments/shop/move',
    init: jsonBody({ to: 'worker-2' }),
    status: 202,
  }),
  'GET /api/deployments/{service}/rollback': () => ({ path: '/api/deployments/shop/rollback' }),
  'POST /api/deployments/{service}/rollback': () => ({
    path: '/api/deployments/shop/rollback',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/deployments/{service}/start': () => ({
    path: '/api/deployments/shop/start',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/deployments/{service}/stop': () => ({ path: '/api/deployments/shop/stop', init: { method: 'POST' } }),
  'POST /api/deployments/{service}/restart': () => ({
    path: '/api/deployments/shop/restart',
    init: { method: 'POST' },
    status: 202,
  }),
  'DELETE /api/deployments/{service}': () => ({
    path: '/api/deployments/shop',
    init: { method: 'DELETE' },
    status: 204,
  }),
  'POST /api/nodes/{id}/drain': () => ({ path: '/api/nodes/worker-1/drain', init: { method: 'POST' } }),
  'POST /api/nodes/{id}/undrain': () => ({ path: '/api/nodes/worker-1/undrain', init: { method: 'POST' } }),
  'POST /api/dashboard/control-service': () => ({
    path: '/api/dashboard/control-service',
    init: jsonBody({ worker_id: 'worker-1', service_name: 'inventory', action: 'restart' }),
  }),
  'GET /api/dashboard/metrics': () => ({ path: '/api/dashboard/metrics' }),
  'GET /api/dashboard/full-data': () => ({ path: '/api/dashboard/full-data' }),
  'GET /api/dashboard/history/{node}': () => ({ path: '/api/dashboard/history/worker-1?range=1h&points=50' }),
  'GET /api/dashboard/hosts/{host}/history': () => ({ path: '/api/dashboard/hosts/shop.example%2Fa/history' }),
  'GET /api/dashboard/services/{service}/history': () => ({ path: '/api/dashboard/services/inventory/history' }),
  'GET /api/dashboard/stats': () => ({ path: '/api/dashboard/stats' }),
  'GET /ws/dashboard': () => ({ path: '/ws/dashboard', status: 426 }),
  'GET /api/artifacts': () => ({ path: '/api/artifacts' }),
  'GET /api/images': () => ({ path: '/api/images?service=inventory' }),
  'GET /api/segments': () => ({ path: '/api/segments?service=inventory' }),
  'GET /api/layers': () => ({ path: `/api/layers?diff_ids=${'a'.repeat(64)}` }),
  'GET /api/artifacts/{digest}': () => ({ path: `/api/artifacts/${DIGEST}` }),
  'POST /api/artifacts': () => ({ path: '/api/artifacts', init: jsonBody({ digest: DIGEST, size_bytes: 10 }) }),
  'PUT /api/artifacts/{digest}': () => ({ path: `/api/artifacts/${DIGEST}?offset=10`, init: { method: 'PUT' } }),
  'GET /api/coordinators': () => ({ path: '/api/coordinators' }),
  'POST /api/coordinators/add': () => ({ path: '/api/coordinators/add', init: jsonBody({ nodes: ['w1', 'w2'] }) }),
  'POST /api/coordinators/remove': () => ({ path: '/api/coordinators/remove', init: jsonBody({ nodes: ['w1'] }) }),
  'GET /services/{name}/forward/{port}': () => ({ path: '/services/db/forward/sql', status: 426 }),
  // Only a member needs to create a project.
  'POST /api/projects': () => ({ path: '/api/projects', init: jsonBody({ name: 'blog' }), status: 400 }),
  'GET /api/projects': () => ({ path: '/api/projects' }),
  'GET /api/repos': () => ({ path: '/api/repos' }),
  'POST /api/repos': () => ({
    path: '/api/repos',
    init: jsonBody({ url: 'git@a:b', project: 'shop', branch: 'main' }),
  }),
  'DELETE /api/repos/{name}': () => ({ path: '/api/repos/shop', init: { method: 'DELETE' }, status: 204 }),
  'POST /api/repos/{name}/deploy': () => ({ path: '/api/repos/shop/deploy', init: { method: 'POST' }, status: 202 }),
  'POST /api/repos/{name}/approve': () => ({
    path: '/api/repos/shop/approve',
    init: jsonBody({ commit: 'aaaaaaa' }),
    status: 202,
  }),
  'POST /api/repos/{name}/file': () => ({
    path: '/api/repos/shop/file',
    init: jsonBody({ files: [{ path: 'p2p.yaml', text: '' }] }),
    status: 202,
  }),
  'GET /api/repos/{name}/file': () => ({ path: '/api/repos/shop/file' }),
  'PUT /api/repos/{name}/file': () => ({
    path: '/api/repos/shop/file',
    init: { ...jsonBody({ files: [{ path: 'p2p.yaml', text: '' }], version: 1 }), method: 'PUT' },
    status: 202,
  }),
  'POST /api/repos/{name}/discard': () => ({ path: '/api/repos/shop/discard', init: jsonBody({ version: 1 }) }),
  'GET /api/repos/{name}/log': () => ({ path: '/api/repos/shop/log' }),
  'POST /api/repos/{name}/webhook': () => ({ path: '/api/repos/shop/webhook', init: jsonBody({}), status: 204 }),
  'GET /api/projects/{project}': () => ({ path: '/api/projects/shop' }),
  'GET /api/projects/{project}/variables': () => ({ path: '/api/projects/shop/variables' }),
  'POST /api/projects/{project}/variables': () => ({
    path: '/api/projects/shop/variables',
    init: jsonBody({ variables: [{ name: 'A', value: '1' }] }),
  }),
  'GET /api/projects/{project}/limits': () => ({ path: '/api/projects/shop/limits' }),
  'POST /api/projects/{project}/limits': () => ({ path: '/api/projects/shop/limits', init: jsonBody({ cpus: 1 }) }),
  'GET /api/projects/{project}/access': () => ({ path: '/api/projects/shop/access' }),
  'POST /api/projects/{project}/access': () => ({
    path: '/api/projects/shop/access',
    init: jsonBody({ allow: ['*'] }),
  }),
  'GET /api/projects/{project}/migrate': () => ({ path: '/api/projects/shop/migrate' }),
  'POST /api/projects/{project}/migrate': () => ({
    path: '/api/projects/shop/migrate',
    init: { method: 'POST' },
    status: 202,
  }),
  'GET /api/projects/{project}/host-comparison': () => ({
    path: '/api/projects/shop/host-comparison?host=shop.example',
  }),
  'GET /api/projects/{project}/rehearsal': () => ({ path: '/api/projects/shop/rehearsal' }),
  'GET /api/projects/{project}/definitions': () => ({ path: '/api/projects/shop/definitions' }),
  'POST /api/projects/{project}/plan': () => ({ path: '/api/projects/shop/plan', init: jsonBody(PROJECT) }),
  'PUT /api/projects/{project}': () => ({ path: '/api/projects/shop', init: jsonBody(PROJECT, 'PUT'), status: 202 }),
  'DELETE /api/projects/{project}': () => ({ path: '/api/projects/shop', init: { method: 'DELETE' }, status: 204 }),
  'GET /api/projects/{project}/deletion': () => ({ path: '/api/projects/shop/deletion' }),
  'POST /api/projects/{project}/deletion': () => ({ path: '/api/projects/shop/deletion', init: jsonBody({}) }),
  'GET /api/projects/{project}/revisions': () => ({ path: '/api/projects/shop/revisions' }),
  'GET /api/projects/{project}/revisions/{revision}/builds': () => ({ path: '/api/projects/shop/revisions/1/builds' }),
  'GET /api/projects/{project}/revisions/{revision}/trial': () => ({ path: '/api/projects/shop/revisions/1/trial' }),
  'GET /api/projects/{project}/rollback': () => ({ path: '/api/projects/shop/rollback' }),
  'POST /api/projects/{project}/rollback': () => ({
    path: '/api/projects/shop/rollback',
    init: jsonBody({}),
    status: 202,
  }),
  'GET /api/projects/{project}/undo': () => ({ path: '/api/projects/shop/undo?revision=1' }),
  'POST /api/projects/{project}/undo': () => ({
    path: '/api/projects/shop/undo',
    init: jsonBody({ revision: 1 }),
    status: 202,
  }),
  'POST /api/projects/{project}/database-form': () => ({
    path: '/api/projects/shop/database-form',
    init: jsonBody({ service: 'db', kind: 'postgres', version: '17', labels: {} }),
  }),
  'POST /api/projects/{project}/bucket-form': () => ({
    path: '/api/projects/shop/bucket-form',
    init: jsonBody({ service: 'db', labels: {}, options: { access: 'private' } }),
  }),
  'GET /api/database-versions': () => ({ path: '/api/database-versions' }),
  'GET /api/databases/{service}': () => ({ path: '/api/databases/db' }),
  'GET /api/databases/{service}/activity': () => ({ path: '/api/databases/db/activity' }),
  'DELETE /api/databases/{service}/sessions/{session}': () => ({
    path: '/api/databases/db/sessions/1-000000',
    init: { method: 'DELETE' },
  }),
  'POST /api/databases/{service}/url': () => ({ path: '/api/databases/db/url', init: jsonBody({ port: 1 }) }),
  'POST /api/databases/{service}/switchover': () => ({
    path: '/api/databases/db/switchover',
    init: jsonBody({}),
    status: 202,
  }),
  'POST /api/databases/{service}/failover': () => ({
    path: '/api/databases/db/failover',
    init: jsonBody({}),
    status: 202,
  }),
  'POST /api/databases/{service}/rebuild': () => ({
    path: '/api/databases/db/rebuild',
    init: jsonBody({ node_id: 'worker-1' }),
    status: 202,
  }),
  'POST /api/buckets/{service}/recover': () => ({
    path: '/api/buckets/files/recover',
    init: jsonBody({}),
    status: 202,
  }),
  'POST /api/buckets/{service}/rebuild': () => ({
    path: '/api/buckets/files/rebuild',
    init: jsonBody({ node_id: 'worker-1' }),
    status: 202,
  }),
  'POST /api/databases/{service}/rotate': () => ({
    path: '/api/databases/db/rotate',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/databases/{service}/shell': () => ({ path: '/api/databases/db/shell', init: jsonBody({}), status: 404 }),
  'POST /api/databases/{service}/reindex': () => ({
    path: '/api/databases/db/reindex',
    init: { method: 'POST' },
    status: 404,
  }),
  'POST /api/databases/{service}/export': () => ({ path: '/api/databases/db/export', init: jsonBody({}) }),
  'POST /api/databases/{service}/import': () => ({ path: '/api/databases/db/import', init: jsonBody({}) }),
  'POST /api/projects/{project}/stop': () => ({
    path: '/api/projects/shop/stop',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/projects/{project}/start': () => ({
    path: '/api/projects/shop/start',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/projects/{project}/restart': () => ({
    path: '/api/projects/shop/restart',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/projects/{project}/move': () => ({
    path: '/api/projects/shop/move',
    init: jsonBody({ to: 'worker-1' }),
    status: 202,
  }),
  'GET /api/outdated': () => ({ path: '/api/outdated' }),
  'POST /api/outdated': () => ({ path: '/api/outdated', init: { method: 'POST' } }),
  'POST /api/projects/{project}/update/plan': () => ({
    path: '/api/projects/shop/update/plan',
    init: jsonBody({ images: [] }),
  }),
  'POST /api/projects/{project}/update': () => ({
    path: '/api/projects/shop/update',
    init: jsonBody({ images: [] }),
    status: 202,
  }),
  'GET /api/proposals': () => ({ path: '/api/proposals' }),
  'POST /api/proposals/{project}/{id}/approve': () => ({
    path: '/api/proposals/shop/1/approve',
    init: { method: 'POST' },
    status: 404,
  }),
  'DELETE /api/proposals/{project}/{id}': () => ({
    path: '/api/proposals/shop/1',
    init: { method: 'DELETE' },
    status: 404,
  }),
  'GET /api/previews': () => ({ path: '/api/previews' }),
  'PUT /api/previews/{project}': () => ({
    path: '/api/previews/shop',
    init: { ...jsonBody({ hosts: ['*.shop.example'] }), method: 'PUT' },
  }),
  'DELETE /api/previews/{project}': () => ({ path: '/api/previews/shop', init: { method: 'DELETE' }, status: 204 }),
  'DELETE /api/previews/{project}/{name}': () => ({
    path: '/api/previews/shop/cart',
    init: { method: 'DELETE' },
    status: 202,
  }),
  'GET /api/previews/{project}/{name}/site': () => ({ path: '/api/previews/shop/cart/site', status: 426 }),
  'POST /api/previews/{project}/{name}/examine': () => ({
    path: '/api/previews/shop/cart/examine',
    init: { method: 'POST' },
  }),
  'POST /api/previews/{project}/{name}/restart': () => ({
    path: '/api/previews/shop/cart/restart',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/deployments/{service}/hosts': () => ({
    path: '/api/deployments/shop/hosts',
    init: jsonBody({ hosts: [{ host: 'shop.example' }] }),
    status: 202,
  }),
  'GET /api/projects/{project}/why': () => ({ path: '/api/projects/shop/why' }),
  'GET /api/projects/{project}/loss': () => ({ path: '/api/projects/shop/loss' }),
  'GET /api/data-safety': () => ({ path: '/api/data-safety' }),
  'POST /api/projects/{project}/copies': () => ({
    path: '/api/projects/shop/copies',
    init: { method: 'POST' },
    status: 202,
  }),
  'POST /api/backups/{name}/default': () => ({
    path: '/api/backups/shop/default',
    init: { method: 'POST' },
    status: 202,
  }),
  'GET /api/node-check': () => ({ path: '/api/node-check' }),
  'GET /api/operations': () => ({ path: '/api/operations' }),
  'GET /api/operations/{id}': () => ({ path: '/api/operations/1' }),
  'POST /api/operations/{id}/cancel': () => ({ path: '/api/operations/1/cancel', init: jsonBody({}), status: 202 }),
  'GET /api/recovery': () => ({ path: '/api/recovery' }),
  'POST /api/recovery/confirm': () => ({ path: '/api/recovery/confirm', init: jsonBody({ services: 'backup' }) }),
  'GET /api/secrets': () => ({ path: '/api/secrets' }),
  'PUT /api/secrets': () => ({
    path: '/api/secrets',
    init: jsonBody({ secrets: [{ name: 'shop/db', value: 'x' }] }, 'PUT'),
  }),
  'PUT /api/secrets/{name}': () => ({ path: '/api/secrets/shop%2Fdb', init: jsonBody({ value: 'x' }, 'PUT') }),
  'DELETE /api/secrets/{name}': () => ({
    path: '/api/secrets/shop%2Fdb',
    init: { method: 'DELETE' },
    status: 204,
  }),
  'GET /api/zones': () => ({ path: '/api/zones' }),
  'PUT /api/zones/{zone}': () => ({ path: '/api/zones/shop.example', init: jsonBody({ provider: 'script' }, 'PUT') }),
  'DELETE /api/zones/{zone}': () => ({ path: '/api/zones/shop.example', init: { method: 'DELETE' }, status: 204 }),
  'POST /api/hosts/{host}/approve': () => ({ path: '/api/hosts/shop.example/approve', init: { method: 'POST' } }),
  'POST /api/hosts/{host}/adopt': () => ({ path: '/api/hosts/shop.example/adopt', init: { method: 'POST' } }),
  'GET /api/gateways': () => ({ path: '/api/gateways' }),
  'PUT /api/gateways/{id}': () => ({ path: '/api/gateways/worker-1', init: jsonBody({}, 'PUT') }),
  'DELETE /api/gateways/{id}': () => ({ path: '/api/gateways/edge-1', init: { method: 'DELETE' }, status: 204 }),
  'GET /api/templates': () => ({ path: '/api/templates' }),
  'POST /api/templates/render': () => ({
    path: '/api/templates/render',
    init: jsonBody({ template: 'a', project: 'a' }),
  }),
  'POST /api/templates/projects': () => ({
    path: '/api/templates/projects',
    init: jsonBody({ template: 'a', project: 'a' }),
  }),
  'PUT /api/templates/catalogue': () => ({ path: '/api/templates/catalogue', init: jsonBody({ url: 'a' }, 'PUT') }),
  'DELETE /api/templates/catalogue': () => ({
    path: '/api/templates/catalogue',
    init: { method: 'DELETE' },
    status: 204,
  }),
  'GET /api/domain-grants': () => ({ path: '/api/domain-grants' }),
  'PUT /api/domain-grants/{domain}/{project}': () => ({
    path: '/api/domain-grants/shop.example/shop',
    init: { method: 'PUT' },
  }),
  'DELETE /api/domain-grants/{domain}/{project}': () => ({
    path: '/api/domain-grants/shop.example/shop',
    init: { method: 'DELETE' },
    status: 204,
  }),
  'PUT /api/default-domain': () => ({ path: '/api/default-domain', init: jsonBody({ domain: 'apps.example' }, 'PUT') }),
  'DELETE /api/default-domain': () => ({ path: '/api/default-domain', init: { method: 'DELETE' }, status: 204 }),
  'GET /api/hosts': () => ({ path: '/api/hosts' }),
  'PUT /api/hosts': () => ({
    path: '/api/hosts',
    init: jsonBody({ host: 'a.example', redirect: 'https://b.example' }, 'PUT'),
  }),
  'POST /api/hosts/{host}/plan': () => ({
    path: '/api/hosts/a.example/plan',
    init: jsonBody({ service: 'shop' }),
    status: 204,
  }),
  'DELETE /api/hosts/{host}': () => ({ path: '/api/hosts/a.example', init: { method: 'DELETE' }, status: 204 }),
  'GET /api/hosts/{host}/routes': () => ({ path: '/api/hosts/a.example/routes', status: 404 }),
  'GET /api/hosts/{host}/check': () => ({ path: '/api/hosts/a.example/check' }),
  'GET /api/tasks': () => ({ path: '/api/tasks' }),
  'GET /api/tasks/{task}': () => ({ path: '/api/tasks/a1' }),
  'POST /api/tasks/{task}/signal': () => ({ path: '/api/tasks/a1/signal', init: jsonBody({ name: 'approval' }) }),
  'POST /api/tasks/{task}/retry': () => ({ path: '/api/tasks/a1/retry', init: { method: 'POST' } }),
  'POST /api/tasks/retry': () => ({ path: '/api/tasks/retry', init: jsonBody({ state: 'dead' }) }),
  'POST /api/tasks/{task}/cancel': () => ({ path: '/api/tasks/a1/cancel', init: { method: 'POST' } }),
  'POST /api/tasks/cancel': () => ({ path: '/api/tasks/cancel', init: jsonBody({ state: 'dead' }) }),
  'POST /api/tasks/{task}/drop': () => ({ path: '/api/tasks/a1/drop', init: { method: 'POST' } }),
  'POST /api/tasks/drop': () => ({ path: '/api/tasks/drop', init: jsonBody({ state: 'dead' }) }),
  'GET /api/certificates': () => ({ path: '/api/certificates' }),
  'POST /api/certificates': () => ({ path: '/api/certificates', init: jsonBody({ certificate: '', key: '' }) }),
  'DELETE /api/certificates/{name}': () => ({
    path: '/api/certificates/a.example',
    init: { method: 'DELETE' },
    status: 204,
  }),
  'POST /api/certificates/{name}/renew': () => ({
    path: '/api/certificates/a.example/renew',
    init: { method: 'POST' },
    status: 204,
  }),
}

const KEYS = Object.keys(ACCESS) as RouteKey[]

/**
 * Streaming routes are tested in test/e2e/transport/transport-peers.test.ts, member-stream.test.ts, log-routes.test.ts, timeline-routes.test.ts and
 * deployment-routes.test.ts.
 */
const STREAMS = [
  'GET /cluster/events',
  'GET /api/logs/events',
  // These need a log store, and are tested in test/e2e/telemetry/traces.test.ts.
  'GET /api/traces',
  'GET /api/traces/{id}',
  'GET /api/flows',
  'GET /api/events/follow',
  'GET /api/deployments/{service}/rollout/events',
] as const
const ASKED_KEYS = KEYS.filter((key): key is AskedKey => !STREAMS.includes(key as never))
type AskedKey = Exclude<RouteKey, (typeof STREAMS)[number]>

async function askAs(node: StubNode, role: AccessRole | undefined, key: AskedKey) {
  const { path, init = {}, status = 200 } = SAMPLES[key](node)
  const isMachine = role === 'node' || role === 'coordinator'
  node.transport.connection = isMachine
    ? nodeConnection(role === 'node' ? 'worker' : 'coordinator')
    : strangerConnection()
  const token = role === undefined || isMachine ? {} : { token: await node.tokenFor(role) }
  return { answer: await node.ask(path, { ...init, ...token }), expected: status }
}

test('serves only public routes without credentials; all others return 401 with sign-in instructions', async () => {
  await using node = await startCoordinator()
  for (const key of ASKED_KEYS) {
    const { answer, expected } = await askAs(node, undefined, key)
    if ((ACCESS[key] as AccessRule) === 'open') assert.equal(answer.status, expected, `${key}: ${answer.text}`)
    else {
      assert.equal(answer.status, 401, key)
      assert.match(answer.json().detail, /p2p login/, key)
      assert.equal(answer.headers.get('www-authenticate'), 'Bearer realm="p2p-core"', key)
    }
  }
})

for (const role of ACCESS_ROLES) {
  test(`grants the ${role} role exactly the routes in the access table`, async () => {
    await using node = await startCoordinator()
    for (const key of ASKED_KEYS) {
      const rule: AccessRule = ACCESS[key]
      const { answer, expected } = await askAs(node, role, key)
      const isAllowed = rule === 'open' || rule.roles.includes(role)
      assert.equal(answer.status, isAllowed ? expected : 403, `${key}: ${answer.text}`)
      if (isAllowed) continue
      assert.equal(answer.json().code, 'P2P_RPC_ACCESS_DENIED', key)
      if (rule.roles.includes('admin'))
        assert.match(answer.json().detail, /^Only [^/]+ can (?!do this)[a-z][^/]+\. [^/]+$/, key)
    }
  })
}

test('returns 401 for unknown paths to anonymous callers, and 404 to authenticated ones', async () => {
  await using node = await startCoordinator()
  for (const path of ['/nope', '/api', '/api/nodes', '/internal/gossip/join', '/docs/', '/HEALTH', '//health']) {
    assert.equal((await node.ask(path)).status, 401, path)
    assert.equal((await node.ask(path, { token: await node.tokenFor('admin') })).status, 404, path)
  }
})

test('applies the access rule of GET to HEAD', async () => {
  await using node = await startCoordinator()
  assert.equal((await node.ask('/cluster/nodes', { method: 'HEAD' })).status, 401)
  assert.equal((await node.ask('/health', { method: 'HEAD' })).status, 200)
  const token = await node.tokenFor('viewer')
  assert.equal((await node.ask('/cluster/nodes', { method: 'HEAD', token })).status, 200)
  assert.equal((await node.ask('/api/tokens', { method: 'HEAD', token })).status, 403)
})

test('the OpenAPI document, the fast routes and the access table list the same routes', async () => {
  await using node = await startCoordinator()
  const { paths } = (await node.ask('/openapi.json', { token: await node.tokenFor('viewer') })).json()
  const documented = Object.entries(paths as Record<string, object>).flatMap(([path, operations]) =>
    Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
  )
  assert.deepEqual(documented.sort(), [...KEYS].sort())
  const fast = node.transport.fastRoutes.map((key) => key.replace(/^HEAD /, 'GET '))
  assert.deepEqual(
    fast.filter((key) => !(key in ACCESS)),
    [],
  )
})

test('the OpenAPI document has the same access rules as the access table', async () => {
  await using node = await startCoordinator()
  const { paths } = (await node.ask('/openapi.json', { token: await node.tokenFor('viewer') })).json()
  for (const key of KEYS) {
    const [method, path] = key.split(' ') as [string, string]
    const operation = paths[path][method.toLowerCase()]
    const rule: AccessRule = ACCESS[key]
    if (rule === 'open') assert.deepEqual(operation.security, [], key)
    else {
      assert.deepEqual(operation['x-roles'], rule.roles, key)
      const schemes = operation.security.flatMap((entry: object) => Object.keys(entry))
      assert.equal(schemes.includes('mutualTLS'), rule.roles.includes('node'), key)
      assert.equal(schemes.includes('bearer'), rule.roles.includes('admin'), key)
    }
  }
})

test('the OpenAPI document is valid OpenAPI 3.1', async () => {
  await using node = await startCoordinator()
  const document = (await node.ask('/openapi.json', { token: await node.tokenFor('viewer') })).json()
  const { valid, errors } = await new Validator().validate(structuredClone(document))
  assert.ok(valid, JSON.stringify(errors, null, 2))
  assert.match(document['openapi'], /^3\.1\./)
  assert.deepEqual(Object.keys(document['components'].securitySchemes), ['mutualTLS', 'bearer'])
})
