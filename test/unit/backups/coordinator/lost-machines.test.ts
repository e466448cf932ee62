import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { TransportError } from '../../../../src/base/errors.ts'
import { jsonValue, put } from '../../../../src/base/store/control-store.ts'
import type { BackupTask, TaskEvent } from '../../../../src/backups/contract/backup-task.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { encodeHeaders } from '../../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import type { Manifest } from '../../../../src/service/index.ts'
import { dataSafetyProblems } from '../../../../src/telemetry/index.ts'
import { backupProblems } from '../../../../src/telemetry/problems/backup-problems.ts'
import { VAULT_PATH } from '../../storage/support.ts'
import { Cluster } from '../../deploy/coordinator/cluster.ts'

const DIRECTORIES = ['shop-db', 'shop_volumes']
const SERVER = { major_version: 17, platform: '', system_id: '1', superuser: '', path: '', lsn: 0 }
const HOSTS = { first: [], last: [], removed: [], owned: [] }
const APPS = { apps: 'yes' }

/** The workers w1, which runs the project, and w2. Each data directory holds one file. Only restic is simulated. */
async function start(t: TestContext, to: string | undefined) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  const repositories = new Map<string, (ServiceBackup & { file: string })[]>()
  const fileOf = (nodeId: string, name: string): string =>
    existsSync(cluster.dataOf(nodeId, name)) ? readdirSync(cluster.dataOf(nodeId, name)).join() : ''
  /** The data on its node whenever a service started. */
  const starts = new Set<string>()
  const seen = { logTo: '', count: 0, unreadable: '', isUnreachable: false }
  cluster.scansDisks = true
  cluster.onHost = (nodeId, host) => {
    const deploy = host.deploy.bind(host)
    host.data.add('shop-db')
    host.deploy = (spec, options) => {
      if (spec.instances > 0) starts.add(DIRECTORIES.map((name) => fileOf(nodeId, name)).join(' '))
      return deploy(spec, options)
    }
  }
  const perform = async (nodeId: string, task: BackupTask): Promise<TaskEvent> => {
    if (!('repository' in task)) return { result: {} }
    if (seen.isUnreachable) return { failure: 'The destination does not answer' }
    const key = `${task.repository.to} ${task.repository.name}`
    if (task.action === 'open' && !repositories.has(key)) {
      if (task.if_missing === 'ignore') return { result: {} }
      if (task.if_missing === 'create') repositories.set(key, [])
    }
    const backups = repositories.get(key)
    if (!backups) return { failure: 'The repository is missing', is_missing: true }
    if (task.action === 'store_log') seen.logTo = task.repository.to
    if (task.action === 'backup') {
      const server = task.log && { ...SERVER, chain: task.log.chain ?? task.log.next }
      const id = String(seen.count++).padStart(8, '0')
      backups.unshift({ id, time: task.time, format: task.format, server, file: fileOf(nodeId, task.directory) })
      return { result: { backup: backups[0] } }
    }
    if (task.action !== 'stage') return { result: { backups } }
    const path = backups.find(({ id }) => id === task.id)?.file
    if (!path || task.directory === seen.unreadable) return { failure: 'It is truncated' }
    const data = createServiceData({ files: systemFiles }, { directoryOf: (name) => cluster.dataOf(nodeId, name) })
    const header = encodeHeaders({ type: '0', path, target: '', mode: 0o600, sizeBytes: 0, modifiedMs: 0 })
    const incoming = await data.beginImport(task.directory)
    await incoming.unpack(Readable.from([header, Buffer.alloc(1_024)]), 0)
    return { result: { copy: await incoming.keep() } }
  }
  cluster.backupTask = async function* (nodeId, task) {
    yield await perform(nodeId, task as BackupTask)
  }
  await cluster.startCoordinator()
  await cluster.startWorker('w1', APPS)
  await cluster.startWorker('w2')
  const leader = () => cluster.coordinator as NonNullable<typeof cluster.coordinator>
  const backups = () => leader().serviceBackups
  const wait = async (seconds: number): Promise<void> => {
    for (let passed = 0; passed < seconds; passed += 2) await cluster.pass(2_000)
  }
  const request = (version = '1.0.0', emptyVolumes = false) => {
    const serviceOf = (service: string, command: string, rest: object = {}) => {
      const artifact = cluster.upload(service, version, { manifest: { kind: 'exec', exec: { command } } as Manifest })
      return { service, request: { artifact, count: 1, placement: { labels: APPS }, ...rest } }
    }
    const volumes = { uploads: 'uploads' }
    const services = [
      serviceOf('shop-db', 'postgres'),
      serviceOf('shop-cron', 'sh', { volumes, job: { kind: 'cron', schedule: '0 0 29 2 *', timeZone: 'UTC' } }),
      serviceOf('shop-web', 'sh', { volumes, dependsOn: [{ service: 'shop-db', healthy: true }] }),
    ]
    return { project: 'shop', services, isComplete: true, rights: 'operator' as const, emptyVolumes }
  }
  if (to !== undefined) await cluster.awaited(backups().setDefault({ to }, 'ada'))
  const reminders = (name: string) =>
    leader()
      .nodeCheck.dataSafety()
      .filter((data) => data.name === name)
      .flatMap(dataSafetyProblems)
  return {
    cluster,
    repositories,
    starts,
    seen,
    leader,
    backups,
    wait,
    request,
    fileOf,
    covers: () => DIRECTORIES.map((name) => backups().get(name).cover).map((each) => `${each?.state} ${each?.to}`),
    reminders,
    problems: (name: string) =>
      [...reminders(name), ...backupProblems(backups().get(name), 0)].map(({ title }) => title),
    /** @returns the state and the message of the operation */
    deploy: async (...options: Parameters<typeof request>): Promise<string> => {
      const { operation } = await cluster.awaited(leader().projects.deploy(request(...options), HOSTS, 'ci'))
      const ended = operation && (await cluster.awaited(leader().operations.ended(operation.id)))
      await wait(20)
      return [ended?.state, ...(ended?.steps ?? []).flatMap(({ message }) => message ?? [])].join(': ')
    },
    backUp: async (file: string, names = DIRECTORIES): Promise<void> => {
      for (const directory of DIRECTORIES.map((name) => cluster.dataOf('w1', name))) {
        rmSync(directory, { recursive: true, force: true })
        mkdirSync(directory, { recursive: true })
        writeFileSync(join(directory, file), '')
      }
      await cluster.awaited(backups().startAll({ names, action: 'run' }, 'ada'))
      await wait(6)
    },
    reinstall: async (nodeId: string): Promise<void> => {
      for (const key of repositories.keys()) if (key.startsWith(`node:${nodeId} `)) repositories.delete(key)
      await cluster.reinstall(nodeId)
      await cluster.killWorker(nodeId)
      await cluster.startWorker(nodeId, nodeId === 'w1' ? APPS : {})
    },
    /** Backs up the coordinator. @returns a function that restores it, after something else has happened to the cluster */
    backUpCoordinator: () => {
      const vault = cluster.world.disk.contentOf(VAULT_PATH)
      return async (disaster: () => Promise<unknown>): Promise<void> => {
        await cluster.killCoordinator()
        cluster.world.disk.overwrite(VAULT_PATH, vault)
        await disaster()
        starts.clear()
        await cluster.startCoordinator()
        const mark = { number: 1, sinceMs: cluster.machine.clock().wallMs(), isPending: true }
        await put(cluster.vault.store, 'storage/recovery', jsonValue(mark))
        await cluster.killCoordinator()
        await cluster.startCoordinator()
        await cluster.awaited(leader().recovery.confirm('backup', 'ada'))
        await wait(12)
      }
    },
  }
}

