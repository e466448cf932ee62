import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { errorLines, withError } from '../../../src/base/services/error-lines.ts'
import { exitText } from '../../../src/runtime/processes/exit-text.ts'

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

test("a failed request's error is found behind the prefixes of Rails, Django and PHP", () => {
  const tag = '[14d79d8e-8f3e-4168-a3bf-b9b1a187c40b]'
  const fatal = `F, [2026-12-31T16:25:32.188651 #2] FATAL -- : ${tag}`
  const record = JSON.stringify({ level: 'CRITICAL', message: fatal })
  assert.deepEqual(errorLines([fatal, record, `${tag} Completed 500 Internal Server Error in 43ms`]), [])
  assert.deepEqual(errorLines([fatal, `${tag} KeyError (no cart):`, tag, `${tag} app/shop.rb:7`]), [
    'KeyError (no cart): app/shop.rb:7',
  ])
  const django = ['Failed to read .env', "ERROR:django.request:Internal Server Error: /: KeyError: 'cart'"]
  assert.deepEqual(errorLines(django), ["KeyError: 'cart'"])
  const php = [
    'PHP Warning:  fopen(a.txt): Failed to open stream: Read-only file system in index.php on line 4',
    'PHP Fatal error:  Uncaught TypeError: fwrite(): Argument #1 must be of type resource, bool given in index.php:4',
    '127.0.0.1:44176 [500]: GET / - Uncaught TypeError: fwrite() in index.php:4',
  ]
  const file = `/var/lib/p2p-core/bundles/${'7b'.repeat(32)}/index.php`
  const logged = php.map((line) => `[3] [Thu Dec 31 16:28:03 2026] ${line.replace('index.php', file)}`)
  assert.deepEqual(errorLines(logged), php.slice(0, 2))
})

test("a validator's findings are quoted with the names of the variables", () => {
  const fields = { AUTH_TOKEN: ['Must be set in production'], MAIL_URL: ['Invalid url'] }
  const issues = [{ code: 'invalid_type', path: ['AUTH_TOKEN'], message: 'Required' }, { path: ['MAIL_URL'] }]
  const outputs = [
    `Invalid env:\n${JSON.stringify(fields, null, 2)}`,
    `ZodError: ${JSON.stringify(issues, null, 2)}\n    at parse (/app/node_modules/zod/a.js:1:1)`,
    `Invalid environment variables: ${inspect(fields, { breakLength: 50 })}\nError: Invalid environment variables`,
  ]
  for (const output of outputs) {
    const lines = output.split('\n')
    const tail = lines.map((text) => ({ level: 'WARNING' as const, text }))
    for (const text of [withError('failed', lines), exitText({ code: 1, signal: null }, tail, undefined)])
      assert.match(text, /^[^|]*AUTH_TOKEN[^|]*MAIL_URL/, output)
  }
  const wrapped = ['Failed to start: {', 'reason: Error: connect ECONNREFUSED', '}']
  assert.equal(errorLines(wrapped)[0], wrapped[1])
})
