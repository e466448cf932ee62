import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withPortHint } from '../../../../src/runtime/host/port-hint.ts'

test('explains how to declare a port that is in use but missing from the manifest', () => {
  for (const reason of [
    'main.js:3:15: Error: listen EADDRINUSE: address already in use :::8088',
    '2026/08/01 10:45:12 [emerg] bind() to 0.0.0.0:8088 failed (98: Address already in use)',
    'listen tcp :8088: bind: address already in use',
    'Web server failed to start. Port 8088 was already in use.',
  ]) {
    assert.match(withPortHint(reason, {}), /"ports": \{ "web": 8088 \}/)
    assert.equal(withPortHint(reason, { ports: { web: 8_088 } }), reason)
  }
  assert.match(withPortHint('OSError: [Errno 98] Address already in use', {}), /"web": NUMBER/)
  assert.match(
    withPortHint('OSError: [Errno 98] Address already in use', { ports: { web: 7_070 } }),
    /another process on this machine is using port 7070/,
  )
  assert.equal(withPortHint('connect ECONNREFUSED 127.0.0.1:8088', {}), 'connect ECONNREFUSED 127.0.0.1:8088')
})
