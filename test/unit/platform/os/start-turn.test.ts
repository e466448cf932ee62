import assert from 'node:assert/strict'
import { test } from 'node:test'
import { turnToStart } from '../../../../src/platform/os/index.ts'

test('callers that arrive together are admitted in order, and other work runs between them', async () => {
  const events: string[] = []
  const start = async (name: string) => {
    await turnToStart()
    events.push(name)
    setImmediate(() => events.push('other work'))
  }

  await Promise.all(['a', 'b', 'c'].map(start))
  assert.deepEqual(events, ['a', 'other work', 'b', 'other work', 'c'])
})
