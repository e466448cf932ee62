import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { readService } from '../../../../src/builds/packing/read-service.ts'
import { packSource } from '../../../../src/builds/tool/pack-source.ts'
import { expectedVariables } from '../../../../src/builds/tool/expected-variables.ts'
import { findSource } from '../../../../src/builds/tool/source-files.ts'
import { NO_PERMISSIONS } from '../../../../src/bundles/permissions.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

const FIELDS =
  'name version main bin files type engines workspaces packageManager devEngines dependencies devDependencies volta'
const VALUES = ['', null, 1, false, [], { a: null }, '商店 v1', '1.0.0+build', `1.0.0-${'a'.repeat(70)}`]
const PROJECT = {
  manifest: {},
  command: undefined,
  listens: true,
  hasHosts: true,
  permissions: NO_PERMISSIONS,
  volumes: [],
}

async function appWith(t: TestContext, files: Record<string, string>): Promise<string> {
  const folder = join(temporaryDirectory(t), 'shop')
  await writeFolder(folder, files)
  return folder
}

test('an app is packed whatever the other fields of its package.json hold', async (t) => {
  for (const value of VALUES) {
    const fields = Object.fromEntries(FIELDS.split(' ').map((field) => [field, value]))
    const folder = await appWith(t, {
      'package.json': JSON.stringify({ ...fields, scripts: { start: 'node server.js', '//': value } }),
      'server.js': "require('http').createServer().listen(process.env.PORT)",
    })

    const program = await packBundle(folder, `${folder}.program`)
    const source = await packSource(folder, `${folder}.source`, { name: 'shop', project: PROJECT }, {})
    assert.deepEqual([program.manifest.kind, source.manifest.isSource], ['exec', true], JSON.stringify(value))
    assert.ok(Array.isArray(expectedVariables(await findSource(folder), {})))
  }
})

test('a package.json that is not JSON stops only an app without a Dockerfile', async (t) => {
  const files = { 'package.json': '{{ template }}', 'server.js': '' }
  await assert.rejects(readService(await appWith(t, files), {}), /package\.json.* is not valid JSON/)

  const { manifest } = await readService(await appWith(t, { ...files, Dockerfile: 'FROM scratch' }), {})
  assert.equal(manifest.kind, 'container')
})
