import assert from 'node:assert/strict'
import { test } from 'node:test'
import { rolledBackTo } from '../../../../src/deploy/coordinator/rollback.ts'
import { deployment } from '../plan/fixture.ts'

/** Versions 2 to 5 of each secret are stored. */
const SECRETS = { version: (_name: string, wanted?: number) => (wanted !== undefined && wanted >= 2 ? wanted : 5) }
const secrets = { PASSWORD: 'db' }

test('restores an earlier version with the current count, placement and secrets', () => {
  const earlier = deployment({ generation: 1, artifact: 'old', secrets, secretVersions: { db: 3 }, count: 9 })
  const present = deployment({ generation: 2, artifact: 'new', secrets, secretVersions: { db: 4 }, count: 2 })
  const { artifact, count, secretVersions, reason } = rolledBackTo(earlier, present, SECRETS)
  assert.deepEqual([artifact, count, secretVersions], ['old', 2, { db: 5 }])
  assert.match(reason, /^rollback to generation 1 \([\d.]+\)$/)
})

test('names no version in the reason if the service is unversioned', () => {
  const earlier = deployment({ generation: 1, artifact: 'old', version: '0.0.0' })
  assert.equal(rolledBackTo(earlier, deployment({ generation: 2 }), SECRETS).reason, 'rollback to generation 1')
})

test('restores the earlier secret values if only secrets have changed', () => {
  const earlier = deployment({ generation: 1, secrets, secretVersions: { db: 3 } })
  const present = deployment({ generation: 2, secrets, secretVersions: { db: 4 } })
  const { secretVersions, reason } = rolledBackTo(earlier, present, SECRETS)
  assert.deepEqual(secretVersions, { db: 3 })
  assert.match(reason, /with its original secrets$/)
  const lost = { ...earlier, secretVersions: { db: 1 } }
  assert.deepEqual(
    rolledBackTo(lost, present, SECRETS).secretVersions,
    { db: 5 },
    'a version that is no longer stored falls back to the latest',
  )
})
