import assert from 'node:assert/strict'
import { suite, test } from 'node:test'
import { DeployError } from '../../../src/base/errors.ts'
import type { ReleasePointer } from '../../../src/upgrades/agent/release-pointer.ts'
import type { Assignment } from '../../../src/deploy/model.ts'
import type { NodeServices } from '../../../src/upgrades/agent/service-recovery.ts'
import type { InstanceFacts, ServiceState } from '../../../src/runtime/index.ts'
import { NEW, UpgradingNode } from './upgrading-node.ts'

const MINUTE_MS = 60_000

/** Creates a node that has just restarted into the new release. */
async function switched(services?: NodeServices): Promise<UpgradingNode> {
  const node = await new UpgradingNode().start()
  if (services) node.services = services
  await node.order()
  await node.clock.runUntil(() => node.restarts.length > 0, MINUTE_MS)
  await node.restart(NEW, node.pointer as ReleasePointer)
  return node
}

/** Describes planned services with one instance each. */
function running(instances: Record<string, Partial<InstanceFacts>>): NodeServices {
  const entries = Object.entries(instances)
  const healthy = { state: 'running', health: 'healthy', restarts: 0 }
  return {
    states: entries.map(([name, facts]) => ({ name, instances: [{ ...healthy, ...facts }] }) as ServiceState),
    assignments: entries.map(
      ([service]) => ({ service, instances: 1, deployment: { deadlineMs: 30_000 } }) as Assignment,
    ),
  }
}

const CRASHING = { state: 'backoff', restarts: 5, reason: 'exited with code 1' } as const

suite('watching services after an upgrade', () => {
  test('confirms only once the services that were healthy are healthy again', async () => {
    const node = await switched(running({ web: {}, broken: CRASHING, flapping: { restarts: 9 } }))
    const others = { broken: CRASHING, flapping: CRASHING }
    node.services = running({ web: { state: 'starting' }, ...others })
    node.agent.ready()
    await node.clock.run(2 * MINUTE_MS)
    assert.deepEqual([node.state, node.told.at(-1)?.upgrade?.reason], ['watching', 'web has 0 of 1 instances healthy'])
    assert.equal(node.pointer?.isConfirmed, true, 'the launcher would roll an unconfirmed release back by now')
    await node.restart(NEW, node.pointer as ReleasePointer)
    node.agent.ready()
    await node.clock.run(MINUTE_MS)
    assert.equal(node.state, 'watching', 'a restart does not end the watch')
    node.services = running({ web: {}, ...others })
    assert.ok(await node.clock.runUntil(() => node.state === 'done', MINUTE_MS))
    await node.agent.stop()
  })

  for (const [what, web] of [
    ['keeps crashing', CRASHING],
    ['never starts', { state: 'starting' }],
    ['fails its health check', { health: 'failing' }],
  ] as const) {
    test(`rolls back if a service ${what}`, async () => {
      const node = await switched(running({ web: {} }))
      node.services = running({ web })
      node.agent.ready()
      assert.ok(await node.clock.runUntil(() => node.restarts.length === 2, 6 * MINUTE_MS))
      assert.equal(node.pointer?.current, null)
      assert.match(node.pointer?.failed?.reason ?? '', /^web has 0 of 1 instances healthy.*Fix or stop web/)
      await node.agent.stop()
    })
  }

  test('stays on the new release if the previous one could not start, and accepts another upgrade', async () => {
    const node = await switched(running({ web: {} }))
    node.services = running({ web: CRASHING })
    node.startProblems = { installed: 'node.yaml:3:1: unknown key' }
    node.agent.ready()
    assert.ok(await node.clock.runUntil(() => node.state === 'failed', 6 * MINUTE_MS))
    assert.match(node.told.at(-1)?.upgrade?.reason ?? '', /^Still running 4\.0\.1, .*node\.yaml:3:1.* web has 0 of 1/)
    assert.deepEqual([node.restarts.length, node.pointer?.current, node.pointer?.isConfirmed], [1, NEW, true])
    await node.order('u2')
    assert.ok(await node.clock.runUntil(() => node.restarts.length === 2, MINUTE_MS))
    await node.agent.stop()
  })

  test('does not wait for a service that has left the plan', async () => {
    const node = await switched(running({ web: {} }))
    node.services = running({})
    node.agent.ready()
    assert.ok(await node.clock.runUntil(() => node.state === 'done', MINUTE_MS))
    await node.agent.stop()
  })

  test('requires every service if the previous release did not record their health', async () => {
    const node = await switched(running({ web: CRASHING }))
    await node.restart(NEW, { ...(node.pointer as ReleasePointer), upgrade: 'begun by an earlier release' })
    node.agent.ready()
    assert.ok(await node.clock.runUntil(() => node.restarts.length === 2, MINUTE_MS))
    await node.agent.stop()
  })
})

