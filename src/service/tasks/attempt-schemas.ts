/* Validates what a service's process or another node says about an attempt. */
import { z } from 'zod'
import { DELAY_MS_MAX, PROGRESS_BYTES_MAX, RETRY_LIMITS, STEP_NAME_CHARACTERS_MAX, VALUE_BYTES_MAX } from './attempt.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { ERROR_CHARACTERS_MAX, ERROR_FRAMES_MAX } from './task-error.ts'

const TEXT = z.string().transform((text) => cutText(text, ERROR_CHARACTERS_MAX))
/** A repeated wait has a number after its name. */
const NAME = z.string().max(STEP_NAME_CHARACTERS_MAX + 16)
const VALUE = z.string().max(VALUE_BYTES_MAX)

export const PROGRESS = z.string().max(PROGRESS_BYTES_MAX)

export const RETRY_POLICY = z.strictObject({
  attempts: z.int().min(1).max(RETRY_LIMITS.attempts).exactOptional(),
  delaysMs: z.array(z.number().min(0).max(DELAY_MS_MAX)).min(1).max(RETRY_LIMITS.entries).readonly().exactOptional(),
  except: z.array(TEXT).max(RETRY_LIMITS.entries).readonly().exactOptional(),
})

const TASK_ERROR = z.object({
  name: TEXT,
  message: TEXT,
  code: TEXT.optional(),
  stack: z.array(TEXT).max(ERROR_FRAMES_MAX).optional(),
  ownMessage: TEXT.optional(),
  reason: TEXT.optional(),
})

export const HISTORY_ENTRY = z.object({
  kind: z.enum(['step', 'sleep', 'wait', 'signal', 'attempt']),
  name: NAME,
  startedMs: z.number(),
  endedMs: z.number(),
  value: VALUE.optional(),
  error: TASK_ERROR.optional(),
  isTimedOut: z.boolean().optional(),
  isInterrupted: z.boolean().optional(),
  node: TEXT.optional(),
})

export const TASK_WAITS = z
  .array(z.object({ name: NAME, signal: NAME.optional(), sinceMs: z.number(), untilMs: z.number().optional() }))
  .max(1_000)

export const ATTEMPT_END = z.discriminatedUnion('type', [
  z.object({ type: z.literal('succeeded'), result: VALUE.optional(), resultError: TEXT.optional() }),
  z.object({ type: z.literal('failed'), error: TASK_ERROR, callerMessage: TEXT, isPermanent: z.boolean().optional() }),
  z.object({ type: z.literal('suspended'), waits: TASK_WAITS }),
  z.object({ type: z.literal('interrupted'), reason: TEXT }),
  z.object({ type: z.literal('crashed'), reason: TEXT, taskCount: z.int().min(1) }),
  z.object({ type: z.literal('returned') }),
])
