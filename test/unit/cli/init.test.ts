import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { linkPackage } from '../../../src/cli/develop/link-package.ts'
import { fakeUser } from './fake-context.ts'

const root = resolve(import.meta.dirname, '../../..')
const isWindows = process.platform === 'win32'

test('creates the named service, links p2p-core and prints the next steps', async (t) => {
  const user = fakeUser(t)
  const { code, stderr } = await user.run('init', 'Shop')
  assert.equal(code, 0)
  const folder = join(user.folder, 'Shop')
  assert.deepEqual(readdirSync(folder).sort(), [
    '.gitignore',
    '.p2p',
    'main.test.ts',
    'main.ts',
    'manifest.json',
    'node_modules',
    'package.json',
    'tsconfig.json',
  ])
  const text = (name: string): string => readFileSync(join(folder, name), 'utf8')
  assert.equal(JSON.parse(text('manifest.json')).name, 'Shop')
  assert.deepEqual(Object.keys(JSON.parse(text('package.json'))), ['name', 'private', 'type', 'scripts'])
  assert.equal(JSON.parse(text('package.json')).name, 'shop')
  assert.match(text('main.ts'), /defineService\(\{\n {2}name: 'Shop'/)
  for (const name of readdirSync(folder))
    if (!['node_modules', '.p2p'].includes(name)) assert.doesNotMatch(text(name), /\{\{/, name)
  assert.equal(realpathSync(join(folder, 'node_modules/p2p-core')), root)
  for (const command of ['p2p test Shop', 'p2p dev Shop', 'p2p deploy Shop'])
    assert.ok(stderr.includes(command), stderr)
})

test('restores the symlinks that npm removes, including after npm ci', async (t) => {
  const user = fakeUser(t)
  await user.run('init', 'shop')
  const folder = join(user.folder, 'shop')
  const types = join(user.folder, 'some-types')
  mkdirSync(types)
  writeFileSync(join(types, 'package.json'), '{"name":"some-types","version":"1.0.0"}')
  for (const words of [['install', '--save-dev', types], ['install'], ['ci']]) {
    execFileSync('npm', [...words, '--offline', '--no-audit'], { cwd: folder, stdio: 'pipe', shell: isWindows })
    assert.equal(realpathSync(join(folder, 'node_modules/p2p-core')), root, words.join(' '))
    assert.ok(existsSync(join(folder, 'node_modules/@types/node/package.json')), words.join(' '))
    assert.ok(existsSync(join(folder, 'node_modules/some-types/package.json')), words.join(' '))
  }
  // In a fresh clone where p2p has not run yet, npm has nothing to restore and stays silent.
  rmSync(join(folder, '.p2p'), { recursive: true })
  execFileSync('npm', ['ci', '--offline', '--no-audit'], { cwd: folder, stdio: 'pipe', shell: isWindows })
})

test('creates a class-based service in the specified directory', async (t) => {
  const user = fakeUser(t)
  assert.equal((await user.run('init', 'till', '--class', '--directory', 'a/b')).code, 0)
  assert.match(readFileSync(join(user.folder, 'a/b/main.ts'), 'utf8'), /class Run extends BaseService/)
  assert.match(readFileSync(join(user.folder, 'a/b/main.test.ts'), 'utf8'), /startTestService\(t, Run\)/)
})

test('rejects an invalid name and suggests a valid one', async (t) => {
  const user = fakeUser(t)
  for (const [name, suggestion] of [
    ['My Shöp!', /Try My-Shop\n/],
    ['7-eleven', /Try eleven\n/],
    ['../up', /Try up\n/],
    ['42', /starting with a letter\n/],
    ['a'.repeat(64), /Try a{63}\n/],
  ] as const) {
    const { code, stderr } = await user.run('init', name)
    assert.equal(code, 2, name)
    assert.match(stderr, suggestion)
  }
  assert.deepEqual(
    readdirSync(user.folder).filter((name) => name !== 'home'),
    [],
  )
})

test('does not modify existing files', async (t) => {
  const user = fakeUser(t)
  mkdirSync(join(user.folder, 'shop'))
  writeFileSync(join(user.folder, 'shop/notes'), 'mine')
  const used = await user.run('init', 'shop')
  assert.equal(used.code, 2)
  assert.match(used.stderr, /shop is not empty/)
  assert.deepEqual(readdirSync(join(user.folder, 'shop')), ['notes'])
  writeFileSync(join(user.folder, 'file'), 'mine')
  assert.match((await user.run('init', 'file')).stderr, /file is a file/)
  assert.match((await user.run('init', 'x', '--directory', 'file/x')).stderr, /is not a directory/)
  mkdirSync(join(user.folder, 'empty'))
  assert.equal((await user.run('init', 'empty')).code, 0)
})

test('replaces a dangling symlink but leaves an installed package alone', (t) => {
  const { folder } = fakeUser(t)
  const path = join(folder, 'node_modules/p2p-core')
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(join(folder, 'gone'), path)
  linkPackage(folder)
  assert.equal(realpathSync(path), root)
  const other = join(folder, 'other')
  mkdirSync(join(other, 'node_modules/p2p-core'), { recursive: true })
  linkPackage(other)
  assert.ok(!existsSync(join(other, 'node_modules/p2p-core/package.json')))
})

test('explains a link that cannot be created', (t) => {
  const { folder } = fakeUser(t)
  writeFileSync(join(folder, 'node_modules'), '')
  assert.throws(() => linkPackage(folder), { code: 'P2P_CLI_USAGE', message: /Cannot create a link in .*node_modules/ })
})
