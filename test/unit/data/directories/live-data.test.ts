import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { removeData } from '../../../../src/data/directories/data-disks.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import type { DataMove } from '../../../../src/deploy/contract/deployment.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { buildTree, snapshot, treeSteps } from './trees.ts'

const MOVE: DataMove = { id: '7', from: 'n1', to: 'n2', state: 'copying', sizeBytes: 0 }
const { signal } = new AbortController()
const linuxOnly = { skip: process.platform !== 'linux' && 'a first pass needs Linux' }

function disk(t: TestContext) {
  const root = fs.realpathSync(temporaryDirectory(t))
  const pathOf = (name: string): string => join(root, name, 'data')
  const data = createServiceData({ files: systemFiles }, { directoryOf: pathOf })
  fs.mkdirSync(pathOf('from'), { recursive: true })
  const load = async (archive: AsyncIterable<Uint8Array>): Promise<string> => {
    const incoming = await data.beginImport('loaded')
    await incoming.unpack(Readable.from([await bytesOf(archive)]), 0)
    await incoming.commit()
    return pathOf('loaded')
  }
  const sendAhead = () =>
    data.receiveAhead(
      'to',
      MOVE,
      async () => data.live.sendAhead('from', MOVE.id),
      () => {},
    )
  /** @returns the paths of the files that were sent */
  const sendRest = async (source = data): Promise<string[]> => {
    const sent: string[] = []
    await source.setAside('from', MOVE, () => {}, await data.hasAhead('to', MOVE))
    async function* watched(position: { entries: number; offset: number }): AsyncGenerator {
      for await (const item of source.send('from', MOVE, position)) {
        if ('entry' in item && item.entry.kind === 'file') sent.push(item.entry.path)
        yield item
      }
    }
    await data.receive(
      'to',
      MOVE,
      async (position) => watched(position),
      () => {},
    )
    await source.drop('from', MOVE)
    return sent
  }
  return { root, pathOf, from: pathOf('from'), data, load, sendAhead, sendRest }
}

async function bytesOf(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const copies: Buffer[] = []
  for await (const chunk of chunks) copies.push(Buffer.from(chunk))
  return Buffer.concat(copies)
}

/** A first pass does not trust the timestamps of the last tenth of a second. */
const age = (): Promise<void> => delay(120)

const changes = fc.array(
  fc.record({ kind: fc.constantFrom('delete', 'rewrite', 'chmod', 'rename', 'link', 'retype'), entry: fc.nat() }),
  { maxLength: 5 },
)

async function change(root: string, steps: typeof changes extends fc.Arbitrary<infer T> ? T : never): Promise<void> {
  for (const [i, { kind, entry }] of steps.entries()) {
    const paths = Object.keys(snapshot(root)).filter((path) => path !== '' && path !== '/ledger')
    const chosen = paths[entry % paths.length]
    if (chosen === undefined) return
    const path = Buffer.concat([Buffer.from(root), Buffer.from(chosen, 'latin1')])
    const parent = path.subarray(0, path.lastIndexOf('/'))
    const stats = fs.lstatSync(path)
    for (const each of stats.isSymbolicLink() ? [parent] : [parent, path]) fs.chmodSync(each, 0o700)
    const moved = `${root}/moved-${i}`
    if (kind === 'rewrite' && stats.isFile() && stats.size > 0) {
      // Neither the size nor the modification time shows this change.
      fs.writeFileSync(path, '!', { flag: 'r+' })
      fs.utimesSync(path, stats.atime, stats.mtime)
    } else if (kind === 'link' && stats.isFile()) fs.linkSync(path, moved)
    else if (kind === 'rename' || kind === 'delete' || kind === 'retype') fs.renameSync(path, moved)
    if (kind === 'delete' || kind === 'retype') await removeData(moved)
    if (kind === 'retype' && stats.isDirectory()) fs.symlinkSync('ledger', path)
    else if (kind === 'retype') fs.mkdirSync(path)
  }
}

test(
  'two passes of a move or a backup give the same result as one, whatever changes between them',
  linuxOnly,
  async (t) => {
    const property = fc.asyncProperty(treeSteps, changes, async (steps, changed) => {
      const { root, pathOf, from, data, load, sendAhead, sendRest } = disk(t)
      buildTree(from, steps)
      await age()
      await sendAhead()
      await using backup = await data.live.snapshot('from', signal)
      await change(from, changed)
      await backup.complete()
      const restored = snapshot(await load(backup.archive(() => {})))
      assert.deepEqual(restored, snapshot(await load(data.archive('from', () => {}))))
      const expected = snapshot(from)
      await sendRest()
      assert.deepEqual(snapshot(pathOf('to')), expected)
      assert.deepEqual([fs.readdirSync(dirname(from)), fs.readdirSync(dirname(pathOf('to')))], [[], ['data']])
      for (const name of fs.readdirSync(root)) await removeData(join(root, name))
    })
    await fc.assert(property, { numRuns: Number(process.env['P2P_TEST_RUNS'] ?? 3), endOnFailure: true })
  },
)

