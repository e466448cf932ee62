/* Interim backups of a bucket and restores to a time, with the real Garage and restic. A record of every write is the reference. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { GARAGE, OLD_GARAGE } from '../../../scripts/parts.ts'
import { loadObjects, testObjects } from '../../../src/backups/agent/object-backups.ts'
import { chainOf, objectsAt } from '../../../src/backups/plan/object-chains.ts'
import { writeObjects } from '../../../src/buckets/agent/objects/object-archive.ts'
import type { BucketObject } from '../../../src/buckets/agent/objects/object-client.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { fc } from '../../support/fast-check.ts'
import { isLeftOut } from '../support/left-out.ts'
import { startLoneBackups } from '../support/lone-backups.ts'
import { bytesOf, contentsOf, type GarageHost, putInParts, specOf } from '../support/lone-garage.ts'
import { eventually } from '../support/node-process.ts'

const OPTIONS = { skip: isLeftOut('garage') || isLeftOut('restic 0.14'), timeout: 400_000 }
const MIB = 2 ** 20
const { signal } = new AbortController()

/** The last two sort differently in UTF-8 and UTF-16. */
const KEYS = ['a', 'a b', 'a/b', 'a%20b', 'b\n', 'c\u2028', 'd', 'e', 'f', 'g', 'h', 'i', '\uff5e', '😀']
const WRITES = fc.array(fc.record({ key: fc.constantFrom(...KEYS), isDeletion: fc.nat(2).map((n) => n === 0) }), {
  minLength: 4,
  maxLength: 7,
})
const ROUND = fc.record({ early: WRITES, late: WRITES })
const BACKUPS = ['full', 'interim', 'interim', 'full', 'interim', 'without index', 'interim'] as const

type Objects = Map<string, string>

async function objectsOf(host: GarageHost, name: string): Promise<Objects> {
  const objects: Objects = new Map()
  for (const key of await host.keys(name)) objects.set(key, (await host.send(name, 'GET', key)).body.toString())
  return objects
}

/** Returns a time after all writes so far, and before all later ones. A backup's time has no milliseconds. */
async function moment(): Promise<string> {
  const ms = Date.now() + 1
  await eventually(
    async () => Date.now(),
    (nowMs) => nowMs >= Math.ceil((ms + 1) / 1_000) * 1_000,
  )
  return new Date(ms).toISOString()
}

test('generated writes come back as of every backup, and as of every time between two', OPTIONS, async (t) => {
  const { root, host, backups, repository, backUp, restore } = await startLoneBackups(t)
  const objects: Objects = new Map()
  let version = 1_000
  const write = async (writes: readonly { key: string; isDeletion: boolean }[]): Promise<Objects> => {
    for (const { key, isDeletion } of writes) {
      if (isDeletion) objects.delete(key)
      else objects.set(key, `${++version}`)
      await host.send('live', isDeletion ? 'DELETE' : 'PUT', key, { body: Buffer.from(objects.get(key) ?? '') })
    }
    return new Map(objects)
  }

  const rounds = []
  for (const [index, { early, late }] of fc.sample(ROUND, BACKUPS.length).entries()) {
    const [kind = 'full'] = BACKUPS.slice(index)
    const before = new Map(objects)
    // Every round has each of the cases that a restore must tell apart.
    const own = (...names: string[]) => names.map((name) => ({ key: `${name}${index}`, isDeletion: false }))
    const atTime = await write([
      ...early,
      ...own('kept', 'doomed', 'changing'),
      { key: `kept${index - 1}`, isDeletion: true },
    ])
    const at = await moment()
    const doomed = { key: `doomed${index - 1}`, isDeletion: true }
    const after = await write([...late, ...own('new'), doomed, { key: `changing${index - 1}`, isDeletion: false }])

    if (kind === 'without index') rmSync(join(root, 'bucket-indexes'), { recursive: true })
    const { backup } = await backUp(kind === 'full' ? kind : 'interim')
    assert.equal(backup.parent !== undefined, kind === 'interim')
    rounds.push({ before, atTime, at, after, backup, touchedLater: new Set(late.map(({ key }) => key)) })
  }

  // After the loss of all servers, only the repository is left.
  const scanned = await repository.list()
  assert.deepEqual(
    scanned,
    backups.map(({ ended: _ended, size_bytes: _size, added_bytes: _added, ...rest }) => rest),
  )

  for (const [index, { before, atTime, at, after, backup, touchedLater }] of rounds.entries()) {
    await restore('restored', chainOf(scanned, backup) ?? assert.fail())
    assert.deepEqual(await objectsOf(host, 'restored'), after)

    const notes = (await restore('restored', objectsAt(scanned, Date.parse(at)).read, at)).join('\n')
    const restored = await objectsOf(host, 'restored')

    for (const key of new Set([...before.keys(), ...atTime.keys(), ...after.keys(), ...restored.keys()])) {
      const wanted = atTime.get(key)
      const isNamed = notes.includes(JSON.stringify(key))
      const facts = JSON.stringify({ index, key, notes })
      const isKnownAsDeleted = backup.parent !== undefined && !atTime.has(key) && !touchedLater.has(key)
      const isInBackup = wanted !== undefined && [before.get(key), after.get(key)].includes(wanted)

      if (isInBackup) assert.equal(restored.get(key), wanted, facts)
      else if (isKnownAsDeleted) assert.equal(restored.get(key), undefined, facts)
      // Otherwise the last backup before that time is the best that is known.
      else assert.equal(restored.get(key), before.get(key), facts)

      const hasLeftNoTrace = !before.has(key) && !after.has(key)
      if (restored.get(key) !== wanted && !hasLeftNoTrace) assert.ok(isNamed, facts)
    }
  }
})

