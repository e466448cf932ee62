import assert from 'node:assert/strict'
import { test } from 'node:test'
import { forwardOwnGateway } from '../../../src/gateway/tunnel/tunnel-forwarder.ts'
import { FORWARD_PROTOCOL, NODE_HEADER } from '../../../src/gateway/tunnel/tunnel-protocol.ts'
import { createTestAuthority } from '../transport/certificates.ts'
import { requestHttp1, startTestNode } from '../transport/nodes.ts'

test('forwards nothing for clients other than its own gateway', async (t) => {
  const authority = await createTestAuthority('test')
  const node = await startTestNode(authority, 'a', { limits: { stopGraceMs: 50 } })
  t.after(node.stop)
  const stream = t.mock.method(node.peers.paths, 'stream')
  forwardOwnGateway({ ...node, paths: node.peers.paths }, 'a')
  const headers = { connection: 'Upgrade', upgrade: FORWARD_PROTOCOL, [NODE_HEADER]: 'b' }
  for (const client of [{}, { material: await authority.issue({ nodeId: 'c' }) }]) {
    assert.equal((await requestHttp1(node.port, '/', undefined, { headers, ...client })).status, 403)
  }
  assert.equal(stream.mock.callCount(), 0)
})
