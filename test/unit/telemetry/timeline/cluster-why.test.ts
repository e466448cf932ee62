import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ClusterWhyNeeds, ClusterMetrics, createClusterWhy } from '../../../../src/telemetry/coordinator/index.ts'
import type { TimelineEvent, TimelineFilter } from '../../../../src/telemetry/contract/timeline.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { machineMetrics } from '../../api/support/stub-dashboard.ts'
import { StubMembership } from '../../service/support/node.ts'
import { clusterProblems } from '../problems/support.ts'

test('reports a service as down and names its nodes when they are all dead', async () => {
  const clock = new SimulatedClock()
  const membership = new StubMembership('c1')
  membership.set({ cluster: 'blue', role: 'coordinator', nodeId: 'c1' }, [])
  const metrics = new ClusterMetrics({ clock, membership })
  const shop = { status: 'running', version: '1.0.0', wanted: 1, running: 1, healthy: 1, restarts: 0 }
  const services = [{ name: 'shop', version: '1.0.0', description: '', health: 'healthy' as const, methods: [] }]
  const workers = ['w1', 'w2']
  for (const nodeId of workers) {
    membership.set({ cluster: 'blue', role: 'worker', nodeId }, services)
    metrics.report(nodeId, {
      worker_id: nodeId,
      sent_at: clock.wallMs(),
      seconds: 4,
      metrics: machineMetrics(),
      services: { shop: { ...shop, calls: 0, errors: 0, durations: [] } },
      called_by: {},
    })
  }
  const deaths: TimelineEvent[] = []
  const why = createClusterWhy({
    clock,
    membership,
    metrics,
    problems: clusterProblems([]).problems,
    deployments: { list: () => [] },
    timeline: {
      query: async ({ nodeId }: TimelineFilter) => ({
        events: deaths.filter((event) => event.nodeId === nodeId),
        next: undefined,
        latest: 0,
      }),
    } as unknown as ClusterWhyNeeds['timeline'],
    logs: { query: async () => ({ lines: [], total: 0, latest: 0 }) } as unknown as ClusterWhyNeeds['logs'],
  })
  assert.equal((await why.why('service', 'shop'))?.state, 'well')
  for (const [index, nodeId] of workers.entries()) {
    membership.set({ cluster: 'blue', role: 'worker', nodeId }, services, 'dead')
    deaths.push({
      id: index + 1,
      timeMs: clock.wallMs(),
      type: 'node-dead',
      kind: 'member',
      severity: 'error',
      nodeId,
      title: `${nodeId} does not answer`,
    })
  }
  const answer = await why.why('service', 'shop')
  assert.equal(answer?.state, 'down')
  assert.match(
    answer?.summary ?? '',
    /0 of 2 instances are healthy; it was running on w1, w2, which are not responding/,
  )
  assert.equal(await why.why('service', 'nothing'), undefined)
})

test("a project's services get the answers that they get alone, and what they share is read once", async (t) => {
  const clock = new SimulatedClock()
  const membership = new StubMembership('c1')
  const names = ['web', 'mail', 'stock', 'search', 'billing', 'admin']
  const services = names.map((name) => ({
    name,
    version: '1',
    description: '',
    health: 'healthy' as const,
    methods: [],
  }))
  membership.set({ cluster: 'blue', role: 'coordinator', nodeId: 'c1' }, services)

  const { problems } = clusterProblems([
    {
      id: 'service/mail',
      severity: 'error',
      title: 'mail is down',
      detail: 'It exited',
      service: 'mail',
      cause: 'exit',
    },
  ])
  const list = t.mock.method(problems, 'list')
  const query = t.mock.fn(async (_filter: TimelineFilter) => ({ events: [] }))
  const checkFirewall = t.mock.fn(async () => ({}))
  const statusOf = (service: string) => ({
    deployment: { service, requires: ['containers', 'uses'] },
    instances: [],
    problems: [],
  })
  const why = createClusterWhy({
    clock,
    membership,
    metrics: new ClusterMetrics({ clock, membership }),
    problems,
    checkFirewall,
    deployments: { list: (asked: string[]) => asked.map(statusOf) },
    timeline: { query },
    logs: { query: async () => ({ lines: [] }) },
  } as unknown as ClusterWhyNeeds)

  const together = await why.whyServices([...names, 'unknown'], { mayProbe: true })
  assert.equal(list.mock.callCount(), 1)
  assert.equal(checkFirewall.mock.callCount(), 1)
  assert.equal(query.mock.calls.filter(({ arguments: [filter] }) => !filter.service).length, 2)

  assert.deepEqual(together, await Promise.all(names.map((name) => why.why('service', name, { mayProbe: true }))))
})

test('reports a standby that cannot take over as degraded', async () => {
  const clock = new SimulatedClock()
  const membership = new StubMembership('c1')
  for (const nodeId of ['c1', 'c2']) membership.set({ cluster: 'blue', role: 'coordinator', nodeId }, [])
  const why = createClusterWhy({
    clock,
    membership,
    metrics: new ClusterMetrics({ clock, membership }),
    problems: clusterProblems([
      {
        id: 'coordinators/c2/etcd',
        severity: 'error',
        title: 'Coordinator c2 cannot take over',
        detail: 'The etcd data is missing',
        node_id: 'c2',
        cause: 'coordinator',
      },
    ]).problems,
    deployments: { list: () => [] },
    timeline: { query: async () => ({ events: [] }) } as unknown as ClusterWhyNeeds['timeline'],
    logs: { query: async () => ({ lines: [] }) } as unknown as ClusterWhyNeeds['logs'],
  })
  const answer = await why.why('node', 'c2')
  assert.equal(answer?.state, 'degraded')
  assert.match(answer?.summary ?? '', /cannot take over/)
  assert.equal((await why.why('node', 'c1'))?.state, 'well')
})
