import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { jsonValue, parseJsonValue } from '../../../../src/base/store/control-store.ts'
import { delay } from '../../../../src/base/time.ts'
import type { BackupSettings } from '../../../../src/backups/contract/service-backups.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { Cluster } from './cluster.ts'

/** The version of each service. `web` needs `db`, if the file has both. */
type File = Partial<Record<'db' | 'web' | 'worker', number>>

const WORKERS = ['w1', 'w2']

async function started(t?: TestContext): Promise<Cluster> {
  const cluster = new Cluster()
  t?.after(() => cluster.stop())
  await cluster.startCoordinator()
  for (const nodeId of WORKERS) await cluster.startWorker(nodeId)
  return cluster
}

function leaderOf({ coordinator }: Cluster) {
  assert.ok(coordinator)
  return coordinator
}

/** Gives every service the host KEY.example, as the API would plan it. */
function send(cluster: Cluster, request: ProjectRequest) {
  const owned = request.services.flatMap(({ service, hosts = [] }) => hosts.map(({ host }) => ({ host, service })))
  const first = owned.filter(({ host }) => !cluster.hosts.has(host))
  const removed = [...cluster.hosts.keys()].filter((host) => !owned.some((route) => route.host === host))
  return leaderOf(cluster).projects.deploy(request, { first, last: [], removed, owned }, 'ada')
}

function deploy(cluster: Cluster, file: File, backup?: BackupSettings | null) {
  const services = Object.entries(file).map(([key, version]) => {
    const service = `shop-${key}`
    const dependsOn = key === 'web' && file.db ? [{ service: 'shop-db', healthy: true }] : []
    const artifact = cluster.upload(service, `${version}.0.0`)
    const request = { artifact, dependsOn, placement: { labels: { role: 'worker' } } }
    return { service, request, hosts: [{ host: `${key}.example` }], backup }
  })
  return send(cluster, { project: 'shop', services, isComplete: true, rights: 'admin', prune: true, force: true })
}

function rollBack(cluster: Cluster, revision?: number) {
  return send(
    cluster,
    leaderOf(cluster).projects.rollbackRequest({ project: 'shop', actor: 'user', rights: 'admin', revision }),
  )
}

/** Lets time pass until no operation is running. @returns the latest one */
async function ended(cluster: Cluster, starting?: Promise<unknown>) {
  await Promise.all([starting, cluster.pass(1_000)])
  for (let seconds = 0; seconds < 1_500; seconds += 2) {
    const all = leaderOf(cluster).operations.list()
    if (all.every(({ state }) => state !== 'running')) return all[0]
    await cluster.pass(2_000)
  }
  throw new Error(`An operation never ended: ${JSON.stringify(leaderOf(cluster).operations.list()[0])}`)
}

/** The versions that the workers really run. */
function running(cluster: Cluster): File {
  const found = ['db', 'web', 'worker'].flatMap((key) =>
    Object.values(cluster.running(`shop-${key}`)).map((text) => [key, Number(/(\d+)\.0\.0/.exec(text)?.[1])]),
  )
  return Object.fromEntries(found)
}

function failOn(cluster: Cluster, service: string | undefined): void {
  for (const { failures } of WORKERS.map((nodeId) => cluster.host(nodeId))) {
    failures.clear()
    if (service !== undefined) failures.set(service, new Error('it crashes'))
  }
}

test('a rollback skips a failed deploy, and a second one goes further back', async (t) => {
  const cluster = await started(t)
  for (const web of [1, 2, 3]) await ended(cluster, deploy(cluster, { web }))
  failOn(cluster, 'shop-web')
  const failing = deploy(cluster, { web: 4 })
  await Promise.all([failing, cluster.pass(1_000)])
  assert.equal((await ended(cluster))?.state, 'failed')
  failOn(cluster, undefined)
  assert.equal((await ended(cluster, rollBack(cluster)))?.message, 'shop runs revision 5, a rollback to 2')
  await ended(cluster, rollBack(cluster))
  assert.deepEqual(running(cluster), { web: 1 })
  const [failed, ...others] = leaderOf(cluster)
    .projects.revisions('shop')
    .filter(({ failures }) => failures)
  assert.deepEqual([failed?.number, failed?.failures?.map(({ service }) => service), others], [4, ['shop-web'], []])
  assert.match(failed?.failures?.[0]?.message ?? '', /it crashes/)
  assert.ok(failed?.endedAtMs !== undefined && failed.endedAtMs >= failed.atMs)
  assert.throws(() => rollBack(cluster), /no successful revision before/)
  assert.throws(() => rollBack(cluster, 4), /revision 4 did not succeed/)
  assert.throws(() => rollBack(cluster, 9), /no revision 9.*p2p history shop/)
})

