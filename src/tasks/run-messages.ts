/* What a queue and a runner tell each other. docs/internals/tasks.md has the rules. */
import { z } from 'zod'
import { ATTEMPT_END, HISTORY_ENTRY, PROGRESS, RETRY_POLICY, TASK_WAITS } from '../service/index.ts'
import { NAME, SUSPICION, TASK_ID, TASK_REQUEST } from './task-schemas.ts'

const METHODS = z.array(NAME).max(4_096)

/** Identifies an attempt. `runs` and `signals` are those of the task's status when it began. */
const ASSIGNMENT = z.object({ token: z.number(), task: TASK_ID, method: NAME, runs: z.int(), signals: z.int() })

const START = ASSIGNMENT.extend({
  request: TASK_REQUEST,
  params: z.string(),
  attempt: z.int(),
  history: z.array(HISTORY_ENTRY),
  waits: TASK_WAITS,
  nowMs: z.number(),
  isForeign: z.boolean().optional(),
  suspicion: SUSPICION.optional(),
})
export type TaskStart = z.infer<typeof START>

/** From a queue to a runner. */
export const RUN_ORDER = z.object({
  /** The database that has the tasks. Absent for the sender's disk. */
  database: NAME.optional(),
  session: z.number(),
  /** Set in the first message of a session. The runner then lists what it holds, and ignores all earlier sessions. */
  isNew: z.boolean(),
  /** The queue's latest committed stamp. */
  stamp: z.number(),
  /** More methods for which the queue wants offers. */
  wanted: METHODS,
  starts: z.array(START),
  /** The tokens of the attempts to abort. */
  aborts: z.array(z.number()),
})
export type RunOrder = z.infer<typeof RUN_ORDER>

/** `newerSession` is set if the runner has refused the message. It is 0 if the runner has no working session. */
export interface RunAnswer {
  newerSession?: number
}

const OFFER = z.object({
  method: NAME,
  /** How many attempts the queue may have on this node. Absent if no running instance has the method. */
  places: z.int().min(0).optional(),
  isPrivate: z.boolean().optional(),
  /** Set if its service is running, but has no such method. */
  isMissing: z.boolean().optional(),
})
export type Offer = z.infer<typeof OFFER>

const HELD = ASSIGNMENT.extend({ startedMs: z.number(), stamp: z.number() })
export type HeldAttempt = z.infer<typeof HELD>

const EVENT = z.object({
  token: z.number(),
  entry: HISTORY_ENTRY.optional(),
  progress: PROGRESS.optional(),
  isTimedOut: z.boolean().optional(),
  end: ATTEMPT_END.optional(),
  /** The method's policy, with an end that is a failure. */
  retry: RETRY_POLICY.optional(),
})
export type AttemptEvent = z.infer<typeof EVENT>

/** How many reports of one session may be waiting for their answers. */
export const REPORTS_MAX = 128

/** From a runner to a queue, which answers once the events are durable. */
export const RUN_REPORT = z.object({
  database: NAME.optional(),
  session: z.number(),
  /** Counts the session's reports from 0. The queue takes them in this order. */
  index: z.int(),
  /** Set in the first report of a session. */
  held: z.array(HELD).optional(),
  offers: z.array(OFFER).max(4_096),
  events: z.array(EVENT),
})
export type RunReport = z.infer<typeof RUN_REPORT>

export interface ReportAnswer {
  /** The tokens of the attempts that the queue does not want. Absent if it has refused the whole report. */
  unwanted?: number[]
}
