import { test } from 'node:test'
import { systemFiles, systemRandom } from '../../../src/platform/index.ts'
import { TaskDisk } from '../../../src/tasks/index.ts'
import type { TaskThread } from '../../../src/tasks/task-disk.ts'
import { createHandler } from '../../../src/telemetry/logs/thread/handlers.ts'
import { checkTaskStore } from '../../contract/task-store.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

function openThread(): TaskThread {
  const handle = createHandler('tasks')
  return {
    ask: async (type, request) => handle(type, request) as never,
    end: async () => void handle('close', null),
  }
}

test("a node's disk keeps the contract of a store of tasks", (t) => {
  const needs = { files: systemFiles, random: systemRandom, openThread, key: async () => new Uint8Array(32) }
  return checkTaskStore(() => {
    const directory = temporaryDirectory(t, 'p2p-tasks-')
    return async () => new TaskDisk(needs, directory)
  }, 40)
})
