import assert from 'node:assert/strict'
import { linkSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { folderSizes } from '../../../../../src/platform/index.ts'
import { DiskMeter } from '../../../../../src/telemetry/metrics/measuring/disk-use.ts'
import { ManualClock } from '../../../../support/manual-clock.ts'
import { temporaryDirectory } from '../../../../support/temporary-directory.ts'

const diskFacts = async () => ({ totalBytes: 0, freeBytes: 0 })

test('reports disk usage by directory and service, sharing one scan between callers', async (t) => {
  const state = temporaryDirectory(t, 'p2p-disk-')
  const write = (path: string, kib: number): void => {
    mkdirSync(join(state, path, '..'), { recursive: true })
    writeFileSync(join(state, path), Buffer.alloc(kib * 1_024, 1))
  }
  write('services/search/data/deep/index', 900)
  write('services/shop/data/orders', 300)
  write('logs/log.db', 600)
  // Symlinks are not followed, because the target is either elsewhere or already counted.
  symlinkSync(state, join(state, 'services/shop/data/round'))

  const clock = new ManualClock()
  let looks = 0
  const meter = new DiskMeter({ clock, diskFacts, folderSizes: (...asked) => (looks++, folderSizes(...asked)) }, state)
  const { signal } = new AbortController()
  const [use, same] = await Promise.all([meter.use(signal), meter.use(signal)])
  assert.equal(use, same)
  assert.equal(looks, 2, 'the state directory, and the services in it')
  assert.deepEqual(
    use.parts.map(({ name, service }) => [name, service]),
    [
      ['search', true],
      ['logs', false],
      ['shop', true],
    ],
  )
  const search = use.parts[0]?.bytes ?? 0
  assert.ok(search >= 900 * 1_024 && search < 1_000 * 1_024, `${search} bytes`)
  assert.equal(use.is_whole, true)
  clock.advance(61_000)
  assert.notEqual(await meter.use(signal), use)
})

test('reports what it can when there are no services or a directory is unreadable', async () => {
  const nowhere = join(tmpdir(), 'p2p-disk-that-is-not-there')
  const use = await new DiskMeter({ clock: new ManualClock(), diskFacts, folderSizes }, nowhere).use(
    new AbortController().signal,
  )
  assert.deepEqual(use, { parts: [], is_whole: true, contents: [] })
})

test('tells the kinds of contents apart, counts hard links once, and scans again when the usage changes', async (t) => {
  const state = temporaryDirectory(t, 'p2p-disk-')
  const MIB = 2 ** 20
  const sizes = {
    'services/db/data/main/base/1': 4,
    'services/db/data/main/pg_wal/1': 1,
    'services/db/data-replaced/a': 3,
    'bundles/a': 2,
  }
  for (const [path, mib] of Object.entries(sizes)) {
    mkdirSync(join(state, path, '..'), { recursive: true })
    writeFileSync(join(state, path), Buffer.alloc(mib * MIB, 1))
  }
  linkSync(join(state, 'bundles/a'), join(state, 'bundles/b'))
  const disk = { totalBytes: 100 * MIB, freeBytes: 50 * MIB }
  const needs = { clock: new ManualClock(), folderSizes, diskFacts: async () => disk, imageBytes: async () => 30 * MIB }
  const meter = new DiskMeter(needs, state)
  const { signal } = new AbortController()

  const { contents } = await meter.use(signal)
  const largest = contents.slice(0, 5).map(({ kind, bytes }) => `${kind} ${Math.round(bytes / MIB)}`)
  assert.deepEqual(largest, ['images 30', 'other 10', 'data 5', 'unused-data 3', 'bundles 2'])
  assert.equal(Math.round((contents[2]?.wal_bytes ?? 0) / MIB), 1)

  disk.freeBytes = 0
  assert.equal((await meter.use(signal)).contents?.[0]?.kind, 'other')
})
