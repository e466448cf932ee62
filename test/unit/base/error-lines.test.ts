import assert from 'node:assert/strict'
import { test } from 'node:test'
import { errorLines } from '../../../src/base/services/error-lines.ts'

test('access logs, warnings and names that contain "error" are not errors', () => {
  const lines = [
    '127.0.0.1 - - [31/Dec/2026 10:00:00] "GET /error HTTP/1.1" 500 -',
    'GET /missing 500 3.1 ms',
    'npm warn deprecated inflight@1.0.6: cannot be used',
    '+ http-errors 2.0.0',
    'dist/error.js 1 kB',
    'Found 0 errors',
    '{"level":30,"msg":"request failed"}',
  ]
  assert.deepEqual(errorLines(lines), [])
})

test('a JSON record or an entry of several lines gives its message, and then its place in the app', () => {
  const stack = 'TypeError: x is not a function\n    at f (/app/node_modules/a/a.js:1:1)\n    at g (/app/server.js:4:2)'
  for (const entry of [stack, JSON.stringify({ level: 50, err: { stack }, msg: 'request errored' })])
    assert.deepEqual(errorLines(['listening', entry]), ['TypeError: x is not a function', 'at g (/app/server.js:4:2)'])
  assert.deepEqual(errorLines(['{"level":"error","message":"no tenant"}']), ['Error: no tenant'])
})
