import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, test } from 'node:test'
import type { Principal } from '../../../../src/base/cluster/identity.ts'
import { FEW_RUNS, withBadPart } from '../../../support/bad-parts.ts'
import { NODE_REPORT } from '../../../../src/deploy/contract/node-report.ts'
import type { PlanReport } from '../../../../src/deploy/index.ts'
import { callMethod, PERSON } from '../agent/node.ts'
import { Cluster } from './cluster.ts'
import { fc } from '../../../support/fast-check.ts'

const AGENT: Principal = { kind: 'node', nodeId: 'w1', role: 'worker', service: 'deploy_agent' }
let cluster: Cluster

beforeEach(async () => {
  cluster = new Cluster()
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
})

afterEach(() => cluster.stop())

const call = (method: string, params: object = {}): Promise<unknown> => cluster.call(method, params, PERSON)

async function installed(version: string): Promise<void> {
  // The method validates the digest's format.
  const digest = version.replaceAll('.', '').padEnd(64, 'a')
  cluster.uploaded.set(digest, { service: 'web', version, manifest: {} })
  await call('orchestrator/install_service', { service_name: 'web', artifact: digest })
  await cluster.ended('web')
}

describe('users', () => {
  beforeEach(async () => {
    // Keep the service off the coordinator, which runs no agent in this test.
    await cluster.orchestrator.drain('c1', 'person:ada')
  })

  test("installs, inspects, scales, stops and removes services using the Python version's method names", async () => {
    await installed('1.0.0')
    const list = (await call('orchestrator/list_services')) as {
      total_installed: number
      total_running: number
      services: { deployment: { service: string } }[]
    }
    assert.deepEqual([list.total_installed, list.total_running], [1, 1])
    assert.equal(list.services[0]?.deployment.service, 'web')
    await call('orchestrator/scale_service', { service_name: 'web', count: 2 })
    await cluster.ended('web')
    const details = (await call('orchestrator/get_service_details', { service_name: 'web' })) as { running: number }
    assert.equal(details.running, 2)
    await call('orchestrator/restart_service', { service_name: 'web' })
    await cluster.ended('web')
    await call('orchestrator/stop_service', { service_name: 'web' })
    assert.deepEqual(cluster.running('web'), {})
    await call('orchestrator/start_service', { service_name: 'web' })
    await cluster.ended('web')
    const status = (await call('orchestrator/get_orchestrator_status')) as { instances: object; active_updates: number }
    assert.deepEqual([status.instances, status.active_updates], [{ wanted: 2, running: 2, healthy: 2 }, 0])
    await call('orchestrator/uninstall_service', { service_name: 'web' })
    await assert.rejects(call('orchestrator/get_service_details', { service_name: 'web' }), {
      code: 'P2P_DEPLOY_UNKNOWN_SERVICE',
    })
  })

  test('updates and rolls back through the update manager', async () => {
    await installed('1.0.0')
    const second = '2'.repeat(64)
    cluster.uploaded.set(second, { service: 'web', version: '2.0.0', manifest: {} })
    await call('update_manager/start_update', { service_name: 'web', artifact: second, strategy: 'all_at_once' })
    const active = (await call('update_manager/list_active_updates')) as {
      total: number
      updates: { to_version: string }[]
    }
    assert.deepEqual([active.total, active.updates[0]?.to_version], [1, '2.0.0'])
    assert.equal(await cluster.ended('web'), 'succeeded')
    await call('update_manager/rollback', { service_name: 'web' })
    assert.equal(await cluster.ended('web'), 'succeeded')
    const { update } = (await call('update_manager/get_update_status', { service_name: 'web' })) as {
      update: { to_version: string; state: string }
    }
    assert.deepEqual([update.to_version, update.state], ['1.0.0', 'succeeded'])
    const { history } = (await call('update_manager/get_update_history', { service_name: 'web' })) as {
      history: { state: string }[]
    }
    assert.equal(history.length, 3)
  })
})

