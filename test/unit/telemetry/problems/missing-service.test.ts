import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProblems, ClusterMetrics, createClusterWhy } from '../../../../src/telemetry/coordinator/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { StubMembership } from '../../service/support/node.ts'

/** A coordinator with one desired instance of `db` that no node reports. */
function coordinator(status: object) {
  const clock = new ManualClock()
  const membership = new StubMembership('c1')
  membership.set({ cluster: 'blue', role: 'coordinator', nodeId: 'c1' }, [])
  const wanted = () =>
    new Map([
      ['db', 1],
      ['stopped', 0],
    ])
  const deployed = {
    deployment: { service: 'db' },
    wanted: 1,
    running: 0,
    healthy: 0,
    instances: [],
    problems: [],
    ...status,
  }
  const metrics = new ClusterMetrics({ clock, membership, wanted, deployed: () => [deployed as never] })
  const needs = {
    clock,
    membership,
    metrics,
    deployments: { list: () => [deployed], drains: () => new Map() },
    findings: () => metrics.findings(),
    isRevoked: () => false,
    timeline: { query: async () => ({ events: [] }) },
    logs: { query: async () => ({ lines: [] }) },
  }
  const problems = new ClusterProblems(needs as never)
  const problemsAfter = (ms: number): string[] => {
    clock.advance(ms)
    return problems
      .list()
      .groups.filter(({ service }) => service)
      .map(({ title, detail }) => `${title}: ${detail}`)
  }
  return { problemsAfter, why: () => createClusterWhy({ ...needs, problems } as never).why('service', 'db') }
}

const REASONS: [status: object, reason: string][] = [
  [{ problems: ['w1: the secret is missing'] }, 'w1: the secret is missing'],
  [
    { move: { state: 'copying', phase: 'copying', from: 'w1', to: 'w2', reason: 'w2 is not responding' } },
    'db is being moved from w1 to w2: w2 is not responding',
  ],
]

for (const [status, reason] of REASONS) {
  test(`reports a service that is not running anywhere, and p2p why agrees: ${reason}`, async () => {
    const { problemsAfter, why } = coordinator(status)
    assert.deepEqual([problemsAfter(0), problemsAfter(20_000)], [[], []], 'nodes get time for their first report')
    assert.deepEqual(
      [problemsAfter(10_000), problemsAfter(10_000)],
      [[], [`Service db is running 0 of 1 instances: ${reason}`]],
    )
    const answer = await why()
    assert.deepEqual([answer?.state, answer?.cause?.text.toLowerCase()], ['down', `${reason}.`])
  })
}
