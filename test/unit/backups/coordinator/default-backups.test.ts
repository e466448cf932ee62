import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { BackupTask, TaskEvent } from '../../../../src/backups/contract/backup-task.ts'
import type { ChosenBackups, ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { jsonValue, parseJsonValue, put } from '../../../../src/base/store/control-store.ts'
import type { Manifest } from '../../../../src/service/index.ts'
import { dataSafetyProblems } from '../../../../src/telemetry/problems/data-safety-problems.ts'
import { Cluster } from '../../deploy/coordinator/cluster.ts'

const program = (command: string) => ({ kind: 'exec', exec: { command } }) as Manifest
const SERVER = { major_version: 17, platform: '', system_id: '1', superuser: '', path: '', lsn: 0 }
const HOSTS = { first: [], last: [], removed: [], owned: [] }

function storeFile(cluster: Cluster, service: string): void {
  cluster.host('w1').data.add(service)
  mkdirSync(cluster.dataOf('w1', service), { recursive: true })
  writeFileSync(join(cluster.dataOf('w1', service), 'rows'), 'one')
  cluster.host('w1').notify()
}

/** A cluster with the workers w1 and w2. Only restic is simulated. */
async function start(t: TestContext) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  const repositories = new Map<string, { password: string; backups: ServiceBackup[] }>()
  let made = 0
  const withoutRestic = new Set<string>()
  const perform = (nodeId: string, task: BackupTask): TaskEvent => {
    if (withoutRestic.has(nodeId)) return { failure: 'restic is not installed' }
    if (!('repository' in task)) return { result: {} }
    const { to, name, password } = task.repository
    if (to === '/missing') return { failure: 'The directory /missing does not exist' }
    if (task.action === 'open' && task.if_missing === 'create' && !repositories.has(`${to} ${name}`))
      repositories.set(`${to} ${name}`, { password, backups: [] })
    const { backups = [], password: own = password } = repositories.get(`${to} ${name}`) ?? {}
    if (own !== password) return { failure: 'The repository has a different key' }
    if (task.action !== 'backup') return { result: { backups } }
    const server = task.log && { ...SERVER, chain: task.log.next }
    backups.unshift({ id: String(made++).padStart(8, '0'), time: task.time, format: task.format, server })
    return { result: { backup: backups[0] } }
  }
  cluster.backupTask = async function* (nodeId, task) {
    yield perform(nodeId, task as BackupTask)
  }
  cluster.scansDisks = true
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
  const leader = () => cluster.coordinator as NonNullable<typeof cluster.coordinator>
  const requestOf = (service: string, command: string, version = '1.0.0') => ({
    artifact: cluster.upload(service, version, { manifest: program(command) }),
    count: 1,
    placement: { labels: { node: 'w1' } },
  })
  const settle = async (): Promise<void> => {
    for (let seconds = 0; seconds < 40; seconds++) await cluster.pass(1_000)
  }
  return {
    cluster,
    repositories,
    withoutRestic,
    settle,
    leader,
    backups: () => leader().serviceBackups,
    safety: (name: string) =>
      leader()
        .nodeCheck.dataSafety()
        .find((data) => data.name === name),
    setDefault: (to: string) => cluster.awaited(leader().serviceBackups.setDefault({ to }, 'ada')),
    /** @returns the plan's notes */
    deploy: async (service: string, command = 'redis-server', version?: string): Promise<string> => {
      const request = { service, ...requestOf(service, command, version) }
      const { notes = [] } = await cluster.orchestrator.plan(request)
      await cluster.awaited(cluster.orchestrator.deploy(request, 'ci'))
      await settle()
      return notes.join('\n')
    },
    deployProject: async (
      isAdmin: boolean,
      files: Record<string, ChosenBackups | false | null>,
      command = 'redis-server',
    ): Promise<void> => {
      const services = Object.entries(files).map(([service, backup]) => ({
        service,
        backup,
        definition: JSON.stringify({ backup }),
        request: requestOf(service, command),
      }))
      await cluster.awaited(
        leader().projects.deploy(
          { project: 'shop', services, isComplete: true, rights: isAdmin ? 'admin' : 'operator' },
          HOSTS,
          'ci',
        ),
      )
      await settle()
    },
  }
}

