import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { DAY_MS } from '../../../../src/base/time.ts'
import { WRITTEN_DATA_PREFIX, type WrittenData } from '../../../../src/runtime/contract/written-data.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { memoryDatabaseInOutput, memoryDatabaseInVariables } from '../../../../src/runtime/writes/memory-database.ts'
import { NO_FINDINGS } from '../../../../src/runtime/writes/run-sources.ts'
import { repeatedSets } from '../../../../src/runtime/writes/set-aside-budget.ts'
import { expiryOf, SetAsideStore } from '../../../../src/runtime/writes/set-aside-store.ts'
import { examine } from '../../../../src/runtime/writes/tool/examine.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

test('a crash loop evicts no files, which expire only once volumes have them', async (t) => {
  const state = temporaryDirectory(t)
  const leave = (number: number, startedMs: number, endedMs: number): string => {
    const key = String(number).padStart(8, '0')
    const set: WrittenData = {
      ...NO_FINDINGS,
      items: [{ kind: 'uploads', path: 'uploads' }],
      service: 'web',
      key,
      generation: 1,
      startedMs,
      endedMs,
    }
    const directory = join(state, 'services', 'web', WRITTEN_DATA_PREFIX + key)
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, 'description.json'), JSON.stringify(set))
    return directory
  }
  leave(0, 0, 1)
  const valuable = leave(1, 1, DAY_MS)
  for (let crash = 2; crash < 25; crash++) leave(crash, DAY_MS + crash, DAY_MS + crash + 1)

  const store = new SetAsideStore(state)
  await store.load()
  assert.deepEqual(await store.prune(2 * DAY_MS), [])

  await store.prune(1_000 * DAY_MS)
  assert.ok(existsSync(valuable))

  const set = store.get('00000001') ?? assert.fail()
  await store.markCopied(set)
  assert.equal(expiryOf(set), 8 * DAY_MS)
  await store.prune(8 * DAY_MS)
  assert.ok(!existsSync(valuable))
})

test('after many instances, every version of every written file is still on the node, and repeated files only once', async (t) => {
  const parent = temporaryDirectory(t)
  const paths = ['orders.json', 'notes.txt', 'src/state', 'static/config.js', 'uploads/a']
  const written = fc.dictionary(fc.constantFrom(...paths), fc.constantFrom('[1]', '[2]', '[3]'), { minKeys: 1 })

  const property = fc.asyncProperty(fc.array(written, { minLength: 24, maxLength: 24 }), async (runs) => {
    const root = mkdtempSync(join(parent, 'node-'))
    const store = new SetAsideStore(root)
    const generated = { 'nginx.conf': 'the same at every start' }

    for (const [index, files] of [generated, generated, ...runs, generated].entries()) {
      const upper = mkdtempSync(join(parent, 'upper-'))
      await writeFolder(upper, { ...files, '.cache/a': 'a', 'tmp/a': 'a', 'app.log': 'a' })

      const times = { startedMs: index * DAY_MS, endedMs: (index + 1) * DAY_MS }
      const run = { ...NO_FINDINGS, ...times, service: 'web', key: String(index).padStart(8, '0'), generation: 1 }
      await store.add(run, async ({ files: directory, others }) => {
        const limits = { bytesMax: 1e9, entriesMax: 1_000, durationMsMax: Infinity }
        return examine({
          upper,
          lowers: [],
          entriesMax: 1_000,
          copy: { ...limits, directory, others: { directory: others } },
        })
      })
      await store.prune(times.endedMs)
    }

    const reopened = new SetAsideStore(root)
    await reopened.load()
    await reopened.prune(1_000 * DAY_MS)
    const kept = readdirSync(root, { recursive: true, encoding: 'utf8' }).flatMap((path) => {
      const [, name] = /\/(?:files|others)\/(.*)/.exec(path) ?? []
      return name && statSync(join(root, path)).isFile() ? `${name}=${readFileSync(join(root, path), 'utf8')}` : []
    })
    const expected = [generated, ...runs].flatMap((files) => Object.entries(files).map((entry) => entry.join('=')))
    assert.deepEqual(new Set(kept), new Set(expected))
    assert.equal(kept.filter((file) => file.startsWith('nginx.conf')).length, 1)
  })
  await fc.assert(property, { numRuns: 2 })
})

test('equal sets are stored once, and only files that every start generates lose their oldest versions', async (t) => {
  const parent = temporaryDirectory(t)
  const store = new SetAsideStore(parent)
  let count = 0
  const leave = async (service: string, files: Record<string, string>, writtenAfterMs: number): Promise<void> => {
    const upper = mkdtempSync(join(parent, 'upper-'))
    await writeFolder(upper, files)

    const times = { startedMs: Date.now() - writtenAfterMs, endedMs: ++count }
    const run = { ...NO_FINDINGS, ...times, service, key: String(count).padStart(8, '0'), generation: 1 }
    await store.add(run, async ({ files: directory, others }) => {
      const copy = { bytesMax: 1e9, entriesMax: 1_000, durationMsMax: Infinity, directory }
      return examine({ upper, lowers: [], entriesMax: 1_000, copy: { ...copy, others: { directory: others } } })
    })
  }

  for (const orders of ['[1]', '[1]', '[2]', '[1]']) await leave('shop', { 'orders.json': orders }, 0)
  await store.prune(0)
  assert.deepEqual(
    store.list().map(({ key }) => Number(key)),
    [4, 3],
  )

  const repeatedAmong102 = async (service: string, writtenAfterMs: number): Promise<number> => {
    await leave(service, { 'notes.txt': 'text' }, writtenAfterMs)
    const [set = assert.fail()] = store.list()
    const others = set.others ?? assert.fail()
    const sets = Array.from({ length: 102 }, (_, version) => ({ ...set, others: { ...others, digest: `${version}` } }))
    return repeatedSets({ sets, freeBytes: 1e12, heldKeys: new Set() }).length
  }
  assert.equal(await repeatedAmong102('generator', 0), 2)
  assert.equal(await repeatedAmong102('notebook', DAY_MS), 0)
})

test('an in-memory database is seen in variables and output, whose values are not quoted', () => {
  const inVariables = (secrets: object) => memoryDatabaseInVariables({ manifest: {}, secrets } as ServiceSpec)
  for (const url of ['jdbc:h2:mem:shop;PASSWORD=x', 'sqlite:///:memory:', 'sqlite::memory:', 'file:a?mode=memory'])
    assert.equal(inVariables({ DB: url }), 'The variable DB names an in-memory database')
  assert.equal(inVariables({ TEST_DB: ':memory:', DB: 'jdbc:h2:file:./shop' }), undefined)

  assert.match(memoryDatabaseInOutput('Added connection conn0: url=jdbc:h2:mem:shop user=SA') ?? '', /"jdbc:h2:mem:"$/)
  for (const line of ['"GET /:memory: HTTP/1.1" 404', 'app::memory::pool started'])
    assert.equal(memoryDatabaseInOutput(line), undefined)
})
