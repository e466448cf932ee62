/* Cuts what real engines export. A cut must end in an error with cause and fix, and never in a part of an image or a file. */
import { TAR_BLOCK_BYTES } from '../../../src/base/binary/tar-block.ts'
import { busyboxImage, NO_ENGINE, startBuilder, startEngine, type TestEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { globSync, mkdtempSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { gunzipSync } from 'node:zlib'
import { extractLayers } from '../../../src/builds/dockerfile/build-tasks.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { readContainerFile } from '../../../src/runtime/containers/container-files.ts'
import { EngineClient } from '../../../src/runtime/index.ts'
import { SimulatedRandom } from '../../../src/testing/index.ts'
import { fc } from '../../support/fast-check.ts'
import { SEED } from '../../support/seed.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { delayFailedBuilds } from '../support/slow-engine.ts'

const BROKE_OFF = /export of the image broke off after .*\. Check the engine's log/
const CONTENT = Buffer.from(new SimulatedRandom(SEED).bytes(1_500))
const SLOW_EXPORTS = 30

/** Builds the image `small`, which has two layers. */
async function buildSmallImage(t: TestContext, { client }: TestEngine): Promise<void> {
  const context = temporaryDirectory(t)
  await writeFolder(context, { Dockerfile: 'FROM scratch\nCOPY file /\nCOPY Dockerfile /\nCMD ["none"]' })
  writeFileSync(join(context, 'file'), CONTENT)

  const archive = Readable.from([execFileSync('tar', ['-cC', context, '.'])])
  const output = await client.read(await client.open('POST', '/build', { query: { t: 'small', version: 1 }, archive }))
  assert.match(output, /Successfully built/)
}

/** Returns a function that reads an export as a node's build does, and returns the hash of each layer's content. */
function exportReader(t: TestContext): (saved: Readable) => Promise<string[]> {
  const work = temporaryDirectory(t)
  writeFileSync(join(work, 'manifest.json'), '{}')

  return async (saved) => {
    const output = mkdtempSync(join(work, 'output-'))
    const { layers } = await extractLayers(work, saved, output)
    return layers.map(({ digest }) => `sha256:${hash('sha256', gunzipSync(readFileSync(join(output, digest))))}`)
  }
}

/** Returns generated offsets, and those around the start of each block and of its padding. Every entry begins and ends at one of those. */
function cutsOf(archive: Buffer): number[] {
  const edges: number[] = []
  for (let start = 0; start <= archive.length; start += TAR_BLOCK_BYTES) {
    const usedBytes = archive.subarray(start, start + TAR_BLOCK_BYTES).findLastIndex((byte) => byte !== 0) + 1
    edges.push(start - 1, start, start + 1, start + usedBytes)
  }

  const generated = fc.sample(fc.nat(archive.length), 100)
  return [...new Set([...edges, ...generated])].filter((offset) => offset >= 0 && offset < archive.length)
}

function inChunks(bytes: Buffer): Readable {
  const [size = 1] = fc.sample(fc.integer({ min: 100, max: 5_000 }), { numRuns: 1, seed: SEED + bytes.length })
  const count = Math.ceil(bytes.length / size)
  return Readable.from(Array.from({ length: count }, (_, index) => bytes.subarray(index * size, (index + 1) * size)))
}

async function checkCutImages(t: TestContext, { client }: TestEngine, layout: RegExp): Promise<void> {
  const read = exportReader(t)
  const { RootFS } = await client.call<{ RootFS: { Layers: string[] } }>('GET', '/images/small/json')
  const archive = await buffer(await client.open('GET', '/images/small/get'))
  assert.match(String(execFileSync('tar', ['-t'], { input: archive })), layout)
  assert.deepEqual(await read(inChunks(archive)), RootFS.Layers)

  for (const offset of cutsOf(archive))
    await assert.rejects(
      read(inChunks(archive.subarray(0, offset))),
      BROKE_OFF,
      `Cut at ${offset} of ${archive.length}`,
    )
}

/** Replays an engine's response with a file, and either ends it early or breaks its connection. */
async function checkCutFiles(t: TestContext, engine: TestEngine): Promise<void> {
  const created = await engine.client.call<{ Id: string }>('POST', '/containers/create', { body: { Image: 'small' } })
  const original = await engine.client.open('GET', `/containers/${created.Id}/archive`, { query: { path: '/file' } })
  const archive = await buffer(original)
  const version = JSON.stringify(await engine.client.call('GET', '/version'))

  const server = createServer(({ url = '' }, response) => {
    const [, ending, offset] = /containers\/(\w+)-(\d+)/.exec(url) ?? []
    if (ending === undefined) return void response.end(version)

    response.setHeader('x-docker-container-path-stat', original.headers['x-docker-container-path-stat'] ?? '')
    response.flushHeaders()
    response.write(archive.subarray(0, Number(offset)))
    if (ending === 'ended') response.end()
    else response.socket?.destroySoon()
  })
  const socketPath = join(temporaryDirectory(t), 'engine.sock')
  await once(server.listen(socketPath), 'listening')
  t.after(() => void server.close())

  const client = new EngineClient(systemClock, socketPath)
  const read = async (container: string): Promise<Buffer | undefined> => {
    let found: Buffer | undefined
    await readContainerFile({ client, container, path: '/file', signal: t.signal }, async (content) => {
      found = await buffer(content)
    })
    return found
  }
  assert.deepEqual(await read(`ended-${archive.length}`), CONTENT)

  for (const container of cutsOf(archive).flatMap((offset) => [`ended-${offset}`, `broken-${offset}`])) {
    await read(container).then(
      (content) => assert.ok(content?.equals(CONTENT), container),
      (error: Error) => assert.match(error.message, /copy of \/file broke off\. Check the engine's log/, container),
    )
  }
}

test("a cut in an engine's export is noticed", { skip: NO_ENGINE }, async (t) => {
  const current = await startEngine('docker')
  const dataDirectory = current.docker('info', '--format', '{{.DockerRootDir}}')
  const older = await startBuilder(current, join(dataDirectory, 'older'), 'docker-20')
  for (const engine of [current, older]) await buildSmallImage(t, engine)

  await t.test('in the OCI layout', (t) => checkCutImages(t, current, /^oci-layout$/m))
  await t.test('in the classic layout', (t) => checkCutImages(t, older, /\/layer\.tar$/m))
  await t.test("in a container's file", (t) => checkCutFiles(t, current))

  await current.load(await busyboxImage(), 'large')

  await t.test('a slow reader gets all of an export, also through the relay of the build tests', async (t) => {
    const { length } = await buffer(await current.client.open('GET', '/images/large/get'))

    for (const socketPath of [current.socketPath, await delayFailedBuilds(t, current.socketPath)]) {
      const client = new EngineClient(systemClock, socketPath)
      const readSlowly = async (): Promise<number> => {
        let sizeBytes = 0
        for await (const chunk of await client.open('GET', '/images/large/get')) {
          sizeBytes += chunk.length
          await sleep(20)
        }
        return sizeBytes
      }
      const sizes = await Promise.all(Array.from({ length: SLOW_EXPORTS }, readSlowly))
      assert.deepEqual(new Set(sizes), new Set([length]))
    }
  })

  await t.test('an engine that fails during an export is quoted', async (t) => {
    const blobs = globSync(join(dataDirectory, 'containerd/daemon/*.content/blobs/sha256/*'))
    const [largest = ''] = blobs.sort((a, b) => statSync(b).size - statSync(a).size)
    truncateSync(largest, 100_000)

    const saved = await current.client.open('GET', '/images/large/get')
    await assert.rejects(exportReader(t)(saved), /broke off after .* \(.*unexpected.*\)\. Check/)
  })

  await Promise.all([current.stop(), older.stop()])
})
