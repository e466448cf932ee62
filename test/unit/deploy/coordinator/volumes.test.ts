import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { DeployError, RpcError } from '../../../../src/base/errors.ts'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { Cluster } from './cluster.ts'
import { fc } from '../../../support/fast-check.ts'

const ADA = 'person:ada'
const NODES = ['w1', 'w2', 'w3']
const NET = { net: true, childProcess: false, read: [], write: [] }

interface Shape extends Partial<Omit<DeployRequest, 'volumes'>> {
  volumes?: readonly string[]
  isProgram?: boolean
  hasNetwork?: boolean
  /** Deploys as release 3.0 did for a Compose file: with a `node` label, and with neither project nor volumes. */
  earlierOn?: string
}

/** A cluster in which every process that starts adds a file to each of its volumes, and checks that no earlier file is missing. */
async function start() {
  const cluster = new Cluster()
  cluster.scansDisks = true
  const written = new Map<string, string[]>()
  const faults: string[] = []
  let count = 0
  cluster.onHost = (nodeId, host) => {
    const deploy = host.deploy.bind(host)
    host.deploy = async (spec, options) => {
      const isRunning = host.specs.get(spec.name)?.generation === spec.generation
      await deploy(spec, options)
      if (isRunning) return
      const names = Object.keys(spec.volumes ?? {})
      for (const name of new Set([...names, ...Object.values(spec.manifest.container?.volumes ?? {})])) {
        const { directory = spec.name, folder = name } = spec.volumes?.[name] ?? {}
        const path = join(cluster.dataOf(nodeId, directory), folder)
        mkdirSync(path, { recursive: true })
        if (directory === spec.name) host.data.add(spec.name)
        const found = readdirSync(path)
        const missing = written.get(name)?.filter((file) => !found.includes(file)) ?? []
        if (missing.length > 0) faults.push(`${spec.name} started on ${nodeId} without ${missing.join()} in ${name}`)
        const file = `${spec.name}-${count++}`
        writeFileSync(join(path, file), '')
        // What a service writes on the target of a move that is then rolled back stays there.
        const isMoving = cluster
          .agent(nodeId)
          .plan()
          ?.assignments.some(({ move }) => move?.state === 'copying')
        if (!isMoving) written.set(name, [...(written.get(name) ?? []), file])
      }
    }
  }
  await cluster.startCoordinator()
  for (const nodeId of NODES) await cluster.startWorker(nodeId)
  const request = (
    service: string,
    { volumes = [], isProgram, hasNetwork, earlierOn, ...rest }: Shape,
  ): DeployRequest => {
    const container = {
      volumes: Object.fromEntries(volumes.map((name) => [`/${name}`, name])),
      ...((hasNetwork || earlierOn) && { network: { name: 'shop' } }),
    }
    const manifest = parseManifest({ ...(!isProgram && { kind: 'container', container }), permissions: { net: true } })
    const artifact = cluster.upload(service, `1.0.${count++}`, { manifest })
    for (const { artifacts } of cluster.workers.values()) artifacts.manifests.set(artifact, manifest)
    const owned = { project: 'shop', volumes: Object.fromEntries(volumes.map((name) => [name, name])) }
    const labels: Record<string, string> = earlierOn ? { node: earlierOn } : { role: 'worker' }
    return {
      service,
      artifact,
      granted: NET,
      healthyMs: 1_000,
      placement: { labels },
      ...(!earlierOn && owned),
      ...rest,
    }
  }
  const settle = async (): Promise<void> => {
    const isBusy = () => cluster.orchestrator.list().some(({ move, rollout }) => move ?? rollout?.state === 'running')
    for (let seconds = 0; seconds === 0 || isBusy(); seconds += 2) {
      assert.ok(seconds < 900, JSON.stringify(cluster.orchestrator.list()))
      await cluster.pass(2_000)
    }
    assert.deepEqual(faults, [])
  }
  const begin = (service: string, shape: Shape) => cluster.orchestrator.deploy(request(service, shape), ADA)
  return {
    cluster,
    written,
    request,
    begin,
    settle,
    async deploy(service: string, shape: Shape): Promise<string | undefined> {
      await begin(service, shape)
      await settle()
      return cluster.orchestrator.get(service).rollout?.state
    },
    async remove(service: string): Promise<void> {
      const removed = cluster.orchestrator.remove(service, ADA)
      await Promise.all([removed, cluster.pass(16_000)])
    },
    /** Returns the nodes on which any of the services runs. */
    nodesOf: (...services: string[]) => [...new Set(services.flatMap((name) => Object.keys(cluster.running(name))))],
    [Symbol.asyncDispose]: () => cluster.stop(),
  }
}

