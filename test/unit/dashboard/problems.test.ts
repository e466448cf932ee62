import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Alerts, LiveNode } from '../../../src/api/types.ts'
import type { Attention, ServiceSummary } from '../../../dashboard/src/live/cluster-view.ts'
import { problemOfNode, problemsOf } from '../../../dashboard/src/live/problems.ts'

const service = (name: string, wanted: number, healthy: number, running = healthy): ServiceSummary => ({
  name,
  wanted,
  running,
  healthy,
  versions: ['1.0.0'],
  nodes: [],
})

const node = (nodeId: string, status: string, services: string[] = []): LiveNode =>
  ({ node_id: nodeId, status, services: Object.fromEntries(services.map((name) => [name, {}])) }) as unknown as LiveNode

const alert = (id: string, title: string, more: object = {}): Alerts['alerts'][number] => ({
  id,
  rule: id.split('/')[0] as string,
  title,
  detail: '',
  state: 'firing',
  severity: 'error',
  since: '2026-11-12T03:00:00Z',
  fired_at: '2026-11-12T03:00:10Z',
  is_flapping: false,
  ...more,
})

function troubles(facts: {
  attention?: Attention[]
  alerts?: Alerts['alerts']
  services?: ServiceSummary[]
  nodes?: LiveNode[]
}) {
  const { attention = [], alerts = [], services = [], nodes = [] } = facts
  return problemsOf({ attention, services, nodes, nodeServices: {} }, { alerts, silences: [], targets: [] })
}

test('merges several signals about one subject into one problem', () => {
  const found = troubles({
    services: [service('payments', 2, 0)],
    attention: [
      {
        id: 'service/payments',
        severity: 'error',
        title: 'Service payments fails on app-1 and 1 more',
        detail: 'connect ECONNREFUSED',
        service: 'payments',
        node_id: 'app-1',
        since: '2026-11-12T03:06:00Z',
      },
    ],
    alerts: [
      alert('service/payments', 'Service payments fails on app-1 and 1 more', { service: 'payments' }),
      alert('service/payments/ends', 'Service payments ends again and again', { service: 'payments' }),
      alert('logs/app-1', 'app-1 logs many errors', { severity: 'warning', node_id: 'app-1' }),
    ],
  })
  assert.deepEqual(
    found.map(({ headline, detail, tone }) => [headline, detail, tone]),
    [['payments is down', 'connect ECONNREFUSED', 'bad']],
  )
})

test('attributes instances lost with a dead node to that node', () => {
  const found = troubles({
    services: [service('search', 3, 2), service('web', 2, 2)],
    nodes: [node('app-2', 'dead', ['search', 'web'])],
    attention: [
      { id: 'node/app-2', severity: 'error', title: 'Node app-2 does not answer', node_id: 'app-2' },
      { id: 'service/search', severity: 'warning', title: 'Service search runs 2 of 3', service: 'search' },
    ],
  })
  assert.deepEqual(
    found.map(({ headline, hitServices }) => [headline, hitServices]),
    [['app-2 does not answer', ['search']]],
  )
})

test('sorts acknowledged problems last, marks cleared ones and includes alert-only problems', () => {
  const acknowledged = { by: 'person:kit', at: '2026-11-12T03:07:00Z' }
  const found = troubles({
    services: [service('shop', 1, 1)],
    nodes: [node('app-1', 'alive'), node('app-3', 'left')],
    alerts: [
      alert('job/backup', 'Job backup has run for 3 hours, and a run was left out', {
        service: 'backup',
        acknowledged,
      }),
      alert('service/shop', 'Service shop fails on app-1', { service: 'shop' }),
      alert('node/app-3', 'Node app-3 was shut down and has not come back', { node_id: 'app-3', severity: 'warning' }),
      alert('disk/app-1', 'The disk of app-1 is 91 % full', { node_id: 'app-1', severity: 'warning' }),
    ],
    attention: [{ id: 'disk/app-1', severity: 'warning', title: 'The disk of app-1 is 91 % full', node_id: 'app-1' }],
  })
  assert.deepEqual(
    found.map(({ headline, isGone }) => [headline, isGone]),
    [
      ['app-1’s disk is 91 % full', false],
      ['app-3 was shut down and has not come back', false],
      ['backup has run for 3 hours, and a run was left out', false],
      ['shop fails', true],
    ],
  )
})

test('builds the headline from `brief`, regardless of the title', () => {
  const attention = [
    { id: 'disk/app-1', severity: 'warning', title: 'Low on space', brief: 'disk is 91 % full', node_id: 'app-1' },
    { id: 'node/app-2', severity: 'error', title: 'Lost contact', brief: 'is not responding', node_id: 'app-2' },
  ] as const
  const found = problemsOf({ attention: [...attention], nodes: [], services: [], nodeServices: {} }, undefined)
  assert.deepEqual(
    found.map(({ headline, note }) => [headline, note]),
    [
      ['app-2 is not responding', 'is not responding'],
      ['app-1’s disk is 91 % full', 'disk is 91 % full'],
    ],
  )
})

test("does not count a service's failure as a problem of its node", () => {
  const attention: Attention[] = [
    { id: 'service/shop', severity: 'error', title: '', service: 'shop', node_id: 'app-1' },
  ]
  const found = troubles({ attention, services: [service('shop', 1, 0)], nodes: [node('app-1', 'alive', ['shop'])] })
  assert.deepEqual([found[0]?.places, problemOfNode(found, 'app-1')], [['app-1'], undefined])
})

test('treats a cleared alert as gone, and lists a service that is down first', () => {
  const found = troubles({
    services: [service('a', 1, 1), service('b', 1, 1), service('c', 1, 0)],
    alerts: [alert('service/a/ends', 'Service a is in a crash loop', { service: 'a', is_cleared: true })],
    attention: [
      { id: 'service/b/calls', severity: 'error', title: '', service: 'b', since: '2026-11-12T03:00:00Z' },
      { id: 'service/c', severity: 'error', title: '', service: 'c', since: '2026-11-12T04:00:00Z' },
    ],
  })
  assert.deepEqual(
    found.map(({ name, isGone }) => `${name} ${isGone}`),
    ['c false', 'b false', 'a true'],
  )
})
