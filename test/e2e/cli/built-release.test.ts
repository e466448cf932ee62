import assert from 'node:assert/strict'
import { isBuiltin } from 'node:module'
import { readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { build } from 'esbuild'
import { P2P, p2p } from '../support/node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const root = resolve(import.meta.dirname, '../../..')
const dist = join(root, 'dist')

/** esbuild's output for a CommonJS package loaded by `import()`. With it, `const { name } = await import(…)` would be undefined. */
const ONLY_DEFAULT = /export default require_\w+\(\);?\s*$/

test('lazily loaded packages keep their named exports in the build', async (t) => {
  const chunks = readdirSync(join(dist, 'chunks'))
  assert.ok(chunks.length > 10, 'the build is split into chunks')
  for (const name of chunks) assert.doesNotMatch(readFileSync(join(dist, 'chunks', name), 'utf8'), ONLY_DEFAULT, name)

  const directory = temporaryDirectory(t, 'p2p-built-')
  const { code, stdout, stderr } = await p2p(['config', 'keys', '--output', 'yaml'], { cwd: directory, command: P2P })
  assert.equal(code, 0, stderr)
  assert.match(stdout, /^- key: node_id$/m)
})

test('no chunk contains a character that doubles its size in memory', () => {
  for (const name of readdirSync(join(dist, 'chunks'))) {
    const text = readFileSync(join(dist, 'chunks', name), 'utf8')
    // V8 uses two bytes per character for a string with any character beyond Latin-1. esbuild escapes them except in regular expressions.
    const wide = /[\u0100-\uffff]/.exec(text)
    assert.equal(
      wide && text.slice(wide.index - 40, wide.index + 10),
      null,
      `${name}: write it as \\uXXXX in the source`,
    )
  }
})

test('every module that the build can load is built in or an installed dependency', async () => {
  const entries = readdirSync(dist).filter((name) => name.endsWith('.js'))
  const services = readdirSync(join(root, 'services')).map((name) => `services/${name}/main.js`)
  const { metafile } = await build({
    entryPoints: [...entries, ...services].map((name) => join(dist, name)),
    outdir: dist,
    bundle: true,
    write: false,
    metafile: true,
    format: 'esm',
    platform: 'node',
    packages: 'external',
    logLevel: 'error',
  })
  const imports = Object.values(metafile.inputs).flatMap((input) => input.imports)
  const packages = imports.flatMap(({ path, external }) => (external && !isBuiltin(path) ? [packageOf(path)] : []))
  // Modules loaded with createRequire are invisible to the bundler.
  const text = Object.keys(metafile.inputs).map((path) => readFileSync(resolve(path), 'utf8'))
  const required = text.flatMap((code) => [...code.matchAll(/createRequire\w*\(import\.meta\.url\)\("([^"]+)"\)/g)])
  const { name, dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const found = new Set([...packages, ...required.map((match) => packageOf(match[1] as string))])
  assert.ok(found.has('lz4-napi') && found.has('esbuild'), 'both ways of loading are detected')
  assert.deepEqual([...found.difference(new Set([...Object.keys(dependencies), name]))], [])
})

function packageOf(specifier: string): string {
  return specifier
    .split('/')
    .slice(0, specifier.startsWith('@') ? 2 : 1)
    .join('/')
}
