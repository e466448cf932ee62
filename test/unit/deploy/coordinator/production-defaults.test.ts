import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import {
  nodeEnvNotes,
  unlistedPortNotes,
  withNodeEnv,
  withProductionDefaults,
} from '../../../../src/deploy/coordinator/production-defaults.ts'
import { defaultVariables } from '../../../../src/runtime/drivers/service-variables.ts'
import { isSameDeployment } from '../../../../src/runtime/host/spec-changes.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { type Manifest, PRODUCTION_DEFAULTS } from '../../../../src/service/index.ts'

const BUILT: [Partial<Deployment>, Manifest][] = [
  [{ requires: ['builds'] }, {}],
  [{}, { container: { env: { [PRODUCTION_DEFAULTS]: '0' } } }],
]

test('a new service that we build keeps the production defaults, and an older one never gets them', () => {
  for (const [fields, manifest] of BUILT) {
    const older = fields as Deployment
    const after = (base?: Deployment): Deployment => withProductionDefaults(older, base, manifest)

    assert.equal(after(after()).hasProductionDefaults, true)
    assert.equal(after(after(older)).hasProductionDefaults, undefined)
  }
})

test('a service that we do not build gets no defaults', () => {
  assert.deepEqual(withProductionDefaults({} as Deployment, undefined, { container: {} }), {})
})

const running = (processGeneration: number): Deployment => ({ service: 'web', processGeneration }) as Deployment

test('NODE_ENV arrives with the first deploy that replaces the processes, which says so, and then stays', () => {
  const older = running(1)
  const replaced = withNodeEnv(running(2), older)

  assert.equal(withNodeEnv(running(1), undefined).nodeEnv, 'production')
  assert.equal(withNodeEnv(running(1), older).nodeEnv, undefined)
  assert.equal(replaced.nodeEnv, 'production')
  assert.equal(withNodeEnv(running(2), replaced).nodeEnv, 'production')
  assert.equal(withNodeEnv(running(2), older, { container: {} }).nodeEnv, undefined)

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
