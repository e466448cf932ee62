import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, chownSync, existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { runCached } from '../../../src/client/code-cache.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const MODULE = new URL('../../../src/client/code-cache.ts', import.meta.url).href
const OTHER_USER = 12_345
const asRoot = { skip: process.geteuid?.() !== 0 }

function setUp(t: TestContext) {
  const directory = temporaryDirectory(t, 'p2p-code-cache-')
  const home = join(directory, 'home')
  mkdirSync(home)
  const bundle = join(directory, 'command-x.cjs')
  const cache = join(home, '.cache/p2p/command-x.v8')
  const run = (word = 'one'): void => {
    writeFileSync(bundle, `require('node:process').stdout.write('${word}')`)
    const program = `(await import('${MODULE}')).${runCached.name}(process.argv[1], process.getBuiltinModule)`
    const output = execFileSync(process.execPath, ['--input-type=module', '-e', program, bundle], {
      env: { HOME: home },
    })
    assert.equal(output.toString(), word)
  }
  /** A cache that is not accepted is replaced with a new file. */
  const isReused = (): boolean => {
    const before = statSync(cache).ino
    run()
    return statSync(cache).ino === before
  }
  return { home, cache, run, isReused }
}

describe('code cache', { skip: process.platform === 'win32' }, () => {
  test('is private, and is reused until the source changes', (t) => {
    const { cache, run, isReused } = setUp(t)
    run()
    assert.equal(statSync(cache).mode & 0o777, 0o600)
    assert.equal(isReused(), true)
    // V8 itself would accept the cache, because the new source has the same length.
    run('two')
  })

  test('is replaced if it is corrupt or other users can write to it', (t) => {
    const { cache, run, isReused } = setUp(t)
    run()
    writeFileSync(cache, readFileSync(cache).fill(0xff, 100))
    assert.equal(isReused(), false)
    chmodSync(cache, 0o666)
    assert.equal(isReused(), false)
  })

  test('is replaced if it belongs to another user', asRoot, (t) => {
    const { cache, run, isReused } = setUp(t)
    run()
    chownSync(cache, OTHER_USER, OTHER_USER)
    assert.equal(isReused(), false)
  })

  test("is not written to another user's home directory", asRoot, (t) => {
    const { home, run } = setUp(t)
    chownSync(home, OTHER_USER, OTHER_USER)
    run()
    assert.equal(existsSync(join(home, '.cache')), false)
  })

  test('is skipped if its directory cannot be created', (t) => {
    const { home, run } = setUp(t)
    writeFileSync(join(home, '.cache'), '')
    run()
  })
})
