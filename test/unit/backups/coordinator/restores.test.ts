import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { DeployError } from '../../../../src/base/errors.ts'
import type { BackupTask, TaskEvent } from '../../../../src/backups/contract/backup-task.ts'
import type { RestoreRequest } from '../../../../src/backups/contract/restores.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { encodeHeaders } from '../../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { callMethod, PERSON } from '../../deploy/agent/node.ts'
import { Cluster } from '../../deploy/coordinator/cluster.ts'

const SERVICES = ['shop-app', 'shop-db']

/** A project on w1, whose data directories hold one file each. Only restic is simulated. */
async function start() {
  const cluster = new Cluster()
  const stored = new Map<string, (ServiceBackup & { file: string })[]>()
  const faults = { unreadable: '', crashesWith: '' }
  const filesOf = (nodeId: string, name: string): string[] =>
    existsSync(cluster.dataOf(nodeId, name)) ? readdirSync(cluster.dataOf(nodeId, name)) : []
  /** What each service found when it started. */
  const starts: string[] = []
  cluster.scansDisks = true
  cluster.onHost = (nodeId, host) => {
    const deploy = host.deploy.bind(host)
    for (const service of SERVICES) host.data.add(service)
    host.deploy = async (spec, options) => {
      const file = filesOf(nodeId, spec.name).join()
      if (spec.instances > 0) starts.push(SERVICES.map((each) => filesOf(nodeId, each).join()).join(' '))
      if (spec.name === 'shop-app' && file !== '' && file === faults.crashesWith) throw new Error('it crashes')
      return deploy(spec, options)
    }
  }
  const perform = async (nodeId: string, task: BackupTask): Promise<TaskEvent> => {
    if (!('repository' in task)) return { result: {} }
    const backups = stored.get(task.repository.name) ?? []
    if (task.action === 'backup') {
      const id = String([...stored.values()].flat().length).padStart(8, '0')
      const backup = { id, time: task.time, format: 'files' as const, file: filesOf(nodeId, task.directory).join() }
      stored.set(task.directory, [backup, ...backups])
      return { result: { backup } }
    }
    if (task.action !== 'stage') return { result: { backups } }
    if (task.directory === faults.unreadable) return { failure: 'It is truncated' }
    const data = createServiceData({ files: systemFiles }, { directoryOf: (name) => cluster.dataOf(nodeId, name) })
    const path = backups.find(({ id }) => id === task.id)?.file ?? ''
    const header = encodeHeaders({ type: '0', path, target: '', mode: 0o600, sizeBytes: 0, modifiedMs: 0 })
    const incoming = await data.beginImport(task.directory)
    await incoming.unpack(Readable.from([header, Buffer.alloc(1_024)]), 0)
    return { result: { copy: await incoming.keep() } }
  }
  cluster.backupTask = async function* (nodeId, task) {
    yield await perform(nodeId, task as BackupTask)
  }
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
  const leader = () => cluster.coordinator as NonNullable<typeof cluster.coordinator>
  const settle = async (starting?: Promise<unknown>) => {
    await Promise.all([starting, cluster.pass(500)])
    for (let seconds = 0; seconds < 600; seconds++) {
      const all = [
        ...leader().operations.list(),
        ...leader()
          .serviceBackups.list()
          .flatMap((each) => each.operations),
      ]
      if (all.every(({ state }) => state !== 'running')) return leader().operations.list()[0]
      await cluster.pass(1_000)
    }
    throw new Error(`An operation never ended: ${JSON.stringify(leader().operations.list()[0])}`)
  }
  const services = SERVICES.toReversed().map((service) => {
    const dependsOn = service === 'shop-app' ? [{ service: 'shop-db', healthy: true }] : []
    const request = {
      artifact: cluster.upload(service, '1.0.0'),
      count: 1,
      placement: { labels: { node: 'w1' } },
      dependsOn,
    }
    return { service, request }
  })
  const hosts = { first: [], last: [], removed: [], owned: [] }
  await settle(leader().projects.deploy({ project: 'shop', services, isComplete: true, rights: 'admin' }, hosts, 'ada'))
  await settle(leader().serviceBackups.changeAll({ names: SERVICES, set: { settings: { to: '/nas' } } }, 'ada'))
  const write = (file: string): void => {
    for (const directory of SERVICES.map((name) => cluster.dataOf('w1', name))) {
      rmSync(directory, { recursive: true, force: true })
      mkdirSync(directory, { recursive: true })
      writeFileSync(join(directory, file), '')
    }
  }
  const points: Record<string, string | undefined> = {}
  for (const day of ['monday', 'tuesday']) {
    write(day)
    const started = await cluster.awaited(leader().serviceBackups.startAll({ names: SERVICES, action: 'run' }, 'ada'))
    points[day] = started.restore_point
    await settle()
    await cluster.pass(5_000)
  }
  write('today')
  starts.length = 0
  return {
    cluster,
    leader,
    faults,
    points,
    starts,
    settle,
    restore: (request: Partial<RestoreRequest> = {}) =>
      leader().operations.restore({ name: 'shop', ...request }, 'ada'),
    cancel: (isForced = false) =>
      leader().operations.cancel(leader().operations.list()[0]?.id ?? 0, {
        by: 'bob',
        mayRestorePrivileges: true,
        isForced,
      }),
    /** The node and the file of each running service. */
    live: () =>
      SERVICES.flatMap((name) =>
        Object.keys(cluster.running(name)).map((nodeId) => `${nodeId} ${filesOf(nodeId, name).join()}`),
      ),
    copies: async () =>
      (await cluster.orchestrator.unusedData.list()).copies.map(
        ({ service, path }) => `${service} ${readdirSync(path).join()}`,
      ),
    [Symbol.asyncDispose]: () => cluster.stop(),
  }
}

