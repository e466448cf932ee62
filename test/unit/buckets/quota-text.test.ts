import assert from 'node:assert/strict'
import { test } from 'node:test'
import { quotaText } from '../../../src/base/services/buckets.ts'
import { quotaMbOf } from '../../../src/project-file/project/bucket-keys.ts'

test('a quota is shown as it was written', () => {
  for (const text of ['500 MB', '1500 MB', '1.1 GB', '20 GB', '2 TB'])
    assert.equal(quotaText(quotaMbOf(text) ?? 0), text)
})
