import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TaskList } from '../../../src/tasks/contract/task-list.ts'
import { unfinishedTasksIn } from '../../../src/tasks/contract/unfinished-tasks.ts'

const STATES = ['aside', 'waiting', 'running', 'sleeping'] as const
const TASK = { method: 'billing/charge', attempts: 0, added_at_ms: 1, next_at_ms: 9, reason: '' }
const LIST: TaskList = { waiting: 3, aside: 1, tasks: STATES.map((state) => ({ ...TASK, task: state, state })) }
const EMPTY: TaskList = { waiting: 0, aside: 0, tasks: [] }

test('tasks in every unfinished state are counted', () => {
  assert.deepEqual(unfinishedTasksIn([LIST, EMPTY]), {
    count: 4,
    deadLettered: 1,
    listed: [
      { id: 'waiting', dueAtMs: 9 },
      { id: 'running', dueAtMs: 0 },
      { id: 'sleeping', dueAtMs: 9 },
    ],
    isComplete: true,
  })
  assert.equal(unfinishedTasksIn([{ ...LIST, next_cursor: 'waiting:1' }, EMPTY])?.isComplete, false)
})

test('they are unknown if a node or a database has not responded', () => {
  assert.equal(unfinishedTasksIn([LIST, undefined]), undefined)
  assert.equal(unfinishedTasksIn([{ ...EMPTY, databases: [{ service: 'db', unknown: 'it is down' }] }]), undefined)
})