test('the volumes of a new project get live backups, and an existing project from its next deploy on', async (t) => {
  const fresh = await start(t, '/nas')
  assert.match(JSON.stringify(await fresh.leader().projects.plan(fresh.request())), /may be inconsistent/)
  await fresh.deploy()
  assert.deepEqual(fresh.backups().get('shop_volumes').settings, { to: '/nas', live: true, verify: 'read' })
  assert.deepEqual(fresh.covers(), ['elsewhere /nas', 'elsewhere /nas'])

  const { cluster, backups, deploy, leader, reminders, request } = await start(t, undefined)
  await deploy()
  const { unscheduled_volumes: listed } = await cluster.awaited(backups().setDefault({ to: '/nas' }, 'ada'))
  assert.deepEqual(listed, ['shop_volumes'])
  const [problem] = reminders('shop_volumes')
  assert.deepEqual([problem?.cause, problem?.service], ['no-service-backup', 'shop-web'])

  const { services, ...rest } = request('2.0.0')
  const described = { ...rest, services: services.map((each) => ({ ...each, backup: null })) }
  const { backups: planned = [] } = await leader().projects.plan(described)
  assert.deepEqual(
    planned.find(({ name }) => name === 'shop_volumes'),
    { name: 'shop_volumes', settings: { to: '/nas', live: true, verify: 'read' }, isFromDefault: true },
  )
})

