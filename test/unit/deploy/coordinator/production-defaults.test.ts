import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment, DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { variableRefusals } from '../../../../src/deploy/coordinator/check-variables.ts'
import {
  nodeEnvNotes,
  productionDefaultsNotes,
  unlistedPortNotes,
  withStartDefaults,
} from '../../../../src/deploy/coordinator/production-defaults.ts'
import { defaultVariables } from '../../../../src/runtime/drivers/service-variables.ts'
import { isSameDeployment } from '../../../../src/runtime/host/spec-changes.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { type Manifest, PRODUCTION_DEFAULTS } from '../../../../src/service/index.ts'

const BUILT: [Partial<Deployment>, Manifest][] = [
  [{ requires: ['builds'] }, {}],
  [{}, { container: { env: { [PRODUCTION_DEFAULTS]: '0' } } }],
]

const running = (processGeneration: number): Deployment => ({ service: 'web', processGeneration }) as Deployment

test('a service that we build gets the production defaults with its next processes, and the plan names the opt-outs', () => {
  for (const [fields, manifest] of BUILT) {
    const without = { ...running(1), ...fields }
    const replaced = withStartDefaults({ ...without, processGeneration: 2 }, without, manifest)

    assert.equal(withStartDefaults(without, undefined, manifest).hasProductionDefaults, true)
    assert.equal(withStartDefaults(without, without, manifest).hasProductionDefaults, undefined)
    assert.equal(replaced.hasProductionDefaults, true)

    const optedOut = { ...replaced, env: { [PRODUCTION_DEFAULTS]: '0' } }
    assert.match(productionDefaultsNotes(without, replaced, manifest).join(), /set P2P_PRODUCTION_DEFAULTS: "0"/)
    assert.deepEqual(productionDefaultsNotes(without, optedOut, { ...manifest, readOnly: true }), [])
    assert.deepEqual(productionDefaultsNotes(replaced, replaced, manifest), [])
  }
})

test('a deploy accepts the opt-out that the plan names, and no other variable of P2P Core', () => {
  const refusals = (name: string): string[] =>
    variableRefusals({} as DeployRequest, {
      deployment: { ...running(1), env: { [name]: '0' } },
      manifest: { container: {} },
    })

  assert.deepEqual(refusals(PRODUCTION_DEFAULTS), [])
  assert.match(refusals('P2P_TOKEN').join(), /is reserved/)
})

test('a service that we do not build gets no production defaults', () => {
  assert.equal(withStartDefaults(running(1), undefined, { container: {} }).hasProductionDefaults, undefined)
})

test('NODE_ENV arrives with the first deploy that replaces the processes, which says so, and then stays', () => {
  const older = running(1)
  const replaced = withStartDefaults(running(2), older)

  assert.equal(withStartDefaults(running(1), undefined).nodeEnv, 'production')
  assert.equal(withStartDefaults(running(1), older).nodeEnv, undefined)
  assert.equal(replaced.nodeEnv, 'production')
  assert.equal(withStartDefaults(running(2), replaced).nodeEnv, 'production')
  assert.equal(withStartDefaults(running(2), older, { container: {} }).nodeEnv, undefined)

  assert.match(nodeEnvNotes(older, replaced, {}).join(), /web now runs with NODE_ENV=production/)
  assert.deepEqual(nodeEnvNotes(replaced, replaced, {}), [])
  assert.deepEqual(nodeEnvNotes(older, replaced, { env: { NODE_ENV: 'staging' } }), [])
  assert.deepEqual(nodeEnvNotes(older, replaced, { exec: { command: './server', args: [], env: {} } }), [])

  const withNet = { permissions: { net: true, childProcess: false, read: [], write: [] } }
  assert.match(unlistedPortNotes(older, replaced, withNet).join(), /closed to other machines/)
  assert.deepEqual(unlistedPortNotes(replaced, replaced, withNet), [])
})

test('an upgraded node neither restarts a program for NODE_ENV nor gives it to a deployment that has none', () => {
  const recorded = { name: 'web', generation: 1 } as ServiceSpec

  assert.ok(isSameDeployment({ ...recorded, nodeEnv: 'production' }, recorded))
  assert.deepEqual(defaultVariables(recorded), {})
  assert.deepEqual(defaultVariables({ ...recorded, nodeEnv: 'development' }), { NODE_ENV: 'development' })
})
