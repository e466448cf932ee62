import assert from 'node:assert/strict'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { DAY_MS } from '../../../../src/base/time.ts'
import { WRITTEN_DATA_PREFIX, type WrittenData } from '../../../../src/runtime/contract/written-data.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { memoryDatabaseInOutput, memoryDatabaseInVariables } from '../../../../src/runtime/writes/memory-database.ts'
import { NO_FINDINGS } from '../../../../src/runtime/writes/run-sources.ts'
import { SetAsideStore } from '../../../../src/runtime/writes/set-aside-store.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test('a crash loop does not evict the files of a long run, which expire after a week', async (t) => {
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
  assert.equal((await store.prune(2 * DAY_MS)).surplus.length, 5)

  await store.prune(8 * DAY_MS - 1)
  assert.ok(existsSync(valuable))
  await store.prune(8 * DAY_MS)
  assert.ok(!existsSync(valuable))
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
