/* The leader's schedule, pruning and plans for a bucket's backups. The bucket and restic are simulated. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { BackupTask, TaskResult } from '../../../../src/backups/contract/backup-task.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { BackupMaker, type BackupRun } from '../../../../src/backups/coordinator/backup-maker.ts'
import { type BackupRecord, BackupRecords } from '../../../../src/backups/coordinator/backup-records.ts'
import { newBackupWork } from '../../../../src/backups/coordinator/backup-work.ts'
import { InterimBackups } from '../../../../src/backups/coordinator/interim-backups.ts'
import { type BucketTimeline, planRewind } from '../../../../src/backups/coordinator/plan-rewind.ts'
import { recoverable } from '../../../../src/backups/coordinator/recoverable.ts'
import { objectsAt, withWholeChains } from '../../../../src/backups/plan/object-chains.ts'
import { DAY_MS, HOUR_MS, isoTime, MINUTE_MS } from '../../../../src/base/time.ts'
import { fc } from '../../../support/fast-check.ts'

const NAME = 'files'
const START_MS = Date.UTC(2027, 0, 1)
const DIRECTORY = {
  name: NAME,
  nodes: ['a', 'b', 'c'],
  deployment: { service: NAME, bucket: { copies: 3 } },
  plan: { data: [{}], bucketLayout: { phase: 'joined' } },
} as never

async function start() {
  const world = { nowMs: START_MS, marks: { a: 0, b: 0, c: 0 }, serving: ['a', 'b', 'c'], failing: '' }
  const repository = { backups: [] as ServiceBackup[], made: 0 }

  function perform(nodeId: 'a', task: BackupTask): TaskResult {
    const kind = task.action === 'backup' && task.interim ? 'interim' : task.action
    if (kind === world.failing) throw new Error('The disk is full')
    if (task.action === 'survey_bucket') return { write_mark: String(world.marks[nodeId]) }
    if (task.action === 'prune') repository.backups = repository.backups.filter(({ id }) => !task.ids.includes(id))

    const { backups } = repository
    const full = backups.filter((backup) => !backup.is_interim)
    if (task.action === 'list' && task.keep) return { backups: full, expired: full.slice(1).map(({ id }) => id) }
    if (task.action !== 'backup') return { backups: [...backups] }

    const id = String(++repository.made).padStart(8, '0')
    const interim = task.interim && { is_interim: true as const, ...task.interim }
    backups.unshift({ id, time: task.time, format: 'objects', has_times: true, ...interim })
    return { backup: backups[0] }
  }

  const records = new BackupRecords({ store: { transact: async () => ({}) }, random: {} } as never)
  const settings = { to: '/nas', keep: 1 }
  const location = { repository: '/nas/files' }
  await records.update(NAME, { password: '', backups: [], sinceMs: START_MS, isScheduled: true, settings, location })

  const tasks = {
    run: async (nodeId: 'a', task: BackupTask) => perform(nodeId, task),
    access: (name: string) => ({ name }),
    supports: () => true,
  }
  const needs = { clock: { wallMs: () => world.nowMs }, log: { warning: assert.fail }, recovery: {}, records, tasks }
  const servingNodes = () => world.serving
  const withService = (_node: string, _service: string, _signal: unknown, work: () => unknown) => work()
  const bucketReader = async () => 'a'
  const maker = new BackupMaker({
    ...needs,
    artifacts: new Map(),
    facts: { servingNodes, withService, bucketReader },
  } as never)

  let running: Promise<unknown> | undefined
  const backUp = (run: BackupRun) =>
    (running = maker.backUp(DIRECTORY, run, newBackupWork('backup', '', new AbortController().signal)).catch(String))
  const never = () => false
  const directories = () => new Map([[NAME, DIRECTORY]])
  const interim = new InterimBackups(
    {
      needs,
      records,
      tasks,
      facts: { directories, directory: () => DIRECTORY, servingNodes, isRestoring: never, isUnavailable: never },
      operations: { running: () => 0, startUnattended: () => backUp({ isScheduled: false, isInterim: true }) },
      stores: { isUnavailable: never },
      lost: { isLost: never },
    } as never,
    never,
  )

  async function passFiveMinutes(): Promise<void> {
    world.nowMs += 5 * MINUTE_MS
    interim.startDue()
    await new Promise(setImmediate)
    await running
  }
  async function scheduled(): Promise<void> {
    world.nowMs += 1_000
    await backUp({ isScheduled: true })
  }

  await scheduled()
  const record = () => records.all.get(NAME) as BackupRecord
  return { world, repository, record, passFiveMinutes, scheduled }
}

test('an idle bucket gets no backup but counts as current, and a write that one copy has missed is noticed', async () => {
  const { world, repository, record, passFiveMinutes } = await start()
  await passFiveMinutes()
  const facts = { ends: {}, receiver: { name: NAME, majorVersion: undefined }, nowMs: world.nowMs }
  assert.deepEqual(
    [repository.made, recoverable({ ...facts, record: record() }).latest?.time],
    [1, isoTime(world.nowMs)],
  )

  world.marks = { a: 0, b: 1, c: 1 }
  await passFiveMinutes()
  await passFiveMinutes()
  assert.deepEqual(
    record().backups.map(({ parent }) => parent),
    ['00000001', undefined],
  )
})

test('no answer means changed', async () => {
  const { world, repository, passFiveMinutes } = await start()
  world.failing = 'survey_bucket'
  await passFiveMinutes()
  assert.equal(repository.made, 2)
})

test('an interim backup does not hide the failure of the scheduled one', async () => {
  const { world, record, passFiveMinutes, scheduled } = await start()
  world.failing = 'backup'
  await scheduled()
  world.marks.a++
  await passFiveMinutes()
  assert.deepEqual([record().backups.length, record().failure?.reason], [2, 'The disk is full'])
})

test('generated days of changes, schedules and failures never break a chain, and leave nothing behind', async () => {
  const period = fc.record({
    hours: fc.constantFrom(1, 5, 27),
    isChanging: fc.boolean(),
    failing: fc.constantFrom('', '', 'prune', 'list', 'backup', 'interim'),
    endsWithSchedule: fc.boolean(),
  })
  const property = fc.asyncProperty(fc.array(period, { minLength: 3, maxLength: 6 }), async (periods) => {
    const { world, repository, record, passFiveMinutes, scheduled } = await start()
    const made = new Map<string, ServiceBackup>()

    for (const { hours, isChanging, failing, endsWithSchedule } of periods) {
      world.failing = failing
      for (let passedMs = 0; passedMs < hours * HOUR_MS; passedMs += 5 * MINUTE_MS) {
        if (isChanging) world.marks.b++
        await passFiveMinutes()
        made.set(repository.backups[0]?.id ?? '', repository.backups[0] as ServiceBackup)
      }
      if (endsWithSchedule) await scheduled()

      const stored = new Set(withWholeChains(repository.backups).map(({ id }) => id))
      const listed = withWholeChains(record().backups).map(({ id }) => id)
      assert.equal(listed.length, record().backups.length)
      assert.ok(listed.every((id) => stored.has(id)))
      for (const { id, time, is_interim: isInterim } of made.values())
        assert.ok(!isInterim || world.nowMs - Date.parse(time) >= DAY_MS || listed.includes(id))
    }

    world.failing = ''
    world.nowMs += DAY_MS
    await scheduled()
    assert.deepEqual([repository.backups.length, record().backups.length, record().warning], [1, 1, undefined])
  })
  await fc.assert(property, { numRuns: 12 })
})

const at = (minute: number): string => isoTime(START_MS + minute * MINUTE_MS)

/** Its ID is the minute at which it began. */
function backupAt(minute: number, fields: Partial<ServiceBackup> = {}): ServiceBackup {
  return { id: String(minute), time: at(minute), format: 'objects', has_times: true, ...fields }
}