test('a rollback brings back a pruned service with the rules of its host, and removes a later one', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { db: 1, web: 1 }))
  const guarded = { host: 'web.example', service: 'shop-web', settings: { passwordHash: 'hash' } }
  cluster.hosts.set('web.example', guarded)
  await ended(cluster, deploy(cluster, { db: 1, worker: 1 }))
  assert.equal(cluster.hosts.has('web.example'), false)
  assert.ok(cluster.kept?.has('shop-web-1.0.0'))
  await ended(cluster, rollBack(cluster))
  assert.deepEqual(running(cluster), { db: 1, web: 1 })
  assert.deepEqual([...cluster.hosts.keys()].sort(), ['db.example', 'web.example'])
  assert.deepEqual(cluster.hosts.get('web.example'), guarded)
})

test('a rollback to an unknown revision is refused with its fix, and starts no operation', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { db: 1 }))
  assert.throws(() => rollBack(cluster, 7), { code: 'P2P_DEPLOY_NO_EARLIER', message: /no revision 7.*p2p history/ })
  assert.deepEqual([leaderOf(cluster).operations.list().length, running(cluster)], [1, { db: 1 }])
})

test('a rollback to a revision whose secret is gone is refused with its fix', async (t) => {
  const cluster = await started(t)
  const { secrets } = leaderOf(cluster)
  await secrets.set('shop/key', 'value', 'ada')
  const request = { artifact: cluster.upload('shop-web', '1.0.0'), secrets: { KEY: 'shop/key' } }
  const services = [{ service: 'shop-web', request }]
  await ended(cluster, send(cluster, { project: 'shop', services, isComplete: true, rights: 'admin' }))
  await ended(cluster, deploy(cluster, { web: 2 }))
  await secrets.delete('shop/key', 'ada')
  await assert.rejects(async () => rollBack(cluster), /p2p secrets set shop\/key/)
  assert.deepEqual([leaderOf(cluster).operations.list().length, running(cluster)], [2, { web: 2 }])
})

test("a project's advice names the keys of its file", async (t) => {
  const cluster = await started(t)
  const request = { artifact: cluster.upload('shop-web', '1.0.0'), releaseTimeoutMs: 1_000 }
  const warningsOf = async (more: object) =>
    (await cluster.orchestrator.plan({ service: 'shop-web', ...request, ...more })).warnings.join()
  assert.match(await warningsOf({}), /--release-timeout has no effect/)
  assert.match(await warningsOf({ project: 'shop', isComplete: true }), /"release-timeout" has no effect/)
})

test('the status names the services that differ from the running revision', async (t) => {
  const cluster = await started(t)
  for (const version of [1, 2]) await ended(cluster, deploy(cluster, { db: version, worker: version }))
  const revisionAfter = async (service: string) => {
    await cluster.orchestrator.rollback(service, 'bob')
    await cluster.ended(service)
    return leaderOf(cluster).projects.get('shop')?.revision
  }
  assert.partialDeepStrictEqual(await revisionAfter('shop-worker'), { number: 3, differingServices: ['shop-worker'] })
  assert.partialDeepStrictEqual(await revisionAfter('shop-db'), { number: 1 })
})