test('allows changes only from users who call the coordinator directly', async () => {
  const services = cluster.coordinator?.services ?? []
  const changing = services.flatMap((service) =>
    Object.entries(service.methods)
      .filter(([name, { requiredRole }]) => requiredRole === 'operator' || name === 'uninstall_service')
      .map(([name]) => ({ service, name })),
  )
  assert.equal(changing.length, 9)
  for (const { service, name } of changing) {
    const refused = { code: 'P2P_RPC_ACCESS_DENIED' }
    const params = { service_name: 'web', artifact: 'a'.repeat(64), count: 1 }
    await assert.rejects(callMethod(service, name, params, AGENT), refused, name)
    await assert.rejects(callMethod(service, name, params, PERSON, 'w1'), refused, name)
  }
})

describe('a report', () => {
  const report = (changes: object = {}): PlanReport => ({ nodeId: 'w1', revision: 0, assignments: [], ...changes })
  const send = (told: object, caller: Principal): Promise<unknown> =>
    cluster.call('orchestrator/report', { report: told, started_at_ms: 1 }, caller)

  test('is accepted only from the agent of the node that it describes', async () => {
    await send(report(), AGENT)
    for (const caller of [PERSON, { ...AGENT, nodeId: 'w2' }, { ...AGENT, service: 'web' }] as Principal[]) {
      await assert.rejects(send(report(), caller), { code: 'P2P_RPC_ACCESS_DENIED' })
    }
  })

  test('loses only its unreadable parts', async () => {
    const instance = { id: 'web#1', state: 'running', health: 'healthy', restarts: 0 }
    const assignment = (service: string) => ({ service, generation: 1, hasArtifact: true, instances: [instance] })
    const read = (assignments: object[]) => NODE_REPORT.parse(report({ assignments: assignments as never }))
    await assert.rejects(send(report({ revision: -1 }), AGENT), { code: 'P2P_RPC_INVALID_PARAMS' })

    const newer = read([{ ...assignment('web'), instances: [{ ...instance, state: 'dancing' }, instance] }])
    assert.deepEqual([newer.assignments[0]?.instances.length, newer.unreadable?.length], [1, 1])
    assert.match(newer.unreadable?.[0] ?? '', /^instance of web: state: /)
    assert.equal(read(Array.from({ length: 10_000 }, () => assignment('web'))).assignments.length, 4_000)

    const good = assignment('shop')
    assert.equal(read([{ ...good, service: { toString: 1 } }, good]).assignments.length, 1)
    const property = fc.property(withBadPart(assignment('web')), ({ message }) => {
      const { assignments } = read([message, good])
      const { instances, ...shop } = assignments.at(-1) ?? assert.fail('nothing was read')
      assert.deepEqual([shop.service, instances[0]?.id], ['shop', 'web#1'])
    })
    fc.assert(property, FEW_RUNS)
  })

  test('is accepted even if a reason or caller name is too long', async () => {
    const reason = 'x'.repeat(50_000)
    const instance = { id: 'web#1', state: 'running', health: 'failing', restarts: 0, reason }
    const callers = { order: [`person:${'x'.repeat(200)}`, 'shop'] }
    const web = { service: 'web', generation: 1, hasArtifact: true, instances: [instance], failure: reason, callers }
    await send(report({ assignments: [web] }), AGENT)
    const read = NODE_REPORT.parse(report({ assignments: [web as never] })).assignments[0]
    assert.deepEqual([read?.failure?.length, read?.instances[0]?.reason?.length], [4_096, 4_096])
    assert.deepEqual(read?.callers, { order: ['shop'] })
  })

  test("is discarded once the node's process has restarted", async () => {
    await cluster.orchestrator.drain('c1', 'person:ada')
    await installed('1.0.0')
    assert.equal(cluster.orchestrator.get('web').running, 1)
    cluster.cut.add('w1')
    cluster.members.set('w1', 'worker', { startedAtMs: 99 })
    await cluster.settled()
    assert.equal(cluster.orchestrator.get('web').running, 0)
  })
})