test('a restore to a time reads from the backup after it back to the start of the chain before it', () => {
  const link = (minute: number, parent: number) => backupAt(minute, { is_interim: true, parent: String(parent) })
  const undated = { has_times: undefined }
  const backups = [
    link(50, 30),
    backupAt(30, { ended: at(45) }),
    link(25, 20),
    backupAt(20),
    backupAt(10, undated),
    backupAt(0, undated),
  ]
  const read = (minute: number, replacedAt: number[] = []): string =>
    objectsAt(
      backups,
      Date.parse(at(minute)),
      replacedAt.map((each) => Date.parse(at(each))),
    )
      .read.map(({ id }) => id)
      .join()

  assert.equal(read(22), '25,20')
  assert.equal(read(27), '30,25,20')
  assert.equal(read(40), '50,30,25,20', 'a backup that was running may have later versions')
  assert.equal(read(60), '50,30')
  assert.equal(read(5), '20,0,10', 'a backup without times only fills the gaps')
  assert.equal(read(27, [28]), '25,20', 'restored objects have new times')
})

test('a restore to a time says what it lacks, and is refused if the bucket could still supply that', () => {
  const plan = (live: BucketTimeline['live'], minute: number): string =>
    planRewind(
      NAME,
      { backups: [backupAt(0)], replacedMs: [], completeUntil: at(10), live },
      at(minute),
      START_MS + HOUR_MS,
    ).warnings.join()

  assert.equal(plan('readable', 12), '')
  assert.equal(plan('stopped', 8), '')
  assert.match(plan('gone', 12), new RegExp(`lacks any object that was uploaded between ${at(10)} and ${at(12)}`))
  assert.throws(() => plan('stopped', 12), /p2p start files/)
  assert.throws(() => plan('readable', 61), /in the future/)
})
