import assert from 'node:assert/strict'
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { type TestContext, test } from 'node:test'
import type { BackupTask, TaskEvent } from '../../../../src/backups/contract/backup-task.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { put } from '../../../../src/base/store/control-store.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { Shop } from '../../deploy/coordinator/shop-file.ts'

const NAME = 'shop_volumes'

/** Deploys a volume whose schedule keeps two backups, and is due 140 minutes later. Only restic and the files are simulated. */
async function start(t: TestContext) {
  const shop = new Shop()
  const { cluster } = shop
  t.after(() => cluster.stop())
  const files = { entries: 1, bytes: 1, fingerprint: '', database: undefined as string | undefined }
  const repository = { backups: [] as ServiceBackup[], made: 0, failing: '', wasLive: true, lacksRoom: false }
  const perform = (task: BackupTask): TaskEvent => {
    if (task.action === repository.failing) return { failure: 'The disk is full' }
    if (task.action === 'survey') return { result: { survey: files } }
    if (task.action === 'prune') repository.backups = repository.backups.filter(({ id }) => !task.ids.includes(id))

    const { backups } = repository
    if (task.action !== 'backup') return { result: { backups, expired: backups.slice(2).map(({ id }) => id) } }
    repository.wasLive = task.is_live
    backups.unshift({ id: String(++repository.made).padStart(8, '0'), time: task.time, format: 'files' })
    const lackedRoom = repository.lacksRoom && task.stops_only_briefly
    return { result: { backup: backups[0], ...(lackedRoom && { lacked_room: true }) } }
  }
  cluster.backupTask = async function* (_nodeId, task) {
    yield perform(task as BackupTask)
  }

  await shop.start()
  await cluster.awaited(shop.leader.serviceBackups.setDefault({ to: '/nas', keep: 2, cron: '0 5 * * *' }, 'ada'))
  await shop.deploy({ web: { volumes: ['uploads'] } })
  const wait = async (minutes: number): Promise<void> => {
    for (let i = 0; i < minutes; i++) await cluster.pass(60_000)
  }
  const change = (): Promise<void> => {
    files.fingerprint += 'x'
    return wait(5)
  }
  await wait(1)

  const stored = (): number[] => repository.backups.map(({ id }) => Number(id))
  return { shop, files, repository, wait, change, stored, status: () => shop.leader.serviceBackups.get(NAME) }
}

test('a volume is backed up every five minutes while it changes, without displacing the scheduled backups', async (t) => {
  const { shop, wait, change, stored, status } = await start(t)
  await shop.cluster.killCoordinator()
  await shop.cluster.startCoordinator()
  await wait(15)
  assert.deepEqual(stored(), [1])

  for (let i = 0; i < 13; i++) await change()
  assert.deepEqual(stored(), [14, 13, 12, 11, 10, 9, 1])

  await wait(65)
  assert.deepEqual([stored(), status().backups.length, status().warning], [[15, 1], 2, undefined])
})

test('interim backups go on when a removed project returns to its data', async (t) => {
  const { shop, wait, change, stored, status } = await start(t)
  for (const expected of [
    [2, 1],
    [3, 2, 1],
  ]) {
    await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
    await shop.deploy({ web: { volumes: ['uploads'] } })
    await wait(1)
    await change()
    assert.deepEqual(stored(), expected)
    assert.match(status().advice ?? '', /^Changes to shop_volumes are backed up every 5 minutes/)
  }
})