suite('upgrading a node', () => {
  test('stores the pointer to the fetched release before restarting', async () => {
    const node = await new UpgradingNode().start()
    await node.order()
    assert.ok(await node.clock.runUntil(() => node.restarts.length > 0, MINUTE_MS))
    assert.deepEqual(node.pointer?.current, NEW)
    assert.deepEqual([node.pointer?.previous, node.pointer?.isConfirmed, node.pointer?.hadCompany], [null, false, true])
    assert.deepEqual(node.restarts, ['upgrading to version 4.0.1'])
    // A restarted coordinator sends the same request again.
    await node.order()
    await node.clock.run(MINUTE_MS)
    assert.equal(node.restarts.length, 1)
    await node.agent.stop()
  })

  test('confirms the new release once it is ready, has reached another member and has stayed healthy', async () => {
    const node = await switched()
    await node.clock.run(MINUTE_MS)
    assert.equal(node.pointer?.isConfirmed, false, 'not before it is ready')
    assert.equal(node.state, 'watching')
    node.members.set('c1', 'coordinator', { status: 'dead' })
    node.agent.ready()
    await node.clock.run(MINUTE_MS)
    assert.equal(node.pointer?.isConfirmed, false, 'not while it has lost contact with its peers')
    node.members.set('c1', 'coordinator', {
      services: [{ name: 'upgrades', version: '', description: '', health: 'healthy', methods: [] }],
    })
    assert.ok(await node.clock.runUntil(() => node.state === 'done', MINUTE_MS))
    assert.equal(node.pointer?.isConfirmed, true)
    assert.deepEqual(node.kept, [[NEW.digest]])
    await node.agent.stop()
  })

  test('does not require a peer if the node had none before', async () => {
    const node = new UpgradingNode()
    await node.start()
    node.members.set('c1', 'coordinator', { status: 'dead' })
    await node.order()
    await node.clock.runUntil(() => node.restarts.length > 0, MINUTE_MS)
    assert.equal(node.pointer?.hadCompany, false)
    await node.agent.stop()
  })

  test('reports a rollback with its reason', async () => {
    const node = await switched()
    const { upgrade } = node.pointer as ReleasePointer
    const failed = { ...NEW, reason: 'exited with code 1: broken' }
    const back = { ...(node.pointer as ReleasePointer), current: null, isConfirmed: true, failed }
    await node.restart(null, back)
    assert.ok(await node.clock.runUntil(() => node.state === 'returned', MINUTE_MS))
    assert.deepEqual(node.told.at(-1)?.upgrade, { key: upgrade, state: 'returned', reason: failed.reason })
    await node.agent.stop()
  })

  test('changes nothing if the release could not start', async () => {
    const node = await new UpgradingNode().start()
    node.startProblems = { [NEW.version]: 'node.yaml:3:1: unknown key' }
    await node.order()
    assert.ok(await node.clock.runUntil(() => node.state === 'failed', MINUTE_MS))
    assert.match(node.told.at(-1)?.upgrade?.reason ?? '', /nothing was changed: node\.yaml:3:1/)
    assert.deepEqual([node.restarts, node.pointer], [[], undefined])
    await node.agent.stop()
  })

  const faults: [string, Partial<UpgradingNode['faults']>, RegExp][] = [
    ['cannot be fetched', { fetch: new DeployError('P2P_ARTIFACT_UNAVAILABLE', 'nobody has it') }, /nobody has it/],
    [
      'does not fit on the disk',
      { fetch: new DeployError('P2P_ARTIFACT_NO_ROOM', 'the disk is full') },
      /disk is full/,
    ],
    ['lacks a package', { prepare: new DeployError('P2P_BUNDLE_DEPENDENCY', 'needs zod ^9') }, /needs zod \^9/],
    ['cannot be saved', { save: new Error('ENOSPC: no space left on device') }, /ENOSPC/],
  ]
  for (const [what, fault, reason] of faults) {
    test(`changes nothing if the release ${what}, and accepts a later request`, async () => {
      const node = await new UpgradingNode().start()
      node.faults = fault
      await node.order()
      assert.ok(await node.clock.runUntil(() => node.state === 'failed', MINUTE_MS))
      assert.match(node.told.at(-1)?.upgrade?.reason ?? '', reason)
      assert.deepEqual([node.pointer, node.restarts], [undefined, []])
      node.faults = {}
      await node.order('u2')
      assert.ok(await node.clock.runUntil(() => node.restarts.length === 1, MINUTE_MS))
      await node.agent.stop()
    })
  }

  test('rejects a bundle that is not a release or has the wrong version', async () => {
    for (const manifest of [{ kind: 'exec' as const }, { version: '9.9.9' }]) {
      const node = await new UpgradingNode().start()
      node.manifest = { ...node.manifest, ...manifest }
      await node.order()
      assert.ok(await node.clock.runUntil(() => node.state === 'failed', MINUTE_MS))
      assert.match(node.told.at(-1)?.upgrade?.reason ?? '', /not P2P Core 4\.0\.1/)
      await node.agent.stop()
    }
  })

  test("accepts requests only from a coordinator's upgrades service, and only if the process is replaceable", async () => {
    const node = await new UpgradingNode().start()
    const denied = { code: 'P2P_RPC_ACCESS_DENIED' }
    await assert.rejects(node.order('u1', { kind: 'person', name: 'ada', role: 'admin' }), denied)
    await assert.rejects(node.order('u1', { kind: 'node', nodeId: 'c1', role: 'worker', service: 'upgrades' }), denied)
    await assert.rejects(
      node.order('u1', { kind: 'node', nodeId: 'c1', role: 'coordinator', service: 'orchestrator' }),
      denied,
    )
    node.faults.replace = new DeployError('P2P_DEPLOY_REFUSED', 'on Windows …')
    await assert.rejects(node.order(), { code: 'P2P_DEPLOY_REFUSED' })
    assert.equal(node.pointer, undefined)
    await node.agent.stop()
  })
})