test('the ID of a restore point, or of any of its backups, restores the whole project', async () => {
  await using shop = await start()
  const [newest, oldest] = shop.leader().operations.restorePoints('shop')
  assert.deepEqual([newest?.id, oldest?.id], [shop.points['tuesday'], shop.points['monday']])
  await shop.settle(shop.restore({ id: oldest?.id }))
  assert.deepEqual(shop.live(), ['w1 monday', 'w1 monday'])
  assert.deepEqual(
    shop.cluster.host('w1').calls.filter((call) => call.startsWith('remove')),
    ['remove shop-app', 'remove shop-db'],
  )
  await shop.settle(shop.restore({ id: newest?.backups[0]?.id }))
  assert.deepEqual(shop.live(), ['w1 tuesday', 'w1 tuesday'])
})

test('says which backup it guesses for a directory that the restore point lacks', async () => {
  await using shop = await start()
  await shop.settle(shop.leader().serviceBackups.run('shop-db', 'ada'))
  const [alone] = shop.leader().operations.restorePoints('shop')
  const { consequences, summary, warnings } = shop.leader().operations.planRestore({ name: 'shop', id: alone?.id })
  assert.deepEqual(alone?.missing, ['shop-app'])
  assert.match(consequences.join('\n'), /shop-app was not backed up together with/)
  assert.match(summary, /^The changes of the last \d+ \w+ are lost in shop-app, shop-db$/)
  assert.deepEqual(
    warnings,
    consequences.filter((text) => text.includes('not backed up together')),
  )
})

test('names the directories that it has no backup of', async () => {
  await using shop = await start()
  const request = { service: 'shop-wiki', project: 'shop', artifact: shop.cluster.upload('shop-wiki', '1.0.0') }
  await shop.settle(shop.cluster.orchestrator.deploy(request, 'ada'))
  const { consequences } = shop.leader().operations.planRestore({ name: 'shop' })
  assert.match(consequences.join('\n'), /no known backup.*: shop-wiki$/)
})

test('refuses an unknown restore point and a busy project before anything changes', async () => {
  await using shop = await start()
  await assert.rejects(shop.restore({ id: 'ffffffff' }), /no backup ffffffff.*p2p backups shop/)
  const first = shop.restore()
  await assert.rejects(shop.restore(), /still restoring shop/)
  await assert.rejects(shop.leader().serviceBackups.run('shop-db', 'ada'), /still restoring shop/)
  await shop.settle(first)
})

test('restores on another node if the old one is lost, also in the middle of a restore', async () => {
  await using shop = await start()
  shop.cluster.onCall = async (method, to) => {
    if (to === 'w1' && method.endsWith('/restore_copy')) await shop.cluster.killWorker('w1')
  }
  await Promise.all([shop.restore(), shop.cluster.pass(1_000)])
  for (let i = 0; i < 30; i++) await shop.cluster.pass(2_000)
  assert.match(JSON.stringify(shop.leader().operations.list()[0]), /Waiting for w1, which is offline/)
  assert.equal((await shop.settle(shop.restore({ node: 'w2' })))?.state, 'succeeded')
  assert.deepEqual(shop.live(), ['w2 tuesday', 'w2 tuesday'])
})

