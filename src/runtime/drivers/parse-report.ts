import { z } from 'zod'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { cutReason, cutText } from '../../base/text/cut-text.ts'
import { LOG_LEVELS } from '../../base/logging/log.ts'
import { isMethodName } from '../../rpc/index.ts'
import { FORMER_NAMES_MAX } from '../../service/definition/former-names.ts'
import { METRIC_NAME_CHARACTERS_MAX, METRIC_NAMES_MAX } from '../../service/sdk/service-metrics.ts'
import { RETRY_POLICY } from '../../service/tasks/attempt-schemas.ts'
import type { ChildReport } from '../../service/child/child-message.ts'

/**
 * Maximum number of methods per service; `inline` services have the same limit. The number is limited because methods are published to every
 * other node.
 */
const METHODS_MAX = 130
const TEXT_MAX = 10_000
const TOPICS_MAX = 1_000
const UNDESCRIBED_MAX = 1_000
const CONFIG_ISSUES_MAX = 1_000

const NAME = z.string().max(TEXT_MAX)
/** Human-readable text, truncated if too long. */
const TEXT = z.string().transform((text) => cutText(text, TEXT_MAX))
const REASON = z.string().transform(cutReason)

const SCHEMA = z.record(z.string(), z.unknown())

const METHOD = z.object({
  service: NAME,
  name: NAME.refine(isMethodName),
  description: TEXT,
  formerNames: z.array(NAME.refine(isMethodName)).max(FORMER_NAMES_MAX).optional(),
  topics: z.array(NAME).max(TOPICS_MAX).optional(),
  isPublic: z.boolean(),
  isUnmarked: z.boolean().optional(),
  timeoutMs: z.number().positive(),
  hasOwnTimeout: z.boolean().optional(),
  cacheTtlMs: z.number().min(0),
  hasSharedCache: z.boolean().optional(),
  requiredRole: z.enum(USER_ROLES),
  params: SCHEMA.optional(),
  result: SCHEMA.optional(),
  item: SCHEMA.optional(),
  undescribed: z.array(TEXT).max(UNDESCRIBED_MAX).optional().catch(undefined),
  callers: z.array(NAME).max(METHODS_MAX).optional(),
  isStream: z.boolean().optional(),
  isIdempotent: z.boolean().optional(),
  rate: z.object({ perMinute: z.number().positive(), burst: z.number().min(1) }).optional(),
  concurrency: z.int().min(1).optional(),
  queue: z.int().min(0).optional(),
  retry: RETRY_POLICY.optional(),
})

/** An invalid metric is dropped, and the valid metrics are kept. */
const METRICS = z.object({
  counters: validValues(z.number()),
  gauges: validValues(z.number()),
  timers: validValues(z.object({ count: z.number(), avg_ms: z.number(), min_ms: z.number(), max_ms: z.number() })),
})

/** Enforces the same limits as the SDK, with room for two extra counters that the SDK uses to count dropped metrics. */
function validValues<T>(value: z.ZodType<T>) {
  return z
    .record(z.string(), z.unknown())
    .catch({})
    .transform((values) => {
      const valid: [string, T][] = []
      for (const name in values) {
        if (valid.length >= METRIC_NAMES_MAX + 2) break
        const { success, data } = value.safeParse(values[name])
        if (success && name.length <= METRIC_NAME_CHARACTERS_MAX) valid.push([name, data])
      }
      return Object.fromEntries(valid)
    })
}

/** An invalid number must not fail the heartbeat. */
export const USAGE = z.object({
  memoryBytes: z.number().min(0).catch(0),
  cpuMs: z.number().min(0).catch(0),
  metrics: METRICS.catch({ counters: {}, gauges: {}, timers: {} }),
})

/** Validated as untrusted input, because service code can write to the channel directly. */
const REPORT = z.discriminatedUnion('type', [
  z.object({ type: z.literal('loaded'), name: NAME }),
  z.object({
    type: z.literal('ready'),
    version: TEXT,
    description: TEXT,
    methods: z.array(METHOD).max(METHODS_MAX),
    isWeb: z.boolean().optional(),
    configIssues: z
      .array(z.object({ key: TEXT, message: TEXT }))
      .max(CONFIG_ISSUES_MAX)
      .optional(),
  }),
  z.object({
    type: z.literal('failed'),
    reason: REASON,
    isFatal: z.boolean(),
    isUnparsable: z.boolean(),
  }),
  z.object({ type: z.literal('forget-results') }),
  z.object({ type: z.literal('reconfigured'), number: z.int(), reason: REASON.optional() }),
  z.object({
    type: z.literal('health'),
    health: z.enum(['healthy', 'failing']),
    reason: REASON.optional().catch(undefined),
  }),
  z.object({
    type: z.literal('log'),
    level: z.enum(LOG_LEVELS),
    message: z.string(),
    fields: z.record(z.string(), z.unknown()).optional().catch(undefined),
    traceId: z
      .string()
      .regex(/^[\da-f]{32}$/)
      .optional()
      .catch(undefined),
    spanId: z
      .string()
      .regex(/^[\da-f]{16}$/)
      .optional()
      .catch(undefined),
  }),
  USAGE.extend({ type: z.literal('pong') }),
  z.object({ type: z.literal('crashed'), reason: REASON }),
  z.object({ type: z.literal('stopped') }),
])

/** @returns undefined for an invalid message */
export function parseReport(message: unknown): ChildReport | undefined {
  const checked = REPORT.safeParse(message)
  return checked.success ? (checked.data as ChildReport) : undefined
}
