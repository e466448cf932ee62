import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { fc } from '../../../support/fast-check.ts'
import { SEED } from '../../../support/seed.ts'
import type { ProjectRequest, Projects } from '../../../../src/deploy/contract/project.ts'
import type { Manifest } from '../../../../src/service/index.ts'
import { VAULT_PATH } from '../../storage/support.ts'
import { Cluster } from './cluster.ts'

/** A service as a file describes it. It may depend on the services before it in `KEYS`. */
interface Described {
  version: number
  count?: number | undefined
  env?: string | undefined
  secret?: string | undefined
  label?: boolean | undefined
  cron?: boolean | undefined
  needsEarlier?: boolean | undefined
  hasVolume?: boolean | undefined
}
type File = Partial<Record<(typeof KEYS)[number], Described>>

const KEYS = ['db', 'web', 'worker', 'nightly'] as const
const NO_HOSTS = { first: [], last: [], removed: [], owned: [] }
const ON_WORKERS = { labels: { role: 'worker' } }
const NET = { net: true, childProcess: false, read: [], write: [] }

async function started(t?: TestContext): Promise<Cluster> {
  const cluster = new Cluster()
  t?.after(() => cluster.stop())
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId, { disk: 'ssd' })
  return cluster
}

function projectsOf({ coordinator }: Cluster): Projects {
  assert.ok(coordinator)
  return coordinator.projects
}

function requestOf(cluster: Cluster, file: File, more: Partial<ProjectRequest> = {}): ProjectRequest {
  const { project = 'shop' } = more
  const services = KEYS.flatMap((key, index) => {
    const described = file[key]
    if (!described) return []
    const { version, count, env, secret, label, cron, needsEarlier, hasVolume } = described
    const service = `${project}-${key}`
    const artifact = `${version}-${service}`
    cluster.uploaded.set(artifact, { service, version: '0.0.0', manifest: {} })
    const earlier = KEYS.slice(0, index).filter((other) => file[other] && !file[other].cron)
    const request = {
      artifact,
      volumes: Object.fromEntries(hasVolume ? [['uploads', 'uploads']] : []),
      // The coordinator of this cluster runs no services.
      placement: { labels: { role: 'worker', ...(label && { disk: 'ssd' }) } },
      ...(count !== undefined && { count }),
      ...(env !== undefined && { env: { [env]: 'set' } }),
      ...(secret !== undefined && { secrets: { key: `${service}/key` } }),
      ...(cron && { job: { kind: 'cron' as const, schedule: '0 3 1 1 *', timeZone: 'UTC', retries: 0 } }),
      ...(needsEarlier && { dependsOn: earlier.map((other) => ({ service: `${project}-${other}`, healthy: true })) }),
    }
    return { service, request, secretValues: secret === undefined ? [] : [{ name: `${service}/key`, value: secret }] }
  })
  return { project, services, isComplete: true, rights: 'admin', ...more }
}

/** Lets time pass until the project and all its rollouts are at rest. @returns the state of its latest deploy */
async function ended(cluster: Cluster, project = 'shop'): Promise<string | undefined> {
  for (let seconds = 0; seconds < 600; seconds += 2) {
    const { deploy } = projectsOf(cluster).get(project) ?? {}
    const isRolling = cluster.orchestrator.list().some(({ rollout }) => rollout?.state === 'running')
    if (deploy?.state !== 'running' && !isRolling) return deploy?.state
    await cluster.pass(2_000)
  }
  throw new Error(
    `The deploy never ended: ${JSON.stringify([projectsOf(cluster).get(project), cluster.orchestrator.list()])}`,
  )
}

async function deploy(cluster: Cluster, file: File, more: Partial<ProjectRequest> = {}): Promise<string | undefined> {
  await projectsOf(cluster).deploy(requestOf(cluster, file, more), NO_HOSTS, 'ada')
  return ended(cluster, more.project)
}

async function refusalsOf(cluster: Cluster, request: ProjectRequest): Promise<string> {
  const { services, refusals } = await projectsOf(cluster).plan(request)
  return [...refusals, ...services.flatMap((plan) => plan.refusals)].map(({ message }) => message).join('\n')
}

