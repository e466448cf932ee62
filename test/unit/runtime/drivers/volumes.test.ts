import assert from 'node:assert/strict'
import { realpathSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { systemFiles } from '../../../../src/platform/index.ts'
import { prepareLoad } from '../../../../src/runtime/drivers/prepare-load.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test('a TypeScript service gets {volume:…} in the variables of its manifest and its deployment', async (t) => {
  const folder = realpathSync(temporaryDirectory(t))
  writeFileSync(join(folder, 'main.ts'), '')
  const spec = {
    name: 'shop',
    folder,
    manifest: { env: { UPLOADS: '{volume:uploads}' } },
    env: { NOTE: '{volume:uploads}/note' },
    volumes: { uploads: { name: 'uploads', directory: 'shop_volumes', folder: 'files' } },
    secrets: {},
  }
  const inputs = [
    { files: systemFiles, identity: {} },
    { stateDirectory: folder },
    { of: async () => ({}) },
    { id: 'shop#1', spec },
  ] as unknown as Parameters<typeof prepareLoad>
  const path = join(folder, 'services', 'shop_volumes', 'data', 'files')
  assert.deepEqual((await prepareLoad(...inputs)).env, { NODE_ENV: 'production', UPLOADS: path, NOTE: `${path}/note` })
  assert.ok(statSync(path).isDirectory())
})
