import assert from 'node:assert/strict'
import { test } from 'node:test'
import { benchGateway } from '../../../bench/gateway.ts'

test('the gateway benchmark measures each kind of request', async () => {
  const costs = await benchGateway({ rounds: 1, requests: 100, megabytes: 2, connections: 10 })
  for (const [kind, ofProxies] of Object.entries(costs)) {
    assert.ok((ofProxies.get('P2P Core')?.[0] ?? -1) >= 0, kind)
  }
})
