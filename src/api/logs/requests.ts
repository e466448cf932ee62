import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { LOG_CRITERIA } from '../../telemetry/contract/log-schemas.ts'

const CURSOR = z.coerce.number().int().min(0).max(Number.MAX_SAFE_INTEGER).optional().register(SCHEMA_DOCS, {
  description: 'Start after the line with this cursor. `Last-Event-ID` takes precedence. Defaults to new lines only',
})

export const FOLLOW_LOGS_QUERY = LOG_CRITERIA.omit({ until: true }).extend({ after: CURSOR })