test('a database stops only after its client has exited, and a second operation is refused meanwhile', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { db: 1, web: 1 }))
  const exit = Promise.withResolvers<void>()
  for (const host of WORKERS.map((nodeId) => cluster.host(nodeId))) {
    const remove = host.remove.bind(host)
    host.remove = (name) => exit.promise.then(() => remove(name))
  }
  const { projects } = leaderOf(cluster)
  await projects.control('shop', 'stop', 'ada')
  await cluster.pass(5_000)
  const isStopped = cluster.orchestrator.get('shop-db').deployment.isStopped
  const second = await projects.control('shop', 'restart', 'bob').catch(String)
  exit.resolve()
  assert.equal(isStopped, false)
  assert.match(second as string, /ada is still stopping shop/)
  assert.equal((await ended(cluster))?.state, 'succeeded')
  assert.deepEqual(running(cluster), {})
})

test('a drain moves a service with its data although the leader restarts', async (t) => {
  const cluster = await started(t)
  for (const nodeId of WORKERS) cluster.host(nodeId).data.add('shop-db')
  await ended(cluster, deploy(cluster, { db: 1 }))
  const [from = ''] = Object.keys(cluster.running('shop-db'))
  const to = from === 'w1' ? 'w2' : 'w1'
  mkdirSync(cluster.dataOf(from, 'shop-db'), { recursive: true })
  writeFileSync(join(cluster.dataOf(from, 'shop-db'), 'rows'), 'order 41')
  await leaderOf(cluster).operations.drain(from, 'ada')
  await cluster.loseCoordinatorsPower()
  assert.equal((await ended(cluster))?.message, `${from} runs no deployed service`)
  assert.deepEqual(Object.keys(cluster.running('shop-db')), [to])
  assert.equal(readFileSync(join(cluster.dataOf(to, 'shop-db'), 'rows'), 'utf8'), 'order 41')
})

for (const suspected of ['source', 'only destination']) {
  test(`a drain moves a service with its data although its ${suspected} is briefly suspected`, async (t) => {
    const cluster = await started(t)
    for (const nodeId of WORKERS) cluster.host(nodeId).data.add('shop-db')
    await ended(cluster, deploy(cluster, { db: 1 }))
    const [from = ''] = Object.keys(cluster.running('shop-db'))
    const to = from === 'w1' ? 'w2' : 'w1'
    mkdirSync(cluster.dataOf(from, 'shop-db'), { recursive: true })
    writeFileSync(join(cluster.dataOf(from, 'shop-db'), 'rows'), 'order 41')
    const slow = suspected === 'source' ? from : to
    cluster.members.set(slow, 'worker', { status: 'suspect' })
    if (slow === from)
      await assert.rejects(cluster.orchestrator.move('shop-db', { to }, 'ada'), /Try again in a few seconds$/)
    cluster.clock.after(5_000, () => cluster.members.set(slow, 'worker'))
    await leaderOf(cluster).operations.drain(from, 'ada')
    assert.equal((await ended(cluster))?.message, `${from} runs no deployed service`)
    assert.equal(readFileSync(join(cluster.dataOf(to, 'shop-db'), 'rows'), 'utf8'), 'order 41')
  })
}

test('a drain fails if its suspected node dies with the data', async (t) => {
  const cluster = await started(t)
  for (const nodeId of WORKERS) cluster.host(nodeId).data.add('shop-db')
  await ended(cluster, deploy(cluster, { db: 1 }))
  const [from = ''] = Object.keys(cluster.running('shop-db'))
  cluster.members.set(from, 'worker', { status: 'suspect' })
  cluster.dropPackets(from)
  await leaderOf(cluster).operations.drain(from, 'ada')
  assert.equal((await ended(cluster))?.state, 'failed')
})

/** Drains the node of `shop-web` while its instance is running a task. */
async function drainedWhileBusy(t: TestContext) {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { web: 1 }))
  const [from = ''] = Object.keys(cluster.running('shop-web'))
  const host = cluster.host(from)
  host.busy.add('shop-web')

  const { id } = await leaderOf(cluster).operations.drain(from, 'ada')
  await cluster.pass(10 * 60_000)
  assert.ok(!host.calls.includes('remove shop-web'))
  assert.match(JSON.stringify(leaderOf(cluster).operations.get(id)), /shop-web#0 on w\d is finishing 1 task/)
  return { cluster, host }
}