test('a new database is backed up as soon as it is healthy, and an earlier one from its next deploy on', async (t) => {
  const { backups, deploy, setDefault } = await start(t)
  assert.match(await deploy('old'), /^old is a database without backups\. .*p2p backups default/)
  assert.deepEqual((await setDefault('/nas')).unscheduled, [{ name: 'old', database: 'redis' }])
  assert.equal(await deploy('old', 'redis-server', '2.0.0'), 'old will be backed up to /nas, by default')
  assert.equal(await deploy('cache'), 'cache will be backed up to /nas, by default')
  assert.equal(await deploy('db', 'postgres'), 'db will be backed up continuously to /nas, by default')
  assert.equal(await deploy('web', 'nginx'), '')
  assert.deepEqual(
    ['old', 'cache', 'db', 'web'].map((name) => [backups().get(name).settings, backups().get(name).backups.length]),
    [
      [{ to: '/nas' }, 1],
      [{ to: '/nas' }, 1],
      [{ to: '/nas', continuous: true }, 1],
      [undefined, 0],
    ],
  )
  assert.notEqual(backups().key('db').password, backups().key('cache').password)
  await backups().setDefault(undefined, 'ada')
  assert.match(await deploy('later'), /without backups/)
  assert.ok(backups().get('cache').settings)
})

test("a file's own settings and false win, unless only an admin could apply them", async (t) => {
  const { backups, deployProject, setDefault } = await start(t)
  await setDefault('/nas')
  const destinations = () =>
    backups()
      .list()
      .map(({ settings }) => settings?.to)
  await deployProject(false, { 'shop-a': null, 'shop-b': false, 'shop-c': { to: '/own' } })
  assert.deepEqual(destinations(), ['/nas', undefined, '/nas'])
  await deployProject(false, { 'shop-a': false, 'shop-b': null, 'shop-c': null })
  assert.deepEqual(destinations(), ['/nas', '/nas', '/nas'])
  await deployProject(true, { 'shop-a': false, 'shop-b': null, 'shop-c': { to: '/own' }, 'shop-d': { to: '/own' } })
  assert.deepEqual(destinations(), [undefined, '/nas', '/own', '/own'])
})

test('a key in a file changes only its own setting', async (t) => {
  const { cluster, backups, deployProject } = await start(t)
  await assert.rejects(deployProject(true, { 'shop-db': { keep: 3 } }, 'postgres'), /shop-db have no destination/)

  const usual = { to: 's3:https://s3.example/a', credentials: 's3', cron: '0 4 * * *' }
  await cluster.coordinator?.secrets.set('s3', 'AWS_ACCESS_KEY_ID=a', 'ada')
  await cluster.awaited(backups().setDefault(usual, 'ada'))
  const settingsWith = async (backup: ChosenBackups | null) => {
    await deployProject(true, { 'shop-db': backup }, 'postgres')
    return backups().get('shop-db').settings
  }
  assert.deepEqual(await settingsWith({ keep: 3 }), { ...usual, keep: 3, continuous: true })
  assert.deepEqual(await settingsWith({ to: '/own' }), { to: '/own', cron: usual.cron, continuous: true })
  assert.deepEqual(await settingsWith({ logical: true }), { ...usual, logical: true })
  assert.deepEqual(await settingsWith({ continuous: false }), { ...usual, continuous: false })
  assert.deepEqual(await settingsWith(null), { ...usual, continuous: true })
  assert.equal(backups().get('shop-db').is_default, true)
})

test("a file's schedule makes its first backup as soon as there are files, while the service runs", async (t) => {
  const { cluster, backups, deployProject, settle } = await start(t)
  await deployProject(true, { 'shop-web': { to: '/own', continuous: false } }, 'nginx')
  assert.deepEqual(
    backups()
      .get('shop-web')
      .operations.map(({ kind }) => kind),
    ['set'],
  )

  storeFile(cluster, 'shop-web')
  await settle()
  const { settings, backups: made } = backups().get('shop-web')
  assert.deepEqual([settings, made.length], [{ to: '/own', live: true, verify: 'read' }, 1])
})