test('default backups leave a dead node, whose backups can be restored once it returns', async (t) => {
  const { cluster, backups, backUp, covers, deploy, fileOf, leader, problems, seen, wait } = await start(t, 'node:w2')
  await deploy()
  await backUp('monday')
  const id = backups().get('shop-db').last_good?.id
  await backUp('tuesday')
  await cluster.killWorker('w2')
  await wait(30)
  assert.deepEqual(covers(), ['unavailable node:w2', 'unavailable node:w2'])
  assert.deepEqual(problems('shop-db'), ['The backups of shop-db at node:w2 are unavailable'])
  assert.equal(backups().get('shop-db').recoverable, undefined)
  await wait(70)
  assert.deepEqual(
    [covers(), seen.logTo, problems('shop-db')],
    [['elsewhere node:c1', 'elsewhere node:c1'], 'node:c1', []],
  )
  assert.equal(backups().get('shop-db').backups.length, 1)
  const lostWith = (node: string) =>
    leader()
      .operations.planRepair({ nodes: [node] })
      .lost_backups?.toSorted()
  assert.deepEqual([lostWith('w2'), lostWith('w1')], [['shop-db', 'shop_volumes'], []])

  await cluster.startWorker('w2')
  await cluster.awaited(leader().operations.restore({ name: 'shop-db', id }, 'ada'))
  await wait(30)
  assert.equal(fileOf('w1', 'shop-db'), 'monday')
  assert.equal(backups().key('shop-db').earlier?.[0]?.node, 'w2')
})

test('a volume that only a cron job uses is reported as lost before the job runs, and is restored only once', async (t) => {
  const { cluster, backUp, deploy, fileOf, leader, reinstall, wait } = await start(t, '/nas')
  const repairs = () => {
    const { directories } = leader().operations.planRepair({ nodes: ['w1'], mounted: DIRECTORIES })
    return directories.filter(({ name }) => name === 'shop_volumes').map(({ source, state }) => `${source} ${state}`)
  }
  await deploy()
  await backUp('monday')
  await cluster.awaited(cluster.orchestrator.remove('shop-web', 'ada'))
  await wait(10)
  await cluster.killWorker('w1')
  await wait(60)
  assert.deepEqual(repairs(), ['backup waiting'])
  await cluster.startWorker('w1')
  await wait(30)
  assert.deepEqual(repairs(), [])

  await reinstall('w1')
  await wait(30)
  assert.deepEqual(cluster.orchestrator.get('shop-cron').data?.lostOn, ['w1'])
  assert.deepEqual(repairs(), ['backup due'])

  await cluster.awaited(leader().operations.restore({ name: 'shop_volumes', node: 'w1' }, 'ada'))
  await wait(30)
  assert.equal(fileOf('w1', 'shop_volumes'), 'monday')
  assert.equal(cluster.orchestrator.get('shop-cron').data?.lostOn, undefined)
  assert.deepEqual(repairs(), [])
})

