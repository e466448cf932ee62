import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { delay } from '../../../../src/base/time.ts'
import type { BackupTarget } from '../../../../src/config/index.ts'
import type { S3CredentialSources } from '../../../../src/node/backup/s3-credentials.ts'
import type { BackupJob, DestinationResult } from '../../../../src/node/backup/backup-job.ts'
import { ScheduledBackups } from '../../../../src/node/backup/scheduled-backups.ts'
import { SimulatedClock } from '../../../../src/testing/simulated-clock.ts'
import { openVault, PLOT_KEY, world } from '../../storage/support.ts'
import { storeBackup } from '../../../../src/storage/index.ts'

const HOUR_MS = 3_600_000
const NAS = { kind: 'folder', name: '/mnt/nas', path: '/mnt/nas' } as const
const USB = { kind: 'folder', name: '/mnt/usb', path: '/mnt/usb' } as const

async function backups(t: TestContext) {
  const made = world()
  const clock = new SimulatedClock()
  const vault = await openVault({ needs: { ...made.needs, clock } })
  const recovery: { pendingSinceMs: number | undefined } = { pendingSinceMs: undefined }
  const jobs: BackupJob[] = []
  const scene = {
    clock,
    recovery,
    jobs,
    online: new Set<string>(),
    chooseNode: undefined as ((current: string | undefined) => string | undefined) | undefined,
    secrets: {} as Record<string, string>,
    options: {
      places: [NAS, USB] as BackupTarget[],
      credentials: { file: undefined, secretName: undefined } as S3CredentialSources,
    },
    answer: async (): Promise<DestinationResult[]> => [{ to: NAS.name }, { to: USB.name }],
    start: async () => {
      const scheduled = new ScheduledBackups(
        {
          clock,
          files: made.disk,
          log: silentLogger,
          state: {
            store: vault.store,
            backup: (file) => vault.backup(file).then(() => vault.status().entries),
          },
          recovery,
          isOnline: (nodeId) => scene.online.has(nodeId),
          chooseNode: scene.chooseNode,
          essentials: () => JSON.stringify(scene.secrets),
          secretValue: (name) => scene.secrets[name],
          run: async (job) => {
            jobs.push(job)
            assert.ok(await made.disk.facts(job.file), 'the copy is on this disk')
            return scene.answer()
          },
        },
        {
          everyMs: 6 * HOUR_MS,
          keep: 3,
          ...scene.options,
          unlock: PLOT_KEY,
          rootKeyEntry: 'certs/ca_key.key',
          cluster: 'p2p-1',
          fingerprint: '3f0a',
          stateDirectory: '/data',
        },
      )
      assert.deepEqual(scheduled.findings(), [], 'no alert before the stored state is read')
      await scheduled.start()
      return scheduled
    },
  }
  t.after(() => vault.stop())
  return scene
}

test('a slow backup has the time at which it began, because it lacks later changes', async (t) => {
  const scene = await backups(t)
  let beganMs = 0
  scene.answer = async () => {
    beganMs = scene.clock.wallMs()
    await delay(scene.clock, 60_000)
    return [{ to: NAS.name }, { to: USB.name }]
  }

  const scheduled = await scene.start()
  await scene.clock.run(HOUR_MS)

  assert.equal(Date.parse(scheduled.status()[0]?.last_good ?? ''), beganMs)
  await scheduled.stop()
})

test('backs up soon after the first start, then once per interval, even across restarts', async (t) => {
  const scene = await backups(t)
  const first = await scene.start()
  await scene.clock.run(13 * HOUR_MS)
  assert.equal(scene.jobs.length, 3)
  assert.deepEqual(first.findings(), [])
  assert.equal(first.status()[0]?.to, NAS.name)
  await first.stop()
  const second = await scene.start()
  await scene.clock.run(4 * HOUR_MS)
  assert.equal(scene.jobs.length, 3, 'the last backup is still recent')
  await scene.clock.run(2 * HOUR_MS)
  assert.equal(scene.jobs.length, 4)
  await second.stop()
})

test('alerts on and retries a failing or hung destination without affecting a healthy one', async (t) => {
  const scene = await backups(t)
  scene.answer = async () => [{ to: NAS.name, failure: 'it is full' }]
  const scheduled = await scene.start()
  await scene.clock.run(HOUR_MS / 2)
  assert.deepEqual(
    scheduled.findings().map(({ id, detail }) => [id, detail]),
    [
      ['backup//mnt/nas', 'it is full'],
      ['backup//mnt/usb', "Backup timed out. Check whether the destination's disk or network is hanging"],
    ],
  )
  scene.answer = async () => [{ to: NAS.name }, { to: USB.name }]
  await scene.clock.run(HOUR_MS)
  assert.deepEqual(scheduled.findings(), [])
  await scheduled.stop()
})

test('skips backups of a restored vault until it is confirmed, and alerts when the last backup is too old', async (t) => {
  const scene = await backups(t)
  scene.recovery.pendingSinceMs = 1
  const scheduled = await scene.start()
  await scene.clock.run(19 * HOUR_MS)
  assert.equal(scene.jobs.length, 0)
  assert.match(scheduled.findings()[0]?.title ?? '', /too old/)
  scene.recovery.pendingSinceMs = undefined
  await scene.clock.run(HOUR_MS)
  assert.equal(scene.jobs.length, 1)
  assert.deepEqual(scheduled.findings(), [])
  await scheduled.stop()
})

