/* Backs up, restores and imports objects with the real Garage and restic. aws4fetch and GNU tar check the results. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { linkSync, mkdirSync, readFileSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { GARAGE, OLD_GARAGE, RESTIC } from '../../../scripts/parts.ts'
import { backUpObjects, loadObjects, testObjects } from '../../../src/backups/agent/object-backups.ts'
import { ObjectHistory } from '../../../src/backups/agent/object-history.ts'
import { ObjectComparison } from '../../../src/backups/agent/object-indexes.ts'
import { Repository } from '../../../src/backups/agent/repository.ts'
import { importFiles, volumeItems } from '../../../src/buckets/agent/objects/import-files.ts'
import { ObjectClient, type ObjectClientNeeds } from '../../../src/buckets/agent/objects/object-client.ts'
import { ObjectNames } from '../../../src/buckets/agent/objects/object-names.ts'
import { LiveData } from '../../../src/data/directories/live-data.ts'
import { VolumeData } from '../../../src/data/directories/volume-data.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { fc } from '../../support/fast-check.ts'
import { isLeftOut } from '../support/left-out.ts'
import { bytesOf, contentsOf, GarageHost, putInParts, specOf } from '../support/lone-garage.ts'
import { makeHome } from '../support/node-process.ts'

const OPTIONS = { skip: isLeftOut('garage') || isLeftOut('restic 0.14'), timeout: 240_000 }
const MIB = 2 ** 20
const LIVE = specOf('live')
const { signal } = new AbortController()

const AWKWARD = ['.', '..', '../up', 'x/../y', './x', '/', '/first', 'd', 'd-', 'd/', 'd/x', 'd//x', 'a%2Fb', 'a b+c']
const SEGMENT = fc.oneof(
  fc.constantFrom('', '.', '..', '<&>', "?#!'()*", '\\', '\r\n', '日本', 'n'.repeat(256)),
  fc.string({ unit: 'binary', maxLength: 6 }),
)
const OBJECT = fc.record({
  key: fc
    .array(SEGMENT, { minLength: 1, maxLength: 3 })
    .map((segments) => segments.join('/'))
    .filter(Boolean),
  sizeBytes: fc.constantFrom(0, 1, 511, 512, 3_071, 3_072, 70_000, MIB, MIB + 1, 1.25 * MIB, 2 * MIB + 7),
  headers: fc.dictionary(
    fc.constantFrom('content-type', 'cache-control', 'content-disposition', 'content-encoding', 'content-language'),
    fc.constantFrom('gzip', 'text/html; charset=utf-8', 'attachment; filename="a  b.txt"'),
  ),
  query: fc.dictionary(
    fc.constantFrom('x-amz-meta-a', 'x-amz-meta-b_c'),
    fc.constantFrom('', 'two  spaces', 'voilà', '日本', 'a,b', 'v'.repeat(2_000)),
  ),
})

async function start(t: TestContext, { freeBytes = Infinity, quotaMb = 0, program = GARAGE } = {}) {
  const root = makeHome(t).directory
  const host = new GarageHost(t, root, program)
  await host.serve(specOf('live', quotaMb))
  const data = {
    measure: async () => ({ sizeBytes: 0, freeBytes, hasData: false }),
    discardFile: async (name: string, path: string) => rmSync(join(root, name, path)),
  }
  const put = (key: string, body: Buffer | string) => host.send('live', 'PUT', key, { body: Buffer.from(body) })
  return { root, host, put, needs: { clock: systemClock, host, data, root } }
}

/** @param meanwhile runs once the backup has written its first block */
async function archiveOf(needs: ObjectClientNeeds & { root: string }, meanwhile?: () => Promise<void>) {
  const blocks: Buffer[] = []
  const write = async (block: Uint8Array): Promise<void> => {
    if (blocks.push(Buffer.from(block)) === 1) await meanwhile?.()
  }
  const source = sourceIn(needs.root)
  await backUpObjects(needs, source, write, signal)
  return { notes: source.skipped.encrypted.notes(String), archive: Buffer.concat(blocks) }
}

function sourceIn(folder: string) {
  const skipped = { encrypted: new ObjectNames(), damaged: new Set<string>() }
  return { spec: LIVE, comparison: new ObjectComparison(systemClock, folder, undefined), skipped }
}

function whole(read: () => AsyncIterable<Uint8Array>) {
  return [{ isWhole: true, read }]
}

async function objectsIn(archive: Buffer): Promise<Map<string, Buffer>> {
  const objects = new Map<string, Buffer>()
  for await (const { key, content } of new ObjectHistory().objectsIn(whole(() => Readable.from([archive]))))
    objects.set(key, await buffer(Readable.from(content)))
  return objects
}

