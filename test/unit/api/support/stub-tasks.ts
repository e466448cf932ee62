import type { TaskAdmin, TaskRecord } from '../../../../src/tasks/contract/task-admin.ts'

/** A dead task that `shop-web` has queued for itself. */
export const TASK_RECORD: TaskRecord = {
  summary: {
    task: 'a1',
    state: 'dead',
    method: 'shop-web/refund',
    attempts: 1,
    added_at_ms: 1,
    next_at_ms: 2,
    reason: 'The card was declined',
    node_id: 'worker-1',
    origin: 'shop-web',
    isEvent: false,
    hasRun: true,
    seq: 1,
  },
  timeline: [],
  actions: ['retry', 'drop'],
  notes: [],
}

export function stubTaskAdmin(record = TASK_RECORD): TaskAdmin {
  const counts = { waiting: 0, running: 0, sleeping: 0, succeeded: 0, dead: 1, cancelled: 0 }
  return {
    list: async () => ({ tasks: [record.summary], counts, nodes: [], unknown: [] }),
    find: async () => ({ record }),
    changeAll: async () => ({ changed: 1, unknown: [] }),
    change: async () => {},
    signal: async () => {},
  }
}