const otherThan = (nodeId: string | undefined): string => (nodeId === 'w1' ? 'w2' : 'w1')

test('places all instances and jobs of a volume on one node, also if they are deployed at once', async () => {
  await using world = await start()
  const shape = { volumes: ['uploads'], isProgram: true }
  await world.cluster.awaited(
    Promise.all([
      world.begin('web', { ...shape, count: 3 }),
      world.begin('worker', shape),
      world.begin('nightly', { ...shape, job: { kind: 'once', retries: 0 } }),
    ]),
  )
  await world.settle()
  const [home, ...others] = world.nodesOf('web', 'worker')
  assert.deepEqual(others, [])
  const { group, job, deployment } = world.cluster.orchestrator.get('nightly')
  assert.deepEqual([group, job?.runs[0]?.nodeId], [['nightly', 'web', 'worker'], home])
  assert.deepEqual(deployment.volumes, { uploads: { name: 'uploads', directory: 'shop_volumes', folder: 'uploads' } })
  assert.equal(world.written.get('uploads')?.length, 3)
})

test('the plan of a program names a volume that falls out of use, and does not count volumes as its own files', async () => {
  await using world = await start()
  const plan = (volumes: string[]) =>
    world.cluster.orchestrator.plan(world.request('web', { volumes, isProgram: true }))
  await world.deploy('web', { volumes: ['uploads', 'cache'], isProgram: true })
  await world.deploy('worker', { volumes: ['cache'], isProgram: true })
  const same = await plan(['uploads'])
  assert.doesNotMatch(String(same.warnings), /volume/)
  assert.match(String(same.notes), /stop-first, because it can write to the volume uploads/)
  assert.match(
    String((await plan(['media'])).warnings),
    /no service will use the volume uploads, .* list uploads under "volumes"/,
  )
})

test('moves a group together, with a volume whose first service is gone', async () => {
  await using world = await start()
  const { orchestrator } = world.cluster
  await world.deploy('db', { volumes: ['data'], hasNetwork: true })
  await world.deploy('redis', { volumes: ['data'], hasNetwork: true })
  await world.deploy('web', { hasNetwork: true })
  await world.remove('db')
  const to = otherThan(world.nodesOf('web')[0])
  assert.match(String((await orchestrator.move('web', { to }, ADA)).warnings), /^Also moving redis:/)
  assert.match(
    JSON.stringify((await orchestrator.plan(world.request('worker', { volumes: ['data'] }))).refusals),
    /is being moved/,
  )
  await world.settle()
  assert.deepEqual(world.nodesOf('web', 'redis'), [to])
  assert.deepEqual((await orchestrator.unusedData.list()).copies, [])
})

test('puts the whole group back if one member does not start on the target', async () => {
  await using world = await start()
  const { cluster } = world
  for (const service of ['web', 'worker']) await world.deploy(service, { volumes: ['uploads'] })
  const from = world.nodesOf('web')
  const to = otherThan(from[0])
  cluster.host(to).failures.set('worker', new Error('no such program'))
  await cluster.orchestrator.move('web', { to }, ADA)
  await world.settle()
  assert.deepEqual(world.nodesOf('web', 'worker'), from)
  assert.match(String(cluster.orchestrator.get('web').lastMove?.failure), /^worker: .*no such program/)
})

test('lists used, private and unused data, and has no size for an offline node', async () => {
  await using world = await start()
  const { cluster } = world
  const on = (node: string) => ({ placement: { labels: { node } } })
  for (const service of ['web', 'worker'])
    await world.deploy(service, { volumes: ['uploads'], isProgram: true, ...on('w1') })
  await world.deploy('db', { volumes: ['rows'], ...on('w2') })
  await world.remove('db')
  writeFileSync(join(cluster.dataOf('w1', 'shop_volumes'), 'uploads', 'logo'), 'logo')
  cluster.host('w3').data.add('notes')
  await world.deploy('notes', { isProgram: true, ...on('w3') })
  mkdirSync(cluster.dataOf('w3', 'notes'), { recursive: true })
  writeFileSync(join(cluster.dataOf('w3', 'notes'), 'note'), 'note')
  const listed = async () =>
    (await cluster.orchestrator.unusedData.listAll()).directories.map((row) =>
      [row.project, row.directory, row.volumes, row.services, row.node_id, row.state, row.size_bytes].join('|'),
    )
  const rows = [
    'shop|db|rows||w2|left-behind|',
    'shop|notes||notes|w3|in-use|',
    'shop|shop_volumes|uploads|web,worker|w1|in-use|',
  ]
  assert.deepEqual(await listed(), [`${rows[0]}0`, `${rows[1]}4`, `${rows[2]}4`])
  for (const nodeId of NODES) await cluster.killWorker(nodeId)
  assert.deepEqual(await listed(), rows)
})

