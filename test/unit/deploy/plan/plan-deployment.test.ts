import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment, DeployPlan } from '../../../../src/deploy/contract/deployment.ts'
import {
  diffDeployments,
  planDeployment,
  type PlanDeploymentInput,
  versionGoesBackwards,
} from '../../../../src/deploy/plan/index.ts'
import { promisesCompatibility } from '../../../../src/deploy/plan/version.ts'
import type { MethodDescriptor } from '../../../../src/service/index.ts'
import { Cluster, deployment, nodes } from './fixture.ts'

const LEND: MethodDescriptor = {
  service: 'shop',
  name: 'lend',
  description: '',
  isPublic: true,
  timeoutMs: 1,
  cacheTtlMs: 0,
  requiredRole: 'operator',
}

/** Returns the `p2p plan` result for a cluster where generation 1 runs on two nodes. */
function plan(next: Partial<Deployment>, input: Partial<PlanDeploymentInput> = {}): DeployPlan {
  const cluster = new Cluster(nodes(3), deployment({ count: 2, version: '1.2.0' })).run(1)
  return planDeployment({
    next: deployment({ generation: 2, count: 2, version: '1.3.0', artifact: 'b'.repeat(64), ...next }),
    plans: [cluster.plan],
    nodes: nodes(3),
    services: new Set(['system']),
    methods: { before: undefined, after: undefined },
    callersOf: () => [],
    force: false,
    ...input,
  })
}

function codes(from: DeployPlan): string[] {
  return from.refusals.map(({ code }) => code)
}

test('compares versions according to Semantic Versioning', () => {
  assert.ok(versionGoesBackwards('1.10.0', '1.9.9'))
  assert.ok(versionGoesBackwards('1.0.0', '1.0.0-rc.1'))
  assert.ok(!versionGoesBackwards('1.0.0', '1.0.0'))
  assert.ok(!versionGoesBackwards('1.9.0', '1.10.0'))
  assert.ok(!versionGoesBackwards('1.9.0', '0.0.0'), 'switching to unversioned content is not a downgrade')
  assert.ok(!versionGoesBackwards('1.0.0+b', '1.0.0+a'))
  assert.ok(!versionGoesBackwards('2026-01-02', 'older'))
  assert.ok(promisesCompatibility('1.2.3', '1.9.0'))
  assert.ok(!promisesCompatibility('1.2.3', '2.0.0'))
  assert.ok(promisesCompatibility('0.2.3', '0.2.4'))
  assert.ok(!promisesCompatibility('0.2.3', '0.3.0'))
  assert.ok(!promisesCompatibility('x', '1.0.0'))
})

test('lists the changes and the affected nodes', () => {
  const { fromVersion, toVersion, changes, nodes: moves, refusals, warnings } = plan({ count: 3 })
  assert.deepEqual([fromVersion, toVersion, refusals, warnings], ['1.2.0', '1.3.0', [], []])
  assert.deepEqual(changes, [
    { path: 'version', from: '1.2.0', to: '1.3.0' },
    { path: 'artifact', from: 'aaaaaaaaaaaa', to: 'bbbbbbbbbbbb' },
    { path: 'count', from: '2', to: '3' },
  ])
  assert.equal(moves.length, 3)
  assert.deepEqual(
    moves.filter(({ replaces }) => replaces).map(({ from, to }) => [from, to]),
    [
      [1, 1],
      [1, 1],
    ],
  )
  assert.deepEqual(
    moves.find(({ replaces }) => !replaces) && moves.filter(({ from }) => from === 0).map(({ to }) => to),
    [1],
  )
  const scaled = plan({ count: 1, processGeneration: 1, version: '1.2.0', artifact: 'a'.repeat(64) })
  assert.ok(scaled.nodes.every(({ replaces }) => !replaces))
  assert.deepEqual(scaled.nodes.map(({ from, to }) => from - to).sort(), [0, 1])
})

test('shows only non-default fields for a new service', () => {
  const first = planDeployment({
    next: deployment({
      healthyMs: 1_000,
      config: { port: 80, tls: { min: '1.3', names: ['a', 'b'] } },
      secrets: { DB: 'shop/db' },
    }),
    plans: [],
    nodes: nodes(1),
    services: new Set(),
    methods: { before: undefined, after: [] },
    callersOf: () => [],
    force: false,
  })
  assert.equal(first.fromVersion, undefined)
  assert.ok(first.changes.every(({ from }) => from === undefined))
  const shown = Object.fromEntries(first.changes.map(({ path, to }) => [path, to]))
  assert.deepEqual(shown, {
    version: '1.1.0',
    artifact: 'aaaaaaaaaaaa',
    count: '1',
    healthyFor: '1 s',
    'secrets.DB': 'secret shop/db',
    'config.port': '80',
    'config.tls.min': '1.3',
    'config.tls.names': '["a","b"]',
  })
})

