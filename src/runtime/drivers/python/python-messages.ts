/* The messages of a Python process. They are validated, because a service's code can write to its socket. */
import { z } from 'zod'
import { USER_ROLES } from '../../../base/cluster/identity.ts'
import { LOG_LEVELS } from '../../../base/logging/log.ts'

const OBJECT = z.record(z.string(), z.unknown())

const METHOD = z.object({
  name: z.string(),
  description: z.string(),
  public: z.boolean().optional(),
  callers: z.array(z.string()).optional(),
  requiredRole: z.enum(USER_ROLES).optional(),
  on: z.array(z.string()).optional(),
  formerNames: z.array(z.string()).optional(),
  stream: z.boolean().optional(),
  timeoutMs: z.number(),
  idempotent: z.boolean().optional(),
  cacheTtlMs: z.number().optional(),
  sharedCache: z.boolean().optional(),
  rate: z.object({ perMinute: z.number(), burst: z.number() }).optional(),
  concurrency: z.number().optional(),
  queue: z.number().optional(),
  retry: OBJECT.optional(),
  params: OBJECT,
  result: OBJECT.optional(),
  item: OBJECT.optional(),
})

export type PythonMethod = z.infer<typeof METHOD>

/** The result of `load`. */
export const LOADED = z.object({ name: z.string().optional(), methods: z.array(METHOD), config: OBJECT.optional() })

/** The result of `initialize`. */
export const INITIALIZED = z.object({ version: z.string(), description: z.string(), metadata: OBJECT })

/** `invalid` says why the value could not be converted to JSON. */
const STEP_OUTCOME = z.object({
  value: z.unknown().optional(),
  invalid: z.string().optional(),
  error: OBJECT.optional(),
})

export type StepOutcome = z.infer<typeof STEP_OUTCOME>

/** The result of a `call` that is an attempt of a task. `failedStep` is the step whose error the method has not caught. */
export const ATTEMPT_OUTCOME = STEP_OUTCOME.omit({ error: true }).extend({ failedStep: z.int().optional() })

/** A `mistake` has its message as its name. */
const REACHED_STEP = z.object({
  number: z.int(),
  kind: z.enum(['step', 'sleep', 'wait', 'mistake']),
  name: z.string(),
  ms: z.number().nullable(),
  within: z.int().nullable(),
})

export type ReachedStep = z.infer<typeof REACHED_STEP>

const OF_ATTEMPT = z.object({ type: z.literal('task'), attempt: z.int() })
const TASK_MESSAGE = z.discriminatedUnion('action', [
  OF_ATTEMPT.extend({ action: z.literal('reach'), steps: z.array(REACHED_STEP) }),
  OF_ATTEMPT.extend({ action: z.literal('end'), number: z.int(), ...STEP_OUTCOME.shape }),
  OF_ATTEMPT.extend({ action: z.literal('blocked'), numbers: z.array(z.int()) }),
  OF_ATTEMPT.extend({ action: z.literal('uncaught'), number: z.int() }),
  OF_ATTEMPT.extend({ action: z.literal('item') }),
  OF_ATTEMPT.extend({ action: z.literal('progress'), value: z.unknown() }),
])

export type TaskMessage = z.infer<typeof TASK_MESSAGE>

/** What a service sends on its own initiative. */
export const SERVICE_MESSAGE = z.discriminatedUnion('type', [
  z.object({
    type: z.literal('call'),
    service: z.string(),
    target: z.string().optional(),
    method: z.string(),
    params: z.unknown(),
    timeoutMs: z.number().optional(),
    retries: z.int().min(0).optional(),
    delayMs: z.number().optional(),
    taskId: z.string().optional(),
    key: z.string().optional(),
    subject: OBJECT.optional(),
  }),
  z.object({ type: z.literal('publish'), topic: z.string(), data: z.unknown() }),
  z.object({
    type: z.literal('subscribe'),
    subscription: z.int(),
    pattern: z.string(),
    delivery: z.enum(['balanced', 'all']),
  }),
  z.object({ type: z.literal('unsubscribe'), subscription: z.int() }),
  z.object({
    type: z.literal('log'),
    level: z.enum(LOG_LEVELS),
    message: z.string(),
    fields: OBJECT.catch({}),
    error: z.unknown().optional(),
  }),
  z.object({ type: z.literal('health'), health: z.string(), reason: z.string().nullish() }),
  z.object({ type: z.literal('stuck'), reason: z.string().nullable(), needsReplacing: z.boolean() }),
  z.object({ type: z.literal('forget-results') }),
  TASK_MESSAGE,
])

export type ServiceMessage = z.infer<typeof SERVICE_MESSAGE>