/** Everything about the services that does not depend on their history. */
function stateOf(cluster: Cluster) {
  return cluster.orchestrator.list().map(({ deployment, healthy }) => {
    const {
      service,
      project,
      artifact,
      count,
      placement,
      config,
      secrets,
      job,
      dependsOn,
      isStopped,
      granted,
      volumes,
    } = deployment
    const values = Object.values(secrets).map((name) => cluster.coordinator?.secretValue(name))
    const env = cluster.orchestrator.variables(service)
    const mounted = Object.keys(volumes ?? {})
    return {
      service,
      project,
      artifact,
      count,
      placement,
      config,
      env,
      values,
      job,
      dependsOn,
      isStopped,
      granted,
      mounted,
      healthy,
    }
  })
}

const DESCRIBED: fc.Arbitrary<Described> = fc.record(
  {
    version: fc.integer({ min: 1, max: 2 }),
    count: fc.integer({ min: 1, max: 3 }),
    env: fc.constantFrom('A', 'B'),
    secret: fc.constantFrom('one', 'two'),
    label: fc.boolean(),
    needsEarlier: fc.boolean(),
  },
  { requiredKeys: ['version'], noNullPrototype: true },
)
const FILE: fc.Arbitrary<File> = fc
  .record(
    { db: DESCRIBED, web: DESCRIBED, worker: DESCRIBED, nightly: DESCRIBED },
    { requiredKeys: ['web'], noNullPrototype: true },
  )
  .map((file) => ({ ...file, ...(file.nightly && { nightly: { ...file.nightly, count: 1, cron: true } }) }))
const KEY = fc.constantFrom(...KEYS)
const EVENT = fc.oneof(
  fc.record({
    kind: fc.constantFrom('deploy', 'prune', 'crash', 'fail'),
    file: FILE,
    key: KEY,
    afterMs: fc.nat(12_000),
  }),
  fc.record({ kind: fc.constantFrom('scale', 'stop', 'env', 'grant', 'rollback', 'remove'), key: KEY }),
)

test('a deploy stops a worker that has left its file, but nothing that has data, is needed or belongs to another file', async (t) => {
  const cluster = await started(t)
  const running = (): string[] =>
    cluster.orchestrator.list().flatMap(({ deployment }) => (deployment.isStopped ? [] : deployment.service))
  const plain = { version: 1 }
  const db = { version: 1, hasVolume: true }
  const ofFile = { file: 'p2p.yaml' }

  await deploy(cluster, { db, worker: plain }, ofFile)
  const plan = await projectsOf(cluster).plan(requestOf(cluster, { web: plain }, ofFile))
  assert.match(String(plan.warnings), /^shop-worker will be stopped, because it is no longer in the file[^,]*$/)
  await deploy(cluster, { web: plain }, ofFile)
  assert.deepEqual(running().sort(), ['shop-db', 'shop-web'])

  await deploy(cluster, { web: plain, worker: plain }, ofFile)
  await deploy(cluster, { nightly: plain }, { file: 'other.yaml' })
  assert.deepEqual(running().sort(), ['shop-db', 'shop-nightly', 'shop-web', 'shop-worker'])

  // The worker needs the web service, and has left the file earlier.
  await deploy(cluster, { web: plain, worker: { version: 1, needsEarlier: true } }, ofFile)
  await deploy(cluster, { web: plain, nightly: plain }, { file: 'other.yaml' })
  await deploy(cluster, { nightly: plain }, { file: 'other.yaml' })
  assert.deepEqual(running().sort(), ['shop-db', 'shop-nightly', 'shop-web', 'shop-worker'])
})

