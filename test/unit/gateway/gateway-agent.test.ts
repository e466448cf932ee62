import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonValue, put } from '../../../src/base/store/control-store.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { GatewayAgent, type GatewayAgentNeeds } from '../../../src/gateway/gateway-agent.ts'
import { MemberTable } from '../../support/member-table.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { callMethod } from '../deploy/agent/node.ts'

test('only the leader can remove the plan of a gateway', async () => {
  const store = new MemoryStore()
  await put(store, 'gateway/plan/main', jsonValue({}))
  const membership = new MemberTable('w').coordinator('old', { term: 1 }).coordinator('new', { term: 2 })
  const needs = {
    store,
    log: silentLogger,
    membership,
    recovery: { backupNumber: 0 },
    process: { ended: Promise.resolve(), applySettings: () => {} },
  }
  const { service } = new GatewayAgent(needs as unknown as GatewayAgentNeeds, {
    identity: { cluster: 'test', role: 'worker', nodeId: 'w' },
    softwareVersion: '3.0.0',
  })
  const removeAs = (nodeId: string) =>
    callMethod(
      service,
      'take_plan',
      { plan: null },
      { kind: 'node', nodeId, role: 'coordinator', service: 'front_door' },
    )
  await assert.rejects(removeAs('old'), { code: 'P2P_CLUSTER_NO_LEADER' })
  assert.equal((await store.range('gateway/')).length, 1)
  await removeAs('new')
  assert.equal((await store.range('gateway/')).length, 0)
})
