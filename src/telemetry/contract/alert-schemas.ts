import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { isWebhookUrl, WEBHOOK_URL_RULE } from '../../base/net/webhook-url.ts'
import { TARGET_FORMATS, TARGET_SEVERITIES } from './alert-targets.ts'
import type { Audience } from './audience.ts'
import { PROBLEM_CAUSE, PROBLEM_PARTS } from './problem.ts'
import { EVENT_SEVERITIES } from './timeline.ts'

const NAME = z.string().min(1).max(63)
const TIMESTAMP = z.iso.datetime({ offset: true })

const ALERT_STATES = ['firing', 'resolved'] as const

const ALERT = z
  .object({
    id: describe(z.string(), 'Stable for as long as the problem lasts'),
    rule: describe(
      z.string(),
      'The rule that raised the alert, such as `node`, `service` or `disk`. It is the part of `id` before the first `/`',
    ),
    cause: describe(PROBLEM_CAUSE.optional(), 'Absent if it was not recorded'),
    state: z.enum(ALERT_STATES),
    severity: z.enum(EVENT_SEVERITIES),
    title: z.string(),
    brief: describe(
      z.string().optional(),
      'The title without the name of the service or node, for display next to that name',
    ),
    detail: z.string(),
    remedy: z.string().optional(),
    parts: PROBLEM_PARTS.optional(),
    node_id: z.string().optional(),
    service: z.string().optional(),
    host: z.string().optional(),
    since: describe(z.iso.datetime(), 'When the problem began'),
    fired_at: z.iso.datetime(),
    resolved_at: z.iso.datetime().optional(),
    is_cleared: describe(
      z.literal(true).optional(),
      'Set while the alert is firing but its problem is absent. The alert resolves unless the problem returns',
    ),
    is_flapping: describe(
      z.boolean(),
      'Whether the alert has fired so often that it resolves only after the problem has been absent for 15 minutes',
    ),
    acknowledged: z.object({ by: z.string(), at: z.iso.datetime(), note: z.string().optional() }).optional(),
    silenced_until: z.iso.datetime().optional(),
  })
  .register(SCHEMA_DOCS, { id: 'Alert' })
export type AlertWire = z.infer<typeof ALERT>

const RECURRENCE = z.strictObject({
  schedule: describe(z.string().min(1).max(100), 'Start of each window, as a five-field cron expression'),
  time_zone: z.string().min(1).max(64).default('UTC'),
  duration_s: describe(
    z
      .int()
      .min(60)
      .max(7 * 86_400),
    'Length of each window',
  ),
})

export const SILENCE = z
  .object({
    id: z.string(),
    alert_id: z.string().optional(),
    rule: z.string().optional(),
    node_id: z.string().optional(),
    service: z.string().optional(),
    from: z.iso.datetime().optional(),
    until: z.iso.datetime(),
    recurrence: RECURRENCE.optional(),
    by: z.string(),
    reason: z.string().optional(),
  })
  .register(SCHEMA_DOCS, { id: 'Silence' })
export type SilenceWire = z.infer<typeof SILENCE>

/** Selects the alerts to silence: all given fields must match. */
export const SILENCE_REQUEST = z
  .strictObject({
    alert_id: z.string().min(1).max(256).optional(),
    rule: NAME.optional(),
    node_id: NAME.optional(),
    service: NAME.optional(),
    from: describe(TIMESTAMP.optional(), 'Defaults to the current time'),
    until: describe(TIMESTAMP.optional(), 'Required unless `recurrence` is set'),
    recurrence: RECURRENCE.optional(),
    reason: z.string().max(300).optional(),
  })
  .refine(({ until, recurrence }) => until !== undefined || recurrence !== undefined, {
    message: 'either until or recurrence is required',
  })
export type SilenceRequest = z.output<typeof SILENCE_REQUEST>