test('a volume that only a cron job uses can be given up after its machine was replaced', async (t) => {
  const { cluster, deploy, reinstall, wait } = await start(t, undefined)
  await deploy()
  await cluster.awaited(cluster.orchestrator.remove('shop-web', 'ada'))
  await wait(10)
  await reinstall('w1')
  await wait(30)
  assert.deepEqual(cluster.orchestrator.get('shop-cron').data?.lostOn, ['w1'])

  await cluster.awaited(cluster.orchestrator.move('shop-cron', { from: 'w1', to: 'w1', withoutData: true }, 'ada'))
  await wait(30)
  assert.equal(cluster.orchestrator.get('shop-cron').data?.lostOn, undefined)
})

test('the plan for a replaced machine promises no restore of a volume that only a stopped service uses', async (t) => {
  const { cluster, backUp, deploy, leader, reinstall, wait } = await start(t, '/nas')
  await deploy()
  await backUp('monday')
  await cluster.awaited(cluster.orchestrator.remove('shop-cron', 'ada'))
  await cluster.awaited(cluster.orchestrator.stop('shop-web', 'ada'))
  await wait(10)
  await reinstall('w1')
  await wait(30)
  const { directories } = leader().operations.planRepair({ nodes: ['w1'], mounted: DIRECTORIES })
  assert.match(directories.find(({ name }) => name === 'shop_volumes')?.text ?? '', /is not restored automatically/)
})

test('a chosen node stays the destination, and its backups do not count after a reinstall', async (t) => {
  const { cluster, backups, backUp, covers, deploy, reinstall, wait } = await start(t, 'node:w2')
  await deploy()
  await cluster.awaited(backups().set('shop-db', { settings: { to: 'node:w2' } }, 'ada'))
  await backUp('monday')
  await cluster.killWorker('w2')
  await wait(100)
  assert.deepEqual(covers(), ['unavailable node:w2', 'elsewhere node:c1'])
  await cluster.startWorker('w2')
  await reinstall('w2')
  await wait(30)
  assert.deepEqual(covers(), ['elsewhere node:w2', 'elsewhere node:c1'])
  assert.deepEqual(
    DIRECTORIES.map((name) => backups().get(name).backups.length),
    [1, 1],
  )
})

test('data that moves onto its backups gets another default destination, or a warning', async (t) => {
  const { cluster, backups, backUp, covers, deploy, problems, wait } = await start(t, 'node:w2')
  await deploy()
  await cluster.awaited(backups().set('shop_volumes', { settings: { to: 'node:w2' } }, 'ada'))
  await backUp('monday')
  await cluster.killWorker('w2')
  await cluster.startWorker('w2', APPS)
  for (const service of ['shop-db', 'shop-web']) {
    const { warnings = [] } = await cluster.awaited(cluster.orchestrator.move(service, { to: 'w2' }, 'ada'))
    assert.match(warnings.join(), /w2 also stores the backups/)
    await wait(60)
  }
  assert.deepEqual(covers(), ['elsewhere node:c1', 'same-machine node:w2'])
  assert.deepEqual(problems('shop_volumes'), ['The data of shop_volumes and its backups are both on w2'])
})

for (const node of ['w1', 'w3'])
  for (const [version, isKnown] of [
    ['1.0.0', true],
    ['2.0.0', true],
    ['1.0.0', false],
  ] as const)
    test(`a restored cluster deploys ${version} of ${isKnown ? 'a known' : 'an unknown'} project on ${node} with its latest data, also after a failure`, async (t) => {
      const { cluster, backUp, backUpCoordinator, deploy, reinstall, seen, starts } = await start(t, '/nas')
      const early = backUpCoordinator()
      await deploy()
      const restore = isKnown ? backUpCoordinator() : early
      await backUp('monday')
      await restore(() =>
        node === 'w1' ? reinstall('w1') : cluster.killWorker('w1').then(() => cluster.startWorker('w3', APPS)),
      )
      seen.unreadable = 'shop_volumes'
      assert.match(await deploy(version), /^failed: shop_volumes was not restored.*truncated/)
      assert.deepEqual([...starts], [])
      seen.unreadable = ''
      assert.equal(await deploy(version), 'succeeded')
      assert.deepEqual([...starts], ['monday monday'])
      for (const service of ['shop-db', 'shop-web'])
        assert.deepEqual(cluster.running(service), { [node]: `1 × ${version}` })
    })

