import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { DeployError } from '../../../../src/base/errors.ts'
import { silentLogger as log } from '../../../../src/base/logging/log.ts'
import { packFiles } from '../../../../src/bundles/archive/write-bundle.ts'
import { signBundle } from '../../../../src/bundles/archive/signed-bundle.ts'
import { type LayerFileEntry, packLayers } from '../../../../src/builds/tool/layers.ts'
import {
  ArtifactFetcher,
  type ArtifactSource,
  BundleFolders,
  createArtifactInstaller,
  EarlyInstalls,
} from '../../../../src/bundles/index.ts'
import { isZstdLayer } from '../../../../src/bundles/contract/build.ts'
import { buildTool } from '../../../../src/platform/release-files.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import type { Manifest } from '../../../../src/service/index.ts'
import { simulatedSigner, simulatedVerifier as verifier } from '../../../../src/testing/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { CLUSTER as cluster, COORDINATOR, writeFolder } from '../archive/support.ts'
import { never, world } from './support.ts'

test('a build is installed early only if its files match their digests and the signed bundle', async (t) => {
  const root = temporaryDirectory(t)
  const packed = temporaryDirectory(t)
  const directory = temporaryDirectory(t)
  await writeFolder(root, { page: 'one' })
  const entries: LayerFileEntry[] = [{ type: 'file', path: 'page', sizeBytes: 3, isExecutable: false }]
  const { layers } = await packLayers(root, entries, packed, [], true)
  const gzipped = await packLayers(root, entries, packed, layers)
  assert.deepEqual([layers.map(isZstdLayer), gzipped.layers.map(isZstdLayer)], [[true], [false]])
  const needs = { clock: world(1).clock, files: systemFiles, log, tool: buildTool().command }
  const fetcher = { fetchLayers: async () => {} }
  const early = new EarlyInstalls({ ...needs, fetcher, earlierOf: () => undefined, ownsStore: () => true }, directory)
  const install = async (signed: typeof layers, forged?: string) => {
    const read = (digest: string) => Readable.from([readFileSync(join(packed, forged ?? digest))])
    const target = temporaryDirectory(t)
    await early.begin({ digest: 'bundle', service: 'shop', layers, read }, never)
    const isMoved = await early.moveInto(target, 'bundle', signed)
    assert.deepEqual(readdirSync(directory), [])
    return isMoved && readFileSync(join(target, 'app/page'), 'utf8')
  }
  assert.equal(await install(layers), 'one')
  assert.equal(await install(gzipped.layers), false)
  await writeFolder(root, { page: 'neo' })
  const [other] = (await packLayers(root, entries, packed, [], true)).layers
  assert.equal(other?.sizeBytes, layers[0]?.sizeBytes)
  assert.equal(await install(layers, other?.digest), false)
})

test("a build's layer is unpacked before the next has arrived, and a failed download leaves no files", async (t) => {
  const root = temporaryDirectory(t)
  const packed = temporaryDirectory(t)
  const directory = temporaryDirectory(t)
  const files = { 'node_modules/package': 'one', page: 'two' }
  await writeFolder(root, files)
  const entries = Object.keys(files).map(
    (path): LayerFileEntry => ({ type: 'file', path, sizeBytes: 3, isExecutable: false }),
  )
  const { layers } = await packLayers(root, entries, packed, [])
  const service = 'shop'
  const version = '1.0.0'
  const manifest = {
    name: service,
    version,
    kind: 'exec',
    exec: { command: 'true', args: [], env: {} },
  } satisfies Manifest
  const metadata = { service, version, kind: 'exec' as const, manifest, output: { layers, folder: '' } }
  const { digest, sizeBytes } = await packFiles([], metadata, join(packed, 'bundle'), undefined)
  let isAvailable = false
  const source: ArtifactSource = {
    nodeId: 'coordinator-1',
    isCoordinator: true,
    async *read(wanted) {
      if (wanted === layers[1]?.digest) {
        while (!existsSync(join(directory, `${digest}.new/app/node_modules/package`)))
          await setTimeout(10, undefined, { signal: t.signal })
        if (!isAvailable) throw new DeployError('P2P_ARTIFACT_UNKNOWN', 'not here')
      }
      yield readFileSync(join(packed, wanted === digest ? 'bundle' : wanted))
    },
  }
  const here = world(1)
  const { clock, random } = here
  const store = await here.open()
  const installer = createArtifactInstaller(
    {
      store,
      folders: new BundleFolders({ files: systemFiles, verifier, log }, { directory, cluster }),
      fetcher: new ArtifactFetcher({ store, verifier, clock, random, log }, { cluster }),
      log,
      buildTool: buildTool().command,
      sourcesOf: () => [source],
      signatureOf: async () =>
        signBundle(simulatedSigner(COORDINATOR), { cluster, digest, sizeBytes, service, version }),
    },
    { ownsStore: true },
  )
  await assert.rejects(installer.ensure(digest, never), /corrupted or missing on every node/)
  assert.deepEqual(readdirSync(directory), [])
  isAvailable = true
  const { folder } = await installer.ensure(digest, never)
  for (const [path, text] of Object.entries(files)) assert.equal(readFileSync(join(folder, path), 'utf8'), text)
})