test('says so before --force starts a service without the data that it left on another node', async () => {
  await using world = await start()
  const on = (node: string) => ({ isProgram: true, placement: { labels: { node } } })
  world.cluster.host('w1').data.add('web')
  await world.deploy('web', on('w1'))
  await world.remove('web')
  await world.deploy('worker', { ...on('w2'), volumes: ['uploads'] })
  const request = world.request('web', { isProgram: true, volumes: ['uploads'], force: true })
  const { warnings } = await world.cluster.orchestrator.plan(request)
  assert.match(String(warnings), /^--force starts web without the data that it left on w1/)
})

test('finds a volume again after its services were removed, until it is deleted', async () => {
  await using world = await start()
  const { cluster } = world
  await world.deploy('web', { volumes: ['uploads'], isProgram: true, placement: { labels: { node: 'w3' } } })
  await world.remove('web')
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await world.deploy('site', { volumes: ['uploads'], isProgram: true })
  assert.deepEqual([world.nodesOf('site'), (await cluster.orchestrator.unusedData.list()).copies], [['w3'], []])
  await world.remove('site')
  const [copy] = (await cluster.orchestrator.unusedData.list()).copies
  assert.deepEqual([copy?.service, copy?.node_id], ['shop_volumes', 'w3'])
  await cluster.orchestrator.unusedData.delete('shop_volumes', copy?.id ?? '', ADA)
  world.written.clear()
  await world.deploy('web', { volumes: ['uploads'], isProgram: true })
  assert.deepEqual(world.nodesOf('web'), ['w1'])
})

test('lets a removed service join its group again after the group has moved', async () => {
  await using world = await start()
  const shape = { volumes: ['uploads'], isProgram: true }
  for (const service of ['web', 'worker']) await world.deploy(service, shape)
  await world.remove('worker')
  const to = otherThan(world.nodesOf('web')[0])
  await world.cluster.orchestrator.move('web', { to }, ADA)
  await world.settle()
  await world.deploy('worker', shape)
  assert.deepEqual(world.nodesOf('web', 'worker'), [to])
})

test('never starts with an empty volume because its node is offline or was reinstalled', async () => {
  await using world = await start()
  const { cluster } = world
  await world.deploy('db', { volumes: ['data'] })
  const [home = ''] = world.nodesOf('db')
  await world.remove('db')
  await cluster.killWorker(home)
  await cluster.pass(60_000)
  await assert.rejects(world.begin('db', { volumes: ['data'] }), /its data is on w\d, which is offline/)
  const request = { service: 'db', project: 'shop', volumes: { data: 'data' } }
  const artifact = cluster.upload('db', '9.0.0', {
    manifest: { kind: 'container', container: { volumes: { '/d': 'data' } } } as never,
  })
  const plan = (consent: object) => cluster.orchestrator.plan({ ...request, artifact, ...consent })
  assert.equal((await plan({})).confirmations?.[0]?.code, 'EMPTY_VOLUMES')
  assert.deepEqual((await plan({ emptyVolumes: true })).refusals, [])
  assert.match((await plan({ force: true })).warnings[0] ?? '', /^--force starts db with empty volumes/)
  await cluster.startWorker(home)
  await cluster.reinstall(home)
  assert.notEqual(await world.deploy('redis', { volumes: ['data'] }), 'succeeded')
  assert.deepEqual(world.nodesOf('redis'), [])
})

test('adopts the volumes of a Compose project of release 3.0 in place, also after a failed deploy and a rename', async () => {
  await using world = await start()
  const { cluster } = world
  await world.deploy('shop-db', { volumes: ['data'], earlierOn: 'w2' })
  await world.deploy('shop-files', { volumes: ['files'], earlierOn: 'w2' })
  // The next leader migrates them.
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await world.settle()
  await world.remove('shop-files')
  cluster.host('w2').failures.set('shop-db', new Error('bad image'))
  await world.begin('shop-db', { volumes: ['data'], hasNetwork: true })
  await cluster.loseCoordinatorsPower()
  await cluster.pass(2_000)
  cluster.host('w2').failures.clear()
  await world.settle()
  assert.equal(cluster.orchestrator.get('shop-db').rollout?.state, 'rolled-back')
  await world.deploy('shop-cache', { volumes: ['cache'], hasNetwork: true })
  await world.deploy('shop-redis', { volumes: ['data', 'files'], hasNetwork: true })
  assert.deepEqual(world.nodesOf('shop-db', 'shop-cache', 'shop-redis'), ['w2'])
  const { volumes = {} } = cluster.orchestrator.get('shop-redis').deployment
  assert.deepEqual(
    Object.values(volumes).map(({ directory }) => directory),
    ['shop-db', 'shop-files'],
  )
})

