import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { chmod, mkdir, open, readFile, stat, symlink, utimes, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { extract, pack } from 'tar-stream'
import type { DeployError } from '../../../../src/base/errors.ts'
import { BUNDLE_LIMITS } from '../../../../src/bundles/archive/bundle-limits.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { generatedFile } from '../../../../src/bundles/archive/packed-file.ts'
import { idOfFiles } from '../../../../src/bundles/archive/segments.ts'
import { selectFiles } from '../../../../src/builds/packing/service-folder.ts'
import { type PackedBundle, packFiles } from '../../../../src/bundles/archive/write-bundle.ts'
import type { BaseBundle } from '../../../../src/bundles/contract/artifact-uploads.ts'
import { chunksOf, foldersIn, sha256, signed, treeOf, writeFolder } from '../../bundles/archive/support.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const isPosix = process.platform !== 'win32'
const MANIFEST = JSON.stringify({ name: 'greeter', version: '1.2.3' })
const SERVICE = { 'manifest.json': MANIFEST, 'main.ts': 'export default 1\n', 'lib/a.ts': 'export const a = 1\n' }

async function packed(
  t: TestContext,
  files: Readonly<Record<string, string>>,
): Promise<PackedBundle & { bytes: Buffer; paths: string[]; folder: string }> {
  const top = temporaryDirectory(t)
  const folder = join(top, 'service')
  await writeFolder(folder, files)
  return { ...(await packFolder(top, folder)), folder }
}

async function packFolder(top: string, folder: string): Promise<PackedBundle & { bytes: Buffer; paths: string[] }> {
  const result = await packBundle(folder, join(top, 'bundle'))
  const bytes = await readFile(join(top, 'bundle'))
  return { ...result, bytes, paths: result.manifest.files.map(({ path }) => path) }
}

/** Asserts that packing fails with this code, reason and entry, and leaves no file behind. */
async function refused(
  t: TestContext,
  expected: { code: string; reason: string; entry?: string; remedy: RegExp },
  prepare: (folder: string) => Promise<void>,
): Promise<void> {
  const top = temporaryDirectory(t)
  const folder = join(top, 'service')
  await mkdir(folder)
  await prepare(folder)
  await assert.rejects(packBundle(folder, join(top, 'bundle')), (error: DeployError) => {
    const { reason, entry } = error.details
    assert.deepEqual([error.code, reason, entry], [expected.code, expected.reason, expected.entry], error.message)
    assert.match(error.message, expected.remedy)
    return true
  })
  await assert.rejects(stat(join(top, 'bundle')), { code: 'ENOENT' })
}

test('produces identical bundles regardless of file timestamps and creation order', async (t) => {
  const first = await packed(t, SERVICE)
  const top = temporaryDirectory(t)
  const folder = join(top, 'service')
  for (const [path, text] of Object.entries(SERVICE).reverse()) {
    await writeFolder(folder, { [path]: text })
    await utimes(join(folder, path), 1_000_000, 1_000_000)
    await chmod(join(folder, path), 0o600)
  }
  const second = await packFolder(top, folder)
  assert.deepEqual(second.bytes, first.bytes)
  assert.equal(second.digest, first.digest)
  assert.equal(first.digest, sha256(first.bytes))
  assert.equal(first.sizeBytes, first.bytes.byteLength)
  assert.deepEqual([...first.bytes.subarray(0, 10)], [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255], 'no time, no system')
})

test('unpacks to the files that were packed', async (t) => {
  const { bytes, manifest, folder } = await packed(t, {
    ...SERVICE,
    'data/größe.txt': 'ä'.repeat(1_000),
    'data/empty': '',
  })
  const folders = await foldersIn(temporaryDirectory(t))
  const unpacked = await folders.unpack(signed(bytes), chunksOf(bytes), new AbortController().signal)
  assert.deepEqual(unpacked.manifest, manifest)
  const { 'p2p-bundle.json': head, ...files } = await treeOf(unpacked.folder)
  assert.deepEqual(files, await treeOf(folder))
  assert.deepEqual(JSON.parse(head as string), manifest)
})

test('writes an archive that other tar tools can read and reproduce', async (t) => {
  const long = `${'folder/'.repeat(12)}${'n'.repeat(60)}.txt`
  const { bytes, manifest } = await packed(t, { ...SERVICE, [long]: 'long' })
  const archive = gunzipSync(bytes)
  const other = pack()
  const found: string[] = []
  for await (const entry of Readable.from([archive]).pipe(extract())) {
    const { name, size, mode, type, pax } = entry.header
    assert.deepEqual([type, pax, mode], ['file', null, 0o644])
    found.push(name)
    const content: Buffer[] = []
    for await (const part of entry) content.push(part as Buffer)
    other.entry({ name, size: size as number, mode: mode as number, mtime: new Date(0) }, Buffer.concat(content))
  }
  other.finalize()
  assert.deepEqual(found, ['p2p-bundle.json', ...manifest.files.map(({ path }) => path)])
  const written: Buffer[] = []
  for await (const part of other) written.push(part as Buffer)
  assert.deepEqual(Buffer.concat(written), archive)
})

test('takes name, version and kind from manifest.json, then package.json, then the folder', async (t) => {
  const full = await packed(t, SERVICE)
  assert.deepEqual([full.manifest.service, full.manifest.version, full.manifest.kind], ['greeter', '1.2.3', 'process'])
  const bare = await packed(t, { 'main.js': '', 'package.json': '{"name":"x","version":"2.0.0-rc.1"}' })
  assert.deepEqual([bare.manifest.service, bare.manifest.version], ['service', '2.0.0-rc.1'])
  assert.deepEqual(bare.manifest.manifest, { name: 'service', version: '2.0.0-rc.1', kind: 'process' })
  for (const [named, version] of Object.entries({ '17': '17.0.0', '9.6': '9.6.0', '3.12-beta2': '3.12.0-beta2' })) {
    const short = await packed(t, { 'main.js': '', 'manifest.json': JSON.stringify({ version: named }) })
    assert.equal(short.manifest.version, version)
  }
  const program = await packed(t, {
    'manifest.json': JSON.stringify({ version: '1.0.0', exec: { command: './serve.py' } }),
    'serve.py': 'print("hello")',
  })
  assert.equal(program.manifest.kind, 'exec')
})

test('reports excluded files and includes them when listed in "files"', async (t) => {
  const files = {
    ...SERVICE,
    'api.spec.json': '{}',
    'main.test.ts': '',
    'test/cards.json': '{}',
    '.env': 'SECRET=1',
    '.git/HEAD': '',
    '.well-known/security.txt': '',
    '.next/server/app.js': '',
    '.next/cache/old': '',
    '.gradle/x': '',
    '.ruff_cache/x': '',
    'web/node_modules/tool/index.js': '',
  }
  const usual = await packed(t, files)
  const taken = [
    '.next/server/app.js',
    '.well-known/security.txt',
    'api.spec.json',
    'lib/a.ts',
    'main.ts',
    'manifest.json',
  ]
  assert.deepEqual(usual.paths, [...taken, 'test/cards.json'])
  assert.deepEqual(usual.leftOut, ['.env', 'main.test.ts', 'web/node_modules'])
  const list = ['.', '.env', 'web/node_modules', '!lib', '!test/cards.json', '!.next/']
  const listed = await packed(t, {
    ...files,
    'manifest.json': MANIFEST.replace('}', `,"files":${JSON.stringify(list)}}`),
  })
  assert.deepEqual(listed.paths, [
    '.env',
    '.well-known/security.txt',
    'api.spec.json',
    'main.ts',
    'manifest.json',
    'web/node_modules/tool/index.js',
  ])
  assert.deepEqual(listed.leftOut, ['main.test.ts'])
})

test('normalises macOS file names to NFC', async (t) => {
  const files = { ...SERVICE, 'men\u0075\u0308s/ka\u0308se.txt': 'Gouda' }
  assert.ok((await packed(t, files)).paths.includes('men\u00fcs/k\u00e4se.txt'))
  const listed = JSON.stringify({ name: 'greeter', version: '1.2.3', files: ['main.ts', 'men\u00fcs'] })
  assert.ok((await packed(t, { ...files, 'manifest.json': listed })).paths.includes('men\u00fcs/k\u00e4se.txt'))
})

test('rejects a manifest with the wrong encoding or a number that would lose precision', async (t) => {
  const expected = { code: 'P2P_BUNDLE_FOLDER_INVALID', reason: 'json', entry: '"manifest.json"' }
  const text = '{"name":"greeter","version":"1.2.3","config":{"owner":"Jürgen","channel":1029384756102938475}}'
  await refused(t, { ...expected, remedy: /perhaps Windows-1252/ }, (folder) =>
    writeFile(join(folder, 'manifest.json'), text, 'latin1'),
  )
  await refused(t, { ...expected, remedy: /channel: .* put it in quotes/ }, (folder) =>
    writeFile(join(folder, 'manifest.json'), text),
  )
})

test('packs exactly the paths listed in "files", recursively', async (t) => {
  const list = ['./main.ts', 'web/', 'test/x.ts', '.env']
  const files = {
    ...SERVICE,
    'manifest.json': MANIFEST.replace('}', `,"files":${JSON.stringify(list)}}`),
    '.env': '',
    'test/x.ts': '',
    'test/y.ts': '',
    'web/index.html': '',
    'web/.x': '',
    'web/__tests__/x.ts': '',
    'p2p-bundle.json': '{}',
  }
  const { paths } = await packed(t, files)
  assert.deepEqual(paths, [
    '.env',
    'main.ts',
    'manifest.json',
    'test/x.ts',
    'web/.x',
    'web/__tests__/x.ts',
    'web/index.html',
  ])
})

test('replaces an internal symlink with its file, and skips a hidden folder that cannot be packed', {
  skip: !isPosix,
}, async (t) => {
  const top = temporaryDirectory(t)
  await writeFolder(join(top, 'service'), { ...SERVICE, '.site/x.py': '' })
  await symlink('a.ts', join(top, 'service/lib/b.ts'))
  await symlink('/usr/bin/env', join(top, 'service/.site/python'))
  const { paths, leftOut } = await packFolder(top, join(top, 'service'))
  assert.deepEqual(paths, ['lib/a.ts', 'lib/b.ts', 'main.ts', 'manifest.json'])
  assert.deepEqual(leftOut, ['.site'])
})

test('preserves the executable bit', { skip: !isPosix }, async (t) => {
  const top = temporaryDirectory(t)
  await writeFolder(join(top, 'service'), { ...SERVICE, 'bin/tool': '#!/bin/sh\n' })
  await chmod(join(top, 'service/bin/tool'), 0o4755)
  const { manifest } = await packFolder(top, join(top, 'service'))
  const modes = Object.fromEntries(manifest.files.map(({ path, isExecutable }) => [path, isExecutable]))
  assert.deepEqual(modes, { 'bin/tool': true, 'lib/a.ts': false, 'main.ts': false, 'manifest.json': false })
})

test('records known methods in the manifest', async (t) => {
  const top = temporaryDirectory(t)
  await writeFolder(join(top, 'service'), SERVICE)
  const methods = [{ name: 'greet', isPublic: true, params: { type: 'object' } }]
  const { manifest } = await packBundle(join(top, 'service'), join(top, 'bundle'), { methods })
  assert.deepEqual(manifest.methods, methods)
})

test('rejects a symlink, a socket and an oversized file by name', { skip: !isPosix }, async (t) => {
  const code = 'P2P_BUNDLE_FOLDER_INVALID'
  await refused(
    t,
    { code, reason: 'symbolic-link', entry: '"lib/link.ts"', remedy: /Replace it with the file itself/ },
    async (folder) => {
      await writeFolder(folder, SERVICE)
      await symlink('/etc/passwd', join(folder, 'lib/link.ts'))
    },
  )
  await refused(t, { code, reason: 'symbolic-link', entry: '"shared"', remedy: /"!shared"/ }, async (folder) => {
    await writeFolder(folder, SERVICE)
    await symlink('/etc', join(folder, 'shared'))
  })
  await refused(t, { code, reason: 'special-file', entry: '"control"', remedy: /Remove it/ }, async (folder) => {
    await writeFolder(folder, SERVICE)
    const server = createServer().listen(join(folder, 'control'))
    t.after(() => server.close())
    await new Promise((resolve) => server.once('listening', resolve))
  })
  const tooLarge = { code: 'P2P_BUNDLE_TOO_LARGE', remedy: /the limit is 268435456.*"files" in manifest/ }
  await refused(t, { ...tooLarge, reason: 'file-too-large', entry: '"model.bin"' }, async (folder) => {
    await writeFolder(folder, SERVICE)
    const file = await open(join(folder, 'model.bin'), 'w')
    await file.truncate(BUNDLE_LIMITS.fileBytesMax + 1)
    await file.close()
  })
})

test('rejects too many files and highly repetitive files, stating the limit', async (t) => {
  const code = 'P2P_BUNDLE_TOO_LARGE'
  await refused(t, { code, reason: 'bomb', remedy: /200 times.*Exclude/ }, async (folder) => {
    await writeFolder(folder, SERVICE)
    await writeFile(join(folder, 'zeros'), Buffer.alloc(8 * 1_024 * 1_024))
  })
  const count = BUNDLE_LIMITS.fileCountMax
  await refused(
    t,
    { code, reason: 'too-many-files', entry: '"many/z"', remedy: /files per bundle.*"files" in manifest/ },
    async (folder) => {
      await writeFolder(folder, { 'manifest.json': MANIFEST, 'many/z': '', 'z/never-seen': '' })
      // Write synchronously, because thousands of concurrent writes would be no faster.
      for (let index = 1; index < count; index++) writeFileSync(join(folder, `many/f${index}`), '')
    },
  )
})

test('rejects a folder that is not a service and explains what is missing', async (t) => {
  const code = 'P2P_BUNDLE_FOLDER_INVALID'
  const cases: [Record<string, string>, { reason: string; entry: string; remedy: RegExp }][] = [
    [
      { 'app/main.js': '' },
      { reason: 'no-service', entry: '"service"', remedy: /Check that this is the right folder/ },
    ],
    [
      { 'main.ts': "defineService({ version: 'new' })" },
      { reason: 'version', entry: '"main.ts"', remedy: /"new".*such as 1\.4\.2/ },
    ],
    [
      { 'manifest.json': '{"version":"v1"}', 'main.js': '' },
      { reason: 'version', entry: '"manifest.json"', remedy: /"v1".*such as 1\.4\.2/ },
    ],
    [{ 'manifest.json': '{"version":2}' }, { reason: 'version', entry: '"manifest.json"', remedy: /such as 1\.4\.2/ }],
    [{ 'manifest.json': MANIFEST }, { reason: 'no-main', entry: '"main.ts"', remedy: /"exec" in manifest/ }],
    [
      { 'manifest.json': '{', 'main.js': '' },
      { reason: 'json', entry: '"manifest.json"', remedy: /is not valid JSON/ },
    ],
    [
      { 'manifest.json': '[]', 'main.js': '' },
      { reason: 'json', entry: '"manifest.json"', remedy: /must contain a JSON object/ },
    ],
    [
      { 'manifest.json': '{"version":"1.0.0","name":"a b"}', 'main.js': '' },
      { reason: 'service-manifest', entry: '"manifest.json"', remedy: /name: must be 1 to 63/ },
    ],
    [
      { 'manifest.json': '{"version":"1.0.0","files":"main.js"}', 'main.js': '' },
      { reason: 'files-list', entry: '"manifest.json"', remedy: /array of paths/ },
    ],
    [
      { 'manifest.json': '{"version":"1.0.0","files":["../other"]}', 'main.js': '' },
      { reason: 'files-list', entry: '"manifest.json"', remedy: /"\.\.\/other".*escapes the folder/ },
    ],
    [
      { 'manifest.json': '{"version":"1.0.0","files":["missing.js"]}', 'main.js': '' },
      { reason: 'missing-file', entry: '"missing.js"', remedy: /listed under "files"/ },
    ],
    [
      { ...SERVICE, 'what?.txt': '' },
      { reason: 'special-character', entry: '"what?.txt"', remedy: /Rename it/ },
    ],
    [
      { ...SERVICE, 'lib/aux.ts': '' },
      { reason: 'reserved-name', entry: '"lib/aux.ts"', remedy: /Rename it/ },
    ],
  ]
  for (const [files, expected] of cases) await refused(t, { code, ...expected }, (folder) => writeFolder(folder, files))
})

test('rejects two names that collide on other file systems', async (t) => {
  const top = temporaryDirectory(t)
  await writeFolder(top, { probe: '' })
  if (await stat(join(top, 'PROBE')).catch(() => undefined)) return t.skip('this file system is case-insensitive')
  await refused(
    t,
    {
      code: 'P2P_BUNDLE_ENTRY_FORBIDDEN',
      reason: 'ambiguous-name',
      entry: '"lib/readme"',
      remedy: /Rename one of them/,
    },
    (folder) => writeFolder(folder, { ...SERVICE, 'lib/README': '', 'lib/readme': '' }),
  )
})

test('detects a file that changes between listing and packing', async (t) => {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, SERVICE)
  const read = async (change: (path: string) => Promise<void>): Promise<void> => {
    const main = (await selectFiles(folder, undefined)).files.get('main.ts')
    await change(join(folder, 'main.ts'))
    const content = main?.content() as AsyncIterable<Uint8Array>
    const all = async (): Promise<void> => {
      for await (const _part of content) continue
    }
    await assert.rejects(all(), {
      code: 'P2P_BUNDLE_FOLDER_INVALID',
      details: { reason: 'changed', entry: '"main.ts"' },
    })
  }
  await read((path) => writeFile(path, 'longer than it was before'))
  await read((path) => writeFile(path, ''))
})