test('a drain waits for the task of an instance that has been replaced elsewhere', async (t) => {
  const { cluster, host } = await drainedWhileBusy(t)
  await cluster.loseCoordinatorsPower()
  await cluster.pass(60_000)
  const { healthy, instances, finishing } = cluster.orchestrator.get('shop-web')
  assert.deepEqual([healthy, instances.length, finishing?.length], [1, 1, 1])

  host.busy.clear()
  host.notify()
  assert.equal((await ended(cluster))?.state, 'succeeded')
  assert.ok(host.calls.includes('remove shop-web'))
})

test('stopping a service also stops the instance that is finishing on its former node', async (t) => {
  const { cluster, host } = await drainedWhileBusy(t)
  await cluster.orchestrator.stop('shop-web', 'ada')
  await cluster.pass(1_000)
  assert.ok(host.calls.includes('remove shop-web'))
})

test('a drain waits while its gateway leaves DNS, and warns if the provider fails', async (t) => {
  const cluster = await started(t)
  const withdrawal = { text: 'shop.example still names w1', isStuck: false }
  cluster.zones.withdrawalOf = () => withdrawal
  const { id } = await leaderOf(cluster).operations.drain('w1', 'ada')
  await cluster.pass(30_000)
  assert.equal(leaderOf(cluster).operations.get(id)?.state, 'running')
  withdrawal.isStuck = true
  assert.match(JSON.stringify(await ended(cluster)), /keeps serving. shop.example still names w1/)
})

test('a drain that keeps the data succeeds once the other services have left', async (t) => {
  const cluster = await started(t)
  await cluster.orchestrator.drain('w2', 'ada')
  cluster.host('w1').data.add('shop-db')
  await ended(cluster, deploy(cluster, { db: 1, web: 1 }))
  await cluster.orchestrator.undrain('w2', 'ada')
  const drain = await ended(cluster, leaderOf(cluster).operations.drain('w1', 'ada', true))
  assert.deepEqual([drain?.state, drain?.message], ['succeeded', 'Kept on w1, with their data: shop-db'])
  assert.deepEqual(Object.keys(cluster.running('shop-web')), ['w2'])
})

test('a drain names the files that stay in a home folder', async (t) => {
  const cluster = await started(t)
  for (const nodeId of WORKERS) cluster.host(nodeId).homes.set('shop-web', 'wiki.db')
  await ended(cluster, deploy(cluster, { web: 1 }))
  const [from = ''] = Object.keys(cluster.running('shop-web'))
  const drain = await ended(cluster, leaderOf(cluster).operations.drain(from, 'ada'))
  assert.match(String(drain?.steps.at(-1)?.notes), new RegExp(`~/wiki.db in its home folder on ${from}.* move it back`))
})

test('a drain ends if a service cannot start on another node', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { web: 1 }))
  const [from = ''] = Object.keys(cluster.running('shop-web'))
  failOn(cluster, 'shop-web')
  const drain = await ended(cluster, leaderOf(cluster).operations.drain(from, 'ada'))
  assert.equal(drain?.message, `Not empty: shop-web remains on ${from}`)
})

test('a move of a project that fails halfway moves the other services back', async (t) => {
  const cluster = await started(t)
  await cluster.startWorker('w3')
  await cluster.orchestrator.drain('w3', 'ada')
  for (const nodeId of [...WORKERS, 'w3'])
    for (const key of ['db', 'worker']) cluster.host(nodeId).data.add(`shop-${key}`)
  await ended(cluster, deploy(cluster, { db: 1, worker: 1 }))
  await cluster.orchestrator.undrain('w3', 'ada')
  const places = () => ['shop-db', 'shop-worker'].map((service) => cluster.running(service))
  const before = places()
  cluster.host('w3').failures.set('shop-worker', new Error('it crashes'))
  await leaderOf(cluster).projects.move('shop', { to: 'w3' }, 'ada')
  const { steps = [], message = '' } = (await ended(cluster)) ?? {}
  assert.deepEqual(
    steps.map(({ state }) => state),
    ['succeeded', 'failed', 'succeeded'],
  )
  assert.match(message, /^Not moved: shop has /)
  await cluster.pass(10_000)
  assert.deepEqual(places(), before)
})

