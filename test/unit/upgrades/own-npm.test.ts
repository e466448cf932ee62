import assert from 'node:assert/strict'
import { mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { ownNpm } from '../../../src/upgrades/releases/own-npm.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('finds an npm that has its dependencies with it', { skip: process.platform === 'win32' }, (t) => {
  const root = realpathSync(temporaryDirectory(t, 'p2p-npm-'))
  const install = (name: string, packages: string): string => {
    const folder = join(root, name, 'npm-package')
    for (const path of ['bin', 'lib', packages]) mkdirSync(join(folder, path), { recursive: true })
    for (const path of ['LICENSE', 'index.js', 'bin/npm-cli.js']) writeFileSync(join(folder, path), '')
    writeFileSync(join(folder, 'package.json'), '{"dependencies":{"semver":"7"}}')
    symlinkSync('npm-package/bin/npm-cli.js', join(root, name, 'npm'))
    return folder
  }
  install('debian', 'node_modules')
  const beside = install('beside', 'node_modules/semver')
  const onPath = install('path', 'node_modules/semver')
  const path = ['debian', 'path'].map((name) => join(root, name)).join(delimiter)
  assert.equal(ownNpm(join(root, 'beside/node'), path), beside)
  assert.equal(ownNpm(join(root, 'node'), path), onPath)
  assert.equal(ownNpm(join(root, 'node'), join(root, 'debian')), undefined)
})
