import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { LineReader } from '../../../../src/telemetry/logs/thread/reader.ts'
import { LineWriter } from '../../../../src/telemetry/logs/thread/writer.ts'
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
