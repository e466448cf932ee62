import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { removeData } from '../../../../src/data/directories/data-disks.ts'
import { decodeHeader, encodeHeaders, type TarEntry } from '../../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { buildTree, snapshot, treeSteps } from './trees.ts'

function disk(t: TestContext, files = systemFiles) {
  const root = fs.realpathSync(temporaryDirectory(t))
  const pathOf = (service: string): string => join(root, service, 'data')
  const data = createServiceData({ files }, { directoryOf: pathOf })
  const notes: string[] = []
  const load = async (service: string, archive: Buffer) => {
    const incoming = await data.beginImport(service)
    try {
      const parts = [archive.subarray(0, 1), archive.subarray(1, 700), archive.subarray(700)]
      await incoming.unpack(Readable.from(parts), 0)
      await incoming.commit()
    } finally {
      await incoming.discard()
    }
    return incoming
  }
  const save = async (service: string): Promise<Buffer> =>
    Buffer.concat(await Readable.from(data.archive(service, (note) => notes.push(note))).toArray())
  const fill = (service: string, content: Record<string, string>): void => {
    fs.mkdirSync(pathOf(service), { recursive: true })
    for (const [name, text] of Object.entries(content)) fs.writeFileSync(join(pathOf(service), name), text)
  }
  const read = (service: string): Record<string, string> => {
    const names = fs.readdirSync(pathOf(service)).filter((name) => !name.startsWith('.p2p-'))
    return Object.fromEntries(names.map((name) => [name, fs.readFileSync(join(pathOf(service), name), 'utf8')]))
  }
  return { root, pathOf, data, notes, load, save, fill, read }
}

/** A snapshot without what tar does not store: holes and fractions of a second. */
function stored(root: string): Record<string, string> {
  const coarse = (facts: string): string =>
    facts.replace(/ sparse=\w+/, '').replace(/ (-?\d+)/, (_, micros) => ` ${Math.floor(Number(micros) / 1e6)}`)
  return Object.fromEntries(Object.entries(snapshot(root)).map(([path, facts]) => [path, coarse(facts)]))
}

function archiveOf(...entries: Partial<TarEntry>[]): Buffer {
  const base = { type: '0', path: 'file', target: '', mode: 0o644, sizeBytes: 0, modifiedMs: 0 }
  return Buffer.concat([...entries.map((entry) => encodeHeaders({ ...base, ...entry })), Buffer.alloc(1_024)])
}

const tar = (args: string[], input?: Buffer): Buffer =>
  execFileSync('tar', args, { maxBuffer: 1 << 28, stdio: 'pipe', ...(input && { input }) })

test('exports any tree so that GNU tar restores it, and imports what GNU tar writes', async (t) => {
  const { root, pathOf, save, load } = disk(t)
  const property = fc.asyncProperty(
    treeSteps,
    fc.constantFrom('gnu', 'posix'),
    fc.boolean(),
    async (steps, format, isGzip) => {
      for (const name of fs.readdirSync(root)) await removeData(join(root, name))
      buildTree(pathOf('a'), steps)
      const exported = await save('a')
      fs.mkdirSync(pathOf('b'), { recursive: true })
      tar(['-xp', '--delay-directory-restore', '-C', pathOf('b')], exported)
      await load('c', exported)
      await load('d', tar([isGzip ? '-cz' : '-c', `--format=${format}`, '-C', pathOf('b'), '.']))
      for (const service of ['b', 'c', 'd']) assert.deepEqual(stored(pathOf(service)), stored(pathOf('a')), service)
    },
  )
  await fc.assert(property, { numRuns: 12 })
})

test('creates the directories that an archive does not list', async (t) => {
  const { pathOf, load } = disk(t)
  await load('db', archiveOf({ path: './a//b/c' }, { type: '2', path: 'a/b/up', target: '../../a' }))
  assert.deepEqual(fs.readdirSync(join(pathOf('db'), 'a/b/up/b')), ['c', 'up'])
})

