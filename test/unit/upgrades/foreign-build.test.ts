import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { VERSION } from '../../../src/base/version.ts'
import { foreignBuild } from '../../../src/upgrades/releases/foreign-build.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const NAME = `p2p-core-${VERSION}-linux-arm64.tar.gz`

test('serves the archive that an operator has provided', async (t) => {
  const directory = temporaryDirectory(t)
  const file = join(directory, NAME)
  writeFileSync(file, 'tar!')
  const digest = createHash('sha256').update('tar!').digest('hex')
  assert.deepEqual(await foreignBuild('arm64', directory, t.signal), { file, sizeBytes: 4, digest })
})

test('names the file to provide if there is no registry, and leaves nothing behind', async (t) => {
  const directory = temporaryDirectory(t)
  process.env['npm_config_offline'] = 'true'
  t.after(() => delete process.env['npm_config_offline'])
  await assert.rejects(foreignBuild('arm64', directory, t.signal), (error: Error) => {
    assert.match(error.message, /Cannot get the build for Linux on arm64: npm/)
    return error.message.includes(join(directory, NAME))
  })
  assert.deepEqual(readdirSync(directory), [])
})