for (const isGivenUp of [false, true])
  test(`an unknown project whose destination cannot be read starts only ${isGivenUp ? 'with consent' : 'once it can'}`, async (t) => {
    const { backUp, backUpCoordinator, deploy, reinstall, seen, starts } = await start(t, '/nas')
    const restore = backUpCoordinator()
    await deploy()
    await backUp('monday')
    await restore(() => reinstall('w1'))

    seen.isUnreachable = true
    assert.match(await deploy(), /^failed: It is unknown whether \/nas has backups.*does not answer.*--empty-volumes/)
    assert.deepEqual([...starts], [])

    seen.isUnreachable = isGivenUp
    assert.match(await deploy('1.0.0', isGivenUp), /^succeeded/)
    assert.deepEqual([...starts], [isGivenUp ? ' ' : 'monday monday'])
  })

test('lost data without a backup starts empty only with consent', async (t) => {
  const { cluster, backups, backUp, backUpCoordinator, deploy, leader, request, reinstall, starts } = await start(
    t,
    undefined,
  )
  await deploy()
  await cluster.awaited(backups().set('shop-db', { settings: { to: '/nas' } }, 'ada'))
  await deploy()
  await backUp('monday', ['shop-db'])
  await backUpCoordinator()(() => reinstall('w1'))
  assert.ok(backups().get('shop-db').awaits_deploy)
  assert.doesNotMatch(JSON.stringify(await leader().projects.plan(request())), /--without-data/)
  assert.match(await deploy(), /^failed: shop_volumes has no backup.*--empty-volumes/)
  assert.equal(await deploy('1.0.0', true), 'succeeded')
  assert.deepEqual([...starts], ['monday '])
})

test('a deploy never restores data that has outlived the coordinator', async (t) => {
  const { cluster, backUp, backUpCoordinator, deploy, leader, request, wait } = await start(t, '/nas')
  await deploy()
  await backUp('monday')
  await backUpCoordinator()(() => cluster.startWorker('w3', APPS))
  await cluster.killWorker('w1')
  await wait(40)
  const plan = JSON.stringify(await leader().projects.plan(request()))
  assert.match(plan, /p2p backups restore shop-db --node w3/)
  assert.doesNotMatch(plan, /restored from its latest backup/)
})

test('a test restore that a stopping node interrupts does not count as failed', async (t) => {
  const { cluster, backups, deploy, problems, wait } = await start(t, '/nas')
  await deploy()
  cluster.backupTask = () => Readable.from([{ failure: 'The node is stopping', is_stopping: true }])
  const { id } = await cluster.awaited(backups().verify('shop_volumes', 'ada'))
  await wait(4)
  const operation = backups()
    .get('shop_volumes')
    .operations.find((each) => each.id === id)
  assert.deepEqual([operation?.state, problems('shop_volumes')], ['failed', []])
})

test('reading the list of backups survives a lost connection, but does not try for ever', async (t) => {
  const { cluster, backups, backUp, deploy, wait } = await start(t, '/nas')
  await deploy()
  await backUp('monday')
  const perform = cluster.backupTask as NonNullable<typeof cluster.backupTask>
  const scanLosing = async (connections: number): Promise<string | undefined> => {
    cluster.backupTask = (nodeId, task) => {
      if ((task as BackupTask).action === 'list' && connections-- > 0)
        throw new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', 'the peer stopped responding')
      return perform(nodeId, task)
    }
    const { id } = await cluster.awaited(backups().scan('shop_volumes', { node: 'w1' }, 'ada'))
    await wait(30)
    return backups()
      .get('shop_volumes')
      .operations.find((operation) => operation.id === id)?.state
  }

  assert.equal(await scanLosing(2), 'succeeded')
  assert.equal(await scanLosing(Infinity), 'failed')
})