/** Restarts the leader on a state without revisions and operations, as release 3.4 stored it. */
async function restartFromEarlierRelease(cluster: Cluster, deploy: object = {}): Promise<void> {
  const { store } = cluster.vault
  const [record] = await store.range('deploy/project/shop')
  assert.ok(record)
  const value = parseJsonValue(record.value) as { deploy: object }
  const prefixes = ['deploy/revision/', 'deploy/operation/', 'migrations/']
  const later = (await Promise.all(prefixes.map((prefix) => store.range(prefix)))).flat()
  const put = {
    type: 'put',
    key: record.key,
    value: jsonValue({ ...value, deploy: { ...value.deploy, ...deploy } }),
  } as const
  await store.transact({ operations: [put, ...later.map(({ key }) => ({ type: 'delete', key }) as const)] })
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await cluster.pass(30_000)
}

test('the last deploy of an earlier release can be rolled back', async (t) => {
  const cluster = await started(t)
  for (const web of [1, 2]) await ended(cluster, deploy(cluster, { db: 1, web }))
  await restartFromEarlierRelease(cluster)
  assert.equal((await ended(cluster, rollBack(cluster)))?.message, 'shop runs revision 3, a rollback to 1')
  assert.deepEqual(running(cluster), { db: 1, web: 1 })
})

test('a deploy that an earlier release has begun fails, and changes nothing more', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { web: 1, worker: 1 }))
  const request = { service: 'shop-web', project: 'shop', artifact: cluster.upload('shop-web', '2.0.0') }
  const steps = [{ service: 'shop-web', state: 'waiting', from: 1, after: [], replaces: [], request }]
  const last = { routes: [], removedHosts: [], pruned: ['shop-worker'] }
  await restartFromEarlierRelease(cluster, { number: 2, state: 'running', steps, last })
  assert.match(cluster.coordinator?.projects.get('shop')?.deploy?.reason ?? '', /upgrade interrupted it/)
  assert.deepEqual(running(cluster), { web: 1, worker: 1 })

  assert.equal((await ended(cluster, deploy(cluster, { web: 2, worker: 1 })))?.message, 'shop runs revision 3')
})

const ADA = { by: 'ada', mayRestorePrivileges: true, isForced: false }

/** Begins a deploy, and lets it get as far as the watch of its first rollout. @returns its ID */
async function deploying(cluster: Cluster, file: File): Promise<number> {
  const { operation } = await deploy(cluster, file)
  await cluster.pass(1_000)
  return operation?.id ?? assert.fail('no operation')
}

test("a change of one service is refused during its project's deploy, and names the way out", async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { web: 1 }))
  const id = await deploying(cluster, { web: 2 })
  const { orchestrator } = cluster
  const refusal = { code: 'P2P_DEPLOY_BUSY', message: new RegExp(`still deploying shop.*p2p operations cancel ${id}`) }
  for (const change of ['start', 'stop', 'restart', 'remove'] as const)
    await assert.rejects(orchestrator[change]('shop-web', 'bob'), refusal)
  await assert.rejects(orchestrator.scale('shop-web', 2, 'bob'), refusal)
  await assert.rejects(orchestrator.rollback('shop-web', 'bob', { generation: 1 }), refusal)
  await assert.rejects(orchestrator.deploy({ service: 'shop-web', env: { A: '1' }, force: true }, 'bob'), refusal)
  await assert.rejects(orchestrator.prepareImport('shop-web', { node: undefined, volume: undefined }, 'bob'), refusal)
  assert.equal((await ended(cluster))?.state, 'succeeded')
})

