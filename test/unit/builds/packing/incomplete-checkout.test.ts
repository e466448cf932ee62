import assert from 'node:assert/strict'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { checkBuildContext } from '../../../../src/builds/packing/build-context.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { runGit } from '../../../support/git-repository.ts'
import { folderWith, imageWith } from '../../bundles/image/support.ts'

const POINTER = `version https://git-lfs.github.com/spec/v1\noid sha256:${'ab'.repeat(32)}\nsize 48213\n`
const SITE = { 'index.html': '<h1>Shop</h1>' }
const SUBMODULE = /"(.*\/)?themes\/plain" is a git submodule that is not checked out\. Run "git submodule update --init/
const LFS = /"(.*\/)?media\/logo\.png" is a Git LFS pointer instead of the file\. Run "git lfs install/

const git = (folder: string, ...args: string[]) => runGit(folder, '-c', 'protocol.file.allow=always', ...args)

function repository(t: TestContext, files: Record<string, string>, submodules: Record<string, string> = {}): string {
  const folder = folderWith(t, files)
  git(folder, 'init')
  for (const [path, source] of Object.entries(submodules)) git(folder, 'submodule', 'add', source, path)
  git(folder, 'add', '.')
  git(folder, 'commit', '-m', 'First')
  return folder
}

/** Clones a site whose theme is a submodule, which has a submodule of its own. */
function cloned(t: TestContext): string {
  const theme = repository(t, { 'style.css': 'h1 {}' }, { fonts: repository(t, { 'sans.woff': 'font' }) })
  const folder = folderWith(t, {})
  git(folder, 'clone', repository(t, { ...SITE, '.gitignore': 'public\n' }, { 'themes/plain': theme }), '.')
  return folder
}

async function pack(folder: string, manifest?: object) {
  const output = join(dirname(folder), 'bundle')
  rmSync(output, { force: true })
  if (manifest) writeFileSync(join(folder, 'manifest.json'), JSON.stringify(manifest))
  return packBundle(folder, output, { imageOf: async () => imageWith({ Cmd: ['sh'] }) })
}

test('refuses a site and a build context until all submodules are checked out', async (t) => {
  const folder = cloned(t)
  await assert.rejects(pack(folder), { code: 'P2P_BUNDLE_FOLDER_INVALID', message: SUBMODULE })
  await assert.rejects(checkBuildContext(folder), SUBMODULE)
  await assert.rejects(checkBuildContext(join(folder, 'themes/plain')), SUBMODULE)
  await assert.rejects(pack(join(folder, 'themes/plain')), /"\." is a git submodule/)
  git(folder, 'submodule', 'update', '--init')
  await assert.rejects(pack(folder), /"themes\/plain\/fonts" is a git submodule/)
  git(folder, 'submodule', 'update', '--init', '--recursive')
  await checkBuildContext(folder)
  assert.ok((await pack(folder)).manifest.files.some(({ path }) => path === 'themes/plain/fonts/sans.woff'))
})

test('a submodule counts only where it is deployed, and with either the index or .gitmodules', async (t) => {
  const folder = cloned(t)
  const warnings = async (...args: Parameters<typeof pack>) =>
    (await pack(...args)).notes?.filter((note) => note.includes('submodule'))
  assert.deepEqual(await warnings(folder, { files: ['!themes'] }), [])
  assert.match(String(await warnings(folder, { files: ['index.html'] })), /may be incomplete, because themes\/plain is/)
  await assert.rejects(pack(folder, { files: ['index.html', 'themes/'] }), SUBMODULE)
  await pack(folder, { container: { image: 'a', mounts: { '/www/index.html': 'index.html' } } })
  await assert.rejects(pack(folder, { container: { image: 'a', mounts: { '/www': '.' } } }), SUBMODULE)
  await assert.rejects(pack(folder, { container: { image: 'a', mounts: { '/www': 'themes/plain' } } }), SUBMODULE)
  for (const name of ['public', 'docs']) {
    mkdirSync(join(folder, name))
    writeFileSync(join(folder, name, 'index.html'), '')
  }
  assert.match(String(await warnings(join(folder, 'public'))), /because \.\.\/themes\/plain is a git submodule/)
  assert.deepEqual(await warnings(join(folder, 'docs')), [])
  await checkBuildContext(join(folder, 'docs'))

  rmSync(join(folder, '.gitmodules'))
  await assert.rejects(pack(folder, {}), SUBMODULE)
  git(folder, 'checkout', '.gitmodules')
  rmSync(join(folder, '.git'), { recursive: true })
  await assert.rejects(pack(folder), SUBMODULE)
  rmSync(join(folder, 'themes'), { recursive: true })
  await pack(folder)
})

test('refuses a Git LFS pointer in a site, a program or a mount, but not a text that quotes one', async (t) => {
  for (const pointer of [POINTER, POINTER.replaceAll('\n', '\r\n')]) {
    const folder = folderWith(t, { ...SITE, 'media/logo.png': pointer, 'lfs.txt': `Example:\n${pointer}` })
    await assert.rejects(pack(folder), { code: 'P2P_BUNDLE_FOLDER_INVALID', message: LFS })
    await assert.rejects(pack(folder, { exec: { command: 'sh' } }), LFS)
    await assert.rejects(pack(folder, { container: { image: 'a', mounts: { '/www': 'media' } } }), LFS)
    await pack(folder, { files: ['!media'] })
  }
})

test('a build context is checked as far as .dockerignore lets the engine see it', async (t) => {
  const folder = folderWith(t, { 'media/logo.png': POINTER })
  const isRefusedWith = {
    '': true,
    '# media': true,
    '*.png': true,
    medi: true,
    'media\n!media/logo.png': true,
    '*\n!med[h-j]a': true,
    media: false,
    '/media/': false,
    './media/*\r\n': false,
    '**/*.png': false,
    'media/**': false,
    '*\n!src': false,
    'media/log?.png': false,
  }
  for (const [rules, isRefused] of Object.entries(isRefusedWith)) {
    writeFileSync(join(folder, '.dockerignore'), rules)
    if (isRefused) await assert.rejects(checkBuildContext(folder), LFS, rules)
    else await checkBuildContext(folder)
  }
  writeFileSync(join(folder, 'Dockerfile.dockerignore'), '')
  await assert.rejects(checkBuildContext(folder, join(folder, 'Dockerfile')), /or add it to \.dockerignore/)
})
