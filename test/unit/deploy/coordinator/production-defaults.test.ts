import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { withProductionDefaults } from '../../../../src/deploy/coordinator/production-defaults.ts'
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
