import assert from 'node:assert/strict'
import { test } from 'node:test'
import { effectivePermissions, missingGrants, NO_PERMISSIONS } from '../../../src/bundles/permissions.ts'

test('intersects requested and granted permissions, using the inner of nested paths', () => {
  const asked = { net: true, childProcess: true, read: ['/a', '/b/c', '/e'], write: ['/var/x/../y'] }
  const granted = { net: true, childProcess: false, read: ['/a/b', '/b', '/ee'], write: ['/var/y'] }
  assert.deepEqual(effectivePermissions(asked, granted), {
    net: true,
    childProcess: false,
    read: ['/a/b', '/b/c'],
    write: ['/var/x/../y', '/var/y'],
  })
  assert.deepEqual(effectivePermissions(asked, NO_PERMISSIONS), NO_PERMISSIONS)
  assert.deepEqual(effectivePermissions(NO_PERMISSIONS, granted), NO_PERMISSIONS)
})

test('does not treat a shared name prefix or .. as being inside a path', () => {
  const granted = { ...NO_PERMISSIONS, read: ['/data/web'] }
  for (const path of ['/data/website', '/data', '/data/web/../shop', '/', 'C:\\data\\web']) {
    assert.deepEqual(
      effectivePermissions({ ...NO_PERMISSIONS, read: [path] }, granted).read.filter((p) => p === path),
      [],
      path,
    )
  }
  const windows = { ...NO_PERMISSIONS, write: ['C:\\data'] }
  assert.deepEqual(effectivePermissions({ ...NO_PERMISSIONS, write: ['C:\\data\\web'] }, windows).write, [
    'C:\\data\\web',
  ])
  assert.deepEqual(effectivePermissions({ ...NO_PERMISSIONS, write: ['D:\\data\\web'] }, windows).write, [])
})

test("lists missing grants, except for the service's own folder", () => {
  const asked = { net: true, childProcess: true, read: ['assets', '/etc/web'], write: ['/var/web', '/tmp'] }
  assert.deepEqual(missingGrants(asked, NO_PERMISSIONS), [
    'net',
    'childProcess',
    'read=/etc/web',
    'write=/var/web',
    'write=/tmp',
  ])
  const granted = { net: true, childProcess: true, read: ['/etc'], write: ['/var/web', '/tmp/x'] }
  assert.deepEqual(missingGrants(asked, granted), ['write=/tmp'])
})