test('after any edits, manual changes and interrupted deploys, one deploy gives the state of a fresh one', async () => {
  const property = fc.asyncProperty(fc.array(EVENT, { minLength: 2, maxLength: 6 }), FILE, async (events, file) => {
    const used = await started()
    const fresh = await started()
    try {
      for (const event of events) {
        const service = `shop-${event.key}`
        const { orchestrator } = used
        const changes: Record<string, () => Promise<unknown>> = {
          scale: () => orchestrator.scale(service, 4, 'bob'),
          stop: () => orchestrator.stop(service, 'bob'),
          env: () => orchestrator.deploy({ service, env: { MANUAL: 'yes' }, config: { by: 'hand' } }, 'bob'),
          grant: () => orchestrator.deploy({ service, granted: NET }, 'bob'),
          rollback: () => orchestrator.rollback(service, 'bob'),
          remove: () => orchestrator.remove(service, 'bob'),
        }
        if (!('file' in event)) {
          // A manual change may be refused, for example because the service does not exist.
          const change = Promise.allSettled([changes[event.kind]?.()])
          await used.pass(16_000)
          await used.awaited(change)
          continue
        }
        const workers = ['w1', 'w2'].map((nodeId) => used.host(nodeId))
        if (event.kind === 'fail') for (const host of workers) host.failures.set(service, new Error('it crashes'))
        await projectsOf(used).deploy(
          requestOf(used, event.file, { prune: event.kind === 'prune', force: true }),
          NO_HOSTS,
          'ada',
        )
        await used.pass(event.afterMs)
        if (event.kind === 'crash') await used.loseCoordinatorsPower()
        for (const host of workers) host.failures.clear()
      }
      assert.equal(
        await deploy(used, file, { prune: true, force: true }),
        'succeeded',
        JSON.stringify(projectsOf(used).get('shop')),
      )
      assert.equal(await deploy(fresh, file), 'succeeded')
      assert.deepEqual(stateOf(used), stateOf(fresh))
      const plan = await projectsOf(used).plan(requestOf(used, file))
      const pending = plan.services.flatMap(({ changes, nodes }) => [
        ...changes,
        ...nodes.filter(({ from, to }) => from !== to),
      ])
      assert.deepEqual([...pending, ...plan.unlisted], [])
    } finally {
      await used.stop()
      await fresh.stop()
    }
  })
  await fc.assert(property, {
    numRuns: Number(process.env['P2P_SIMULATION_SEEDS'] ?? 60),
    seed: SEED + 37,
    endOnFailure: true,
  })
})

test('rolls out independent services together, and skips those that need a failed one', async (t) => {
  const cluster = await started(t)
  for (const nodeId of ['w1', 'w2']) cluster.host(nodeId).failures.set('shop-db', new Error('it crashes'))
  const file = { db: { version: 1 }, web: { version: 1 }, worker: { version: 1, needsEarlier: true } }
  const states = () =>
    projectsOf(cluster)
      .get('shop')
      ?.deploy?.steps.map(({ service, state }) => `${service} ${state}`)
  await projectsOf(cluster).deploy(requestOf(cluster, file), NO_HOSTS, 'ada')
  assert.deepEqual(states(), ['shop-db running', 'shop-web running', 'shop-worker waiting'])
  await assert.rejects(
    projectsOf(cluster).deploy(requestOf(cluster, file), NO_HOSTS, 'bob'),
    /ada is still deploying shop/,
  )
  assert.equal(await ended(cluster), 'failed')
  assert.deepEqual(states(), ['shop-db failed', 'shop-web succeeded', 'shop-worker skipped'])
})

/** A database, and two services that need it. */
function stack(version: number): File {
  return { db: { version }, web: { version, needsEarlier: true }, worker: { version, needsEarlier: true } }
}

test('dependants start as soon as their dependency is healthy, and all are watched together', async (t) => {
  const cluster = await started(t)
  const states = () =>
    projectsOf(cluster)
      .get('shop')
      ?.deploy?.steps.map(({ state }) => state)
  for (const version of [1, 2]) {
    const ready = Promise.withResolvers<void>()
    for (const nodeId of ['w1', 'w2']) cluster.host(nodeId).gates.set('shop-db', ready.promise)
    await projectsOf(cluster).deploy(requestOf(cluster, stack(version)), NO_HOSTS, 'ada')
    await cluster.pass(3_000)
    assert.deepEqual(states(), ['running', 'waiting', 'waiting'])
    ready.resolve()
    await cluster.pass(4_000)
    assert.deepEqual(states(), ['running', 'running', 'running'])
    await cluster.pass(2_000)
    assert.equal(projectsOf(cluster).get('shop')?.deploy?.state, 'succeeded')
  }
})

