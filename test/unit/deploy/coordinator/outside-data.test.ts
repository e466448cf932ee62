import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import type { OutsideData } from '../../../../src/deploy/contract/outside-data.ts'
import { chooseData, planKeep, requireRoom } from '../../../../src/deploy/coordinator/written/plan-keep.ts'
import { plannedLossWarnings } from '../../../../src/deploy/coordinator/written/reported-data.ts'
import { keepRefusals, keptAfter, withCurrentKeptPaths } from '../../../../src/deploy/plan/kept-paths.ts'
import { outsideDataProblems } from '../../../../src/telemetry/problems/outside-data-problems.ts'

const RUNNING: OutsideData = {
  service: 'web',
  key: '00000001',
  id: 'a-00000001',
  nodeId: 'a',
  generation: 1,
  startedMs: 0,
  items: [{ kind: 'SQLite', path: '/app/data/db', folder: '/app/data', isLinkable: true }],
  unlisted: 0,
  sizeBytes: 100,
  omissions: [],
  hasVolumes: false,
}
const EARLIER: OutsideData = { ...RUNNING, id: 'a-00000002', endedMs: 1, sizeBytes: 200 }
const CONTEXT = { stored: [], takenNames: [], mayRefill: false }

const keeping = (...keep: NonNullable<Deployment['keep']>): Deployment =>
  ({ keep }) as Partial<Deployment> as Deployment

test('the files in use are kept by default, and only a choice replaces the content of a volume', () => {
  assert.equal(chooseData('web', [EARLIER, RUNNING], undefined), RUNNING)
  assert.equal(chooseData('web', [EARLIER, RUNNING], EARLIER.id), EARLIER)
  assert.throws(() => chooseData('web', [{ ...EARLIER, hasVolumes: true }], undefined), /--from a-00000002/)
})

test('a database of the release command is a problem, but is never preferred to that of an instance', () => {
  const seeded: OutsideData = { ...EARLIER, id: 'a-00000003', sizeBytes: 900, isRelease: true }
  assert.match(outsideDataProblems('web', [seeded], 2)[0]?.detail ?? '', /^The release command left the SQLite/)
  assert.equal(chooseData('web', [seeded, EARLIER], undefined), EARLIER)
})

test('an instance is not stopped if its data could not be kept', () => {
  const room = (availableBytes: number, freeBytes: number) => new Map([['a', { availableBytes, freeBytes }]])
  assert.doesNotThrow(() => requireRoom([RUNNING], room(100, 200)))
  assert.throws(() => requireRoom([RUNNING], room(99, 1e9)), /Free up disk space/)
  assert.throws(() => requireRoom([RUNNING], room(100, 199)), /Free up disk space/)
  assert.throws(
    () => requireRoom([{ ...RUNNING, omissions: ['/x (too many files)'] }], room(1e9, 1e9)),
    /would lose \/x/,
  )

  const items = [...RUNNING.items, { kind: 'Redis', path: '/app/dump.rdb' }]
  assert.throws(() => planKeep({ ...RUNNING, items }, CONTEXT), /dump\.rdb\. Make the app write to a folder/)
})

test('a new volume neither takes the name of another nor hides one', () => {
  const renamed = planKeep(RUNNING, { ...CONTEXT, takenNames: ['web-data'] })
  assert.deepEqual(renamed.added, [{ path: '/app/data', isFolder: true, volume: 'web-data-2' }])

  const beside = planKeep(RUNNING, { ...CONTEXT, stored: [{ path: 'data/other', volume: 'other' }] })
  assert.deepEqual(beside.added, [{ path: '/app/data/db', volume: 'web-db' }])
})

test('a kept path stays until a request gives it up', () => {
  const current = keeping({ path: 'db', volume: 'data' })
  assert.deepEqual(keptAfter({}, current), current.keep)
  assert.deepEqual(withCurrentKeptPaths(keeping(), current).keep, current.keep)
  assert.equal(keptAfter({ keep: [{ path: 'db', volume: null }] }, current), undefined)
})

test('a deploy may not hide a kept path, or publish a kept database', () => {
  const folder = keeping({ path: '/app/media', volume: 'kept', isFolder: true })
  assert.deepEqual(keepRefusals(folder, { container: { volumes: { '/app/media': 'kept' } } }), [])
  assert.match(keepRefusals(folder, { container: { volumes: { '/app/media': 'new' } } }).join(), /conflicts/)
  assert.match(keepRefusals(folder, {}).join(), /a program has other paths/)
  assert.match(keepRefusals(keeping({ path: 'db', volume: 'v' }), { serve: { '/media': 'v' } }).join(), /public/)
})

test('a plan warns only if it ends the instance', () => {
  const reports = new Map([['a', { nodeId: 'a', revision: 1, assignments: [], written: [RUNNING] }]])
  const warnings = (replaces: boolean): string[] =>
    plannedLossWarnings(reports, { service: 'web', nodes: [{ nodeId: 'a', from: 1, to: 2, replaces }] })

  assert.match(warnings(true).join(), /\/app\/data\/db.*set aside/)
  assert.deepEqual(warnings(false), [])
})

test('the problem ends once the files are in a volume', () => {
  const severities = (...sets: OutsideData[]): string[] =>
    outsideDataProblems('web', sets, 2).map(({ severity }) => severity)
  assert.deepEqual(severities(EARLIER), ['warning'])
  assert.deepEqual(severities({ ...EARLIER, hasVolumes: true }), ['warning'])

  const kept = { ...EARLIER, hasVolumes: true, isCopied: true }
  assert.deepEqual(severities({ ...EARLIER, hasVolumes: true }, kept), ['warning'], 'one that ran beside the kept one')
  assert.deepEqual(severities({ ...EARLIER, hasVolumes: true }, { ...kept, endedMs: 3_600_000 }), ['info'])
  assert.deepEqual(severities({ ...EARLIER, hasVolumes: true, isCopied: true }), [])
  assert.deepEqual(severities({ ...RUNNING, items: [], memoryDatabase: 'A variable' }), ['warning'])
})
