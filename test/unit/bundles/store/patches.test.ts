import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { gunzipSync, gzipSync } from 'node:zlib'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { ArtifactFetcher } from '../../../../src/bundles/store/artifact-fetcher.ts'
import { ArtifactRepository } from '../../../../src/bundles/store/artifact-repository.ts'
import type { ArtifactSource } from '../../../../src/bundles/store/artifact-source.ts'
import { readBundle } from '../../../../src/bundles/archive/read-bundle.ts'
import { encodeHeader, isSegment, listParts, SEGMENT_HEADER_BYTES } from '../../../../src/bundles/archive/segments.ts'
import { simulatedSigner, simulatedVerifier } from '../../../../src/testing/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { type AppFiles, largeApp, packApp } from '../archive/large-app.ts'
import { chunksOf, CLUSTER, COORDINATOR, manifestOf, sha256, signed, tarOf } from '../archive/support.ts'
import { DIRECTORY, never, readAll, store as put, world } from './support.ts'

const APP = largeApp()
const CHANGED = { ...APP, 'main.js': 'two' }

function packer(t: TestContext) {
  const directory = temporaryDirectory(t)
  let count = 0
  return (files: AppFiles, options?: Parameters<typeof packApp>[2]) =>
    packApp(join(directory, String(count++)), files, options)
}

/** Creates a coordinator's repository that holds the app's first version. */
async function coordinator(t: TestContext) {
  const w = world(1)
  const store = await w.open()
  const needs = { store, signer: simulatedSigner(COORDINATOR), clock: w.clock, log: silentLogger }
  const repository = new ArtifactRepository(needs, { cluster: CLUSTER })
  const upload = async (bytes: Buffer): Promise<string | undefined> => {
    const digest = sha256(bytes)
    await repository.begin({ digest, sizeBytes: bytes.byteLength })
    await repository.append(digest, 0, chunksOf(bytes))
    return (await repository.commit(digest)).artifact?.digest
  }
  const pack = packer(t)
  const first = await pack(APP)
  await upload(first.bytes)
  return { w, store, upload, pack, first, base: await repository.findBase('greeter') }
}

test('a bundle with segments is an ordinary gzip file of the canonical archive', async (t) => {
  const files = { ...APP, 'lib/größe.js': '' }
  const { bytes } = await packer(t)(files)
  const entries = Object.entries(files)
    .map(([path, content]) => ({ path, content }))
    .sort((a, b) => (a.path < b.path ? -1 : 1))
  assert.ok((await listParts(chunksOf(bytes, 31))).length > 5)
  assert.ok(gunzipSync(bytes).equals(tarOf({ manifest: manifestOf(entries), entries })))
})

test('a patch yields the same bundle as a complete upload, whatever has changed', async (t) => {
  const { store, upload, pack, base, first, w } = await coordinator(t)
  const { 'lib/p7/file-7.js': moved = '', ...without } = APP
  for (const files of [CHANGED, without, { ...without, 'lib/p7/other.js': moved }, { ...APP, 'main.js': '#!x' }]) {
    const patch = await pack(files, { base })
    const whole = await pack(files)
    assert.ok(patch.sizeBytes < whole.sizeBytes)
    assert.equal(patch.patch?.bundleBytes, whole.sizeBytes)
    assert.equal(await upload(patch.bytes), whole.digest)
    assert.ok((await readAll(store.read(whole.digest))).equals(whole.bytes))
    assert.equal(await upload(patch.bytes), whole.digest)
  }
  assert.equal((await pack(APP, { base })).patch?.sameAs, first.digest)
  assert.deepEqual(
    (await w.disk.list(DIRECTORY)).filter((name) => name.endsWith('.part')),
    [],
  )
})

test('rejects a patch whose base is missing, too short, corrupted or of another service', async (t) => {
  const { store, upload, pack, base, first, w } = await coordinator(t)
  const wrongBase = { code: 'P2P_BUNDLE_INVALID', details: { reason: 'patch-base' } }
  await assert.rejects(upload((await pack(APP, { base, service: 'other' })).bytes), wrongBase)
  await assert.rejects(upload(encodeHeader({ bundle: first.digest, offset: 1, sizeBytes: first.sizeBytes })), wrongBase)
  const all = encodeHeader({ bundle: first.digest, offset: 0, sizeBytes: first.sizeBytes })
  await assert.rejects(upload(Buffer.concat(Array(8_000).fill(all))), { code: 'P2P_BUNDLE_TOO_LARGE' })
  const patch = await pack(CHANGED, { base })
  const at = first.sizeBytes >> 1
  w.disk.overwrite(`${DIRECTORY}/${first.digest}.bundle`, first.bytes.with(at, (first.bytes[at] as number) ^ 1))
  await assert.rejects(upload(patch.bytes), { code: 'P2P_BUNDLE_DAMAGED' })
  await store.remove(first.digest)
  await assert.rejects(upload(patch.bytes), wrongBase)
  assert.deepEqual(await w.disk.list(DIRECTORY), [])
})