test("a file's schedule from 3.20 becomes continuous at anyone's next deploy", async (t) => {
  const { cluster, backups, deployProject } = await start(t)
  await deployProject(true, { 'shop-db': { to: '/own' } }, 'postgres')
  const key = 'deploy/service-backups/shop-db'
  const { value } = (await cluster.vault.store.get(key)) ?? assert.fail()
  const { chosen: _chosen, ...record } = parseJsonValue(value) as Record<string, unknown>
  await put(cluster.vault.store, key, jsonValue({ ...record, settings: { to: '/own' } }))
  await cluster.killCoordinator()
  await cluster.startCoordinator()

  await deployProject(false, { 'shop-db': { to: '/own' } }, 'postgres')
  assert.deepEqual(backups().get('shop-db').settings, { to: '/own', continuous: true })
})

test('a command changes only the settings that it names', async (t) => {
  const { cluster, backups, deploy, setDefault, settle } = await start(t)
  await assert.rejects(backups().setDefault({ keep: 5 }, 'ada'), /destination is missing/)
  await setDefault('/nas')
  await cluster.awaited(backups().setDefault({ keep: 5 }, 'ada'))
  await deploy('db', 'postgres')
  assert.deepEqual((await setDefault('/later')).settings, { to: '/later', keep: 5 })

  const after = async (settings: ChosenBackups) => {
    await cluster.awaited(backups().set('db', { settings }, 'ada'))
    await settle()
    return backups().get('db').settings
  }
  assert.deepEqual(await after({ keep: 9 }), { to: '/nas', keep: 9, continuous: true })
  assert.deepEqual(await after({ to: '/own' }), { to: '/own', keep: 9, continuous: true })
  assert.deepEqual(await after({ logical: true }), { to: '/own', keep: 9, logical: true })
  assert.deepEqual(await after({ keep: 2 }), { to: '/own', keep: 2, logical: true })
  assert.deepEqual(await after({ continuous: true }), { to: '/own', keep: 2, continuous: true })
})

test('a data directory gets the default once it has files, unless that is declined', async (t) => {
  const { cluster, backups, deploy, deployProject, safety, setDefault, settle } = await start(t)
  await setDefault('/nas')
  await deploy('alone', 'nginx')
  await deployProject(true, { 'shop-notes': null, 'shop-cache': false, 'shop-web': null }, 'nginx')
  const names = ['alone', 'shop-notes', 'shop-cache', 'shop-web']
  const counts = () => names.map((name) => backups().get(name).backups.length)
  assert.deepEqual(counts(), [0, 0, 0, 0])

  for (const name of ['alone', 'shop-notes', 'shop-cache']) storeFile(cluster, name)
  await settle()
  assert.deepEqual(counts(), [1, 1, 0, 0])
  assert.deepEqual(backups().get('shop-notes').settings, { to: '/nas', live: true, verify: 'read' })
  assert.deepEqual([safety('shop-notes')?.risks, safety('shop-cache')?.risks[0]?.cause], [[], 'no-backup'])

  await backups().unset('alone', 'ada')
  await settle()
  assert.equal(backups().get('alone').settings, undefined)
})

test('a data directory that becomes ephemeral loses its default schedule', async (t) => {
  const { cluster, backups, deploy, setDefault, settle } = await start(t)
  await setDefault('/nas')
  storeFile(cluster, 'thumbnails')
  await deploy('thumbnails', 'nginx')
  assert.ok(backups().get('thumbnails').settings)

  const artifact = cluster.upload('thumbnails', '2.0.0', { manifest: { ...program('nginx'), data: 'ephemeral' } })
  await cluster.awaited(cluster.orchestrator.deploy({ service: 'thumbnails', artifact }, 'ci'))
  await settle()
  assert.equal(backups().get('thumbnails').settings, undefined)
})