test('a change waits for the change of one service before it', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { web: 1, worker: 1 }))
  await cluster.orchestrator.restart('shop-web', 'ada')
  await cluster.awaited(cluster.orchestrator.scale('shop-worker', 2, 'bob'))
  await ended(cluster)
  const [scale, restart] = leaderOf(cluster).operations.list()
  assert.deepEqual([restart?.state, scale?.state], ['succeeded', 'succeeded'])
  assert.ok((restart?.endedAtMs as number) <= (scale?.atMs as number))
  assert.match(scale?.message ?? '', /^shop-worker 1.0.0 \(generation 2\) runs on w1, w2$/)
})

test('secrets that are set during a rollout go out together after it', async (t) => {
  const cluster = await started(t)
  const { secrets } = leaderOf(cluster)
  for (const name of ['a', 'b']) await secrets.set(name, 'old', 'ada')
  const artifact = cluster.upload('blog', '1.0.0')
  await cluster.orchestrator.deploy({ service: 'blog', artifact, secrets: { A: 'a', B: 'b' } }, 'ada')
  for (const name of ['a', 'b', 'a']) await secrets.set(name, `new ${name}`, 'bob')
  await cluster.loseCoordinatorsPower()
  await ended(cluster)
  const history = await cluster.orchestrator.history('blog')
  assert.deepEqual(
    history.map(({ state, deployment }) => [state, deployment.secretVersions]),
    [
      ['succeeded', { a: 2, b: 2 }],
      ['succeeded', { a: 1, b: 1 }],
    ],
  )
})

test('a cancelled deploy takes back the finished rollouts too, even across a change of leader', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { db: 1, web: 1 }))
  const slow = Promise.withResolvers<void>()
  for (const nodeId of WORKERS) cluster.host(nodeId).gates.set('shop-web', slow.promise)
  const id = await deploying(cluster, { db: 2, web: 2 })
  await cluster.pass(10_000)
  assert.deepEqual(running(cluster), { db: 2, web: 1 })
  await assert.rejects(leaderOf(cluster).operations.cancel(id, { ...ADA, isForced: true }), /--force only ends/)
  await leaderOf(cluster).operations.cancel(id, ADA)
  await cluster.loseCoordinatorsPower()
  slow.resolve()
  assert.partialDeepStrictEqual(await ended(cluster), { state: 'failed', cancelledBy: 'ada' })
  assert.match(
    leaderOf(cluster).operations.get(id)?.message ?? '',
    /^Cancelled by ada. shop runs revision 1. Now shop-db 1.0.0/,
  )
  assert.deepEqual(running(cluster), { db: 1, web: 1 })
})

test('a cancelled deploy keeps the new version of a service that a kept one needs', async (t) => {
  const cluster = await started(t)
  const deployAll = (version: number) => {
    const services = ['db', 'web', 'worker', 'mailer'].map((key) => {
      const service = `shop-${key}`
      const ofWeb = { dependsOn: [{ service: 'shop-db', healthy: true }] }
      const manifest = parseManifest({ exec: { command: key }, ...(key === 'web' && { env: { FILES: '{data}' } }) })
      const artifact = cluster.upload(service, `${version}.0.0`, { manifest })
      return { service, request: { artifact, placement: { labels: { node: 'w1' } }, ...(key === 'web' && ofWeb) } }
    })
    return send(cluster, { project: 'shop', services, isComplete: true, rights: 'admin', force: true })
  }
  await ended(cluster, deployAll(1))

  const slow = Promise.withResolvers<void>()
  cluster.host('w1').gates.set('shop-mailer', slow.promise)
  const { operation } = await deployAll(2)
  await cluster.pass(25_000)
  const before = running(cluster)

  await leaderOf(cluster).operations.cancel(operation?.id ?? assert.fail(), ADA)
  slow.resolve()
  assert.deepEqual(before, { db: 2, web: 2, worker: 2 })
  assert.match(
    (await ended(cluster))?.message ?? '',
    /stays in shop-db, shop-web, because it may convert the data of shop-web/,
  )
  assert.deepEqual(running(cluster), { db: 2, web: 2, worker: 1 })
})

