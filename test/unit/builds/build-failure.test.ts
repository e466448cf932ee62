/* failed-output.txt has what real tools printed, with shorter stack traces and paths. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { errorLines } from '../../../src/base/services/error-lines.ts'
import { buildFailure, STALE_LOCK } from '../../../src/builds/agent/build-failure.ts'
import { variableAdvice } from '../../../src/builds/coordinator/build-variables.ts'
import { commitStatusOf } from '../../../src/pushes/coordinator/repositories/commit-status.ts'
import type { Push } from '../../../src/pushes/plan/pushes.ts'

const EXPECTED: Record<string, [error: string, advice?: string]> = {
  'bundler-lock': ['gemfile changed', 'Update the lock'],
  'django-table': ['no such table: auth_user'],
  'django-variable': ["KeyError: 'SESSION_KEY'", 'did not get SESSION_KEY.'],
  drizzle: ['connect ENOENT'],
  go: ['undefined: total'],
  'go-module': ['no required module provides package modules.example/no-such-package', '//go:generate'],
  gunicorn: ["No module named 'left_out'"],
  'java-cause': ['NumberFormatException'],
  javac: ['cannot find symbol'],
  'maven-dependency': ['Could not resolve dependencies', "Correct the package's name or version"],
  'next-prerender': ['no-database-during-build', 'force-dynamic'],
  'next-syntax': ["Expected '>'"],
  'node-module': ["Cannot find module 'left-out'"],
  'node-port': ['EADDRINUSE'],
  'node-refused': ['ECONNREFUSED 127.0.0.1'],
  'node-syntax': ['SyntaxError'],
  'npm-conflict': ['ERESOLVE', 'accept each other'],
  'npm-install-script': ['Error: no binary'],
  'npm-lock': ['are in sync', 'Update the lock'],
  'npm-script': ['Missing script'],
  'php-exception': ['Class "Cart" not found'],
  'php-syntax': ['syntax error'],
  pino: ['TypeError'],
  'pnpm-lock': ['OUTDATED_LOCKFILE', 'Update the lock'],
  psql: ['connection to server'],
  'python-syntax': ['SyntaxError'],
  rails: ['uninitialized constant Payments'],
  'ruby-syntax': ['syntax error'],
  'ruby-variable': ['key not found', 'did not get SESSION_KEY.'],
  'sh-missing': ['hugo: not found'],
  'sh-syntax': ['Syntax error'],
  tsc: ['TS2322'],
  'vite-import': ['failed to resolve import "left-out"'],
  'vite-syntax': ['Unexpected token'],
}
const FAILURE = '"make" exited with code 1'
const described = (message: string): string =>
  commitStatusOf('shop', { project: 'shop', state: 'failed', message } as Push, '').description

for (const sample of readFileSync(new URL('failed-output.txt', import.meta.url), 'utf8')
  .split(/^=== /m)
  .slice(1)) {
  const [name = '', ...printed] = sample.split(/\r?\n/)
  test(`${name}: the tool's own error comes first, and advice only if it fits`, () => {
    const [error, expected] = EXPECTED[name] ?? assert.fail(name)
    // BuildKit numbers each line.
    for (const lines of [printed, printed.map((line) => `#7 ${line}`)]) {
      const quoted = errorLines(lines).slice(0, 2)
      assert.ok(quoted[0]?.includes(error), quoted[0])
      const reason = buildFailure(FAILURE, lines, [[STALE_LOCK, 'Update the lock']])
      const message = [reason, ...variableAdvice(reason, lines, ['SESSION_KEY', 'STRIPE_KEY'])].join('. ')
      const advice = message.slice(`${FAILURE}: ${quoted.join(' | ')}`.length)
      assert.ok(expected ? advice.includes(expected) : advice === '', message)
      assert.ok(described(message).includes(error), described(message))
    }
  })
}

test("a commit's status has no password, and no cause that concerns the cluster", () => {
  assert.equal(described(`${FAILURE}: Error: postgres://a:b@db`), 'Failed: Error: postgres://a:[redacted]@db')
  assert.match(described('on worker-1, the disk is almost full'), /^Failed\. For the cause/)
})

test('names a native addon that does not compile, and blames Node.js only for an error about V8', () => {
  const closing = [
    'npm error gyp ERR! cwd /app/node_modules/a/node_modules/@b/hash',
    'npm error gyp ERR! node -v v26.1.0',
  ]
  const failure = (error: string): string => buildFailure(FAILURE, [`npm error ${error}`, ...closing], [])
  assert.match(
    failure("../../nan/nan_callbacks.h:55:23: error: 'AccessorSignature' is not a member of 'v8'"),
    /AccessorSignature.*addon @b\/hash does not compile on Node\.js 26\. Upgrade/,
  )
  assert.doesNotMatch(failure('../src/a.cc:1:1: fatal error: cairo.h: No such file or directory'), /Node\.js 26/)
})

test('a usage hint at the end of the output is not quoted as the cause', () => {
  const outputs: [string[], string][] = [
    [
      ['No Django settings specified.', "Unknown command: 'assets'", "Type 'manage.py help' for usage."],
      "No Django settings specified. | Unknown command: 'assets'",
    ],
    [
      ['tar: You must specify one of the options', "Try 'tar --help' or 'tar --usage' for more information."],
      'tar: You must specify one of the options',
    ],
    [
      ['flag provided but not defined: -x', 'Usage: shop [flags]', '  -v  verbose'],
      'flag provided but not defined: -x',
    ],
    [['Usage: shop FILE'], 'Usage: shop FILE'],
  ]
  for (const [output, cause] of outputs) assert.equal(buildFailure('it failed', output, []), `it failed: ${cause}`)
})