test('never overwrites an existing file and leaves no file when aborted', async (t) => {
  const top = temporaryDirectory(t)
  await writeFolder(top, {
    bundle: 'precious',
    ...Object.fromEntries(Object.entries(SERVICE).map(([path, text]) => [`s/${path}`, text])),
  })
  await assert.rejects(packBundle(join(top, 's'), join(top, 'bundle')), { code: 'EEXIST' })
  assert.equal(await readFile(join(top, 'bundle'), 'utf8'), 'precious')
  const signal = AbortSignal.abort(new Error('interrupted'))
  await assert.rejects(packBundle(join(top, 's'), join(top, 'other'), { signal }), { message: 'interrupted' })
  await assert.rejects(stat(join(top, 'other')), { code: 'ENOENT' })
})

test('bundles that share their hashes read a large folder once', async (t) => {
  const top = temporaryDirectory(t)
  const content = randomBytes(2 * 1_024 * 1_024)
  let reads = 0
  const file = generatedFile('large', content)
  const files = [{ ...file, absolute: '/shop/large', content: () => (reads++, file.content()) }]
  const hashes = new Map<string, string>()
  const bundleOf = (service: string, base?: BaseBundle) =>
    packFiles(
      files,
      { service, version: '1.0.0', kind: 'process', manifest: { name: service, version: '1.0.0', kind: 'process' } },
      join(top, service),
      undefined,
      {
        hashes,
        baseOf: async () => base,
      },
    )
  const web = await bundleOf('web')
  const before = reads
  const segments = [{ id: idOfFiles(web.manifest.files), fileCount: 1, sizeBytes: web.sizeBytes }]
  const worker = await bundleOf('worker', { digest: web.digest, segments })
  assert.deepEqual([worker.manifest.files, reads], [web.manifest.files, before])
})
