import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LogLine } from '../../../../src/telemetry/contract/log-line.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { routingProblems } from '../../../../src/telemetry/problems/host-problems.ts'
import { clusterProblems, deployed, listOf, member } from './support.ts'

test("reports a spike in a node's errors, unless the lines arrive late", () => {
  const { clock, problems } = clusterProblems([])
  const found = () => problems.list().all.map(({ id }) => id)
  const log = (nodeId: string, timeMs: number) => {
    const line: LogLine = {
      cursor: 0,
      nodeId,
      seq: 0,
      timeMs,
      receivedMs: timeMs,
      clockOffsetMs: 0,
      level: 'ERROR',
      logger: 'Shop',
      message: 'No answer',
      fieldsJson: '{}',
      traceId: '',
    }
    for (let i = 0; i < 30; i++) problems.count(line)
  }
  log('w1', clock.wallMs() - 301_000)
  assert.deepEqual(found(), [])
  log('w2', clock.wallMs())
  assert.deepEqual(found(), ['logs/w2'])
})

test('reports a memory shortage with its victim for ten minutes, and not as a crash loop', () => {
  const { clock, problems } = clusterProblems([])
  const fields = { event: 'service-ended', outcome: 'memory-shortage', cause: 'out-of-memory', instance: 'images#1' }
  const line = { nodeId: 'w1', timeMs: clock.wallMs(), logger: 'Services', fieldsJson: JSON.stringify(fields) }
  for (let i = 0; i < 6; i++) problems.count(line as LogLine)
  assert.deepEqual(
    problems.list().all.map(({ id, cause, detail }) => [id, cause, detail]),
    [['memory/w1', 'out-of-memory', 'The kernel killed processes of images in the last 10 minutes.']],
  )
  clock.advance(600_000)
  assert.deepEqual(problems.list().all, [])
})

test('a site without an instance is explained by the node that it has just lost, but not by an old loss', () => {
  const host = { host: 'shop.example', name: 'shop.example', service: 'web', recent: { requests: 0, failures: 0 } }
  const outages = routingProblems({
    nowMs: 0,
    gateways: [{ nodeId: 'a', status: 'alive', problem: undefined }],
    hosts: [{ ...host, instances: 'none-running' }],
  })
  const death: Finding = { id: 'node/c', cause: 'node-down', severity: 'error', title: '', detail: '', node_id: 'c' }
  const lost = member('c', 'dead', ['web'])
  const { clock, problems } = clusterProblems([...outages, death], [], [lost])
  const groups = () => problems.list().groups.map(({ id, impact, hosts }) => [id, impact, hosts])

  lost.sinceMs = clock.wallMs()
  assert.deepEqual(groups(), [['node/c', 'site-down', ['shop.example']]])
  clock.advance(300_000)
  assert.deepEqual(groups(), [
    ['host/shop.example', 'site-down', ['shop.example']],
    ['node/c', 'indirect', []],
  ])
})

test('the site of a stopped project is advised to start the project, and not one of its services', () => {
  const host = { host: 'shop.example', name: 'shop.example', service: 'shop-web', instances: 'none-wanted' } as const
  const gateways = [{ nodeId: 'w1', status: 'alive' }] as Parameters<typeof routingProblems>[0]['gateways']
  const findings = routingProblems({ nowMs: 0, gateways, hosts: [{ ...host, recent: { requests: 0, failures: 0 } }] })
  const remedyIf = (stopped: string[]) => {
    const services = ['shop-web', 'shop-db'].map((name) => {
      const { deployment } = deployed(name)
      return deployed(name, { deployment: { ...deployment, project: 'shop', isStopped: stopped.includes(name) } })
    })
    return listOf(findings, services).all[0]?.remedy ?? ''
  }

  assert.match(remedyIf(['shop-web', 'shop-db']), /p2p start shop\. /)
  assert.match(remedyIf(['shop-web']), /p2p start shop-web\. /)
})
