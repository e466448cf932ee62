import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nodeRemarks } from '../../../../src/api/cluster/node-view.ts'
import { NODE_REPORT, type QueueReport } from '../../../../src/telemetry/contract/dashboard-schemas.ts'
import { TaskProblems } from '../../../../src/telemetry/problems/task-problems.ts'
import { ClusterMetrics } from '../../../../src/telemetry/metrics/cluster-metrics.ts'
import { whyNode } from '../../../../src/telemetry/timeline/why/why-node.ts'
import { whyService } from '../../../../src/telemetry/timeline/why/why-service.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { machineMetrics } from '../../api/support/stub-dashboard.ts'
import { StubMembership } from '../../service/support/node.ts'
import { listOf } from './support.ts'

const SCHEDULED: QueueReport = { service: 'mail', waiting: 5_000, dead_lettered: 0, backlog: 0, overdue_ms: 0 }

/** Returns the coordinator's findings after one report from w1. */
function findingsFor(tasks: unknown, drained: string[] = []) {
  const clock = new ManualClock()
  const membership = new StubMembership('c1')
  membership.set({ cluster: 'blue', role: 'coordinator', nodeId: 'c1' }, [])
  membership.set({ cluster: 'blue', role: 'worker', nodeId: 'w1' }, [])
  const metrics = new ClusterMetrics({ clock, membership, drained: () => new Set(drained) })
  const report = { worker_id: 'w1', sent_at: clock.wallMs(), seconds: 4, metrics: machineMetrics(), services: {} }
  metrics.report('w1', NODE_REPORT.parse({ ...report, called_by: {}, tasks }))
  return metrics.findings()
}

test('dead letters and a large or old backlog need attention; scheduled tasks do not', () => {
  const ids = (more: Partial<QueueReport>) => findingsFor([{ ...SCHEDULED, ...more }]).map(({ id }) => id)
  assert.deepEqual(ids({}), [])
  assert.deepEqual(ids({ backlog: 999, overdue_ms: 299_000 }), [])
  assert.deepEqual(ids({ backlog: 1_000 }), ['backlog/w1/mail'])
  assert.deepEqual(ids({ backlog: 1, overdue_ms: 300_000 }), ['backlog/w1/mail'])
  assert.deepEqual(ids({ dead_lettered: 1 }), ['tasks/w1/mail/dead-lettered'])
  assert.deepEqual([findingsFor(undefined), findingsFor('nonsense')], [[], []])
})

test('a node that holds tasks is draining, not drained', () => {
  const stateWith = (tasks: QueueReport[]) =>
    nodeRemarks({
      deployments: { drains: () => new Map([['w1', 'drained']]) },
      dashboard: { findings: () => findingsFor(tasks, ['w1']) },
    }).get('w1')?.drain
  assert.deepEqual([stateWith([SCHEDULED]), stateWith([])], ['draining', 'drained'])
})

test('the tasks of a drained node stay reported after it is switched off, until it is undrained or removed', () => {
  const tasks = new TaskProblems()
  const drained = new Set(['w1'])
  const found = tasks.find(new Map([['w1', [SCHEDULED]]]), drained)
  assert.match(found[0]?.title ?? '', /w1 still holds 5000 tasks/)
  assert.deepEqual(tasks.find(new Map(), drained), found)
  assert.deepEqual(tasks.find(new Map(), new Set()), [])
})

test('p2p why names the tasks of a node, and those for a service', () => {
  const problems = listOf(findingsFor([{ ...SCHEDULED, dead_lettered: 2, backlog: 1_500 }])).all
  const context = { nowMs: 0, events: [], lines: [], failing: [], problems }
  const service = { ...context, name: 'mail', wanted: 1, running: 1, healthy: 1, versions: [], nodes: [] }
  const node = { ...context, name: 'w1', role: 'worker', sinceMs: 0, version: '4.0.0', startedAtMs: 0 } as const
  const deployment = { version: '1', isStopped: true, by: 'person:ada', problems: [], change: undefined }
  const running = [whyService(service), whyNode({ ...node, status: 'alive' })]
  for (const { summary } of [
    ...running,
    whyService({ ...service, deployment }),
    whyNode({ ...node, status: 'dead' }),
  ]) {
    assert.match(summary, /2 tasks for mail are dead-lettered on w1\. w1 has a backlog of 1500 tasks for mail\.$/)
  }
  for (const { state, cause, remedy } of running) {
    assert.deepEqual([state, cause?.what], ['degraded', 'tasks'])
    assert.match(remedy ?? '', /p2p tasks retry --all --node w1 --service mail/)
  }
  assert.equal(whyService({ ...service, name: 'shop' }).state, 'well')
})
