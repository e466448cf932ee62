import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { programLibraries } from '../../../../src/runtime/processes/program-libraries.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test("exposes a program's libraries but nothing else in its home directory", (t) => {
  const home = temporaryDirectory(t, 'p2p-home-')
  for (const folder of [
    'conda/bin',
    'conda/lib',
    'conda/etc',
    'brew/Cellar/node/26.10.0/bin',
    'brew/lib',
    'brew/var',
  ]) {
    mkdirSync(join(home, folder), { recursive: true })
  }
  assert.deepEqual(programLibraries(join(home, 'conda/bin/node')), [join(home, 'conda/lib')])
  assert.deepEqual(programLibraries(join(home, 'conda/node')), [])
  assert.deepEqual(programLibraries(join(home, 'brew/Cellar/node/26.10.0/bin/node')), [
    join(home, 'brew/Cellar'),
    join(home, 'brew/lib'),
  ])
})