test(
  'the second pass sends only what has changed, or everything after a restart of the source',
  linuxOnly,
  async (t) => {
    for (const hasRestarted of [false, true]) {
      const { pathOf, from, sendAhead, sendRest } = disk(t)
      for (const name of ['changed', 'deleted', 'same']) fs.writeFileSync(join(from, name), name)
      await age()
      await sendAhead()
      fs.appendFileSync(join(from, 'changed'), '!')
      fs.rmSync(join(from, 'deleted'))
      const expected = snapshot(from)
      const restarted = createServiceData({ files: systemFiles }, { directoryOf: pathOf })
      assert.deepEqual(
        await sendRest(hasRestarted ? restarted : undefined),
        hasRestarted ? ['changed', 'same'] : ['changed'],
      )
      assert.deepEqual(snapshot(pathOf('to')), expected)
      assert.deepEqual(fs.readdirSync(dirname(pathOf('to'))), ['data'])
    }
  },
)

test('a live archive survives files that shrink or vanish while it is read', async (t) => {
  const { from, data, load } = disk(t)
  fs.writeFileSync(join(from, 'a'), Buffer.alloc(8_000_000, 'a'))
  fs.mkdirSync(join(from, 'b'))
  for (const name of ['b/file', 'c', 'd']) fs.writeFileSync(join(from, name), name)
  async function* disturbed(): AsyncGenerator<Uint8Array> {
    for await (const chunk of data.live.archive('from', assert.fail)) {
      fs.truncateSync(join(from, 'a'))
      for (const name of ['b', 'c']) fs.rmSync(join(from, name), { recursive: true, force: true })
      yield chunk
    }
  }
  assert.deepEqual(fs.readdirSync(await load(disturbed())).sort(), ['a', 'd'])
})

/** Moves money between two rows, in transactions too large for its cache. */
const WRITER = `
const db = new (require('node:sqlite').DatabaseSync)(process.argv[1], { timeout: 60000 })
db.exec('PRAGMA cache_size = 5; PRAGMA synchronous = OFF')
const next = () => {
  db.exec('BEGIN IMMEDIATE; UPDATE rows SET n = n + 1 WHERE rowid = 1; UPDATE rows SET pad = randomblob(2000); UPDATE rows SET n = n - 1 WHERE rowid = 200; COMMIT')
  console.log()
  setTimeout(next, 5)
}
next()`

for (const mode of ['delete', 'wal']) {
  test(`a live archive holds a consistent SQLite database in journal mode ${mode}`, async (t) => {
    const { from, data, load } = disk(t)
    for (const name of ['closed', 'open']) {
      const created = new DatabaseSync(join(from, name))
      created.exec(`PRAGMA journal_mode = ${mode}; PRAGMA user_version = 42; CREATE TABLE rows (n, pad);
        WITH RECURSIVE i(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM i LIMIT 200) INSERT INTO rows SELECT 0, zeroblob(2000) FROM i`)
      created.close()
    }
    fs.writeFileSync(join(from, 'imitation'), 'SQLite format 3\0 is its header'.padEnd(1_024))
    const writer = spawn(process.execPath, ['-e', WRITER, join(from, 'open')], { stdio: ['ignore', 'pipe', 'ignore'] })
    const exited = once(writer, 'exit')
    try {
      await Promise.all([once(writer.stdout.resume(), 'data'), age()])
      const notes: string[] = []
      const loaded = await load(data.live.archive('from', (note) => notes.push(note)))
      assert.deepEqual(fs.readdirSync(loaded).sort(), ['closed', 'imitation', 'open'])
      assert.match(notes.join('\n'), /^Warning: the SQLite database "imitation" may be inconsistent[^\n]*$/)
      const copy = new DatabaseSync(join(loaded, 'open'))
      const query =
        'SELECT sum(n), max(n) > 0, user_version, integrity_check FROM rows, pragma_user_version, pragma_integrity_check'
      assert.deepEqual(Object.values(copy.prepare(query).get() ?? {}), [0, 1, 42, 'ok'])
      copy.close()
      assert.deepEqual(
        fs.readdirSync(from).filter((name) => name.startsWith('closed')),
        ['closed'],
      )
      assert.deepEqual(fs.readdirSync(dirname(from)), ['data'])
    } finally {
      writer.kill()
      await exited
    }
  })
}
