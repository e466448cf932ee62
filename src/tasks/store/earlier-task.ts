import { z } from 'zod'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { TASK_REQUEST } from '../task-schemas.ts'
import { DAMAGED, type NewTask } from '../task.ts'

/** A task's call as releases up to 3.20 stored and sent it, with its parameters. */
export const EARLIER_REQUEST = TASK_REQUEST.extend({ params: z.unknown() })

/** A task of a release up to 3.20, from SQLite, from pg-boss or from another node. */
export interface EarlierTask {
  /** As `STORE:NUMBER`. */
  id: string
  method: string
  /** The JSON of its {@link EARLIER_REQUEST}. Null if it is damaged. */
  request: string | null
  isDead: boolean
  attempts: number
  reason: string
  addedMs: number
  dueMs: number
}

export function taskFromEarlier(earlier: EarlierTask): NewTask {
  const { id, method, attempts, addedMs, dueMs } = earlier
  const stored = EARLIER_REQUEST.safeParse(tryParseJson(earlier.request ?? '')).data
  const { params = {}, ...request } = stored ?? { service: '', traceId: '0'.repeat(32) }

  const reason = stored ? earlier.reason || undefined : DAMAGED
  const state = earlier.isDead || !stored ? 'dead' : attempts > 0 ? 'retrying' : 'scheduled'
  return {
    id,
    request: { ...request, method },
    params: JSON.stringify(params),
    addedMs,
    dueMs,
    past: { seq: 0, state, status: { addedMs, attempts, failures: attempts, reason }, history: [] },
  }
}