test('generated objects come back from restic with their keys, headers, bytes and ETags', OPTIONS, async (t) => {
  const { root, host, put, needs } = await start(t)
  for (const { key, sizeBytes, ...rest } of fc.sample(OBJECT, 50))
    await host.send('live', 'PUT', key, { ...rest, body: bytesOf(key, sizeBytes) })
  for (const key of [...AWKWARD, ...Array.from({ length: 260 }, (_, n) => `page/ü+${n}`)]) await put(key, key)
  await putInParts(host, 'live', 'parts/../large', [5 * MIB, 5 * MIB + 1, 17])
  await putInParts(host, 'live', 'parts/one', [100])
  await putInParts(host, 'live', 'parts/abandoned', [100], false)

  const env = { PATH: RESTIC.oldest, RESTIC_REPOSITORY: join(root, 'repository'), RESTIC_PASSWORD: 'secret' }
  const repository = new Repository(systemClock, env.RESTIC_REPOSITORY, env, signal)
  await repository.list('create')
  const backup = await repository.store(
    { name: 'live', time: '2026-03-01T03:00:00.000Z', format: 'objects' },
    (write, gone) => backUpObjects(needs, sourceIn(root), write, gone),
  )

  // The objects exceed the receiver's quota.
  await loadObjects(
    needs,
    { spec: specOf('live', 1), archives: whole(() => repository.read(backup)), signal },
    'restored',
  )
  await host.serve(specOf('restored'))
  assert.deepEqual(await contentsOf(host, 'restored'), await contentsOf(host, 'live'))

  execFileSync('tar', ['-x', '-C', root], { input: await buffer(repository.read(backup)) })
  assert.equal(readFileSync(join(root, 'objects/page/ü+7'), 'utf8'), 'page/ü+7')
  assert.equal(readFileSync(join(root, 'other', hash('sha256', 'd/x')), 'utf8'), 'd/x')
})

for (const [part, program] of Object.entries({ garage: GARAGE, 'old garage': OLD_GARAGE }))
  test(`${part} restores keys that begin with a slash, and metadata with any white space`, {
    ...OPTIONS,
    skip: isLeftOut(part),
  }, async (t) => {
    const { host, needs } = await start(t, { program })
    // HTTP allows no control character but the tab in a header.
    const characters = Array.from({ length: 2 ** 16 }, (_, code) => String.fromCharCode(code))
    const spaces = characters.filter((each) => /[\s\x85\u180e\u200b]/.test(each) && !/[\n-\r]/.test(each))
    for (const space of spaces) {
      const edge = /[ \t]/.test(space) ? '' : space
      const query = { 'x-amz-meta-name': `${edge}9.41${space}AM${space} ${space}à${edge}` }
      await host.send('live', 'PUT', `/a${space}b`, { query })
    }

    const { archive } = await archiveOf(needs)
    await loadObjects(needs, { spec: LIVE, archives: whole(() => Readable.from([archive])), signal }, 'restored')
    await host.serve(specOf('restored'))
    assert.deepEqual(await contentsOf(host, 'restored'), await contentsOf(host, 'live'))
  })

test(
  'a backup has one whole version of an object that changes, and names one that it cannot read',
  OPTIONS,
  async (t) => {
    const { host, put, needs } = await start(t)
    const large = bytesOf('a', 20 * MIB)
    await put('a', large)
    for (const key of ['deleted', 'grown']) await put(key, 'small')
    const customerKey = bytesOf('key', 32)
    const encryption = {
      algorithm: 'AES256',
      key: customerKey.toString('base64'),
      'key-md5': hash('md5', customerKey, 'base64'),
    }
    const headers = Object.fromEntries(
      Object.entries(encryption).map(([name, value]) => [`x-amz-server-side-encryption-customer-${name}`, value]),
    )
    using client = new ObjectClient(needs, LIVE, signal)
    await client.put({ key: 'private', headers, sizeBytes: 1, content: [Buffer.from('x')] })

    const { archive, notes } = await archiveOf(needs, async () => {
      await put('a', 'replaced')
      await put('grown', large)
      await host.send('live', 'DELETE', 'deleted')
    })

    const objects = await objectsIn(archive)
    assert.deepEqual([...objects.keys()], ['a', 'grown'])
    assert.ok(objects.values().every((content) => content.equals(large)))
    assert.match(notes.join(), /^1 object: "private"$/)
  },
)