test('a data directory with volumes of a project is never shared with a service outside it', async () => {
  await using world = await start()
  const { orchestrator } = world.cluster
  const begin = (service: string) => {
    const manifest = parseManifest({ kind: 'container', container: {} })
    const artifact = world.cluster.upload(service, '9.0.0', { manifest })
    return orchestrator.deploy({ service, artifact, placement: { labels: { role: 'worker' } } }, ADA)
  }
  await world.deploy('db', { volumes: ['data'] })
  await world.remove('db')
  await world.deploy('postgres', { volumes: ['data'] })
  await assert.rejects(begin('db'), /the data directory db holds volumes of the project shop/)
  await world.remove('postgres')
  await begin('db')
  await assert.rejects(
    world.begin('postgres', { volumes: ['data'] }),
    /data directory of db, which is not part of shop/,
  )
  await world.deploy('shop-files', { volumes: ['files'], earlierOn: 'w2' })
  await world.cluster.killCoordinator()
  await world.cluster.startCoordinator()
  await world.settle()
  await world.remove('shop-files')
  await assert.rejects(world.begin('shop-files', { project: 'blog' }), /holds volumes of the project shop/)
  await world.deploy('shop-files', { volumes: ['files'], earlierOn: 'w2' })
})

test("refuses volumes on two nodes, and the name of another project's data directory", async () => {
  await using world = await start()
  await world.deploy('a', { volumes: ['one'], placement: { labels: { node: 'w1' } } })
  await world.deploy('b', { volumes: ['two'], placement: { labels: { node: 'w2' } } })
  await assert.rejects(world.begin('c', { volumes: ['one', 'two'] }), /the data of a on w1, and of b on w2/)
  await world.remove('a')
  await assert.rejects(world.begin('a', { project: 'blog' }), /holds volumes of the project shop/)
})

test('keeps a group with data on a drained node, and names a node for it', async () => {
  await using world = await start()
  const { orchestrator } = world.cluster
  await world.deploy('db', { volumes: ['data'], hasNetwork: true })
  await world.deploy('web', { hasNetwork: true })
  const [home = ''] = world.nodesOf('db')
  await orchestrator.drain(home, ADA)
  await world.settle()
  assert.deepEqual([world.nodesOf('db', 'web'), orchestrator.get('web').stays], [[home], [home]])
  assert.equal(orchestrator.get('db').data?.problem?.moveTo, otherThan(home))
})

test('a drain waits for a job that becomes due while the data of its group is measured', async () => {
  await using world = await start()
  const { cluster } = world
  for (const { artifacts } of cluster.workers.values()) artifacts.kind = 'exec'
  const shape = { volumes: ['uploads'], isProgram: true }
  await world.deploy('web', shape)
  await world.deploy('report', { ...shape, job: { kind: 'cron', schedule: '0 * * * *', timeZone: 'UTC', retries: 0 } })
  const [home = ''] = world.nodesOf('web')
  const job = () => cluster.orchestrator.get('report').job
  const passMinute = async () => {
    for (let seconds = 0; seconds < 60; seconds++) await cluster.pass(1_000)
  }
  const measured = Promise.withResolvers<void>()
  cluster.onCall = async (method) => (method.endsWith('measure_data') ? measured.promise : undefined)

  await cluster.pass((job()?.nextRunMs ?? 0) - cluster.clock.wallMs() - 10_000)
  const { operations } = cluster.coordinator ?? assert.fail()
  const { id } = await operations.drain(home, ADA)
  await cluster.pass(15_000)
  assert.equal(job()?.runs[0]?.state, 'running')
  measured.resolve()
  await passMinute()
  assert.match(JSON.stringify(operations.get(id)?.steps), /Waiting: the job report is running/)

  cluster.host(home).happens('report', 'stopped')
  await passMinute()
  assert.equal(operations.get(id)?.state, 'succeeded')
  assert.deepEqual(world.nodesOf('web'), [otherThan(home)])
  assert.equal(job()?.runs[0]?.state, 'succeeded')
})