for (const fate of ['deleted', 'lost with its node'])
  test(`new data does not hide the backups of data that was ${fate}, and the status says so`, async (t) => {
    const { shop, wait, change, stored, status } = await start(t)
    const { cluster } = shop
    const nodeId = status().node_id ?? assert.fail()
    mkdirSync(cluster.dataOf(nodeId, NAME), { recursive: true })
    writeFileSync(join(cluster.dataOf(nodeId, NAME), 'photo'), 'one')
    await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)

    const { unusedData } = cluster.orchestrator
    if (fate === 'deleted')
      for (const { id } of (await unusedData.list(NAME)).copies) await unusedData.delete(NAME, id, 'ada')
    else await cluster.killWorker(nodeId)
    await wait(1)

    // The second time, the project returns to data that has never been backed up.
    for (let round = 0; round < 2; round++) {
      if (round > 0) await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
      await shop.deploy({ web: { volumes: ['uploads'] } }, { emptyVolumes: true })
      await wait(1)
      await change()
      assert.deepEqual(stored(), [1])
      assert.match(status().advice ?? '', /not backed up every 5 minutes, because its newest backup is of earlier data/)
    }

    await cluster.awaited(shop.leader.serviceBackups.run(NAME, 'ada'))
    await wait(1)
    await change()
    assert.deepEqual(stored(), [3, 2, 1])
  })

test('a failed interim backup is repeated, and so is failed pruning', async (t) => {
  const { repository, wait, change, stored, status } = await start(t)
  repository.failing = 'backup'
  await change()
  assert.match(status().failure?.reason ?? '', /disk is full/)

  repository.failing = 'prune'
  await wait(5)
  assert.deepEqual([stored(), status().failure], [[2, 1], undefined])

  for (let i = 0; i < 12; i++) await change()
  assert.match(status().warning ?? '', /Old backups were not removed/)
  repository.failing = ''
  await wait(75)
  assert.deepEqual([stored(), status().warning], [[15, 1], undefined])
})

test("a large volume says why it waits for its schedule, and a user's setting does not end the interim backups", async (t) => {
  const { shop, files, change, stored, status } = await start(t)
  files.bytes = 2 ** 30
  await change()
  assert.match(status().advice ?? '', /not every 5 minutes, because it holds more than 512/)

  files.bytes = 1
  const settings = { to: '/nas', cron: '0 6 * * *' }
  await shop.cluster.awaited(shop.leader.serviceBackups.changeAll({ names: [NAME], set: { settings } }, 'ada'))
  await change()
  assert.deepEqual(stored(), [2, 1])
})

test('a volume with a database is copied while its services are stopped, unless the user asks for a live backup', async (t) => {
  const { shop, files, repository, wait, change, stored, status } = await start(t)
  const { serviceBackups } = shop.leader
  files.database = 'H2'
  await change()
  assert.deepEqual(stored(), [1])
  assert.match(status().advice ?? '', /files of H2, for which its services stop/)

  await shop.cluster.awaited(serviceBackups.run(NAME, 'ada'))
  await wait(1)
  assert.deepEqual([stored(), repository.wasLive], [[2, 1], false])

  await shop.cluster.awaited(serviceBackups.set(NAME, { settings: { live: true } }, 'ada'))
  await change()
  assert.deepEqual([stored()[0], repository.wasLive], [3, true])
})

test('files that could not be searched for a database are not copied while their services run', async (t) => {
  const { shop, repository, wait, stored } = await start(t)
  repository.failing = 'survey'
  await wait(12)
  assert.deepEqual(stored(), [1])

  await shop.cluster.awaited(shop.leader.serviceBackups.run(NAME, 'ada'))
  await wait(1)
  assert.deepEqual([stored(), repository.wasLive], [[2, 1], false])
})