test('a dependency that crashes while it is watched takes its dependants back with it', async (t) => {
  const cluster = await started(t)
  await deploy(cluster, stack(1))
  const artifacts = () => cluster.orchestrator.list().map(({ deployment }) => deployment.artifact)
  await projectsOf(cluster).deploy(requestOf(cluster, stack(2)), NO_HOSTS, 'ada')
  await cluster.pass(4_000)
  assert.deepEqual(artifacts(), ['2-shop-db', '2-shop-web', '2-shop-worker'])
  for (const host of ['w1', 'w2'].map((nodeId) => cluster.host(nodeId)))
    if (host.specs.has('shop-db')) host.happens('shop-db', 'backoff', 'exit code 1')
  assert.equal(await ended(cluster), 'failed')
  assert.deepEqual(artifacts(), ['1-shop-db', '1-shop-web', '1-shop-worker'])
  assert.equal(cluster.orchestrator.get('shop-web').rollout?.reason, 'cancelled by the failure of shop-db')
})

test('a dependant waits for a dependency that is watched longer than itself', async (t) => {
  const cluster = await started(t)
  const request = requestOf(cluster, stack(1))
  Object.assign(request.services[0]?.request ?? {}, { healthyMs: 20_000 })
  await projectsOf(cluster).deploy(request, NO_HOSTS, 'ada')
  await cluster.pass(18_000)
  assert.equal(cluster.orchestrator.list().length, 1)
  assert.equal(await ended(cluster), 'succeeded')
})

test('batches grow unless a request sets them', async (t) => {
  const cluster = await started(t)
  await deploy(cluster, { web: { version: 1 } })
  const growsAfter = async (request: object) => {
    await cluster.orchestrator.deploy({ service: 'shop-web', force: true, ...request }, 'ada')
    return cluster.orchestrator.get('shop-web').deployment.growsBatches
  }
  const update = { kind: 'rolling', batch: 1 }
  assert.equal(await growsAfter({ count: 2 }), true)
  assert.equal(await growsAfter({ update }), undefined)
  assert.equal(await growsAfter({ count: 1 }), undefined)
  assert.equal(await growsAfter({ update, growsBatches: true }), true)
})

test('a service has one owner, and is adopted only on request and without a restart', async (t) => {
  const cluster = await started(t)
  const request = requestOf(cluster, { web: { version: 1 } })
  const [web] = request.services
  assert.ok(web)
  const { volumes: _volumes, ...lone } = web.request
  await cluster.orchestrator.deploy({ ...lone, service: 'shop-web' }, 'bob')
  await cluster.ended('shop-web')
  assert.match(await refusalsOf(cluster, request), /shop-web exists and belongs to no project/)
  await projectsOf(cluster).deploy({ ...request, services: [{ ...web, adopts: true }] }, NO_HOSTS, 'ada')
  assert.partialDeepStrictEqual(cluster.orchestrator.get('shop-web').deployment, { project: 'shop', generation: 1 })
  const other = { ...request, project: 'blog', force: true, services: [{ ...web, adopts: true }] }
  assert.match(await refusalsOf(cluster, other), /shop-web belongs to the project shop/)
  const artifact = cluster.upload('shop-web', '9.0.0')
  await assert.rejects(
    cluster.orchestrator.deploy({ service: 'shop-web', artifact, force: true }, 'bob'),
    /belongs to the project shop/,
  )
})

test('a renamed service never runs beside its predecessor on one volume, which returns if it fails', async (t) => {
  const cluster = await started(t)
  await deploy(cluster, { db: { version: 1, hasVolume: true } })
  const renamed = { worker: { version: 1, hasVolume: true } }
  assert.match(await refusalsOf(cluster, requestOf(cluster, renamed)), /volume or port of shop-db.*use --prune/)
  const hosts = ['w1', 'w2'].map((nodeId) => cluster.host(nodeId))
  const together: boolean[] = []
  for (const host of hosts) {
    host.onChange(() => together.push(['shop-db', 'shop-worker'].every((name) => host.specs.get(name)?.instances)))
    host.failures.set('shop-worker', new Error('it crashes'))
  }
  assert.equal(await deploy(cluster, renamed, { prune: true }), 'failed')
  assert.equal(cluster.orchestrator.get('shop-db').healthy, 1)
  for (const host of hosts) host.failures.clear()
  assert.equal(await deploy(cluster, renamed, { prune: true }), 'succeeded')
  assert.deepEqual(projectsOf(cluster).get('shop')?.services, ['shop-worker'])
  assert.deepEqual(new Set(together), new Set([false]))
})

