import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { createReadStream, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { gunzipSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { pack } from 'tar-stream'
import { silentLogger as log } from '../../../../src/base/logging/log.ts'
import { gzippedLayer, SavedArchive } from '../../../../src/bundles/image/saved-image.ts'
import type { StoredLayer } from '../../../../src/bundles/contract/artifact-uploads.ts'
import {
  ArtifactFetcher,
  ArtifactRepository,
  type ArtifactSource,
  ArtifactStore,
  BundleFolders,
  createArtifactInstaller,
  type SignedBundle,
} from '../../../../src/bundles/index.ts'
import { packImage } from '../../../../src/builds/packing/pack-bundle.ts'
import { isImageFailure } from '../../../../src/bundles/image/image-failure.ts'
import { verifyLayer } from '../../../../src/bundles/image/verify-layer.ts'
import { SimulatedRandom, simulatedSigner, simulatedVerifier as verifier } from '../../../../src/testing/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { DIRECTORY, never, readAll, world } from '../store/support.ts'
import { CLUSTER as cluster, COORDINATOR, chunksOf, sha256 } from '../archive/support.ts'
import { folderWith, imageWith } from './support.ts'

const HOUR_MS = 3_600_000

function layerOf(seed: number): { content: Buffer; bytes: Buffer; layer: StoredLayer } {
  const content = Buffer.from(new SimulatedRandom(seed).bytes(300_000))
  const bytes = gzipSync(content)
  return { content, bytes, layer: { diffId: sha256(content), digest: sha256(bytes), sizeBytes: bytes.length } }
}

const BASE = layerOf(1)
const ONE = layerOf(2)
const TWO = layerOf(3)

/** Sets up a coordinator's repository and a worker that fetches from it. */
async function stage(t: TestContext) {
  const here = world(1)
  const there = world(2)
  const store = await here.open()
  const space = { freeBytes: Number.POSITIVE_INFINITY }
  const workerStore = new ArtifactStore(
    { files: there.disk, clock: there.clock, log, freeBytes: async () => space.freeBytes },
    { directory: DIRECTORY },
  )
  await workerStore.start(never)
  const repository = new ArtifactRepository(
    { store, signer: simulatedSigner(COORDINATOR), clock: here.clock, log },
    { cluster },
  )
  const folders = new BundleFolders({ files: there.disk, verifier, log }, { directory: '/state/bundles', cluster })
  await folders.start(never)
  const fetched: string[] = []
  const source: ArtifactSource = {
    nodeId: 'coordinator-1',
    isCoordinator: true,
    read(digest, offset) {
      fetched.push(digest)
      return store.read(digest, offset)
    },
  }
  const fetcher = new ArtifactFetcher(
    { store: workerStore, verifier, clock: there.clock, random: there.random, log },
    { cluster },
  )
  const signatureOf = async (digest: string) => repository.sign(digest) as SignedBundle
  const installer = createArtifactInstaller(
    { store: workerStore, folders, fetcher, log, sourcesOf: () => [source], signatureOf },
    { ownsStore: true },
  )
  const upload = async (bytes: Buffer, diffId?: string): Promise<string> => {
    const digest = sha256(bytes)
    await repository.begin({ digest, sizeBytes: bytes.length, diffId })
    await repository.append(digest, 0, chunksOf(bytes))
    return (await repository.commit(digest)).digest
  }
  const uploadBundle = async (layers: StoredLayer[]): Promise<string> => {
    const file = join(folderWith(t, {}), 'bundle')
    await packImage('shop', file, { imageOf: async () => imageWith({}, layers) })
    return upload(readFileSync(file))
  }
  const deploy = async (...layers: (typeof BASE)[]): Promise<string> => {
    for (const { bytes, layer } of layers)
      if (repository.findLayers([layer.diffId]).length === 0) await upload(bytes, layer.diffId)
    return uploadBundle(layers.map(({ layer }) => layer))
  }
  return { here, there, store, repository, installer, fetched, upload, uploadBundle, deploy, space }
}

async function imagesIn(t: TestContext, tar: AsyncIterable<unknown>) {
  const archive = new SavedArchive(folderWith(t, {}))
  await archive.spool(Readable.from(tar))
  return archive.images()
}

test('fetches only the layers that a node lacks, and assembles the complete image', async (t) => {
  const { installer, fetched, deploy } = await stage(t)
  await installer.ensure(await deploy(BASE, ONE), never)
  fetched.length = 0
  const bundle = await deploy(BASE, TWO, BASE)
  const { image } = await installer.ensure(bundle, never)
  assert.deepEqual(fetched, [bundle, TWO.layer.digest])
  assert.ok(image && installer.has(bundle))
  const [loaded] = await imagesIn(t, image.archive('p2p.local/a:b', never))
  assert.equal(loaded?.facts.id, image.id)
  assert.deepEqual(
    loaded.layerFiles.map((file) => sha256(readFileSync(file ?? ''))),
    [BASE, TWO, BASE].map(({ layer }) => layer.digest),
  )
})

test('rejects a layer that does not match its diff ID, and a bundle that lists unverified layers', async (t) => {
  const { repository, upload, uploadBundle } = await stage(t)
  await assert.rejects(upload(ONE.bytes, BASE.layer.diffId), /is corrupted: its content does not match/)
  await assert.rejects(upload(ONE.content, ONE.layer.diffId), { code: 'P2P_ARTIFACT_DIGEST_MISMATCH' })
  assert.deepEqual(repository.findLayers([BASE.layer.diffId, ONE.layer.diffId]), [])
  await assert.rejects(uploadBundle([ONE.layer]), /has not been uploaded/)
  await upload(ONE.bytes, ONE.layer.diffId)
  await assert.rejects(uploadBundle([{ ...ONE.layer, diffId: BASE.layer.diffId }]), /has not been uploaded/)
})

test('keeps a layer while a bundle lists it, also across a restart', async (t) => {
  const { here, deploy } = await stage(t)
  await deploy(BASE, ONE)
  const next = await deploy(BASE, TWO)
  const store = await here.open()
  await here.clock.run(2 * HOUR_MS)
  await store.collect(new Set([next]))
  assert.deepEqual(
    [BASE, ONE, TWO].map(({ layer }) => store.has(layer.digest)),
    [true, false, true],
  )
})

test('keeps an uploaded layer for a day while its bundle is missing', async (t) => {
  const { here, store, upload } = await stage(t)
  const digest = await upload(ONE.bytes, ONE.layer.diffId)
  await here.clock.run(23 * HOUR_MS)
  await store.collect(new Set())
  assert.ok(store.has(digest))
  await here.clock.run(2 * HOUR_MS)
  await store.collect(new Set())
  assert.ok(!store.has(digest))
})

test('fetches a layer again after it was corrupted on disk', async (t) => {
  const { there, installer, deploy } = await stage(t)
  const bundle = await deploy(BASE)
  const { image } = await installer.ensure(bundle, never)
  assert.ok(image)
  const file = await there.disk.open(`${DIRECTORY}/${BASE.layer.digest}.${BASE.layer.diffId}.layer`, 'rw')
  await file.write(1_000, new Uint8Array(16))
  await file.close()
  await assert.rejects(readAll(image.archive('a:b', never)), /corrupted on disk/)
  assert.equal(installer.has(bundle), false)
  assert.ok((await readAll(image.archive('a:b', never))).includes(BASE.bytes))
})

test("asks for another deploy if the coordinator's copy of a layer is corrupted, and then fetches it", async (t) => {
  const { here, installer, deploy, upload } = await stage(t)
  const bundle = await deploy(BASE)
  const file = await here.disk.open(`${DIRECTORY}/${BASE.layer.digest}.${BASE.layer.diffId}.layer`, 'rw')
  await file.write(1_000, new Uint8Array(16))
  await file.close()
  const error = await installer.ensure(bundle, never).catch((failure: unknown) => failure)
  assert.ok(isImageFailure(error))
  assert.match(String(error), /corrupted or missing on every node. Run p2p deploy again/)
  await upload(BASE.bytes, BASE.layer.diffId)
  await installer.ensure(bundle, never)
  assert.ok(installer.has(bundle))
})

test('does not start to fetch a layer that would fill the disk', async (t) => {
  const { installer, fetched, deploy, space } = await stage(t)
  const bundle = await deploy(BASE)
  space.freeBytes = BASE.layer.sizeBytes - 1
  const error = await installer.ensure(bundle, never).catch((failure: unknown) => failure)
  assert.ok(isImageFailure(error))
  assert.match(String(error), /too full for an image layer.*Free up space/)
  assert.deepEqual(fetched, [bundle])
  space.freeBytes++
  await installer.ensure(bundle, never)
})

test('reads exported layers that are plain, gzipped, zstd-compressed, linked or missing', async (t) => {
  const layers = [BASE, ONE, TWO, BASE, layerOf(4)]
  const tar = pack()
  tar.entry({ name: 'a/layer.tar' }, BASE.content)
  tar.entry({ name: 'blobs/sha256/b' }, ONE.bytes)
  tar.entry({ name: 'blobs/sha256/c' }, zstdCompressSync(TWO.content))
  tar.entry({ name: 'd/layer.tar', type: 'symlink', linkname: '../a/layer.tar' })
  tar.entry(
    { name: 'blobs/sha256/config' },
    imageWith(
      {},
      layers.map(({ layer }) => layer),
    ).config,
  )
  const names = ['a/layer.tar', 'blobs/sha256/b', 'blobs/sha256/c', 'd/layer.tar', 'blobs/sha256/e']
  tar.entry({ name: 'manifest.json' }, JSON.stringify([{ Config: 'blobs/sha256/config', Layers: names }]))
  tar.finalize()
  const [image] = await imagesIn(t, tar)
  const found = []
  for (const saved of image?.layerFiles ?? [])
    found.push(saved && sha256(gunzipSync(readFileSync((await gzippedLayer(saved, never)).file))))
  assert.deepEqual(found, [...layers.slice(0, 4).map(({ layer }) => layer.diffId), undefined])
})

test('compresses a layer of many blocks to the same bytes, however it was exported', async (t) => {
  const directory = temporaryDirectory(t)
  const content = Buffer.alloc(5_500_000, 'a layer whose blocks all differ')
  const digests = new Set<string>()
  for (const [name, bytes] of Object.entries({ plain: content, zstd: zstdCompressSync(content) })) {
    writeFileSync(join(directory, name), bytes)
    const { file, digest } = await gzippedLayer(join(directory, name), never)
    assert.equal(sha256(readFileSync(file)), digest)
    await verifyLayer(createReadStream(file), sha256(content), never)
    digests.add(digest)
  }
  assert.equal(digests.size, 1)
})

test('reads every zstd frame of a layer, or else advises a newer Node.js', async (t) => {
  const saved = join(temporaryDirectory(t), 'layer')
  for (const sizeBytes of [10, 300_000, 3_000_000]) {
    const content = createHash('shake128', { outputLength: sizeBytes }).digest()
    const frame = zstdCompressSync(content)
    writeFileSync(saved, Buffer.concat([frame, frame]))

    await gzippedLayer(saved, never).then(
      ({ file }) => assert.equal(gunzipSync(readFileSync(file)).length, 2 * sizeBytes),
      (error: Error) => assert.match(error.message, /^Node\.js 2[45]\..*several zstd frames\. Upgrade/),
    )
  }
})
