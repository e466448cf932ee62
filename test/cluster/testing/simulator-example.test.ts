import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'

const root = resolve(import.meta.dirname, '../../..')
const EXAMPLE = 'examples/simulation/ledger.test.ts'

test('the example in docs/reference/simulator.md is part of the example file, which passes', () => {
  const [, shown] = /```ts\n([\s\S]*?)```/.exec(readFileSync(join(root, 'docs/reference/simulator.md'), 'utf8')) ?? []
  assert.ok(shown, 'the page shows an example')
  assert.ok(readFileSync(join(root, EXAMPLE), 'utf8').includes(shown), `${EXAMPLE} contains the page's example`)
  const { status, stdout } = spawnSync(process.execPath, ['--conditions=source', '--test', EXAMPLE], {
    cwd: root,
    // With this variable set, the child would report to this test runner as one of its subtests.
    env: { ...process.env, NODE_TEST_CONTEXT: undefined },
    encoding: 'utf8',
  })
  assert.equal(status, 0, stdout)
})