test('describes each field and truncates long values', () => {
  const before = deployment({
    config: { a: 1, b: 2 },
    secrets: { DB: 'db' },
    secretVersions: { db: 1 },
    placement: { labels: { disk: 'ssd' } },
  })
  const after = deployment({
    generation: 2,
    version: before.version,
    config: { a: 1, text: 'x'.repeat(200) },
    secrets: { DB: 'db' },
    secretVersions: { db: 2 },
    placement: { labels: {}, spreadBy: 'rack', perNodeMax: 2 },
    update: { kind: 'canary', nodes: 1, watchMs: 60_000, batch: 2 },
    job: { kind: 'cron', schedule: '0 4 * * *', timeZone: 'UTC', retries: 1 },
    dependsOn: [{ service: 'db', healthy: true }],
    isStopped: true,
  })
  assert.deepEqual(diffDeployments(before, after), [
    { path: 'state', from: 'running', to: 'stopped' },
    { path: 'placement.spreadBy', from: undefined, to: 'rack' },
    { path: 'placement.perNodeMax', from: undefined, to: '2' },
    { path: 'update', from: 'rolling, 1 at a time', to: 'canary on 1, watched for 60 s, then 2 at a time' },
    { path: 'job', from: undefined, to: '0 4 * * * (UTC), 1 retry' },
    { path: 'dependsOn.db', from: undefined, to: 'healthy' },
    { path: 'secrets.DB', from: 'secret db, value 1', to: 'secret db, value 2' },
    { path: 'config.text', from: undefined, to: `${'x'.repeat(79)}…` },
    { path: 'placement.labels.disk', from: 'ssd', to: undefined },
    { path: 'config.b', from: '2', to: undefined },
  ])
  assert.deepEqual(diffDeployments(after, after), [])
})

test('a plan shows no credential, in a variable, a setting or the release command', () => {
  const after = deployment({
    env: {
      STRIPE_KEY: 'marker-1',
      DB_PWD: 'marker-2',
      ALERTS: 'https://hooks.slack.com/services/marker-3',
      LEVEL: 'info',
    },
    config: { database: { password: 'marker-4' }, mail: { apiKey: 'marker-5' }, pageSize: 20 },
    release: { command: 'migrate postgres://app:marker-6@db.example/shop --token marker-7' },
  })
  const shown = JSON.stringify(diffDeployments(deployment(), after))

  assert.doesNotMatch(shown, /marker/)
  for (const harmless of ['"info"', '"20"', 'migrate postgres://']) assert.ok(shown.includes(harmless), harmless)
})

test('rejects an older version and suggests a rollback, unless forced', () => {
  const refused = plan({ version: '1.1.9' })
  assert.deepEqual(refused.refusals, [
    {
      code: 'VERSION_BACKWARDS',
      message:
        'Version 1.1.9 is older than the running version 1.2.0. Use p2p rollback shop to roll back, or --force to deploy it anyway',
    },
  ])
  const forced = plan({ version: '1.1.9' }, { force: true })
  assert.deepEqual(forced.refusals, [])
  assert.match(forced.warnings[0] ?? '', /is older than the running version 1.2.0/)
})

test('rejects the removal of a method that has callers', () => {
  const methods = { before: [LEND, { ...LEND, name: 'unused' }], after: [] }
  const refused = plan({}, { methods, callersOf: (method) => (method === 'lend' ? ['web'] : []) })
  assert.deepEqual(codes(refused), ['INCOMPATIBLE'])
  assert.match(
    refused.refusals[0]?.message ?? '',
    /^lend: the method was removed, but web called it in the last few days\. /,
  )
  assert.equal(refused.incompatible.length, 2)
  assert.deepEqual(refused.warnings, [
    'unused: the method was removed; it has not been called in the last few days',
    '1.3.0 has breaking changes, but its version number implies compatibility with 1.2.0. Increase the major version',
  ])
  assert.deepEqual(codes(plan({}, { methods })), [])
  const tried = plan({}, { methods, callersOf: () => ['person:ada'] })
  assert.deepEqual(codes(tried), [])
  assert.match(tried.warnings[0] ?? '', /^lend: the method was removed; it has only been called manually, by ada,/)
})

test('rejects deployments that cannot be placed or have invalid rules', () => {
  const nowhere = plan({ placement: { labels: { gpu: 'yes' } } })
  assert.deepEqual(codes(nowhere), ['NO_PLACE'])
  assert.match(nowhere.refusals[0]?.message ?? '', /have no label gpu=yes/)
  const tight = plan({ count: 5, placement: { labels: {}, perNodeMax: 1 } })
  assert.deepEqual(codes(tight), [])
  assert.match(tight.warnings[0] ?? '', /2 of 5 instances/)
  assert.deepEqual(codes(plan({ job: { kind: 'cron', schedule: 'often', timeZone: 'UTC', retries: 0 } })), [
    'SCHEDULE_INVALID',
  ])
  assert.deepEqual(codes(plan({ update: { kind: 'rolling', batch: 0 } })), ['UPDATE_INVALID'])
  assert.deepEqual(codes(plan({ update: { kind: 'canary', nodes: 0, batch: 1, watchMs: 0 } })), ['UPDATE_INVALID'])
  assert.deepEqual(
    codes(plan({ job: { kind: 'cron', schedule: 'often', timeZone: 'UTC', retries: 0 } }, { force: true })),
    ['SCHEDULE_INVALID'],
  )
})

test('rejects unknown and cyclic dependencies', () => {
  assert.deepEqual(codes(plan({ dependsOn: [{ service: 'nowhere', healthy: false }] })), ['DEPENDENCY_UNKNOWN'])
  assert.deepEqual(codes(plan({ dependsOn: [{ service: 'system', healthy: true }] })), [])
  const self = plan({ dependsOn: [{ service: 'shop', healthy: true }] })
  assert.deepEqual(codes(self), ['DEPENDENCY_CYCLE'])
  assert.match(self.refusals[0]?.message ?? '', /shop → shop/)
})

test('warns about the same version with different files', () => {
  assert.deepEqual(plan({ version: '1.2.0' }).warnings, [
    'Version 1.2.0 was already deployed with different files. Use a new version number for each change',
  ])
})