test('a restore whose node is lost can be ended, and says which data it may have replaced', async () => {
  await using shop = await start()
  shop.cluster.onCall = async (method, to) => {
    if (to === 'w1' && method.endsWith('/restore_copy')) await shop.cluster.killWorker('w1')
  }
  await shop.cluster.awaited(shop.restore())
  for (let i = 0; i < 20; i++) await shop.cluster.pass(2_000)
  await shop.cancel()
  await shop.cluster.pass(5_000)
  await assert.rejects(shop.leader().projects.control('shop', 'stop', 'ada'), /p2p operations cancel 2 --force/)
  assert.match(
    (await shop.settle(shop.cancel(true)))?.message ?? '',
    /The previous data of shop-\w+.* put back.*p2p data/,
  )
})

test('a restore stops nothing while a command runs, and refuses new commands', async () => {
  await using shop = await start()
  const { cluster } = shop
  const exit = Promise.withResolvers<{ code: number; signal: null }>()
  cluster.host('w1').runCommand = (_name, { takeOutput }) => {
    takeOutput(Readable.from([]), Readable.from([]))
    return exit.promise
  }
  const params = { service_name: 'shop-db', command: ['psql'], timeout_seconds: 3_600 }
  const events = await callMethod(cluster.agent('w1').service, 'run_command', params, PERSON)
  const output = Readable.from(events as AsyncIterable<unknown>).toArray()
  await cluster.pass(2_000)
  await cluster.awaited(shop.restore())
  for (let i = 0; i < 10; i++) await cluster.pass(2_000)
  assert.deepEqual(shop.live(), ['w1 today', 'w1 today'])
  await assert.rejects(cluster.orchestrator.prepareCommand('shop-app'), /still restoring shop/)
  exit.resolve({ code: 0, signal: null })
  await shop.settle(output)
  assert.deepEqual(shop.live(), ['w1 tuesday', 'w1 tuesday'])
})

test('a restore replaces all data or none, whatever fails, and whenever it is cancelled or the leader or the node restarts', async () => {
  const seen = new Set<string>()
  const plan = fc.record({
    node: fc.constantFrom('w1', 'w2'),
    failure: fc.constantFrom('none', 'unreadable', 'swap', 'crash'),
    restarts: fc.array(
      fc.record({ victim: fc.constantFrom('c1', 'w1', 'w2', 'cancel', 'cancel'), afterCalls: fc.nat(12) }),
      {
        maxLength: 2,
      },
    ),
  })
  const property = fc.asyncProperty(plan, async ({ node, failure, restarts }) => {
    await using shop = await start()
    const { cluster } = shop
    if (failure === 'unreadable') shop.faults.unreadable = 'shop-db'
    if (failure === 'crash') shop.faults.crashesWith = 'tuesday'
    const due = [...restarts]
    let calls = 0
    let swaps = 0
    let paused: PromiseWithResolvers<void> | undefined
    cluster.onCall = async (method) => {
      if (!paused && due[0] && calls++ >= due[0].afterCalls) await (paused = Promise.withResolvers()).promise
      if (failure !== 'swap' || !method.endsWith('/restore_copy') || ++swaps !== 2) return

      // A swap fails for good, while an undo only has to wait.
      const isUndoing = cluster.coordinator?.operations.list()[0]?.steps.some(({ isUndo }) => isUndo)
      throw new DeployError(isUndoing ? 'P2P_DEPLOY_BUSY' : 'P2P_DEPLOY_REFUSED', 'A command is using the data')
    }
    const starting = shop.restore({ node }).catch(() => {})
    for (let i = 0; i < 40 && due.length > 0; i++) {
      await cluster.pass(500)
      if (!paused) continue
      const { victim } = due.shift() as (typeof due)[number]
      const killed =
        victim === 'cancel' ? shop.cancel() : victim === 'c1' ? cluster.killCoordinator() : cluster.killWorker(victim)
      paused.resolve()
      await Promise.all([killed, cluster.pass(500)])
      if (victim !== 'cancel') await (victim === 'c1' ? cluster.startCoordinator() : cluster.startWorker(victim))
      paused = undefined
      calls = 0
    }
    due.length = 0
    paused?.resolve()
    const { state, message = '' } = (await shop.settle(starting)) ?? {}
    await cluster.pass(5_000)
    const expected = state === 'succeeded' ? `${node} tuesday` : 'w1 today'
    assert.deepEqual(shop.live(), [expected, expected], message)
    if (state === 'failed')
      assert.match(
        message,
        /^(Not restored: .*shop has its previous data$|Cancelled by bob. Not restored. shop has its previous data. Now )/,
      )
    else
      assert.deepEqual((await shop.copies()).filter((copy) => copy.endsWith('today')).sort(), [
        'shop-app today',
        'shop-db today',
      ])
    assert.ok(cluster.orchestrator.list().every(({ hold }) => !hold))
    assert.deepEqual(
      shop.starts.filter((files) => new Set(files.split(' ')).size > 1),
      [],
    )
    seen
      .add(`${state}`)
      .add(`${restarts.length > 0}`)
      .add(message.split(' ')[0] ?? '')
  })
  await fc.assert(property, {
    numRuns: Number(process.env['P2P_TEST_RUNS'] ?? 21),
    endOnFailure: true,
    // The node is busy when the previous data is to be put back.
    examples: [[{ node: 'w1', failure: 'swap', restarts: [{ victim: 'cancel', afterCalls: 8 }] }]],
  })
  assert.ok(seen.has('failed') && seen.has('true') && seen.has('Cancelled'))
})