export const TARGET_REQUEST = z.strictObject({
  url: describe(z.string().max(2_048).refine(isWebhookUrl, WEBHOOK_URL_RULE), 'A secret, which no route returns'),
  name: describe(
    z
      .string()
      .regex(/^(?:[a-z\d][\w-]{0,62}\/)?[a-z\d][\w-]{0,62}$/i, 'must consist of letters, digits, - and _')
      .optional(),
    'Defaults to the name of the format. `PROJECT/NAME` is short for both fields',
  ),
  project: describe(NAME.optional(), "Sends only this project's alerts. Defaults to the only project of an owner"),
  format: describe(z.enum(TARGET_FORMATS).optional(), 'By default, it is recognised from the URL'),
  severity: describe(z.enum(TARGET_SEVERITIES).optional(), 'The lowest severity to send; `warning` by default'),
})
export type TargetRequest = z.output<typeof TARGET_REQUEST>

export const ALERT_TARGET = z
  .object({
    name: z.string(),
    project: describe(z.string().optional(), "Set if it gets only this project's alerts"),
    format: describe(
      z.enum(TARGET_FORMATS).optional(),
      'Absent for a target in the config file, like `severity` and `host`',
    ),
    severity: describe(z.enum(TARGET_SEVERITIES).optional(), 'The lowest severity that it receives'),
    host: describe(z.string().optional(), 'The host of its URL'),
    waiting: describe(z.int(), 'Number of queued messages'),
    lost: describe(z.int(), 'Number of messages dropped since the node started'),
    failure: describe(z.string().optional(), 'Why the last attempt failed; absent if it succeeded'),
    last_sent: z.iso.datetime().optional(),
  })
  .register(SCHEMA_DOCS, { id: 'AlertTarget' })
export type AlertTargetWire = z.infer<typeof ALERT_TARGET>

export const ALERTS = z.object({
  alerts: describe(
    z.array(ALERT),
    'Firing alerts in order of severity, followed by resolved alerts from newest to oldest',
  ),
  past_problems: describe(
    z
      .array(
        ALERT.pick({ id: true, severity: true, title: true, service: true, node_id: true, since: true }).extend({
          until: z.iso.datetime(),
        }),
      )
      .optional(),
    'The last 100 problems that have ended within a day, even if too brief for an alert. The latest is first. Members of projects get none',
  ),
  silences: z.array(SILENCE),
  targets: describe(z.array(ALERT_TARGET), 'Notification targets'),
  hides_targets: describe(z.literal(true).optional(), 'Set for a member, who sees only the targets of their projects'),
})
export type AlertsWire = z.infer<typeof ALERTS>

export const ALERT_TEST = z.object({
  results: z.array(
    z.object({ target: z.string(), sent: z.boolean(), duration_ms: z.int(), failure: z.string().optional() }),
  ),
})
export type AlertTest = z.infer<typeof ALERT_TEST>

/** A coordinator's alerts. */
export interface AlertsApi {
  /** @param audience gets only what affects it */
  list(audience?: Audience): AlertsWire
  /** @param listener called whenever the list may have changed @returns a function that unsubscribes the listener */
  onChange(listener: () => void): () => void
  /** Stops reminders for an alert. @returns false if no such alert is firing */
  acknowledge(id: string, by: string, note: string | undefined): Promise<boolean>
  /** @throws {RpcError} P2P_RPC_INVALID_PARAMS if the silence matches everything or ends in the past, or there are too many silences */
  silence(request: SilenceRequest, by: string): Promise<SilenceWire>
  /** @returns false if there is no such silence */
  endSilence(id: string): Promise<boolean>
  /**
   * Adds a target, or changes the one with the same name or URL.
   * @throws {RpcError} P2P_RPC_INVALID_PARAMS; P2P_RPC_ACCESS_DENIED if it must be external and is not
   */
  addTarget(request: TargetRequest & { isExternal?: true }): Promise<AlertTargetWire>
  /** @returns false if there is no such target @throws {RpcError} P2P_RPC_INVALID_PARAMS if it is in the config file */
  removeTarget(name: string): Promise<boolean>
  /** Immediately sends a test message to the named targets. */
  test(targets: readonly string[], signal: AbortSignal): Promise<AlertTest>
}