test('a forced deploy never leaves the predecessor of a renamed service stopped', async (t) => {
  const cluster = await started(t)
  await deploy(cluster, { db: { version: 1, hasVolume: true } })
  const rename = requestOf(cluster, { worker: { version: 1, hasVolume: true } }, { prune: true, force: true })
  const stateOfStep = () => projectsOf(cluster).get('shop')?.deploy?.steps[0]?.state
  const exit = Promise.withResolvers<void>()
  for (const host of ['w1', 'w2'].map((nodeId) => cluster.host(nodeId))) {
    const remove = host.remove.bind(host)
    host.remove = (name) => exit.promise.then(() => remove(name))
  }
  await projectsOf(cluster).deploy(rename, NO_HOSTS, 'ada')
  await cluster.pass(1_000)
  assert.deepEqual(
    [stateOfStep(), cluster.orchestrator.get('shop-db').hold?.reason],
    ['waiting', 'it is being replaced by shop-worker'],
  )
  await projectsOf(cluster).deploy(requestOf(cluster, { web: { version: 1 } }, { force: true }), NO_HOSTS, 'ada')
  exit.resolve()
  await ended(cluster)
  assert.equal(cluster.orchestrator.get('shop-db').healthy, 1)
  await projectsOf(cluster).deploy(rename, NO_HOSTS, 'ada')
  await cluster.pass(2_000)
  assert.equal(stateOfStep(), 'running')
  assert.match(await refusalsOf(cluster, rename), /still replacing shop-db.*p2p operations cancel \d/)
  await cluster.orchestrator.rollback('shop-worker', 'ada')
  assert.equal(await ended(cluster), 'failed')
  assert.equal(cluster.orchestrator.get('shop-db').healthy, 1)
})

test("a project's token cannot take the names of a project whose name extends its own", async (t) => {
  const cluster = await started(t)
  const token = { rights: { services: [], project: 'shop' } }
  const attempt = (service: string, expectedProjects: string[] = []): Promise<string> =>
    refusalsOf(cluster, {
      ...requestOf(cluster, {}, { rights: { ...token.rights, expectedProjects } }),
      services: [{ service, request: { artifact: cluster.upload(service, '1.0.0'), placement: ON_WORKERS } }],
    })
  assert.equal(await attempt('shop-mail-worker'), '')
  assert.match(await attempt('shop-eu-db', ['shop-eu']), /reserved for the project shop-eu/)
  await deploy(cluster, { web: { version: 1 } }, { project: 'shop-eu' })
  for (const service of ['shop-eu-db', 'shop-eu', 'shop-eu_volumes'])
    assert.match(await attempt(service), /reserved for the project shop-eu/)
  for (const service of ['shop-staging-db', 'shop-staging'])
    assert.match(await attempt(service), /reserved for the project shop-staging/, 'before that project exists')
  assert.equal(await attempt('shop-staging2'), '')
})

test("a project's token keeps a service that an operator has named like an environment", async (t) => {
  const cluster = await started(t)
  const services = [
    { service: 'shop-test-db', request: { artifact: cluster.upload('shop-test-db', '1.0.0'), placement: ON_WORKERS } },
  ]
  await projectsOf(cluster).deploy({ ...requestOf(cluster, {}), services }, NO_HOSTS, 'ada')
  assert.equal(await ended(cluster), 'succeeded')
  const asToken = (owned: string[]) =>
    refusalsOf(cluster, {
      ...requestOf(cluster, {}, { rights: { services: owned, project: 'shop' } }),
      services,
    })
  assert.equal(await asToken(['shop-test-db']), '')
  await projectsOf(cluster).remove('shop', 'ada')
  await cluster.pass(60_000)
  assert.doesNotMatch(await asToken([]), /reserved/)
})

