import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { type DataEvent, dataAgeOf } from '../../../../src/deploy/plan/data-history.ts'

const DIRECTORIES = ['web', 'db']

/** @param steps the code whose command ran, or the number of steps whose changes a restore has kept */
function ageOf(code: string, steps: readonly (string | number)[]): string {
  const history = steps.map((step, index): DataEvent => {
    const when = { operation: index, atMs: index }
    if (typeof step === 'number') return { ...when, kind: 'replacement', directory: 'db', restoredToMs: step }

    const run = { service: 'web', code: step, command: 'migrate', directories: DIRECTORIES, hasSucceeded: true }
    return { ...when, ...run, kind: 'release' }
  })
  const deployment = { service: 'web', code, release: { command: 'migrate' } } as Deployment
  return dataAgeOf(history, deployment, DIRECTORIES).kind
}

test("older code's command does not replace one that a restore has taken back", () => {
  assert.equal(ageOf('v3', ['v1', 'v2', 'v3', 1, 'v2']), 'older')
})

test("newer code's command does, so that the older one never runs over it", () => {
  assert.equal(ageOf('v2', ['v1', 'v2', 'v3', 1, 'v3']), 'newer')
  assert.equal(ageOf('v2', ['v1', 'v2', 'v3', 1, 'v2', 1, 'v3']), 'newer')
})

test('a command that a restore has kept is not missing after a deploy of older code', () => {
  assert.notEqual(ageOf('v2', ['v1', 'v2', 'v1', 3]), 'older')
})
