import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fromStoredRequest, toStoredRequest } from '../../../../src/deploy/coordinator/operations/stored-rights.ts'

test('the rights of a waiting deploy are stored in the fields that 3.10 reads and writes', () => {
  const service = 'shop-web'
  const services = ['shop-web']
  const projectLimit = { project: 'shop', secrets: ['shop-web/env'] }
  for (const [rights, fields] of [
    ['admin', { isAdmin: true }],
    ['operator', {}],
    [{ services }, { limitedTo: services }],
    [
      { services, ...projectLimit },
      { limitedTo: services, projectLimit },
    ],
  ] as const) {
    assert.deepEqual(toStoredRequest({ service, rights }), { service, ...fields })
    assert.deepEqual(fromStoredRequest({ service, ...fields }), { service, rights })
  }
})
