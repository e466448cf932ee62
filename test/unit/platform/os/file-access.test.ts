import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { isExecutableFile, portableMode } from '../../../../src/platform/os/index.ts'

const root = join(import.meta.dirname, '../../../..')

test('makes copies of Windows files private, and their directories searchable', () => {
  assert.equal(portableMode(0o40666, 'win32'), 0o700)
  assert.equal(portableMode(0o100666, 'win32'), 0o600)
  assert.equal(portableMode(0o102755, 'linux'), 0o2755)
})

test('recognises executables by their content on Windows, and by their mode elsewhere', () => {
  assert.equal(isExecutableFile(join(root, 'bin/p2p.sh'), 0o666, 'win32'), true)
  assert.equal(isExecutableFile(process.execPath, 0o666, 'win32'), process.platform !== 'win32')
  assert.equal(isExecutableFile(join(root, 'package.json'), 0o777, 'win32'), false)
  assert.equal(isExecutableFile(join(root, 'bin/p2p.sh'), 0o644, 'linux'), false)
})
