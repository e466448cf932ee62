import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { gunzipSync, gzipSync } from 'node:zlib'
import { extractNodejs } from '../../../src/upgrades/releases/nodejs-archive.ts'
import { NodejsDownloads } from '../../../src/upgrades/releases/nodejs-downloads.ts'
import { fc } from '../../support/fast-check.ts'
import { startNodejsMirror } from '../../support/nodejs-mirror.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const { signal } = new AbortController()
const MACHINES = { x64: 62, arm64: 183, s390x: 22 }

function elfFile(architecture: keyof typeof MACHINES): Buffer {
  const bytes = Buffer.from(Array.from({ length: 5_000 }, (_, index) => (index * index) % 251))
  bytes.write('\x7fELF', 'latin1')
  bytes.writeUInt16LE(MACHINES[architecture], 18)
  return bytes
}

/** Packs a Node.js with the system's tar. */
function archiveOf(t: TestContext, version: string, binary: Buffer): Buffer {
  const cwd = temporaryDirectory(t)
  for (const folder of ['bin', 'include/node']) mkdirSync(join(cwd, 'node', folder), { recursive: true })
  const defines = ['MAJOR', 'MINOR', 'PATCH'].map(
    (part, index) => `#define NODE_${part}_VERSION ${version.split('.')[index]}\n`,
  )
  writeFileSync(join(cwd, 'node/include/node/node_version.h'), defines.join(''))
  writeFileSync(join(cwd, 'node/bin/node'), binary)
  return execFileSync('tar', ['-czf', '-', 'node/include', 'node/bin'], { cwd })
}

const extract = (bytes: Uint8Array, file: string) =>
  extractNodejs(Readable.from([bytes]), { name: 'node.tgz', file }, signal)

test('an archive that is cut anywhere yields an error or the complete binary', async (t) => {
  const binary = elfFile('arm64')
  const compressed = archiveOf(t, '26.15.1', binary)
  const tar = gunzipSync(compressed)
  const file = join(temporaryDirectory(t), 'node')
  const cuts = fc.oneof(
    fc.nat(compressed.length - 1).map((length) => compressed.subarray(0, length)),
    fc.nat(tar.length).map((length) => gzipSync(tar.subarray(0, length))),
    fc.nat(tar.length / 512).map((blocks) => gzipSync(tar.subarray(0, blocks * 512))),
  )
  const outcomes = new Set<string>()

  await fc.assert(
    fc.asyncProperty(cuts, async (bytes) => {
      const result = await extract(bytes, file).catch((error: Error & { code: string }) => error)
      outcomes.add('code' in result ? result.code : 'complete')
      if ('code' in result) return void assert.match(result.message, /node\.tgz.*Use the \.tar\.gz for Linux/)

      assert.deepEqual(result, { file, version: '26.15.1', architecture: 'arm64' })
      assert.ok(readFileSync(file).equals(binary))
    }),
    { numRuns: 200 },
  )
  assert.deepEqual(outcomes, new Set(['complete', 'P2P_BUNDLE_DAMAGED', 'P2P_BUNDLE_INVALID']))
})

test('a Node.js for another system or processor is refused', async (t) => {
  for (const binary of [elfFile('s390x'), Buffer.from('MZ'), Buffer.alloc(0)])
    await assert.rejects(
      extract(archiveOf(t, '26.15.1', binary), join(temporaryDirectory(t), 'node')),
      /another platform/,
    )
})

test('a download is used only if its checksum, version and architecture are the requested ones', async (t) => {
  const x64 = archiveOf(t, '26.15.1', elfFile('x64'))
  const { url, files } = await startNodejsMirror(t, '26.15.1', { x64, arm64: x64 })
  const downloads = new NodejsDownloads({ NODEJS_ORG_MIRROR: `${url}/` })
  const file = join(temporaryDirectory(t), 'node')

  const release = await downloads.find('26', signal)
  const download = (architecture: 'x64' | 'arm64') => downloads.download(release, { architecture, file }, signal)
  assert.deepEqual(await download('x64'), { file, version: '26.15.1', architecture: 'x64' })
  await assert.rejects(download('arm64'), /contains Node\.js 26\.15\.1 for x64/)

  files.set('/v26.15.1/node-v26.15.1-linux-x64.tar.gz', archiveOf(t, '26.15.1', elfFile('x64').fill(0, 100)))
  await assert.rejects(download('x64'), /does not match its checksum/)

  files.set('/v26.1.0/SHASUMS256.txt', files.get('/v26.15.1/SHASUMS256.txt') ?? '')
  await assert.rejects(downloads.find('26.1.0', signal), /lists no archive of Node\.js 26\.1\.0/)
  await assert.rejects(downloads.find('26.99.0', signal), /has no Node\.js 26\.99\.0\. Check the version/)
})

test('a mirror needs HTTPS, and its login is never printed', () => {
  for (const mirror of ['http://mirror.example', 'https://ada:secret@mirror.example', 'mirror.example'])
    assert.throws(() => new NodejsDownloads({ NODEJS_ORG_MIRROR: mirror }), {
      message: 'NODEJS_ORG_MIRROR is not an HTTPS URL without a login. Correct it, or unset it',
    })
})
