import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PROBLEM_CAUSE, PROBLEM_GROUP } from '../../../../src/telemetry/contract/problem.ts'
import { remedyOf } from '../../../../src/telemetry/problems/causes.ts'
import { type HostFacts, routingProblems } from '../../../../src/telemetry/problems/host-problems.ts'
import { machineProblems, memberProblems } from '../../../../src/telemetry/problems/node-problems.ts'
import { type ServiceFacts, serviceProblems } from '../../../../src/telemetry/problems/service-problems.ts'
import { deployed, listOf, member } from './support.ts'

const service = (name: string, wanted: number, healthy: number, more: Partial<ServiceFacts> = {}) =>
  serviceProblems({ name, wanted, healthy, running: healthy, starting: 0, failing: [], ...more })

function site(more: Partial<HostFacts>, problem?: string) {
  const host = { host: 'shop.example', name: 'shop.example', service: 'shop', recent: { requests: 0, failures: 0 } }
  return routingProblems({
    nowMs: 0,
    gateways: [{ nodeId: 'edge', status: 'alive', problem }],
    hosts: [{ ...host, ...more }],
  })
}

test('groups a failing service with its site, and names the cause', () => {
  const failing = [{ nodeId: 'app-1', reason: 'killed', cause: 'out-of-memory' as const }]
  const { groups } = listOf([...site({ instances: 'none-running' }), ...service('shop', 2, 0, { failing })])
  assert.deepEqual(
    groups.map((one) => [one.headline, one.cause, one.impact, one.subject.kind, one.hosts, one.nodes]),
    [['shop is down', 'out-of-memory', 'site-down', 'service', ['shop.example'], ['app-1']]],
  )
  assert.deepEqual(PROBLEM_GROUP.parse(groups[0]), groups[0])
})

test('reports a site whose service is removed, stopped or without instances, unless it is paused', () => {
  for (const [instances, cause] of [
    ['unknown-service', 'service-missing'],
    ['none-wanted', 'stopped'],
    ['none-running', 'no-instance'],
  ] as const) {
    const { groups } = listOf(site({ instances }))
    assert.deepEqual(
      groups.map((one) => [one.headline, one.cause]),
      [['shop.example is down', cause]],
    )
    assert.deepEqual(listOf(site({ instances, isPaused: true })).groups, [])
  }
})

test('attributes lost instances, a gateway and its sites to their dead node', () => {
  const dead = member('edge', 'dead', ['search', 'web'])
  const findings = [
    ...memberProblems(dead),
    ...service('search', 3, 2),
    ...service('web', 2, 2),
    ...site({}, 'Offline'),
  ]
  assert.deepEqual(
    listOf(findings, [], [dead]).groups.map((one) => [one.headline, one.impact, one.services, one.hosts]),
    [['edge is not responding', 'site-down', ['search'], ['shop.example']]],
  )
})

test('ranks by the effect on visitors, not by age', () => {
  const disk = { percent: 91, free: 1 }
  const job = { runs: [{ atMs: 1, nodeId: 'app-1', state: 'failed' as const, exit: 'exited with code 1' }] }
  const { groups } = listOf(
    [
      ...machineProblems({ nodeId: 'app-1', disk, diskPercentPerHour: 0, clockBehindMs: 0, certificate: undefined }, 0),
      ...service('b', 1, 1, { recent: { requests: 10, failures: 10 } }),
      ...service('c', 1, 0),
      ...site({ recent: { requests: 20, failures: 20 } }),
    ],
    [deployed('nightly', { job })],
  )
  assert.deepEqual(
    groups.map(({ headline }) => headline),
    [
      'shop.example is returning errors',
      'c is down',
      'b is returning errors',
      'nightly failed in its last run',
      'app-1’s disk is 91 % full',
    ],
  )
})

test('every cause has a complete remedy', () => {
  for (const cause of PROBLEM_CAUSE.options) {
    assert.match(remedyOf({ cause, service: 's', node_id: 'n', host: 'h' }), /^[^{}]+$/)
  }
})

test('the remedy for logged errors tells the node from the service', () => {
  assert.match(
    remedyOf({ cause: 'log-errors', service: 's', node_id: 'n' }),
    /--node n .* the service's errors: p2p logs s /,
  )
})