test("a project's existing data gets the default at anyone's next deploy, even one that changes nothing else", async (t) => {
  const { backups, deployProject, setDefault } = await start(t)
  const destinations = () => ['shop-a', 'shop-b'].map((name) => backups().get(name).settings?.to)
  await deployProject(true, { 'shop-a': null, 'shop-b': false })
  await setDefault('/nas')
  await deployProject(false, { 'shop-a': null, 'shop-b': false })
  assert.deepEqual([destinations(), backups().get('shop-a').backups.length], [['/nas', undefined], 1])

  await deployProject(true, { 'shop-a': false, 'shop-b': null })
  assert.deepEqual(destinations(), [undefined, '/nas'])
  await backups().unset('shop-b', 'ada')
  await deployProject(true, { 'shop-a': null, 'shop-b': null })
  assert.deepEqual(destinations(), ['/nas', undefined])
})

test('a cluster gets a default destination with its second machine, unless a user has cleared it', async (t) => {
  const { cluster, backups, deploy, settle } = await start(t)
  const moveToOwnMachine = (nodeId: string, address: string): Promise<void> => {
    const { record } = cluster.members.get(nodeId) ?? assert.fail()
    record.addresses = [address]
    return cluster.pass(11 * 60_000)
  }
  await settle()
  assert.equal(backups().getDefault().settings, undefined)

  await moveToOwnMachine('w1', '192.0.2.7:8001')
  const { settings, is_automatic: isAutomatic } = backups().getDefault()
  assert.deepEqual([settings, isAutomatic], [{ to: 'node:c1' }, true])
  assert.equal(await deploy('cache'), 'cache will be backed up to node:c1, by default')

  await backups().setDefault(undefined, 'ada')
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await moveToOwnMachine('w2', '192.0.2.8:8001')
  assert.equal(backups().getDefault().settings, undefined)
})

test('a schedule resumes after a removal, but not after it was unset', async (t) => {
  const { cluster, backups, deploy, setDefault } = await start(t)
  await setDefault('/nas')
  for (const name of ['kept', 'unset']) {
    storeFile(cluster, name)
    await deploy(name)
  }
  await backups().unset('unset', 'ada')
  await setDefault('/other')
  for (const name of ['kept', 'unset']) {
    await cluster.awaited(cluster.orchestrator.remove(name, 'ada'))
    await deploy(name)
  }
  assert.deepEqual([backups().get('kept').settings, backups().get('unset').settings], [{ to: '/nas' }, undefined])
})

test('the destination is checked, and a first backup that fails is reported and retried', async (t) => {
  const { cluster, backups, deploy, setDefault, withoutRestic } = await start(t)
  await assert.rejects(setDefault('/missing'), /Cannot back up to \/missing/)
  await assert.rejects(setDefault('node:nobody'), /Node nobody is unknown/)
  assert.equal(backups().getDefault().settings, undefined)
  withoutRestic.add('w1')
  assert.match((await setDefault('/nas')).notes.join(), /a database on w1 would fail.*restic is not installed/)
  await deploy('db')
  assert.match(backups().get('db').failure?.reason ?? '', /restic is not installed/)
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  withoutRestic.clear()
  for (let minutes = 0; minutes < 11; minutes++) await cluster.pass(60_000)
  assert.deepEqual([backups().get('db').backups.length, backups().get('db').failure], [1, undefined])
  assert.deepEqual(backups().getDefault().settings, { to: '/nas' })
})

test("a database on the default's node is backed up to the leader instead", async (t) => {
  const { backups, deploy, setDefault } = await start(t)
  await setDefault('node:w1')
  assert.match(await deploy('db'), /to node:c1, because it runs on the default destination, node:w1$/)
  assert.deepEqual([backups().get('db').settings, backups().get('db').backups.length], [{ to: 'node:c1' }, 1])
})

test('a coordinator that has no record of a repository opens it, and adds no backup of the empty database', async (t) => {
  const { cluster, backups, deploy, setDefault } = await start(t)
  await setDefault('/nas')
  await deploy('db')
  await cluster.awaited(cluster.orchestrator.remove('db', 'ada'))
  await cluster.vault.store.transact({ operations: [{ type: 'delete', key: 'deploy/service-backups/db' }] })
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await deploy('db')
  assert.deepEqual(
    [
      backups()
        .get('db')
        .backups.map(({ id }) => id),
      backups().get('db').failure,
    ],
    [['00000000'], undefined],
  )
})