test('a new preview is seeded once, also across a change of leader, and its release command then runs again', async () => {
  await using shop = await start()
  const { cluster, leader } = shop
  const dataOf = (service: string): string => cluster.dataOf('w1', `shop-preview-a-${service}`)
  const released: string[] = []
  cluster.host('w1').runCommand = async () => {
    released.push(existsSync(dataOf('db')) ? readdirSync(dataOf('db')).join() : '')
    return { code: 0, signal: null }
  }
  const settings = {
    project: 'shop',
    hosts: [],
    isPublic: false,
    max: 2,
    instances: 1,
    memoryMb: 1_024,
    expireMs: 86_400_000,
  }
  const deploy = async (name: string): Promise<void> => {
    const project = `shop-preview-${name}`
    const services = ['app', 'db'].map((key) => {
      const service = `${project}-${key}`
      cluster.host('w1').data.add(service)
      const request = { artifact: cluster.upload(service, '1.0.0'), placement: { labels: { node: 'w1' } } }
      return { service, request: { ...request, ...(key === 'app' && { release: 'migrate' }) } }
    })
    const request = leader().previews.confine({
      project,
      services,
      rights: 'admin',
      preview: { project: 'shop', name },
    })
    await leader().projects.deploy(request, { first: [], last: [], removed: [], owned: [] }, 'ada')
  }
  const until = async (...states: string[]) => {
    for (let turn = 0; turn < 600 && !states.includes(leader().previews.list().at(-1)?.state ?? ''); turn++)
      await cluster.pass(500)
    return leader().previews.list().at(-1)
  }
  await leader().previews.allow({ ...settings, seed: 'nothing' }, 'ada')
  await assert.rejects(deploy('a'), /seeded from nothing, which has no backup/)
  await leader().previews.allow({ ...settings, seed: 'shop' }, 'ada')
  await deploy('a')
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  assert.equal((await until('ready', 'failed'))?.problem, undefined)
  assert.deepEqual(released, ['', 'tuesday'])
  writeFileSync(join(dataOf('db'), 'written'), '')
  await deploy('a')
  await cluster.pass(30_000)
  assert.deepEqual(readdirSync(dataOf('db')), ['tuesday', 'written'])
  assert.deepEqual(shop.live(), ['w1 today', 'w1 today'])

  shop.faults.unreadable = 'shop-preview-b-db'
  await deploy('b')
  assert.match((await until('ready', 'failed'))?.problem ?? '', /^Seeding from shop failed: .*truncated/)
  await leader().previews.reserve('shop', 'b', 'ada', 'https://forge.example/shop')
  assert.equal(leader().previews.list().at(-1)?.state, 'failed')
  await deploy('b')
  assert.equal((await until('ready', 'failed'))?.state, 'failed')
  shop.faults.unreadable = ''
  await deploy('b')
  assert.equal((await until('ready', 'failed'))?.state, 'ready')
  assert.deepEqual(readdirSync(cluster.dataOf('w1', 'shop-preview-b-db')), ['tuesday'])
})

test('a restore waits for a node that is busy with the data, which it may be swapping for the previous leader', async () => {
  await using shop = await start()
  let swaps = 0
  shop.cluster.onCall = async (method) => {
    if (method.endsWith('/restore_copy') && ++swaps <= 2)
      throw new DeployError('P2P_DEPLOY_BUSY', 'A command is using the data')
  }

  const operation = await shop.settle(shop.restore({ node: 'w1' }))
  assert.equal(operation?.state, 'succeeded')
  assert.deepEqual(shop.live(), ['w1 tuesday', 'w1 tuesday'])
})