test('rejects segments that do not hold what their headers say', async (t) => {
  const { upload, first } = await coordinator(t)
  const segments = (await listParts(chunksOf(first.bytes))).filter(isSegment)
  const raw = segments.map(({ offset, sizeBytes }) => first.bytes.subarray(offset, offset + sizeBytes))
  const data = segments.findIndex(({ fileCount }) => fileCount > 0)
  const content = (index: number): Buffer => gunzipSync(raw[index] as Buffer)
  const replaced = (index: number, bytes: Buffer, header = {}, after = Buffer.alloc(0)): Buffer[] => {
    const body = Buffer.concat([gzipSync(bytes).subarray(10), after])
    const sizeBytes = SEGMENT_HEADER_BYTES + body.byteLength
    const segment = { id: '', fileCount: 0, ...segments[index], sizeBytes, ...header }
    return raw.with(index, Buffer.concat([encodeHeader(segment), body]))
  }
  const cases: Record<string, Buffer[]> = {
    'other manifest': replaced(0, Buffer.from(content(0).toString('latin1').replaceAll('1.2.3', '1.2.4'), 'latin1')),
    'other ID': replaced(data, content(data), { id: 'f'.repeat(64) }),
    'other file count': replaced(data, content(data), { fileCount: 1e6 }),
    'other content': replaced(data, content(data).fill('x', 512, 520)),
    'extra entry': replaced(data, Buffer.concat([content(data), content(data)])),
    'missing bytes': replaced(data, content(data).subarray(0, -512)),
    'data after the gzip trailer': replaced(data, content(data), {}, Buffer.alloc(8)),
    'missing segment': raw.toSpliced(data, 1),
    'swapped segments': raw.toSpliced(data, 2, raw[data + 1] as Buffer, raw[data] as Buffer),
    'missing end': raw.slice(0, -1),
    'segment after the end': [...raw, raw[data] as Buffer],
    'member after the end': [...raw, gzipSync('more')],
  }
  for (const [name, parts] of Object.entries(cases)) {
    const bytes = Buffer.concat(parts)
    const options = { digest: sha256(bytes), sizeBytes: bytes.byteLength, signal: never }
    await assert.rejects(readBundle(chunksOf(bytes), options), { code: 'P2P_BUNDLE_DAMAGED' }, name)
    await assert.rejects(upload(bytes), { code: 'P2P_BUNDLE_DAMAGED' }, name)
  }
})

test('a node downloads only the segments it lacks, and everything if it cannot reuse any', async (t) => {
  const pack = packer(t)
  const first = await pack(APP)
  const second = await pack(CHANGED)
  const segments = await listParts(chunksOf(second.bytes))
  const lacking = segments.filter(isSegment).filter(({ offset, sizeBytes }) => {
    return !first.bytes.includes(second.bytes.subarray(offset, offset + sizeBytes))
  })
  const download = async ({ isOld = false, isCorrupted = false, breaksOnce = false }): Promise<number> => {
    const w = world(2)
    const store = await w.open()
    await put(store, { ...first, signed: signed(first.bytes) })
    if (isCorrupted) w.disk.overwrite(`${DIRECTORY}/${first.digest}.bundle`, Buffer.from(first.bytes).fill(0, 900, 999))
    let sentBytes = 0
    const source: ArtifactSource = {
      nodeId: 'coordinator-1',
      isCoordinator: true,
      segments: async () => (isOld ? Promise.reject(new Error('no such method')) : segments),
      async *read(_digest, offset, _signal, length) {
        assert.equal(length === undefined, isOld || isCorrupted)
        for await (const chunk of chunksOf(second.bytes.subarray(offset, length && offset + length), 500)) {
          sentBytes += chunk.byteLength
          yield chunk
          if (breaksOnce && sentBytes === 500) throw new Error('connection lost')
        }
      },
    }
    const needs = { store, verifier: simulatedVerifier, clock: w.clock, random: w.random, log: silentLogger }
    await new ArtifactFetcher(needs, { cluster: CLUSTER }).fetch(signed(second.bytes), [source], { signal: never })
    assert.ok((await readAll(store.read(second.digest))).equals(second.bytes))
    return sentBytes
  }
  const lackingBytes = lacking.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  assert.ok(lackingBytes < second.sizeBytes)
  assert.equal(await download({}), lackingBytes)
  assert.equal(await download({ breaksOnce: true }), lackingBytes)
  assert.equal(await download({ isOld: true }), second.sizeBytes)
  assert.equal(await download({ isCorrupted: true }), second.sizeBytes)
})
