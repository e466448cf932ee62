import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { isExecutableFile } from '../../../../src/platform/os/index.ts'

const root = join(import.meta.dirname, '../../../..')

test('recognises executables by their content on Windows, and by their mode elsewhere', () => {
  assert.equal(isExecutableFile(join(root, 'bin/p2p.sh'), 0o666, 'win32'), true)
  assert.equal(isExecutableFile(process.execPath, 0o666, 'win32'), process.platform !== 'win32')
  assert.equal(isExecutableFile(join(root, 'package.json'), 0o777, 'win32'), false)
  assert.equal(isExecutableFile(join(root, 'bin/p2p.sh'), 0o644, 'linux'), false)
})
