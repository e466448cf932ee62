import assert from 'node:assert/strict'
import { test } from 'node:test'
import { permissionRemedy } from '../../../../src/service/definition/permission-remedy.ts'

function denied(fields: object): Error {
  return Object.assign(new Error('Access to this API has been restricted'), { code: 'ERR_ACCESS_DENIED', ...fields })
}

test('suggests the permission to request for a permission model error', () => {
  assert.equal(
    permissionRemedy(denied({ permission: 'FileSystemRead', resource: '/etc/shop' })),
    'Request the permission in manifest.json: "permissions": { "read": ["/etc/shop"] }',
  )
  assert.equal(permissionRemedy(denied({})), 'Request the permission in manifest.json: "permissions": { "net": true }')
  assert.equal(permissionRemedy(denied({ permission: 'Inspector' })), undefined)
})

test('finds the error in a cause chain', () => {
  const error = new TypeError('fetch failed', { cause: new Error('connect', { cause: denied({ permission: 'Net' }) }) })
  assert.match(permissionRemedy(error) ?? '', /"net": true/)
})

test("recognises a blocked native addon behind a package's own error", () => {
  const cause = Object.assign(new Error('Cannot load native addon'), { code: 'ERR_DLOPEN_DISABLED' })
  assert.match(permissionRemedy(new Error('npm has a bug', { cause })) ?? '', /"childProcess": true/)
  const quoted = new Error(
    'Could not load the "sharp" module\nERR_DLOPEN_DISABLED: Cannot load native addon\nPossible solutions:',
  )
  assert.match(permissionRemedy(quoted) ?? '', /"childProcess": true/)
})

test('suggests nothing for other errors, cyclic causes and non-errors', () => {
  const own = new Error('own')
  own.cause = own
  for (const other of [own, new Error('other'), { code: 'ENOENT' }, null, undefined, 'text', 7]) {
    assert.equal(permissionRemedy(other), undefined)
  }
})