for (const [part, program] of Object.entries({ garage: GARAGE, 'old garage': OLD_GARAGE }))
  test(`${part}: every kind of write is noticed, and an interim backup holds nothing else`, {
    ...OPTIONS,
    skip: OPTIONS.skip || isLeftOut(part),
  }, async (t) => {
    const { root, host, backups, repository, backUp, restore, writeMark } = await startLoneBackups(t, { program })
    const put = (key: string, text: string, query = {}) =>
      host.send('live', 'PUT', key, { body: Buffer.from(text), query })
    // They fill several pages of a listing.
    for (let n = 0; n < 520; n++) await put(`old/${n}`, 'old')
    const upload = await putInParts(host, 'live', 'parts', [100], false)
    await backUp('full')

    const changes = {
      'objects/new': () => put('new', 'one'),
      'objects/old/7': () => put('old/7', 'odd'),
      'objects/old/300': () => put('old/300', 'old', { 'x-amz-meta-name': 'only the metadata' }),
      'removed/': () => host.send('live', 'DELETE', 'old/99'),
      'objects/parts': () => upload.complete(),
    }
    for (const [entry, change] of Object.entries(changes)) {
      const mark = await writeMark()
      await change()
      const changed = await writeMark()
      assert.notEqual(changed, mark, entry)

      const { backup } = await backUp('interim')
      assert.equal(await writeMark(), changed, 'a backup is no write')
      const input = await buffer(repository.read(backup))
      const entries = execFileSync('tar', ['-t'], { input, cwd: root, encoding: 'utf8' }).match(/^(?!metadata).+/gm)
      assert.deepEqual(
        entries?.map((path) => path.replace(/\w{64}\.json/, '')),
        [entry],
      )
    }

    await restore('restored', backups)
    assert.deepEqual(await contentsOf(host, 'restored'), await contentsOf(host, 'live'))

    // A retention policy does not see the interim backups.
    assert.deepEqual(
      (await repository.listExpired(1)).backups.map(({ id }) => id),
      [backups.at(-1)?.id],
    )
  })

