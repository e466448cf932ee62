import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readArchive } from '../../../../src/data/directories/read-archive.ts'
import { encodeHeaders, TAR_TYPES } from '../../../../src/data/directories/tar-format.ts'

test('limits the memory that the paths of directories take', async () => {
  const parent = 'd'.repeat(4_000)
  async function* archive(): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < 40_000; i++) {
      const path = `${parent}/${i}`
      yield encodeHeaders({ type: TAR_TYPES.directory, path, target: '', mode: 0o755, sizeBytes: 0, modifiedMs: 0 })
    }
  }
  const items = readArchive(archive(), 0, () => {})
  await assert.rejects(async () => {
    while (!(await items.next()).done);
  }, /the paths of its directories exceed 128/)
})