test('a restored vault does not report an older backup as the last good one', async (t) => {
  const scene = await backups(t)
  const before = await scene.start()
  await scene.clock.run(HOUR_MS)
  assert.ok(before.status()[0]?.last_good)
  await before.stop()
  scene.recovery.pendingSinceMs = 1
  const restored = await scene.start()
  assert.deepEqual(restored.status(), [{ to: NAS.name }, { to: USB.name }])
  await restored.stop()
})

test('reads S3 credentials from a secret for each backup, and continues with other destinations if it is missing', async (t) => {
  const scene = await backups(t)
  const none = { accessKeyId: undefined, secretAccessKey: undefined, sessionToken: undefined }
  const address = { bucket: 'b', folder: '', endpoint: 'https://s3.test', region: 'eu' }
  scene.options = {
    places: [NAS, { kind: 's3', name: 's3://b', address, ...none }],
    credentials: { file: undefined, secretName: 'backup/s3' },
  }
  const scheduled = await scene.start()
  await scene.clock.run(HOUR_MS)
  const [nas, s3] = scene.jobs[0]?.places ?? []
  assert.deepEqual(nas, NAS)
  assert.match((s3 as { problem?: string }).problem ?? '', /p2p secrets set backup\/s3/)
  scene.secrets['backup/s3'] =
    '# mine\n[default]\naws_access_key_id = AKID\r\naws_secret_access_key=k/+=\n[other]\naws_access_key_id=no\n'
  await scene.clock.run(7 * HOUR_MS)
  const place = scene.jobs.at(-1)?.places[1] as { accessKeyId?: string; secretAccessKey?: string; problem?: string }
  assert.deepEqual([place.accessKeyId, place.secretAccessKey, place.problem], ['AKID', 'k/+=', undefined])
  await scheduled.stop()
})

test('a node that missed a backup gets one as soon as it is online', async (t) => {
  const scene = await backups(t)
  scene.options.places = [{ kind: 'node', name: 'node:w1', nodeId: 'w1' }]
  scene.answer = async () => [{ to: 'node:w1', ...(!scene.online.has('w1') && { failure: 'Node w1 is unknown' }) }]
  const scheduled = await scene.start()
  await scene.clock.run(HOUR_MS / 2)
  assert.deepEqual([scene.jobs.length, scheduled.findings().length], [1, 1])
  scene.online.add('w1')
  await scene.clock.run(10_000)
  assert.deepEqual([scene.jobs.length, scheduled.findings()], [2, []])
  await scene.clock.run(2 * HOUR_MS)
  assert.equal(scene.jobs.length, 2)
  await scheduled.stop()
})

test('a change is backed up within a minute, also across a restart, and displaces no scheduled backup', async (t) => {
  const scene = await backups(t)
  const files = new Map<string, Uint8Array>()
  const place = {
    list: async () => [...files.keys()],
    read: async (name: string) => files.get(name) as Uint8Array,
    write: async (name: string, bytes: Uint8Array) => void files.set(name, bytes),
    remove: async (name: string) => void files.delete(name),
  }
  scene.options.places = [NAS]
  scene.answer = async () => {
    const { keep, replaces } = scene.jobs.at(-1) as BackupJob
    const options = { cluster: 'c', keep, replaces: replaces?.[NAS.name], nowMs: 0, drill: async () => {} }
    return [{ to: NAS.name, name: await storeBackup(place, new Uint8Array(1), options) }]
  }
  const numbers = () => [...files.keys()].map((name) => Number(name.split('-')[1]))
  const first = await scene.start()
  await scene.clock.run(17 * HOUR_MS)
  for (const number of [4, 5, 6]) {
    scene.secrets['key'] = String(number)
    await scene.clock.run(40_000)
    assert.deepEqual(numbers(), [1, 2, 3, number])
  }
  scene.secrets['key'] = 'just before the restart'
  await first.stop()
  const second = await scene.start()
  await scene.clock.run(40_000)
  assert.deepEqual(numbers(), [1, 2, 3, 7])
  await scene.clock.run(2 * HOUR_MS)
  assert.deepEqual(numbers(), [2, 3, 8])
  await second.stop()
})

test('without a destination, a node gets the backups once there is one, and another when that is gone', async (t) => {
  const scene = await backups(t)
  let candidate: string | undefined
  scene.options.places = []
  scene.chooseNode = (current) => candidate ?? current
  scene.answer = async () => [{ to: `node:${candidate}` }]
  const destinations = () => scene.jobs.map(({ places }) => places[0]?.name)
  const scheduled = await scene.start()
  await scene.clock.run(20 * HOUR_MS)
  assert.deepEqual([destinations(), scheduled.findings()], [[], []])

  for (const nodeId of ['w1', 'w2']) {
    candidate = nodeId
    scene.online.add(nodeId)
    await scene.clock.run(60_000)
  }
  assert.deepEqual([destinations(), scheduled.findings()], [['node:w1', 'node:w2'], []])
  await scheduled.stop()
})
