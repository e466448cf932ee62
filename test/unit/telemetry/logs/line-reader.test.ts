import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import type { LineRow } from '../../../../src/telemetry/logs/thread/messages.ts'
import { LineReader } from '../../../../src/telemetry/logs/thread/reader.ts'
import { LineWriter } from '../../../../src/telemetry/logs/thread/writer.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test('searches without the word index when it cannot be created, and builds it once it can', (t) => {
  const directory = temporaryDirectory(t, 'p2p-lines-')
  const path = join(directory, 'lines.db')
  const writer = new LineWriter({ path, bytesMax: 1_000_000 })
  t.after(() => writer.close())
  writer.commit({
    jobs: [
      {
        nodeId: 'w1',
        epoch: 'a',
        last: 1,
        rows: [[1, 'w1', 1, 1_000, 1_000, 0, 1, 'p2p', 'Disk full', '{}', '']],
      },
    ],
  })
  const reader = new LineReader({ path, wordsPath: join(directory, 'words/words.db'), isAlone: false })
  t.after(() => reader.close())
  const found = (): number => reader.query({ filter: { search: 'full' }, page: { limit: 10 } }).total

  assert.equal(found(), 1)
  assert.equal(reader.index(), false, 'there is nothing to do')
  mkdirSync(join(directory, 'words'))
  assert.equal(reader.index(), true, 'words were added')
  assert.equal(found(), 1)
})

test("a store that lacks the index of services gets it, and the services' logs read the same with and without it", (t) => {
  const directory = temporaryDirectory(t, 'p2p-lines-')
  const path = join(directory, 'lines.db')
  const writer = new LineWriter({ path, bytesMax: 100_000_000 })
  const reader = new LineReader({ path, wordsPath: join(directory, 'words.db'), isAlone: false })
  const db = new DatabaseSync(path)
  t.after(() => [reader, writer, db].forEach((each) => each.close()))

  const service = fc.constantFrom('web', 'web-2', 'db')
  const logger = fc.constantFrom('Service.NAME', 'Service.NAME.sql', 'Service.NAME.$span', 'Services', 'Requests')
  const rows = fc.sample(fc.tuple(service, logger, fc.nat(3)), 300).map(([name, pattern, level], n): LineRow => {
    const fields = n % 20 === 0 ? '{' : JSON.stringify({ instance: `${name}#1`, service: name })
    return [n + 1, 'w1', n + 1, n, n, 0, level, pattern.replace('NAME', name), 'Text', fields, '']
  })
  writer.commit({ jobs: [{ nodeId: 'w1', epoch: 'a', last: rows.length, rows }] })

  const filter = fc.record(
    {
      service: fc.subarray(['web', 'web-2', 'db', 'none'], { minLength: 1 }).map(String),
      nodeId: fc.constant('w1'),
      level: fc.constant('INFO' as const),
      sinceMs: fc.nat(300),
    },
    { requiredKeys: ['service'] },
  )
  const page = fc.record(
    { limit: fc.integer({ min: 1, max: 80 }), offset: fc.nat(40), before: fc.nat(300), isOldestFirst: fc.boolean() },
    { requiredKeys: ['limit'] },
  )
  const queries = fc.sample(fc.record({ filter, page }), 100)

  db.exec('DROP INDEX lines_of_services')
  const scanned = queries.map((query) => reader.query(query))

  writer.expire({ beforeMs: 0 })
  const prepare = t.mock.method(DatabaseSync.prototype, 'prepare')
  for (const [index, query] of queries.entries()) assert.deepEqual(reader.query(query), scanned[index])
  assert.ok(prepare.mock.calls.some(({ arguments: [sql] }) => sql.includes('INDEXED BY lines_of_services')))
})
