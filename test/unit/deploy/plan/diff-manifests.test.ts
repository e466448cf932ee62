import assert from 'node:assert/strict'
import { test } from 'node:test'
import { diffManifests } from '../../../../src/deploy/plan/diff-manifests.ts'
import type { Manifest } from '../../../../src/service/index.ts'

const diff = (before: object, after: object) => diffManifests(before as Manifest, after as Manifest)

test('shows a changed command and user', () => {
  assert.deepEqual(diff({ container: { args: ['serve'] } }, { container: { args: ['serve', 'a b'], user: 'app' } }), [
    { path: 'command', from: 'serve', to: 'serve "a b"' },
    { path: 'container.user', from: undefined, to: 'app' },
  ])
})

test('shows where two long commands differ', () => {
  const exec = (last: string) => ({ exec: { command: 'run', args: ['x'.repeat(200), last] } })
  assert.match(diff(exec('old'), exec('new'))[0]?.to ?? '', /^…x+ new$/)
})

test('lists a setting that may hold a secret without its value', () => {
  const exec = { command: 'redis', args: ['--requirepass', 'hunter2'], files: { a: 'hunter2' } }
  const env = { DB_PASSWORD: 'hunter2', URL: 'postgres://shop:hunter2@db/shop' }
  const changes = diff({}, { exec: { ...exec, env }, health: { args: ['--password=hunter2'] } })
  assert.equal(changes.length, 5)
  assert.doesNotMatch(JSON.stringify(changes), /hunter2/)
})
