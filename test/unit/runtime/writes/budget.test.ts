/* Ends generated runs on a small disk. Its free space is derived from the sizes of the real, sparse files. */
import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, readdirSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { HOUR_MS } from '../../../../src/base/time.ts'
import { NO_FINDINGS } from '../../../../src/runtime/writes/run-sources.ts'
import { SetAsideStore, type StoredSet } from '../../../../src/runtime/writes/set-aside-store.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const MIB = 2 ** 20
const RESERVED_BYTES = 256 * MIB
const SMALL_BYTES = 16 * MIB
const NO_HOLDS = new Set<string>()

const RUN = fc.record({
  service: fc.constantFrom('shop', 'blog', 'wiki'),
  sizeMib: fc.constantFrom(1, 10, 100, 300, 900),
  runMs: fc.constantFrom(1_000, 2_000, HOUR_MS, 2 * HOUR_MS),
  isKept: fc.constantFrom(false, false, false, true),
})

function storedBytes(root: string): number {
  const files = readdirSync(root, { recursive: true, withFileTypes: true }).filter(({ name }) => name === 'upload')
  return files.reduce((sum, { parentPath, name }) => sum + statSync(join(parentPath, name)).size, 0)
}

test('the only copy of a file is never deleted, and a service that takes the space is refused more', async (t) => {
  const parent = temporaryDirectory(t)
  const seen = { refused: 0, retained: 0 }

  const check = async (
    diskMib: number,
    runs: (typeof RUN extends fc.Arbitrary<infer T> ? T : never)[],
  ): Promise<void> => {
    const root = mkdtempSync(join(parent, 'node-'))
    const diskBytes = diskMib * MIB
    const freeBytes = async (): Promise<number> => diskBytes - storedBytes(root)
    let store = new SetAsideStore(root, freeBytes)
    const hasFiles = (set: StoredSet): boolean => existsSync(join(store.filesOf(set), 'upload'))
    const onlyCopies: string[] = []

    for (const [index, { service, sizeMib, runMs, isKept }] of runs.entries()) {
      if ((await store.shortages()).has(service)) {
        const own = store.list().filter((each) => each.service === service)
        assert.ok(
          own.some(({ original }) => original) || own.reduce((sum, each) => sum + each.sizeBytes, 0) > SMALL_BYTES,
          'a service is not blamed for the files of others',
        )
        seen.refused++
        continue
      }

      const endedMs = 3 * HOUR_MS + index
      const key = String(index).padStart(8, '0')
      const run = { ...NO_FINDINGS, service, key, generation: 1, startedMs: endedMs - runMs, endedMs }
      const sizeBytes = sizeMib * MIB
      const fits = sizeBytes <= (await store.availableBytes(NO_HOLDS, run))
      if (!fits) seen.retained++
      if (sizeMib === 1 && diskMib > 1_000) assert.ok(fits, 'a small database always has room')

      const set = await store.add(run, async ({ files }) => {
        if (!fits) return { ...NO_FINDINGS, omissions: ['uploads (not enough space)'], original: '/parked' }
        writeFileSync(join(files, 'upload'), '')
        truncateSync(join(files, 'upload'), sizeBytes)
        return { ...NO_FINDINGS, sizeBytes, items: [{ kind: 'uploads', path: 'uploads' }] }
      })
      assert.ok(
        (await freeBytes()) >= Math.min(RESERVED_BYTES, diskBytes) - 4 * SMALL_BYTES,
        'a copy leaves the reserve',
      )
      if (set && fits && isKept) await store.markCopied(set)
      else onlyCopies.push(key)

      await store.prune(endedMs)
      store = new SetAsideStore(root, freeBytes)
      await store.load()

      for (const only of onlyCopies) assert.ok(store.get(only), 'an only copy stays')
      if (storedBytes(root) > Math.max((diskBytes - RESERVED_BYTES) / 2, SMALL_BYTES)) {
        assert.ok(!store.list().some((each) => each.isCopied), 'what volumes have makes room')
        const shortages = await store.shortages()
        for (const large of store.list().filter((each) => each.sizeBytes > SMALL_BYTES))
          assert.ok(shortages.has(large.service), 'a service with a large set may leave no more')
      }
      assert.deepEqual(
        store.list().filter((each) => each.items.length > 0 !== hasFiles(each)),
        [],
      )
    }
  }

  const crashLoop = Array.from({ length: 6 }, (_, index) => ({
    service: 'shop' as const,
    sizeMib: index === 5 ? 900 : 300,
    runMs: 1_000,
    isKept: false,
  }))
  const runs = fc.array(RUN, { minLength: 6, maxLength: 16 })
  await fc.assert(fc.asyncProperty(fc.constantFrom(200, 1_200, 2_300), runs, check), {
    numRuns: 12,
    examples: [[2_300, crashLoop as never]],
  })

  t.diagnostic(JSON.stringify(seen))
  assert.ok(seen.refused > 0 && seen.retained > 0)
})