test("pins a project's container that may write to a folder of its node, and suggests no move", async () => {
  await using world = await start()
  const { orchestrator } = world.cluster
  await world.deploy('db', { hasNetwork: true, granted: { ...NET, write: ['/srv/pg'] } })
  const [home = ''] = world.nodesOf('db')
  await orchestrator.drain(home, ADA)
  await world.settle()
  assert.deepEqual([world.nodesOf('db'), orchestrator.get('db').data?.problem?.moveTo], [[home], undefined])
})

test('suggests no move for a program that has a volume and may write to a folder of its node', async () => {
  await using world = await start()
  const { orchestrator } = world.cluster
  await world.deploy('db', { volumes: ['data'], granted: { ...NET, write: ['/srv/pg'] } })
  const [home = ''] = world.nodesOf('db')
  await orchestrator.drain(home, ADA)
  await world.settle()
  const { nodeId, moveTo } = orchestrator.get('db').data?.problem ?? {}
  assert.deepEqual([nodeId, moveTo], [home, undefined])
})

test('refuses to stop mounting a volume, unless another service still uses it', async () => {
  await using world = await start()
  for (const service of ['web', 'worker']) await world.deploy(service, { volumes: ['uploads'] })
  assert.equal(await world.deploy('worker', {}), 'succeeded')
  await assert.rejects(world.begin('web', {}), /would not use the data of volume uploads/)
})

test('no sequence of deploys, removals, moves and restarts splits a group or loses a file', async () => {
  const service = fc.constantFrom('a', 'b', 'c', 'd')
  const node = fc.constantFrom(...NODES)
  const shape = fc.record({
    volumes: fc.subarray(['x', 'y', 'z']),
    hasNetwork: fc.boolean(),
    count: fc.constantFrom(1, 2),
  })
  const mishap = fc.constantFrom('none', 'power', 'source', 'target', 'failure')
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.record({ kind: fc.constant('deploy'), service, shape }) },
    { weight: 3, arbitrary: fc.record({ kind: fc.constant('move'), service, node, mishap, afterTurns: fc.nat(60) }) },
    { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('remove', 'stop', 'start'), service }) },
    fc.record({ kind: fc.constantFrom('drain', 'undrain'), node }),
  )
  const property = fc.asyncProperty(fc.array(step, { minLength: 8, maxLength: 14 }), async (steps) => {
    await using world = await start()
    const { cluster } = world
    // A node that is killed takes its connections with it.
    let connection = Promise.withResolvers<undefined>()
    cluster.onStream = async function* (items) {
      const iterator = items[Symbol.asyncIterator]()
      const broken = connection.promise
      for (;;) {
        const item = await Promise.race([iterator.next(), broken])
        if (!item) throw new RpcError('P2P_RPC_NO_INSTANCE', 'the connection broke')
        if (item.done) return
        yield item.value
      }
    }
    const restart = async (nodeId: string): Promise<void> => {
      connection.resolve(undefined)
      await cluster.killWorker(nodeId)
      connection = Promise.withResolvers()
      await cluster.startWorker(nodeId)
    }
    const run = async (next: (typeof steps)[number]): Promise<unknown> => {
      const { orchestrator } = cluster
      if ('shape' in next)
        return world.begin(next.service, { ...next.shape, isProgram: next.service === 'd', force: true })
      if (!('service' in next)) return orchestrator[next.kind](next.node, ADA)
      if (next.kind === 'remove') return world.remove(next.service)
      if (next.kind !== 'move') return orchestrator[next.kind](next.service, ADA)
      const { move } = await orchestrator.move(next.service, { to: next.node }, ADA)
      if (next.mishap === 'failure') cluster.host(next.node).failures.set(next.service, new Error('broken'))
      for (let turn = 0; turn < next.afterTurns; turn++) await cluster.clock.run(0)
      if (next.mishap === 'power') await cluster.loseCoordinatorsPower()
      if (move && next.mishap === 'source') await restart(move.from)
      if (next.mishap === 'target') await restart(next.node)
      await world.settle()
      return cluster.host(next.node).failures.clear()
    }
    for (const next of steps) {
      await run(next).catch((error: unknown) => assert.ok(error instanceof DeployError, error as Error))
      await world.settle()
      for (const { group = [] } of cluster.orchestrator.list())
        assert.ok(world.nodesOf(...group).length <= 1, `${group.join()} are apart`)
    }
  })
  await fc.assert(property, { numRuns: 20, endOnFailure: true })
})
