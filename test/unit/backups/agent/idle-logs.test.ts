import assert from 'node:assert/strict'
import { test } from 'node:test'
import { IdleLogs } from '../../../../src/backups/agent/idle-logs.ts'
import type { TaskOf } from '../../../../src/backups/contract/backup-task.ts'

const CURSOR = { token: 'mark/7:7:', stored: 100 }
const TASK = { action: 'store_log', service: 'db', chain: 'a', ...CURSOR } as TaskOf<'store_log'>

test('the log is not examined again until the server commits, or the leader asks for a listing', async () => {
  let mark: string | undefined
  const logs = new IdleLogs({ clock: { wallMs: () => 0 }, idleMarkOf: async () => mark })
  const examines = async (current: string | undefined, task = TASK): Promise<boolean> => {
    mark = current
    const found = { log: { ...CURSOR, time: '', is_changed: false } }
    return (await logs.unlessIdle(task, async () => found)) === found
  }

  assert.deepEqual([await examines('1'), await examines('1'), await examines('2')], [true, false, true])
  assert.equal(await examines('2', { ...TASK, stored: undefined }), true)
  assert.equal(await examines('2', { ...TASK, chain: 'b' }), true)
  assert.deepEqual([await examines(undefined), await examines(undefined)], [true, true])
})