test('a service of which only backups remain returns only when asked to start empty', async (t) => {
  const { cluster, setDefault, deploy } = await start(t)
  await setDefault('/nas')
  await deploy('cache')
  await cluster.awaited(cluster.orchestrator.remove('cache', 'ada'))
  await assert.rejects(deploy('cache'), /only its backups remain.*p2p backups restore cache.*--empty-volumes/)
  const plan = await cluster.orchestrator.plan({ service: 'cache', artifact: 'cache-1.0.0', emptyVolumes: true })
  assert.deepEqual(plan.refusals, [])
  storeFile(cluster, 'queue')
  await deploy('queue')
  await cluster.awaited(cluster.orchestrator.remove('queue', 'ada'))
  await cluster.reinstall('w1')
  await assert.rejects(deploy('queue'), /only its backups remain/)
})

test('an existing database is offered the default, and then gets continuous backups', async (t) => {
  const { cluster, backups, deploy, safety, setDefault, settle } = await start(t)
  await deploy('db', 'postgres')
  storeFile(cluster, 'db')
  await settle()
  assert.match(safety('db')?.risks[0]?.fix ?? '', /: p2p backups set db --to node:\S+$/)
  assert.deepEqual([safety('db')?.lacks, safety('db')?.offers], [['backups'], []])
  await assert.rejects(backups().applyDefault('db', 'ada'), /no default destination/)

  await setDefault('node:w1')
  assert.match(safety('db')?.risks[0]?.fix ?? '', /: p2p backups set db$/)
  assert.deepEqual(safety('db')?.offers, ['backups'])

  await cluster.awaited(backups().applyDefault('db', 'ada'))
  await settle()
  const { settings, is_default: isDefault, cover } = backups().get('db')
  assert.deepEqual([settings?.continuous, isDefault, cover?.state], [true, true, 'elsewhere'])

  await backups().unset('db', 'ada')
  assert.deepEqual([safety('db')?.risks[0]?.cause, safety('db')?.lacks], ['no-backup', []])
})

test('only a backup outside the cluster counts against a total loss', async (t) => {
  const { cluster, backups, deploy, safety, setDefault, settle } = await start(t)
  await deploy('cache')
  storeFile(cluster, 'cache')

  const lossesWith = async (to: string) => {
    await setDefault(to)
    await cluster.awaited(backups().applyDefault('cache', 'ada'))
    await settle()
    const { state, machine_loss: one, total_loss: all } = safety('cache') ?? {}
    return [state, one?.extent, all?.extent]
  }
  assert.deepEqual(await lossesWith('node:w2'), ['at-risk', 'recent', 'all'])
  assert.deepEqual(await lossesWith('/nas'), ['unknown', 'recent', 'unknown'])
  assert.deepEqual(await lossesWith('s3:https://s3.example/backups'), ['safe', 'recent', 'recent'])

  await cluster.killWorker('w1')
  assert.deepEqual([safety('cache')?.copies.complete, safety('cache')?.risks[0]?.cause], [0, 'missing-copies'])
})

