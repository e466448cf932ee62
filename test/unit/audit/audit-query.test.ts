import assert from 'node:assert/strict'
import { test } from 'node:test'
import { auditFile } from '../../../src/audit/audit-files.ts'
import { findRecords } from '../../../src/audit/audit-query.ts'
import { utf8 } from '../../../src/base/binary/bytes.ts'
import type { AuditRecord } from '../../../src/base/logging/audit.ts'
import { SimulatedDisk, SimulatedRandom } from '../../../src/testing/index.ts'
import { fc } from '../../support/fast-check.ts'

const DIRECTORY = '/state/audit'
const DAMAGED_LINES = ['', 'null', '{"seq":1', 'x'.repeat(150_000)]

function recordOf(seq: number, characters: number): AuditRecord {
  const who = seq % 7 === 0 ? 'person:ada' : 'person:bob'
  return { seq, time: new Date(seq).toISOString(), phase: 'notice', act: 'audit', who, detail: '€'.repeat(characters) }
}

async function placeWith(texts: readonly string[]) {
  const files = new SimulatedDisk(new SimulatedRandom(1))
  for (const [index, text] of texts.entries()) {
    const file = await files.open(auditFile(DIRECTORY, index + 1).path, 'rw')
    await file.write(0, utf8(text))
    await file.close()
  }
  return { files, directory: DIRECTORY }
}

test('a query finds what a filter over all records finds, wherever chunks, files and damaged lines end', async () => {
  const line = fc.oneof(
    { arbitrary: fc.nat(3_000), weight: 20 },
    { arbitrary: fc.constantFrom(...DAMAGED_LINES), weight: 1 },
  )
  const log = fc.array(fc.array(line, { maxLength: 60, size: 'max' }), { maxLength: 3 })
  const query = fc.record(
    { limit: fc.integer({ min: 1, max: 150 }), before: fc.nat(150), who: fc.constant('ADA'), sinceMs: fc.nat(50) },
    { requiredKeys: ['limit'] },
  )

  const property = fc.asyncProperty(log, query, async (files, asked) => {
    const records: AuditRecord[] = []
    const textOf = (entry: number | string): string => {
      if (typeof entry === 'string') return `${entry}\n`
      records.push(recordOf(records.length + 1, entry))
      return `${JSON.stringify({ ...records.at(-1), mac: 'left out' })}\n`
    }
    const place = await placeWith(files.map((lines) => lines.map(textOf).join('')))

    const { limit, before = Infinity, who, sinceMs = 0 } = asked
    const expected = records.filter(({ seq }) => seq < before && seq >= sinceMs && (!who || seq % 7 === 0))
    assert.deepEqual(await findRecords(place, asked), expected.reverse().slice(0, limit))
  })
  await fc.assert(property, { numRuns: 60 })
})

test('the newest records are found without reading the older ones', async (t) => {
  const lines = Array.from({ length: 5_000 }, (_, index) => `${JSON.stringify(recordOf(index + 1, 50))}\n`)
  const place = await placeWith([lines.join('')])
  const file = await place.files.open(auditFile(DIRECTORY, 1).path, 'r')
  t.mock.method(place.files, 'open', async () => file)
  const read = t.mock.method(file, 'read')

  assert.equal((await findRecords(place, { limit: 50 })).at(-1)?.seq, 4_951)
  assert.equal(read.mock.callCount(), 1)
})
