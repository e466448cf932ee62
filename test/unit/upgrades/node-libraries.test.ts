import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { LINKED_NODE } from '../../../scripts/parts.ts'
import { sortLibraries } from '../../../src/upgrades/releases/node-libraries.ts'

const LIBC = ['linux-vdso.so.1', '/lib/x86_64-linux-gnu/libc.so.6', '/lib64/ld-linux-x86-64.so.2']

test('needs only the C library and compiler runtime for the nodejs.org build', () => {
  const runtime = ['/lib/x86_64-linux-gnu/libatomic.so.1', '/lib/x86_64-linux-gnu/libstdc++.so.6']
  const found = sortLibraries('/usr/local/bin/node', [...LIBC, ...runtime, '/lib/x86_64-linux-gnu/libm.so.6'])
  assert.deepEqual(found, { loader: LIBC[2], beside: new Map(), runtime, ofSystem: [] })
})

test('bundles libraries that Node.js loads by relative path at the same path', () => {
  const lib = '/opt/conda/bin/../lib'
  const found = sortLibraries('/opt/conda/bin/node', [...LIBC, `${lib}/libnode.so.147`, `${lib}/./libstdc++.so.6`])
  assert.deepEqual(found.runtime, [])
  assert.deepEqual(found.ofSystem, [])
  assert.deepEqual(
    [...found.beside],
    [
      ['../lib/libnode.so.147', `${lib}/libnode.so.147`],
      ['../lib/libstdc++.so.6', `${lib}/./libstdc++.so.6`],
    ],
  )
})

test("treats other packages' libraries and non-standard loaders as system-specific", () => {
  const packaged = sortLibraries('/usr/bin/node', [...LIBC, '/usr/lib/libuv.so.1', '/usr/lib/libstdc++.so.6'])
  assert.deepEqual(packaged.ofSystem, ['libuv.so.1'])
  const store = '/nix/store/abc-glibc-2.42/lib'
  const patched = sortLibraries('/nix/store/def-node/bin/node', [`${store}/libc.so.6`, `${store}/ld-linux-x86-64.so.2`])
  assert.deepEqual(patched.ofSystem, ['ld-linux-x86-64.so.2'])
  const musl = sortLibraries('/usr/bin/node', ['/usr/bin/node', '/lib/ld-musl-x86_64.so.1'])
  assert.deepEqual([musl.loader, musl.ofSystem], ['/lib/ld-musl-x86_64.so.1', []])
})

test('detects whether a real Node.js binary is portable', { skip: !existsSync(LINKED_NODE) }, (t) => {
  const program = `import('./src/upgrades/releases/node-libraries.ts').then(({ nodeLibraries }) => nodeLibraries())
    .then(({ beside, ofSystem }) => console.log(JSON.stringify([[...beside.keys()], ofSystem])))`
  const ask = (node: string, env = {}): [string[], string[]] => {
    const args = ['--conditions=source', '--eval', program]
    return JSON.parse(execFileSync(node, args, { encoding: 'utf8', env: { ...process.env, ...env } }))
  }
  const [beside, ofSystem] = ask(LINKED_NODE)
  assert.ok(beside.includes('../lib/libuv.so.1'), beside.join(' '))
  assert.deepEqual(ofSystem, [])

  // Mimic a distribution package, where the loader finds the libraries on its own search path.
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-node-')))
  t.after(() => rmSync(directory, { recursive: true, force: true }))
  copyFileSync(LINKED_NODE, join(directory, 'node'))
  const [none, others] = ask(join(directory, 'node'), { LD_LIBRARY_PATH: join(LINKED_NODE, '../../lib') })
  assert.deepEqual(none, [])
  assert.ok(others.includes('libuv.so.1') && !others.includes('libstdc++.so.6'), others.join(' '))
})