test('a restore names the objects and the metadata that the server refuses, and goes on', OPTIONS, async (t) => {
  const { host, needs } = await startLoneBackups(t)
  const objectOf = (key: string, headers = {}, sizeBytes = 3): BucketObject => ({
    key,
    headers,
    sizeBytes,
    content: [bytesOf(key, sizeBytes)],
  })
  const tooLong = 'k'.repeat(70_000)
  const objects = [
    objectOf('control', { 'x-amz-meta-a': 'line\nbreak' }),
    objectOf('large', { 'x-amz-website-redirect-location': 'neither a path nor a URL' }, 2 * MIB),
    objectOf(tooLong, {}, 2 * MIB),
    objectOf('plain', { 'content-type': 'text/plain' }),
  ]
  const archives = [{ isWhole: true, read: () => writeObjects(Readable.from(objects)) }]
  const restore = { spec: specOf('live'), archives, signal }

  const { notes } = await loadObjects(needs, restore, 'restored')
  await host.serve(specOf('restored'))
  assert.deepEqual(await host.keys('restored'), ['control', 'large', 'plain'])
  assert.ok((await host.send('restored', 'GET', 'large')).body.equals(bytesOf('large', 2 * MIB)))
  assert.match(notes[0] ?? '', /lacks 1 object .*"kkk/)
  assert.match(notes[1] ?? '', /2 objects without headers/)
  assert.match(notes[1] ?? '', /"control"/)

  await assert.rejects(testObjects(needs, restore, 'tested', true), /A restore would lack 1 object/)
})

test('a backup names the objects whose blocks are lost, and the next one tries them again', OPTIONS, async (t) => {
  // The client's retries need not be waited for.
  const clock: typeof systemClock = Object.create(systemClock, {
    after: { value: (_ms: number, run: () => void) => systemClock.after(1, run) },
  })
  const { root, host, backups, backUp, restore } = await startLoneBackups(t, { clock })
  const sizes = { intact: 10_000, large: 3 * MIB + 30_000, small: 20_000 }
  for (const [key, size] of Object.entries(sizes)) await host.send('live', 'PUT', key, { body: bytesOf(key, size) })

  const paths = readdirSync(join(root, 'live'), { recursive: true, encoding: 'utf8' }).map((path) =>
    join(root, 'live', path),
  )
  const blocks = paths.filter(
    (path) => /blocks\/..\/..\//.test(path) && [20, 30].includes(Math.floor(statSync(path).size / 1_000)),
  )
  const saved = blocks.map((path) => [path, readFileSync(path)] as const)
  assert.equal(blocks.length, 2)
  for (const path of blocks) rmSync(path)

  const { warning, backup } = await backUp('full')
  assert.match(warning ?? '', /lacks 2 objects .*"large", "small"/)
  assert.match(backup.lacks ?? '', /"large", "small"/)
  await restore('damaged', backups)
  assert.deepEqual(await host.keys('damaged'), ['intact'])

  for (const [path, bytes] of saved) writeFileSync(path, bytes)
  assert.equal((await backUp('interim')).warning, undefined)
  await restore('repaired', backups)
  assert.deepEqual(await contentsOf(host, 'repaired'), await contentsOf(host, 'live'))
})

test('a backup skips many objects that break after their first megabyte', OPTIONS, async (t) => {
  const clock: typeof systemClock = Object.create(systemClock, {
    after: { value: (_ms: number, run: () => void) => systemClock.after(1, run) },
  })
  const { root, host, backups, backUp, restore } = await startLoneBackups(t, { clock })
  for (const key of 'abcdefg') await host.send('live', 'PUT', key, { body: bytesOf(key, 3 * MIB + 30_000) })
  await host.send('live', 'PUT', 'intact', { body: bytesOf('intact', 3 * MIB) })

  const lastBlocks = readdirSync(join(root, 'live'), { recursive: true, encoding: 'utf8' })
    .map((path) => join(root, 'live', path))
    .filter((path) => /blocks\/..\/..\//.test(path) && Math.floor(statSync(path).size / 1_000) === 30)
  assert.equal(lastBlocks.length, 7)
  for (const path of lastBlocks) rmSync(path)

  assert.match((await backUp('full')).warning ?? '', /lacks 7 objects/)
  await restore('damaged', backups)
  assert.deepEqual(await host.keys('damaged'), ['intact'])
})

test('a restore to a time during a multipart upload has the earlier version of its object', OPTIONS, async (t) => {
  const { host, uploadTimes, backups, backUp, restore } = await startLoneBackups(t)
  await host.send('live', 'PUT', 'film', { body: Buffer.from('earlier') })
  await backUp('full')

  const upload = await putInParts(host, 'live', 'film', [1_000], false)
  const during = await moment()
  await upload.complete()
  uploadTimes.noteCompleted('film')
  const after = await moment()
  await backUp('interim')

  await restore('during', backups, during)
  assert.equal((await objectsOf(host, 'during')).get('film'), 'earlier')
  await restore('after', backups, after)
  assert.deepEqual(await contentsOf(host, 'after'), await contentsOf(host, 'live'))
})
