import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ProjectScopes } from '../../../../src/deploy/coordinator/scopes/project-scopes.ts'

test('a service without its bundle may be a caller, but is not known to be one', () => {
  const deployment = { service: 'shop-web', project: 'shop', artifact: 'lost', generation: 1 }
  const state = { plans: () => [{ service: 'shop-web', generation: 1, deployments: [deployment] }] }
  const scopes = new ProjectScopes({ state, artifacts: new Map() } as never)

  assert.deepEqual([scopes.hasCallers('shop'), scopes.hasCallers('shop', { needsBundle: true })], [true, false])
})