for (const earlier of ['/own', '/nas']) {
  test(`a new project inherits nothing from a deleted one that was backed up to ${earlier}`, async (t) => {
    const { cluster, backups, deployProject, leader, safety, setDefault } = await start(t)
    const deleteShop = () =>
      cluster.awaited(
        leader().deletions.delete(
          { project: 'shop', by: 'ada', knownProjects: [], belongings: [], access: () => [] },
          { deletesData: true },
        ),
      )
    storeFile(cluster, 'shop-db')
    await deployProject(true, { 'shop-db': { to: earlier, cron: '0 0 1 1 *' } })
    const { id } = backups().get('shop-db').last_good ?? assert.fail()
    await deleteShop()
    assert.equal(backups().get('shop-db').last_good?.id, id)

    await deployProject(true, { 'shop-db': null })
    const { last_good: good, cover, latest_recoverable: latest } = backups().get('shop-db')
    assert.deepEqual([good, cover?.state, latest], [undefined, 'none', undefined])
    assert.deepEqual(safety('shop-db')?.lacks, ['backups'])
    await assert.rejects(backups().run('shop-db', 'ada'), /has no backups/)
    await deleteShop()

    await setDefault('/nas')
    await deployProject(true, { 'shop-db': null })
    const details = backups().get('shop-db')
    assert.deepEqual([details.settings, details.has_unrestored], [{ to: '/nas' }, undefined])
    assert.deepEqual(
      details.backups.map((backup) => [backup.id === id, backup.is_of_deleted_project, backup.stored_at]),
      [
        [false, undefined, undefined],
        [true, true, earlier === '/nas' ? undefined : earlier],
      ],
    )
    const plan = leader().operations.planRestore({ name: 'shop-db', id })
    assert.deepEqual(plan.backups, { 'shop-db': id })
    assert.match(plan.warnings.join(), /an earlier shop-db, whose project was deleted/)
  })
}

test('a new project inherits nothing from a destination that a deleted one had left', async (t) => {
  const { cluster, backups, deployProject, leader, setDefault, settle } = await start(t)
  storeFile(cluster, 'shop-db')
  await setDefault('/nas')
  await deployProject(true, { 'shop-db': null })
  const { id } = backups().get('shop-db').last_good ?? assert.fail()
  await cluster.awaited(backups().set('shop-db', { settings: { to: '/own' } }, 'ada'))
  await settle()
  await cluster.awaited(
    leader().deletions.delete(
      { project: 'shop', by: 'ada', knownProjects: [], belongings: [], access: () => [] },
      { deletesData: true },
    ),
  )

  await deployProject(true, { 'shop-db': null })
  const listed = backups().get('shop-db').backups
  assert.deepEqual(
    listed.map((backup) => [backup.id === id, backup.is_of_deleted_project]),
    [
      [false, undefined],
      [true, true],
    ],
  )
})

test('missing backups need action once they are possible, unless someone has declined them', async (t) => {
  const { cluster, backups, deploy, deployProject, safety, withoutRestic, setDefault, settle } = await start(t)
  const needsAction = () => ['shop-a', 'shop-b', 'alone'].map((name) => safety(name)?.risks[0]?.needs_action)
  for (const name of ['shop-a', 'shop-b', 'alone']) storeFile(cluster, name)
  await deployProject(true, { 'shop-a': null, 'shop-b': false })
  await deploy('alone')
  assert.deepEqual(needsAction(), [undefined, undefined, undefined])

  withoutRestic.add('c1')
  const { record } = cluster.members.get('w1') ?? assert.fail()
  record.addresses = ['192.0.2.7:8001']
  await settle()
  assert.deepEqual([backups().getDefault().settings, needsAction()], [undefined, [true, undefined, true]])
  const [problem] = dataSafetyProblems(safety('shop-a') ?? assert.fail())
  assert.equal(problem?.severity, 'warning')
  assert.match(problem?.remedy ?? '', /p2p backups set shop-a/)

  await setDefault('/nas')
  await deployProject(true, { 'shop-a': null, 'shop-b': false })
  await deploy('alone', 'redis-server', '2.0.0')
  await backups().unset('alone', 'ada')
  assert.deepEqual(needsAction(), [undefined, undefined, undefined])
})

test('the plan says that a project has a database with one copy, and that its backups fail', async (t) => {
  const { cluster, leader, deployProject, withoutRestic, setDefault } = await start(t)
  await setDefault('/nas')
  withoutRestic.add('w1')
  await deployProject(true, { 'shop-cache': null })

  const artifact = cluster.upload('shop-cache', '2.0.0', { manifest: program('redis-server') })
  const services = [{ service: 'shop-cache', backup: null, request: { artifact } }]
  const plan = JSON.stringify(
    await cluster.awaited(leader().projects.plan({ project: 'shop', services, rights: 'admin' })),
  )
  assert.match(plan, /shop-cache is a database with one copy/)
  assert.match(plan, /The last backup of shop-cache failed, so it has no backup\. .*restic is not installed/)
})