test('an interrupted download continues, unless its object has changed', OPTIONS, async (t) => {
  const { root, host, put } = await start(t)
  const large = bytesOf('a', 8 * MIB)
  await put('a', large)
  const proxy = createServer((client) => {
    const server = connect(host.portOf('live'), '127.0.0.1')
    client.pipe(server).pipe(client)
    server.on('data', () => server.bytesRead > 3 * MIB && server.destroy())
    server.on('error', () => {}).on('close', () => client.end())
    client.on('error', () => {}).on('close', () => server.destroy())
  }).listen(0, '127.0.0.1')
  t.after(() => proxy.close())
  await once(proxy, 'listening')
  const instances = [{ state: 'running', ports: { s3: (proxy.address() as AddressInfo).port } }]
  const needs = { root, clock: systemClock, host: { stateOf: () => ({ name: 'live', instances }) as never } }

  assert.ok((await objectsIn((await archiveOf(needs)).archive)).get('a')?.equals(large))

  const overwrite = async (): Promise<void> => void (await put('a', bytesOf('b', 8 * MIB)))
  await assert.rejects(archiveOf(needs, overwrite), /Cannot read the object "a": it changed/)
})

test(
  'an empty bucket is restored, but neither a truncated backup nor one that would fill the disk',
  OPTIONS,
  async (t) => {
    const { host, put, needs } = await start(t, { freeBytes: 5 * MIB })
    const restoreOf = (archive: Buffer, sizeBytes?: number) => ({
      spec: LIVE,
      sizeBytes,
      signal,
      archives: whole(() => Readable.from([archive])),
    })
    assert.match(await testObjects(needs, restoreOf((await archiveOf(needs)).archive), 'empty', true), /has 0 objects/)

    await put('a', bytesOf('a', 3 * MIB))
    const { archive } = await archiveOf(needs)
    for (const end of [2 * MIB, -1_024])
      await assert.rejects(loadObjects(needs, restoreOf(archive.subarray(0, end)), `cut${end}`), /it is truncated/)
    assert.match(
      await testObjects(needs, restoreOf(archive, archive.length), 'tight', true),
      /Read 1 object .* disk space/,
    )

    await put('b', bytesOf('b', 3 * MIB))
    await assert.rejects(loadObjects(needs, restoreOf((await archiveOf(needs)).archive), 'full'), {
      code: 'P2P_ARTIFACT_NO_ROOM',
    })
    assert.equal(host.states().length, 1)
  },
)

test("an import follows no link, keeps the app's objects, and can be repeated", OPTIONS, async (t) => {
  const { root, host, put, needs } = await start(t, { quotaMb: 10 })
  const at = (path: string): string => join(root, 'volumes/uploads', path)
  mkdirSync(at('ü'), { recursive: true })
  for (const name of ['ü/a b.PNG', 'html', 'taken.txt', 'edited.txt', '../secret']) writeFileSync(at(name), name)
  writeFileSync(at('large.pdf'), bytesOf('large', 3 * MIB))
  writeFileSync(Buffer.from(at('\xff'), 'latin1'), 'bytes')
  linkSync(at('html'), at('linked'))
  symlinkSync('..', at('up'))
  execFileSync('mkfifo', [at('pipe')])
  await put('old/taken.txt', 'from the app')

  const directoryOf = (name: string): string => join(root, name)
  const live = new LiveData({ volumes: new VolumeData(undefined), hasVolumes: async () => false, directoryOf })
  const run = async (folder = 'uploads') => {
    using client = new ObjectClient(needs, LIVE, signal)
    const progress = { imported: 0, bytes: 0, unchanged: 0, skipped: 0, notes: [] as string[] }
    await importFiles(client, volumeItems(live.filesIn('volumes', folder)), 'old/', progress)
    return progress
  }
  const get = (key: string) => host.send('live', 'GET', `old/${key}`)

  assert.deepEqual((await run()).notes.sort(), [
    'Skipped "\\xff": its name is not UTF-8',
    'Skipped "pipe": it is a FIFO',
    'Skipped "taken.txt": the bucket has another object with its key',
    'Skipped "up": it is a symbolic link',
  ])
  assert.equal((await host.keys('live')).length, 6)
  assert.equal((await get('ü/a b.PNG')).headers['content-type'], 'image/png')
  assert.equal((await get('html')).headers['content-type'], 'application/octet-stream')
  assert.ok((await get('large.pdf')).body.equals(bytesOf('large', 3 * MIB)))

  writeFileSync(at('edited.txt'), 'newer')
  for (const name of ['edited.txt', 'taken.txt']) utimesSync(at(name), 4e9, 4e9)
  assert.partialDeepStrictEqual(await run(), { imported: 1, unchanged: 4, skipped: 4 })
  assert.equal((await get('edited.txt')).body.toString(), 'newer')
  assert.equal((await get('taken.txt')).body.toString(), 'from the app')

  for (const folder of ['uploads/up', 'uploads/up/uploads', 'uploads/missing'])
    await assert.rejects(run(folder), /no such folder, or it is a link/)
  writeFileSync(at('huge'), Buffer.alloc(11 * MIB))
  await assert.rejects(run(), /Cannot store the object "old\/huge": .*quota/)
})
