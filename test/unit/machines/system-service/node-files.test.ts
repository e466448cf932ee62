import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join, relative } from 'node:path'
import { test } from 'node:test'
import { findForeignFiles } from '../../../../src/machines/client/system-service/node-files.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

test("hands over the files of the node and its programs, but no container's", {
  skip: process.platform === 'win32',
}, async (t) => {
  const state = join(temporaryDirectory(t, 'p2p-owners-'), 'a [b]*')
  const own = ['services/app/volumes', 'services/program/data-replaced/db', 'services/program/data/db', 'vault']
  const ofContainers = ['data', 'data-replaced-2', 'data-moving-7'].map((name) => `services/app/${name}/files/photo`)
  await writeFolder(
    state,
    Object.fromEntries([...own, ...ofContainers, 'builder/engine.sock'].map((path) => [path, ''])),
  )
  const found = execFileSync('find', [...findForeignFiles(state, 4321), '-type', 'f', '-print'], { encoding: 'utf8' })
  assert.deepEqual(
    found
      .trim()
      .split('\n')
      .map((path) => relative(state, path))
      .sort(),
    own,
  )
})