test("a project's token deploys that project for the first time, and reaches nothing else", async (t) => {
  const cluster = await started(t)
  await deploy(cluster, { db: { version: 1, secret: 'production', hasVolume: true } })
  await cluster.coordinator?.secrets.set('shop/password', 'production', 'ada')
  await cluster.coordinator?.secrets.set('shop-staging-web/key', "the cluster's own", 'ada')
  const token = { project: 'shop-staging', rights: { services: [], project: 'shop-staging' } }
  const attempt = (changes: object, wanted: object = {}): Promise<string> => {
    const request = requestOf(cluster, { worker: { version: 1 } }, token)
    return refusalsOf(cluster, {
      ...request,
      services: request.services.map((each) => ({ ...each, ...wanted, request: { ...each.request, ...changes } })),
    })
  }
  assert.match(await attempt({ secrets: { key: 'shop/password' } }), /cannot use the secret shop\/password/)
  assert.match(await attempt({ uses: { db: 'shop-db:sql' } }), /cannot use shop-db:sql/)
  assert.match(await attempt({ granted: { ...NET, read: ['/etc'] } }), /cannot grant read=\/etc/)
  assert.match(
    await attempt({}, { secretValues: [{ name: 'shop-db/key', value: 'x' }] }),
    /must start with shop-staging-worker\//,
  )
  assert.match(await attempt({}, { service: 'shop-db', adopts: true }), /cannot take over the service shop-db/)
  assert.match(await attempt({}, { service: 'admin' }), /names start with shop-staging-/)
  assert.match(
    await refusalsOf(cluster, requestOf(cluster, { web: { version: 1, secret: 'x' } }, token)),
    /only an admin may replace the secret/,
  )
  const limited = { service: 'shop-x', rights: { services: ['shop-x'] }, artifact: cluster.upload('shop-x', '1.0.0') }
  await assert.rejects(
    cluster.orchestrator.deploy({ ...limited, project: 'shop', volumes: { uploads: 'uploads' } }, 'ci'),
    /cannot add a service to the project shop/,
  )
  assert.equal(await deploy(cluster, { db: { version: 1, secret: 'staging', hasVolume: true } }, token), 'succeeded')
  assert.equal(cluster.coordinator?.secretValue('shop-db/key'), 'production')
})

test("a project's token gets a former name back only if no other owner has used it since", async (t) => {
  const cluster = await started(t)
  const token = { rights: { services: [], project: 'shop' } }
  const named = (more: Partial<ProjectRequest>): ProjectRequest => ({
    ...requestOf(cluster, {}, more),
    services: [{ service: 'db', request: { artifact: cluster.upload('db', '1.0.0'), placement: ON_WORKERS } }],
  })
  const remove = () => Promise.all([cluster.orchestrator.remove('db', 'ada'), cluster.pass(16_000)])
  await projectsOf(cluster).deploy(named({}), NO_HOSTS, 'ada')
  await ended(cluster)
  await remove()
  await cluster.loseCoordinatorsPower()
  await cluster.pass(60_000)
  assert.equal(await refusalsOf(cluster, named(token)), '')
  await cluster.orchestrator.deploy({ service: 'db', artifact: 'db-1.0.0', placement: ON_WORKERS }, 'ada')
  await remove()
  assert.match(await refusalsOf(cluster, named(token)), /can only add services whose names start with shop-/)
})

test('keeps the bundle of a waiting step, and does not resume a deploy that comes from a backup', async (t) => {
  const cluster = await started(t)
  const file = (version: number): File => ({ db: { version }, web: { version, needsEarlier: true } })
  await projectsOf(cluster).deploy(requestOf(cluster, file(1)), NO_HOSTS, 'ada')
  assert.equal(projectsOf(cluster).get('shop')?.deploy?.steps[1]?.state, 'waiting')
  assert.ok(cluster.kept?.has('1-shop-web'))
  const backup = cluster.world.disk.contentOf(VAULT_PATH)
  await ended(cluster)
  await deploy(cluster, file(2))
  await cluster.killCoordinator()
  cluster.world.disk.overwrite(VAULT_PATH, backup)
  await cluster.startCoordinator()
  await cluster.pass(60_000)
  await cluster.coordinator?.recovery.confirm('nodes', 'ada')
  assert.equal(await ended(cluster), 'failed')
  assert.match(projectsOf(cluster).get('shop')?.deploy?.reason ?? '', /restored from a backup/)
  assert.equal(cluster.orchestrator.get('shop-web').deployment.artifact, '2-shop-web')
})

