import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { cloneBytes } from '../../../../src/base/services/databases.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { DAY_MS } from '../../../../src/base/time.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { LogAges } from '../../../../src/databases/agent/log-ages.ts'
import { ReplicaDisk } from '../../../../src/databases/agent/replica-disk.ts'
import type { RedundantData } from '../../../../src/databases/contract/replica-mark.ts'
import { beginReplication } from '../../../../src/databases/plan/step-replication.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** A disk on which the data of the revisions 10, 20 and 30 is redundant, and one more directory is not. */
async function diskWithOldData(t: TestContext, roomFor: number) {
  const directory = join(temporaryDirectory(t, 'p2p-replica-'), 'db', 'data')
  const real = createServiceData({ files: systemFiles }, { directoryOf: () => directory })
  const keys = async () => (await real.listUnused('db')).map(({ key }) => key).sort()
  const freeBytes = async () => (roomFor - (await keys()).length) * cloneBytes(1_000)
  const clock = new ManualClock()
  const replication = beginReplication('a', false, 0)
  const redundant = [] as RedundantData[]
  const disk = new ReplicaDisk('db', {
    clock,
    log: silentLogger,
    data: { ...real, freeBytes },
    replication: () => replication,
    mark: () => ({ epoch: 1, dataId: 40, state: 'complete', redundant }),
  })
  const all: string[] = []
  for (const dataId of [10, 20, 30, undefined]) {
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, 'rows'), 'x'.repeat(1_000))
    const old = (await disk.setAside()) ?? assert.fail('nothing was set aside')
    all.push(old.key)
    if (dataId) redundant.push({ ...old, dataId })
  }
  const left = async () => {
    const found = await keys()
    return all.map((key) => found.includes(key))
  }
  return { disk, clock, replication, left }
}

test('redundant data expires after a week, but only within the lossless period, and while the copy works', async (t) => {
  const { disk, clock, replication, left } = await diskWithOldData(t, 10)
  replication.losslessPeriod = { from: 20, to: 25 }
  clock.advance(6 * DAY_MS)
  await disk.refresh(true)
  assert.equal(disk.report()?.expendableBytes, 1_000)
  clock.advance(DAY_MS)
  await disk.refresh(false)
  assert.deepEqual(await left(), [true, true, true, true])
  await disk.refresh(true)
  assert.deepEqual(await left(), [true, false, true, true])
})

test('a clone deletes as little as it needs, oldest first, and nothing before a backup exists', async (t) => {
  const { disk, replication, left } = await diskWithOldData(t, 3)
  replication.losslessPeriod = { from: 10, awaitsBackupOfMs: 1 }
  await assert.rejects(disk.makeRoom(1_000), /the clone needs .* p2p data db/)
  assert.deepEqual(await left(), [true, true, true, true])
  replication.losslessPeriod = { from: 10, to: 40 }
  await disk.makeRoom(1_000)
  assert.deepEqual(await left(), [false, false, true, true])
  await assert.rejects(disk.makeRoom(2 ** 30), /the clone needs/)
  assert.deepEqual(await left(), [false, false, false, true])
})

test('writes count as waiting only while no standby makes progress', () => {
  const ages = new LogAges()
  const note = (second: number, acknowledged: number | undefined) => {
    const standbys = acknowledged === undefined ? [] : [{ name: 'b', offset: acknowledged, lagBytes: 0, lagMs: 0 }]
    const state = { identity: '', isPrimary: true, isStreaming: false, isSynchronous: true }
    ages.note({ ...state, blocked: 'waiting', offset: second, standbys }, second * 1_000)
    return ages.waitingMs(second * 1_000)
  }
  for (let second = 1; second <= 2_000; second++) assert.equal(note(second, second - 1), undefined)
  for (let second = 2_001; second < 2_030; second++) note(second, undefined)
  assert.equal(note(2_030, undefined), 30_000)
  assert.ok(ages.ageAfter(100, 2_030_000) >= 1_929_000, 'merged samples understate an age')
})