test('stores sizes from 8 GiB in the header', () => {
  assert.equal(decodeHeader(archiveOf({ sizeBytes: 2 ** 40 + 1 }).subarray(0, 512))?.sizeBytes, 2 ** 40 + 1)
})

test('exports only links that an import accepts, and names the others', async (t) => {
  const { root, pathOf, fill, save, load, notes, read } = disk(t)
  fill('a', { rows: 'paid' })
  fs.symlinkSync(join(pathOf('a'), 'rows'), join(pathOf('a'), 'own'))
  fs.symlinkSync(root, join(pathOf('a'), 'outer'))
  await load('b', await save('a'))
  assert.deepEqual(read('b'), { own: 'paid', rows: 'paid' })
  assert.equal(fs.readlinkSync(join(pathOf('b'), 'own')), 'rows')
  assert.match(notes.join(), /Not copied: link "outer"/)
})

test('changes nothing if an archive is invalid or reaches outside the data directory', async (t) => {
  const { root, fill, save, load, read } = disk(t)
  fill('source', { a: 'x'.repeat(2_000), b: 'y' })
  fill('db', { rows: 'paid' })
  const good = await save('source')
  const zipped = gzipSync(good)
  const link = (path: string, target: string) => ({ type: '2', path, target })
  const cases: [Buffer, RegExp][] = [
    [archiveOf({ path: '../escaped' }), /outside the data directory/],
    [archiveOf({ path: `${root}/escaped` }), /outside the data directory/],
    [archiveOf({ path: `${'a/'.repeat(60)}${'../'.repeat(61)}escaped` }), /outside the data directory/],
    [archiveOf(link('l', root)), /points outside/],
    [archiveOf(link('d/l', '../..')), /points outside/],
    [archiveOf(link('here', '.'), link('l', 'here/..')), /points outside/],
    [archiveOf(link('here', '.'), { path: 'here/file' }), /Cannot write "here"/],
    [archiveOf({ type: '1', target: '../data/rows' }), /outside the data directory/],
    [archiveOf({ type: '1', target: 'missing' }), /Cannot write/],
    [archiveOf({ type: '3' }), /is a device/],
    [archiveOf({ type: '6' }), /is a FIFO/],
    [archiveOf({ type: 'S' }), /without --sparse/],
    [archiveOf({ type: 'x', sizeBytes: 2 ** 30 }), /too large/],
    [archiveOf({ path: '.p2p-data-replaced/x' }), /is reserved/],
    [archiveOf({ sizeBytes: 2 ** 52 }), /Free up disk space/],
    [archiveOf(), /contains no files/],
    [Buffer.alloc(0), /truncated/],
    [Buffer.alloc(2_048, 'SELECT 1;'), /not a tar file/],
    [Buffer.concat([good, good]), /several archives/],
    [zipped.subarray(0, -4), /truncated/],
    [Buffer.concat([zipped.subarray(0, -8), Buffer.alloc(8, 1)]), /gzip data is corrupt/],
  ]
  for (let length = 256; length <= good.length - 1_024; length += 256)
    cases.push([good.subarray(0, length), /truncated/])
  for (const [archive, message] of cases) {
    await assert.rejects(load('db', archive), { message })
    assert.deepEqual(read('db'), { rows: 'paid' })
    assert.deepEqual(fs.readdirSync(join(root, 'db')), ['data'])
  }
  assert.deepEqual(fs.readdirSync(root), ['db', 'source'])
})