test('a standby finishes a stored deploy although the leader is lost with its bundles', async (t) => {
  const copyMs = 3_000

  for (const lostAfterMs of [0, 1.5 * copyMs, 3 * copyMs]) {
    const cluster = await started(t)
    const onStandby = new Set<string>()
    const lost = new AbortController()
    cluster.replicate = async (digest) => {
      if (!onStandby.has(digest)) await delay(cluster.clock, copyMs, lost.signal)
      onStandby.add(digest)
    }

    deploy(cluster, { db: 1, web: 1, worker: 1 }).catch(() => {})
    for (let waitedMs = 0; waitedMs < 5 * copyMs && leaderOf(cluster).operations.list().length === 0; waitedMs += 500)
      await cluster.pass(500)
    await cluster.pass(lostAfterMs)

    for (const digest of cluster.uploaded.keys()) if (!onStandby.has(digest)) cluster.uploaded.delete(digest)
    const restart = cluster.loseCoordinatorsPower()
    lost.abort()
    await restart

    const operation = await ended(cluster)
    assert.equal(operation?.state, 'succeeded', `after ${lostAfterMs} ms: ${operation?.message}`)
  }
})

test('a cancelled stop starts the services again, and a cancelled drain allows services on its node', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { db: 1, web: 1 }))
  const { projects, operations } = leaderOf(cluster)
  await operations.cancel((await projects.control('shop', 'stop', 'ada')).id, ADA)
  assert.match((await ended(cluster))?.message ?? '', /Not stopped: shop/)
  assert.deepEqual(running(cluster), { db: 1, web: 1 })
  const [from = ''] = Object.keys(cluster.running('shop-web'))
  await operations.cancel((await operations.drain(from, 'ada')).id, ADA)
  assert.match((await ended(cluster))?.message ?? '', /no longer drained/)
  assert.equal(cluster.orchestrator.drains().size, 0)
})

test('a cancelled move leaves the service on its node, with its data', async (t) => {
  const cluster = await started(t)
  for (const nodeId of WORKERS) cluster.host(nodeId).data.add('shop-db')
  await ended(cluster, deploy(cluster, { db: 1 }))
  const [from = ''] = Object.keys(cluster.running('shop-db'))
  mkdirSync(cluster.dataOf(from, 'shop-db'), { recursive: true })
  writeFileSync(join(cluster.dataOf(from, 'shop-db'), 'rows'), 'order 41')
  await cluster.orchestrator.move('shop-db', { to: from === 'w1' ? 'w2' : 'w1' }, 'ada')
  const { operations } = leaderOf(cluster)
  await operations.cancel(operations.list()[0]?.id ?? 0, ADA)
  assert.match((await ended(cluster))?.message ?? '', new RegExp(`^Cancelled by ada.*runs on ${from}$`))
  assert.equal(readFileSync(join(cluster.dataOf(from, 'shop-db'), 'rows'), 'utf8'), 'order 41')
})

test('a stop gives up on an instance that never exits', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { web: 1 }))
  const exit = Promise.withResolvers<void>()
  for (const host of WORKERS.map((nodeId) => cluster.host(nodeId))) host.remove = () => exit.promise
  const stop = await ended(cluster, leaderOf(cluster).projects.control('shop', 'stop', 'ada'))
  exit.resolve()
  assert.match(stop?.steps[0]?.message ?? '', /no progress for 10 min/)
})

test('an import keeps its project busy, refuses commands, and is interrupted by a cancellation', async (t) => {
  const cluster = await started(t)
  await ended(cluster, deploy(cluster, { db: 1 }))
  const { orchestrator, operations } = leaderOf(cluster)
  const [node] = Object.keys(cluster.running('shop-db'))
  const { signal, release } = await cluster.awaited(
    orchestrator.prepareImport('shop-db', { node, volume: undefined }, 'ada'),
  )
  await assert.rejects(orchestrator.prepareCommand('shop-db'), /still importing data into shop-db/)
  await assert.rejects(cluster.awaited(deploy(cluster, { db: 2 })), /p2p operations cancel 2/)
  await operations.cancel(2, ADA)
  assert.ok(signal.aborted)
  await release(1)
  assert.match(operations.get(2)?.message ?? '', /^Cancelled by ada.*nothing was imported/)
})
