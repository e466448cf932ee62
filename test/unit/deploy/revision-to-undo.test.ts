import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HOUR_MS, MINUTE_MS } from '../../../src/base/time.ts'
import type { RevisionKind } from '../../../src/deploy/contract/project.ts'
import { revisionToUndo } from '../../../src/deploy/contract/revision-to-undo.ts'
import type { TrialRevision } from '../../../src/deploy/contract/trial.ts'

/** Revision 2 has failed its trial at the time 0, and revision 3 is the given change. */
function choiceAfter(kind: RevisionKind, endedAtMs: number, isWithdrawn = false): number | undefined {
  const trials = [
    { number: 3, hasSucceeded: true, endedAtMs },
    { number: 2, hasSucceeded: true, endedAtMs: -5 * MINUTE_MS, failure: { atMs: 0 }, isWithdrawn },
  ]
  return revisionToUndo([{ number: 3, kind }], trials as TrialRevision[])
}

test('a plain undo means the broken deploy, even if a variable was set since', () => {
  assert.equal(choiceAfter('variables', MINUTE_MS), 2)
  assert.equal(choiceAfter('service', -MINUTE_MS), 2)
})

test('a plain undo means the latest change if that may have been the fix, or the failure is gone', () => {
  assert.equal(choiceAfter('deploy', MINUTE_MS), 3)
  assert.equal(choiceAfter('variables', 2 * HOUR_MS), 3)
  assert.equal(choiceAfter('variables', MINUTE_MS, true), 3)
})
