import assert from 'node:assert/strict'
import { test } from 'node:test'
import { restoreRules } from '../../../../src/backups/coordinator/data-rules.ts'
import { LostData } from '../../../../src/backups/coordinator/lost-data.ts'
import { planRepair } from '../../../../src/backups/coordinator/plan-repair.ts'
import { type BucketLayout, dutyOf } from '../../../../src/buckets/contract/layout.ts'
import { dataDirectories } from '../../../../src/deploy/coordinator/data-directories.ts'
import type { PlanReport } from '../../../../src/deploy/model.ts'
import { changeTo, type ServicePlan } from '../../../../src/deploy/plan/index.ts'
import { deployment } from '../../deploy/plan/fixture.ts'

const NODES = ['a', 'b', 'c']
const TIME = '2026-03-01T03:00:00.000Z'
const LAYOUT: BucketLayout = {
  epoch: 1,
  revision: 1,
  phase: 'joined',
  kept: 'a',
  copies: NODES.map((nodeId) => ({ nodeId, dataId: 0, serverId: nodeId, isComplete: true })),
}
const PLAN: ServicePlan = {
  ...changeTo(
    undefined,
    deployment({ service: 'files', bucket: { access: 'private', form: 'program', copies: 3 } }),
    0,
  ),
  data: NODES.map((nodeId) => ({ nodeId, instances: 1, installation: 'first' })),
  bucketLayout: LAYOUT,
}

/** The online nodes. The server of an `emptied` one runs without its data, and that of a `reinstalled` one has not started. */
type Online = Record<string, 'intact' | 'emptied' | 'reinstalled'>

function reportsOf(online: Online): Map<string, PlanReport> {
  const reports = Object.entries(online).map(([nodeId, state]) => {
    const bucket = { duty: dutyOf(LAYOUT, nodeId), serverId: state === 'intact' ? nodeId : 'new' }
    const running = { nodeId, installation: 'first', assignments: [{ service: 'files', bucket }] }
    return (state === 'reinstalled'
      ? { nodeId, installation: 'second', assignments: [] }
      : running) as unknown as PlanReport
  })
  return new Map(reports.map((report) => [report.nodeId, report]))
}

function repairsOf(lost: string[], online: Online): string[] {
  const cover = { state: 'elsewhere', to: 's3:backups', latest: TIME } as const
  const directories = [{ name: 'files', services: ['files'], has_data: true, format: 'objects' as const, cover }]
  const plan = planRepair({ plans: [PLAN], directories, reports: reportsOf(online) }, { nodes: lost })
  return plan.directories.map(({ source, state, text }) => `${source}, ${state}: ${text}`)
}

test('replacing one machine of a bucket needs no backup', () => {
  assert.deepEqual(repairsOf(['a'], { b: 'intact', c: 'intact' }), [
    'failover, waiting: files is filled again from its other copies',
  ])
  assert.deepEqual(repairsOf(['a'], { a: 'reinstalled', b: 'intact', c: 'intact' }), [])
})

test('the last copy of a bucket is preferred to its backup, even while it is offline', () => {
  assert.match(
    repairsOf(['a', 'b'], { a: 'emptied', c: 'intact' }).join(),
    /^undecided.* copy on c .*p2p bucket recover files --accept-loss$/,
  )
  assert.match(repairsOf(['a', 'b'], {}).join(), /^undecided.*If c is lost too, add --replace c/)
})

test('a bucket that has lost every copy is restored once, as soon as a successor is online', () => {
  const text = `files is restored from s3:backups, and loses its changes since ${TIME}`
  assert.deepEqual(repairsOf(NODES, {}), [`backup, waiting: ${text}`])
  assert.deepEqual(repairsOf(NODES, { a: 'emptied', b: 'reinstalled' }), [`backup, due: ${text}`])
})

test("after the coordinator's recovery, a deploy restores a bucket only if no copy has survived", () => {
  const isLost = (online: Online): boolean =>
    new LostData({
      recovery: { backupNumber: 1, restoredAtMs: 0 },
      reconciler: { reports: () => reportsOf(online), installationOf: () => undefined },
      records: { all: new Map([['files', { backups: [{ time: TIME }] }]]) } as never,
      isOnline: (nodeId) => nodeId in online,
    }).isLost(dataDirectories([PLAN]).get('files') ?? assert.fail())

  assert.equal(isLost({ a: 'reinstalled' }), true)
  assert.equal(isLost({ a: 'reinstalled', c: 'intact' }), false)
})

test('an undo returns to the former copies, unless the restored bucket may have replaced them', () => {
  const copies = { layout: LAYOUT, data: PLAN.data }
  const undoOf = (bucketStart: string) => {
    const steps = [
      { action: 'place', state: 'succeeded', directory: 'files', to: 'a', previous: 'a', isBucket: true, copies },
      { action: 'resume', state: 'failed', service: 'db', wasHealthy: true },
      { action: 'resume', state: bucketStart, service: 'files', wasHealthy: true },
    ]
    const undo = restoreRules({} as never, {} as never).undo?.({ steps } as never) ?? []
    return undo.map((step) => step.action === 'place' && (step.copies ?? step.to))
  }

  assert.deepEqual(undoOf('skipped'), [copies])
  assert.deepEqual(undoOf('succeeded'), ['a'])
})
