import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasHttp2Deadlock } from '../../../src/base/system/node-version.ts'

test('the HTTP/2 deadlock is in Node.js before 24.22, in 25, and in 26 before 26.9', () => {
  for (const version of ['24.0.0', '24.21.0', '25.9.0', '26.8.2']) assert.ok(hasHttp2Deadlock(version), version)
  for (const version of ['24.22.0', '26.9.0', '26.15.1', '27.0.0']) assert.ok(!hasHttp2Deadlock(version), version)
})
