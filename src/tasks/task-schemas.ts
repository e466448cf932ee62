/* Validates the tasks that come from another node, or from a database that a project can edit. */
import { z } from 'zod'
import { HISTORY_ENTRY, PROGRESS, TASK_WAITS } from '../service/index.ts'
import { STORED_STATES } from './task.ts'

export const NAME = z.string().max(128)
/** Tasks that an earlier release has queued keep their IDs, such as `worker-1:17`. */
export const TASK_ID = z.string().regex(/^[\w.:-]{1,128}$/, 'expected the ID that "later" has returned as "task"')
/** The options `id` and `key`. */
export const USER_TEXT = z.string().min(1).max(512)

const SUBJECT_TEXT = z.string().max(256)
const COUNT = z.int().min(0)

export const TASK_REQUEST = z.object({
  method: NAME,
  service: NAME,
  publisher: NAME.optional(),
  nodeId: NAME.optional(),
  isToSibling: z.boolean().optional(),
  projectId: NAME.optional(),
  targetId: NAME.optional(),
  isForeign: z.boolean().optional(),
  name: USER_TEXT.optional(),
  key: USER_TEXT.optional(),
  keyMethod: NAME.optional(),
  subject: z.object({ user: SUBJECT_TEXT, tenant: SUBJECT_TEXT, language: SUBJECT_TEXT }).partial().optional(),
  traceId: z.string().regex(/^[\da-f]{32}$/),
  parentSpanId: z
    .string()
    .regex(/^[\da-f]{16}$/)
    .optional(),
})

export const SUSPICION = z.object({ groupSize: z.int().min(1), crashes: COUNT, ownCrashes: COUNT })

export const TASK_STATUS = z.object({
  addedMs: z.number(),
  attempts: COUNT.optional(),
  failures: COUNT.optional(),
  runs: COUNT.optional(),
  signals: COUNT.optional(),
  reason: z.string().optional(),
  waits: TASK_WAITS.optional(),
  progress: PROGRESS.optional(),
  resultError: z.string().optional(),
  startedMs: z.number().optional(),
  node: NAME.optional(),
  isCancelled: z.boolean().optional(),
  suspicion: SUSPICION.optional(),
})

export const NEW_TASK = z.object({
  id: TASK_ID,
  request: TASK_REQUEST,
  params: z.string(),
  addedMs: z.number(),
  dueMs: z.number(),
  past: z
    .object({
      seq: z.number(),
      state: z.enum(STORED_STATES),
      status: TASK_STATUS,
      result: z.string().optional(),
      history: z.array(HISTORY_ENTRY),
    })
    .optional(),
})
