import assert from 'node:assert/strict'
import { test } from 'node:test'
import { IdleWatch } from '../../../../src/databases/agent/idle-watch.ts'
import type { ReplicaReport } from '../../../../src/databases/contract/replication.ts'

const PRIMARY: ReplicaReport = { revision: 1, state: 'primary' }

/** The looks at the server are a minute apart. */
function isIdleAfter(...looks: [ReplicaReport, writeMark?: string][]): boolean {
  const watch = new IdleWatch()
  for (const [index, [report, writeMark]] of looks.entries()) watch.note(report, writeMark, index * 60_000)
  return watch.isIdle
}

test('a copy is idle until its data or its role changes', () => {
  assert.equal(isIdleAfter([PRIMARY, 'a'], [PRIMARY, 'a']), true)
  assert.equal(isIdleAfter([PRIMARY, 'a'], [PRIMARY, 'a'], [PRIMARY, 'b']), false)
  assert.equal(isIdleAfter([PRIMARY, 'a'], [PRIMARY, 'a'], [{ ...PRIMARY, revision: 2 }, 'a']), false)
})

test('a server that is down, or that does not show its writes, is never idle', () => {
  const down = { ...PRIMARY, state: 'down' } as const
  assert.equal(isIdleAfter([down, 'a'], [down, 'a']), false)
  assert.equal(isIdleAfter([PRIMARY], [PRIMARY]), false)
})
