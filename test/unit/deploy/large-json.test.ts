import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { getJson } from '../../../src/base/store/control-store.ts'
import { largeJsonWrites, readLargeJson } from '../../../src/deploy/large-json.ts'
import { PLAN_BYTES_MAX } from '../../../src/deploy/signed-plan.ts'
import type { GatewayPlan } from '../../../src/gateway/contract/gateway-admin.ts'
import { decodePlan, encodePlan } from '../../../src/gateway/plan-message.ts'
import { openVault, world } from '../storage/support.ts'

test('the vault holds the largest plan, and a small one is stored as plain JSON', async (t) => {
  const vault = await openVault(world())
  t.after(() => vault.stop())
  const { store } = vault
  const largest = randomBytes(PLAN_BYTES_MAX).toString('base64').slice(0, PLAN_BYTES_MAX)

  for (const plan of ['first', largest, 'x'.repeat(2_000_000), undefined, 'last']) {
    await store.transact({ operations: await largeJsonWrites(store, 'agent/plan', plan) })
    assert.ok((await readLargeJson(store, 'agent/plan')) === plan)
  }
  assert.equal(await getJson(store, 'agent/plan'), 'last')
  assert.equal((await store.range('agent/plan')).length, 1)
})

test("a gateway's plan is compressed only if it would not fit in a message", async () => {
  const small = { thumbprint: 'x' } as GatewayPlan
  assert.equal(await encodePlan(small), JSON.stringify(small))

  const large = { thumbprint: 'x'.repeat(9_000_000) } as GatewayPlan
  const text = await encodePlan(large)
  assert.ok(text.length < 1_000_000)
  assert.deepEqual(await decodePlan(text), large)
})