test('a backup stops no service until a deploy has announced that, and a live copy of a database is a risk', async (t) => {
  const { shop, files, repository, wait, change } = await start(t)
  const { cluster } = shop
  const risk = () => shop.leader.nodeCheck.dataSafety().find(({ name }) => name === NAME)?.risks[0]
  const backUp = async (): Promise<void> => {
    await cluster.awaited(shop.leader.serviceBackups.run(NAME, 'ada'))
    await wait(1)
  }

  // Release 3.20 has stored its deployments without the setting.
  for (const { key, value } of await cluster.vault.store.range('deploy/')) {
    const stored = Buffer.from(value).toString()
    const earlier = stored.replaceAll(',"stopsForBackups":true', '')
    if (earlier !== stored) await put(cluster.vault.store, key, Buffer.from(earlier))
  }
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  files.database = 'H2'
  await change()
  await backUp()
  assert.deepEqual([repository.wasLive, risk()?.cause, risk()?.needs_action], [true, 'backup-inconsistent', true])

  const file = { web: { volumes: ['uploads'], isSingleton: true } }
  const plan = await cluster.awaited(shop.leader.projects.plan(shop.request(file)))
  assert.match(JSON.stringify(plan), /holds files of H2, so from now on shop-web stops briefly/)
  await shop.deploy(file)
  await backUp()
  assert.deepEqual([repository.wasLive, risk()], [false, undefined])

  repository.lacksRoom = true
  await backUp()
  assert.match(risk()?.fix ?? '', /needs a snapshot/)
})

test('a survey recognises a database by its files, but not SQLite or uploads', async (t) => {
  const root = join(temporaryDirectory(t), 'data')
  mkdirSync(join(root, 'store'), { recursive: true })
  const { live } = createServiceData({ files: systemFiles }, { directoryOf: () => root })
  for (const name of ['shop.db', 'MANIFEST.txt', 'photo.jpg']) writeFileSync(join(root, name), '')
  assert.equal((await live.survey(NAME, 100)).database, undefined)

  writeFileSync(join(root, 'dump.rdb'), 'REDIS0011')
  writeFileSync(join(root, 'shop.db'), 'SQLite format 3\0')
  assert.equal((await live.survey(NAME, 100)).database, undefined)

  writeFileSync(join(root, 'zone.db'), `${'\0'.repeat(16)}\xed\xda\x0c\xed`, 'latin1')
  assert.equal((await live.survey(NAME, 100)).database, 'bbolt')

  writeFileSync(join(root, 'store/MANIFEST-000002'), '')
  assert.equal((await live.survey(NAME, 100)).database, 'LevelDB or RocksDB')
})

test('a fingerprint changes with every kind of write, but not with a backup', async (t) => {
  const root = join(temporaryDirectory(t), 'data')
  mkdirSync(root)
  const { live } = createServiceData({ files: systemFiles }, { directoryOf: () => root })
  using database = new DatabaseSync(join(root, 'shop.db'))
  const changes = [
    () => database.exec('PRAGMA journal_mode = WAL; CREATE TABLE orders (id)'),
    () => writeFileSync(join(root, 'photo'), 'one'),
    () => database.exec('INSERT INTO orders VALUES (1)'),
    () => renameSync(join(root, 'photo'), join(root, 'picture')),
    () => rmSync(join(root, 'picture')),
  ]
  const seen = new Set<string>()
  for (const change of changes) {
    change()
    seen.add((await live.survey(NAME, 100)).fingerprint)
  }
  assert.equal(seen.size, changes.length)

  for await (const _ of live.archive(NAME, assert.fail)) continue
  assert.equal((await live.survey(NAME, 100)).fingerprint, [...seen].at(-1))
})

test('the caches of a home are neither measured nor archived', async (t) => {
  const root = join(temporaryDirectory(t), 'data')
  for (const path of ['.p2p-home/.cache', '.p2p-home/.flows']) mkdirSync(join(root, path), { recursive: true })
  writeFileSync(join(root, '.p2p-home/.cache/model'), Buffer.alloc(2 ** 20, 1))
  writeFileSync(join(root, '.p2p-home/.flows/db.json'), '[]')
  const data = createServiceData({ files: systemFiles }, { directoryOf: () => root })

  assert.equal((await data.measure(NAME)).sizeBytes, 2)
  for (const archive of [
    data.archive(NAME, (note) => assert.match(note, /^Not copied: cache/)),
    data.live.archive(NAME, assert.fail),
  ]) {
    let text = ''
    for await (const chunk of archive) text += Buffer.from(chunk).toString('latin1')
    assert.deepEqual([text.includes('.flows/db.json'), text.includes('.cache')], [true, false])
  }
})