for (const isAttached of [false, true]) {
  const where = isAttached ? 'on a separate disk' : 'in a plain directory'
  const prepare = ({ root, pathOf, fill }: ReturnType<typeof disk>): void => {
    if (isAttached) {
      for (const name of ['db', 'volume']) fs.mkdirSync(join(root, name))
      fs.symlinkSync(join(root, 'volume'), pathOf('db'))
    }
    fill('db', { a: 'old', b: 'old' })
    fill('source', { b: 'new', c: 'new' })
  }

  test(`replaces data ${where}, and can undo that`, async (t) => {
    const world = disk(t)
    prepare(world)
    const incoming = await world.load('db', await world.save('source'))
    assert.deepEqual(world.read('db'), { b: 'new', c: 'new' })
    await incoming.undo()
    assert.deepEqual(world.read('db'), { a: 'old', b: 'old' })
  })

  test(`keeps and lists the data that each import replaces ${where}, and restores or deletes it`, async (t) => {
    const world = disk(t)
    prepare(world)
    const { data, fill, load, save, read } = world
    const kept = async () => {
      const copies = (await data.listUnused('db')).filter(({ kind }) => kind === 'replaced')
      return new Map(copies.map((copy) => [fs.readFileSync(join(copy.path, 'b'), 'utf8'), copy]))
    }
    await load('db', await save('source'))
    const oldest = (await kept()).get('old') ?? assert.fail()
    fill('source', { b: 'newer' })
    await load('db', await save('source'))
    const renamed = (await kept()).get('old') ?? assert.fail()
    assert.equal(renamed.key, oldest.key)
    assert.equal((await data.measureUnused(renamed, t.signal)).sizeBytes, 6)
    assert.doesNotMatch((await save('db')).toString(), /replaced/)

    await (await data.beginImport('db', renamed)).commit()
    assert.deepEqual(read('db'), { a: 'old', b: 'old' })
    await data.deleteUnused((await kept()).get('new') ?? assert.fail())
    assert.deepEqual([...(await kept()).keys()], ['newer'])
  })

  test(`loses no data ${where} in a crash at any step of an import and its undoing`, async (t) => {
    for (let steps = 0, hasCrashed = true; hasCrashed; steps++) {
      let left = Number.POSITIVE_INFINITY
      const step = <T>(work: () => Promise<T>): Promise<T> =>
        left-- <= 0 ? Promise.reject(new Error('crash')) : work()
      const world = disk(t, {
        ...systemFiles,
        rename: (from, to) => step(() => systemFiles.rename(from, to)),
        syncDirectory: (path) => step(() => systemFiles.syncDirectory(path)),
      })
      prepare(world)
      await world.load('db', await world.save('source'))
      world.fill('source', { b: 'newer' })
      left = steps
      await world
        .load('db', await world.save('source'))
        .then((incoming) => incoming.undo())
        .catch((error: Error) => assert.equal(error.message, 'crash'))
      hasCrashed = left < 0
      left = Number.POSITIVE_INFINITY
      await world.data.recoverImport('db')
      const found = (await world.data.listUnused('db')).map(({ path }) => fs.readFileSync(join(path, 'b'), 'utf8'))
      assert.deepEqual(found.filter((version) => version !== 'newer').sort(), ['new', 'old'], `step ${steps}`)
    }
  })

  test(`has all old or all new data ${where} after a crash at any step of an import`, async (t) => {
    for (let steps = 0, hasCrashed = true; hasCrashed; steps++) {
      let left = steps
      const step = <T>(work: () => Promise<T>): Promise<T> =>
        left-- <= 0 ? Promise.reject(new Error('crash')) : work()
      const world = disk(t, {
        ...systemFiles,
        rename: (from, to) => step(() => systemFiles.rename(from, to)),
        makeDirectory: (path) => step(() => systemFiles.makeDirectory(path)),
        syncDirectory: (path) => step(() => systemFiles.syncDirectory(path)),
      })
      prepare(world)
      await world.load('db', await world.save('source')).catch((error: Error) => assert.equal(error.message, 'crash'))
      hasCrashed = left < 0
      left = Number.POSITIVE_INFINITY
      await world.data.recoverImport('db')
      const found = world.read('db')
      assert.deepEqual(found, 'a' in found && hasCrashed ? { a: 'old', b: 'old' } : { b: 'new', c: 'new' })
    }
  })
}
