import assert from 'node:assert/strict'
import { existsSync, lstatSync, mkdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join, resolve } from 'node:path'
import { suite, test, type TestContext } from 'node:test'
import { VERSION } from '../../../src/base/version.ts'
import {
  createReleaseControl,
  linkDependencies,
  runSelectedRelease,
} from '../../../src/upgrades/agent/selected-release.ts'
import type { ReleasePointer } from '../../../src/upgrades/agent/release-pointer.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const root = resolve(import.meta.dirname, '../../..')

function folder(t: TestContext): string {
  const path = temporaryDirectory(t, 'p2p-program-')
  return path
}

const POINTER: ReleasePointer = {
  format: 1,
  installed: VERSION,
  upgrade: 'u1',
  current: { digest: 'b'.repeat(64), version: '99.0.0' },
  previous: null,
  attempts: 1,
  isConfirmed: false,
  hadCompany: false,
}

suite('dependencies of an unpacked release', () => {
  const write = (t: TestContext, about: object): string => {
    const path = folder(t)
    writeFileSync(join(path, 'package.json'), JSON.stringify({ name: 'p2p-core', version: '3.9.0', ...about }))
    return path
  }
  const { dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    dependencies: Record<string, string>
  }

  test('are linked to the packages of the running release, including native packages', async (t) => {
    const path = write(t, { dependencies, engines: { node: '>=24' } })
    await linkDependencies(path, process.versions.node)
    await linkDependencies(path, process.versions.node)
    const require = createRequire(join(path, 'dist/p2p.js'))
    for (const name of Object.keys(dependencies)) {
      assert.ok(lstatSync(join(path, 'node_modules', name)).isSymbolicLink())
      assert.equal(require.resolve(name), createRequire(import.meta.url).resolve(name))
    }
    assert.match(readlinkSync(join(path, 'node_modules/zod')), /zod/)
    const { compressSync } = require('lz4-napi') as { compressSync: (bytes: Buffer) => Buffer }
    assert.ok(compressSync(Buffer.from('native code is loaded')).byteLength > 0)
  })

  test('are rejected by name if a package is missing or has the wrong version, or Node.js is too old', async (t) => {
    const wanted = { ...dependencies, zod: '^99.0.0', 'no-such-package': '1.0.0' }
    const path = write(t, { dependencies: wanted, engines: { node: '>=999' } })
    await assert.rejects(linkDependencies(path, process.versions.node), (error: Error & { code?: string }) => {
      assert.equal(error.code, 'P2P_BUNDLE_DEPENDENCY')
      assert.match(error.message, /Version 3\.9\.0 needs Node\.js >=999 \(found \d+[^;]*\); /)
      assert.match(error.message, /zod \^99\.0\.0 \(found 4\.[\d.]+\)/)
      assert.match(error.message, /no-such-package 1\.0\.0 \(not installed\)/)
      assert.match(error.message, /install 3\.9\.0 with npm/)
      return true
    })
    assert.ok(!existsSync(join(path, 'node_modules')))
  })
})

suite('the pointer file', () => {
  const control = (stateDirectory: string, cannotRestart?: string) =>
    createReleaseControl({ stateDirectory, cannotRestart, onRestart: () => {} })
  const start = async (stateDirectory: string): Promise<string> => {
    const said: string[] = []
    await runSelectedRelease(stateDirectory, (text) => said.push(text))
    return said.join('\n')
  }

  test('is persisted and readable only by its owner', (t) => {
    const state = folder(t)
    assert.deepEqual([control(state).pointer(), control(state).running], [undefined, null])
    control(state).save(POINTER)
    assert.deepEqual(control(state).pointer(), POINTER)
    assert.equal(statSync(join(state, 'program.json')).mode & 0o077, 0)
  })

  test('skips a release whose directory is missing, and is reported if unreadable', async (t) => {
    const state = folder(t)
    assert.equal(await start(state), '')
    control(state).save(POINTER)
    assert.match(await start(state), /Version 99\.0\.0 failed: its directory is missing/)
    assert.equal(control(state).pointer()?.current, null)
    writeFileSync(join(state, 'program.json'), '{"format":')
    assert.match(await start(state), /Cannot read .*Running the installed release/)
  })

  test('is discarded when a different version is installed', async (t) => {
    const state = folder(t)
    mkdirSync(join(state, 'program'))
    control(state).save({ ...POINTER, installed: '1.0.0' })
    assert.match(await start(state), /changed from 1\.0\.0 to/)
    assert.equal(control(state).pointer(), undefined)
    assert.equal(await start(state), '')
  })

  test('refuses an upgrade with advice if the process cannot restart itself', (t) => {
    const refusing = control(folder(t), '--password-fd gave the password once')
    assert.throws(() => refusing.requireReplaceable(), { code: 'P2P_DEPLOY_REFUSED', message: /--password-fd/ })
  })
})