test('a node fetches the bundle of a service that still waits for its dependency', async (t) => {
  const cluster = await started(t)
  const file = (version: number): File => ({ db: { version }, web: { version, needsEarlier: true } })
  await deploy(cluster, file(1))
  const workerOf = (service: string) =>
    cluster.workers.get(cluster.orchestrator.get(service).instances[0]?.nodeId ?? '')
  const db = workerOf('shop-db')
  const web = workerOf('shop-web')
  assert.ok(db && web && db !== web)
  const download = Promise.withResolvers<void>()
  db.artifacts.gate = download.promise
  const begun = await projectsOf(cluster).deploy(requestOf(cluster, file(2)), NO_HOSTS, 'ada')
  assert.equal(begun.deploy?.steps[0]?.rollout?.nodes[0]?.state, 'fetching')
  await cluster.pass(2_000)
  assert.equal(projectsOf(cluster).get('shop')?.deploy?.steps[1]?.state, 'waiting')
  assert.deepEqual(web.artifacts.fetched, ['1-shop-web', '2-shop-web'])
  download.resolve()
  assert.equal(await ended(cluster), 'succeeded')
  assert.deepEqual(db.artifacts.fetched, ['1-shop-db', '2-shop-db'])
  assert.equal(web.agent?.plan()?.upcoming, undefined)
})

test('a node learns the hosts for its checks before they are routed', async (t) => {
  const cluster = await started(t)
  const request = requestOf(cluster, { web: { version: 1, count: 2 }, worker: { version: 1, count: 2 } })
  const manifest = { health: { kind: 'http', path: '/' } } as Manifest
  cluster.uploaded.set('1-shop-web', { service: 'shop-web', version: '0.0.0', manifest })
  const last = [
    ...['*.shop.example', 'shop.example/api', 'shop.example'].map((host) => ({ host, service: 'shop-web' })),
    { host: 'jobs.example', service: 'shop-worker' },
  ]
  const [wildcard, api, home, jobs] = last
  const sites = [
    {
      service: 'shop-web',
      hostnames: ['shop.example', '*.shop.example'],
      hosts: [{ host: 'shop.example' }, { host: 'shop.example/api' }],
      routes: [api, home, wildcard, jobs],
    },
    {
      service: 'shop-worker',
      hostnames: ['jobs.example'],
      hosts: [{ host: 'jobs.example' }],
      routes: [jobs, api, home, wildcard],
    },
  ]
  await projectsOf(cluster).deploy(request, { ...NO_HOSTS, last, owned: last }, 'ada')
  await cluster.pass(1_000)
  assert.deepEqual([cluster.hosts.size, cluster.agent('w1').plan()?.sites], [0, sites])
  assert.equal(await ended(cluster), 'succeeded')
  assert.deepEqual([cluster.hosts.size, cluster.agent('w1').plan()?.sites], [4, sites])
})

test('a renamed job never runs beside the old one, even without --prune, or after the rollback of an operator who may not remove it', async (t) => {
  const cluster = await started(t)
  const job = { version: 1, count: 1, cron: true }
  const scheduled = (): string[] =>
    cluster.orchestrator
      .list()
      .flatMap(({ deployment: { service, isStopped }, hold }) => (isStopped || hold ? [] : service))
  const run = async (request: ProjectRequest): Promise<string[]> => {
    await projectsOf(cluster).deploy(request, NO_HOSTS, 'ada')
    for (let ms = 0; ms < 30_000; ms += 50) {
      assert.ok(scheduled().length <= 1, 'both are scheduled')
      await cluster.pass(50)
    }
    assert.equal(await ended(cluster), 'succeeded')
    return scheduled()
  }
  const renamed = requestOf(cluster, { nightly: job }, { prune: true })
  await deploy(cluster, { worker: job })
  assert.deepEqual(await run(renamed), ['shop-nightly'])
  const rollback = projectsOf(cluster).rollbackRequest({ project: 'shop', actor: 'user', rights: 'operator' })
  const plan = await projectsOf(cluster).plan(rollback)
  assert.deepEqual(
    [...plan.warnings, ...plan.services.flatMap(({ warnings }) => warnings)],
    [
      'shop-nightly will be stopped, because shop-worker may be the same job under another name. If not, run: p2p start shop-nightly',
    ],
  )
  assert.deepEqual(await run(rollback), ['shop-worker'])
  assert.deepEqual(await run(renamed), ['shop-nightly'])

  const unpruned = requestOf(cluster, { worker: job }, { prune: false })
  assert.match(String((await projectsOf(cluster).plan(unpruned)).warnings), /^shop-nightly will be stopped/)
  assert.deepEqual(await run(unpruned), ['shop-worker'])
  assert.deepEqual(await run(requestOf(cluster, { nightly: job }, { prune: false })), ['shop-nightly'])
})
