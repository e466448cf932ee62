import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { packBundle } from '../../../src/builds/packing/pack-bundle.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { checkDeployable } from '../../../src/project-file/develop/check-deployable.ts'
import { answering, LAYOUTS, type Layout, MISTAKES, writeProject } from '../../support/projects/layouts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

function check(folder: string): Promise<void> {
  const cli = { workingDirectory: folder, environment: {}, stderr: { write: () => true } }
  return checkDeployable(cli as unknown as CliContext, folder)
}

test("each mistake is refused with its place in the file, but only in its own service's folder", async (t) => {
  const folder = temporaryDirectory(t)
  const grant = {
    files: { 'main.ts': answering(), 'manifest.json': '{ "permissions": { "net": true } }' },
    message: 'it needs permissions that are not granted: set "grant: [net]"',
  }
  const rows = { ...MISTAKES, grant }
  await writeProject(folder, 'shop', { ...rows, fine: { files: { 'main.ts': answering() } } })

  const lines = await check(folder).then(
    () => [],
    (error: Error) => error.message.split('\n'),
  )
  for (const [index, { message }] of Object.values(rows).entries()) {
    assert.match(lines[index] ?? '', /^p2p\.yaml:\d+/)
    assert.ok(lines[index]?.includes(message), `${lines[index]} lacks ${message}`)
  }
  await check(join(folder, 'fine'))
})

test('what only looks like a mistake passes', async (t) => {
  const folder = temporaryDirectory(t)
  const ignored = { 'local.ts': '', '.gitignore': 'local.ts' }
  const rows: Record<string, Layout> = {
    ...Object.fromEntries(Object.entries(LAYOUTS).filter(([, { wheelIn }]) => wheelIn === undefined)),
    comment: { files: { 'main.ts': answering('1', "// import './local.ts'\n/* import 'absent' */"), ...ignored } },
    optional: { files: { 'main.ts': answering("import('./local.ts').catch(() => 1)"), ...ignored } },
    generated: {
      files: { 'main.ts': answering('1', "import './local.ts'"), ...ignored },
      keys: { build: 'touch local.ts' },
    },
    back: { files: { 'main.ts': answering(), 'db/a.sh': '' }, keys: { release: 'cd db && sh a.sh && cd ..' } },
    production: {
      files: { 'main.ts': answering() },
      keys: { 'env-file': 'production.env', config: 'production.yaml' },
    },
    unbuilt: {
      files: { 'package.json': '{ "scripts": { "build": "tsc", "start": "node dist/server.js" } }' },
      keys: { hosts: ['shop.example'] },
    },
    image: { files: { Dockerfile: 'FROM scratch' } },
    builtImage: { files: { Dockerfile: 'FROM scratch' }, keys: { build: true } },
    flask: { files: { 'app.py': 'import flask', 'requirements.txt': 'flask' }, keys: { build: true, grant: ['net'] } },
  }
  await writeProject(folder, 'shop', rows)
  await check(folder)
})

test('a service without a project needs no version, and is named by its code', async (t) => {
  const top = temporaryDirectory(t)
  const folder = join(top, 'checkout.2')
  await writeFolder(folder, { 'main.ts': answering() })

  await check(folder)
  const { manifest } = await packBundle(folder, join(top, 'bundle'))
  assert.deepEqual([manifest.service, manifest.version], ['oracle', '0.0.0'])
})
