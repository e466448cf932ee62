import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { packFolder } from '../../../../dashboard/src/live/pack-folder.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { versionInSource } from '../../../../src/builds/packing/version-in-source.ts'
import { writeFolder } from '../../bundles/archive/support.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test('finds the version only in the service definition', () => {
  const cases: [source: string, version: string | undefined][] = [
    [`export default defineService({ name: 'shop', version: '1.4.0', methods: {} })`, '1.4.0'],
    [`defineService<Methods>({ methods: { a: method({ version: '9.0.0' }) }, "version": "1.4.0" })`, '1.4.0'],
    [`defineService({ // version: '8.0.0'\n  description: "version: '9.0.0' {", version: \`1.4.0\` })`, '1.4.0'],
    [`class Shop { constructor() { super(); this.info = { name: 'shop', version: '1.4.0' } } }`, '1.4.0'],
    [`class Shop { constructor() { super(); this.info.version = '1.4.0' } }`, '1.4.0'],
    [`const version = '9.0.0'\ndefineService({ version: VERSION }); other({ version: '9.0.0' })`, undefined],
    [`defineService({ methods: {} })\nother({ version: '9.0.0' })`, undefined],
    [`defineService({ apiversion: '9.0.0', version: \`1.\${minor}\` })`, undefined],
  ]
  for (const [source, version] of cases) assert.equal(versionInSource(source), version, source)
  const example = join(import.meta.dirname, '../../../../examples/uptime/main.js')
  assert.equal(versionInSource(readFileSync(example, 'utf8')), '1.0.0')
})

test('uses the version from the code unless the manifest has one', async (t) => {
  const top = temporaryDirectory(t)
  const main = `import { defineService } from 'p2p-core/service'\nexport default defineService({ version: '1.4.0' })\n`
  for (const [at, [manifest, version]] of Object.entries([
    ['{}', '1.4.0'],
    ['{"version":"2.0.0"}', '2.0.0'],
  ] as const)) {
    const files = { 'main.ts': main, 'manifest.json': manifest }
    const folder = join(top, at, 'shop')
    await writeFolder(folder, files)
    const packed = await packBundle(folder, join(top, `${at}.bundle`))
    assert.equal(packed.manifest.version, version)
    const chosen = Object.entries(files).map(([path, text]) => ({ path, file: new File([text], path) }))
    assert.equal((await packFolder('shop', chosen)).digest, packed.digest, 'the dashboard produces the same bundle')
  }
})

test('packs a Python service with the version from its code, even beside a Dockerfile or a web framework', async (t) => {
  const top = temporaryDirectory(t)
  const main = `from layers.service import BaseService\nfrom fastapi import FastAPI\n        self.info.version = "1.4"\n`
  const files = { 'main.py': main, 'requirements.txt': 'fastapi\nuvicorn\n', Dockerfile: 'FROM scratch\n' }
  await writeFolder(join(top, 'shop'), files)

  const packed = await packBundle(join(top, 'shop'), join(top, 'bundle'))
  assert.deepEqual(packed.manifest.manifest, { name: 'shop', version: '1.4.0', kind: 'process', pythonService: true })
  const chosen = Object.entries(files).map(([path, text]) => ({ path, file: new File([text], path) }))
  assert.equal((await packFolder('shop', chosen)).digest, packed.digest, 'the dashboard produces the same bundle')
})
