import { z } from 'zod'
import { ROWS_MAX } from '../../base/services/bounds.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { EVENT_CRITERIA } from '../../telemetry/contract/timeline-schemas.ts'

const ALERT_ID = z.string().min(1).max(256)

export const ACKNOWLEDGE_ALERT_BODY = z.strictObject({ id: ALERT_ID, note: z.string().max(300).optional() })

export const TEST_ALERTS_BODY = z.strictObject({ target: z.string().max(300).optional() })

export const LIST_AUDIT_RECORDS_QUERY = z.strictObject({
  since: z.iso.datetime({ offset: true }).optional(),
  until: z.iso.datetime({ offset: true }).optional(),
  copy: z.string().max(80).optional().register(SCHEMA_DOCS, {
    description: "Read this copy of another coordinator's audit log instead of the node's own log",
  }),
  who: z.string().max(200).optional(),
  act: z.string().max(200).optional(),
  before: z.coerce
    .number()
    .int()
    .min(1)
    .optional()
    .register(SCHEMA_DOCS, { description: 'Return only records older than this sequence number' }),
  limit: z.coerce.number().int().min(1).max(ROWS_MAX).default(100),
})

const AFTER = z.coerce.number().int().min(0).max(Number.MAX_SAFE_INTEGER).optional().register(SCHEMA_DOCS, {
  description: 'Start after the event with this ID. `Last-Event-ID` takes precedence. Defaults to new events only',
})

export const FOLLOW_EVENTS_QUERY = EVENT_CRITERIA.omit({ until: true }).extend({ after: AFTER })
