import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deployment } from '../plan/fixture.ts'
import { TestNode } from './node.ts'

test("vouches for a planned bundle only while the plan's signer is trusted", async (t) => {
  const node = await new TestNode().start()
  t.after(() => node.stop())
  const planned = deployment()
  await node.take({ assignments: [{ service: 'shop', generation: 1, instances: 1, deployment: planned }] })
  assert.deepEqual([node.agent.vouchesFor(planned.artifact), node.agent.vouchesFor('other')], [true, false])
  node.verifier = { verify: () => undefined }
  assert.equal(node.agent.vouchesFor(planned.artifact), false)
})
