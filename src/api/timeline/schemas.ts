import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const AUDIT_RECORD = z.object({
  node_id: z.string().optional().register(SCHEMA_DOCS, { description: 'The node that wrote the record' }),
  seq: z.int(),
  time: z.iso.datetime(),
  phase: z.enum(['intent', 'outcome', 'notice']),
  act: z.string(),
  who: z.string(),
  role: z.string().optional(),
  from: z.string().optional(),
  target: z.string().optional(),
  verb: z.string().optional().register(SCHEMA_DOCS, { description: 'Which of its actions the route was asked for' }),
  service: z.string().optional().register(SCHEMA_DOCS, { description: 'The service that was acted on' }),
  node: z.string().optional().register(SCHEMA_DOCS, { description: 'The node that was acted on' }),
  trace_id: z.string().optional(),
  outcome: z.enum(['succeeded', 'failed', 'refused']).optional(),
  intent: z.int().optional().register(SCHEMA_DOCS, {
    description:
      "If this record holds an action's outcome, the sequence number of the record that was written before the action ran",
  }),
  detail: z.string().optional(),
})

export const DONE = z.object({ success: z.literal(true) })

export const AUDIT_RECORDS = z.object({
  records: z.array(AUDIT_RECORD),
  copies: z.array(z.string()).optional().register(SCHEMA_DOCS, {
    description:
      "Names of this node's copies of other coordinators' audit logs, for the `copy` parameter. Absent if there are none",
  }),
})

export const AUDIT_VERDICT = z.object({
  records: z.int(),
  first_seq: z.int().nullable(),
  last_seq: z.int().nullable(),
  problems: z.array(z.object({ file: z.string(), line: z.int(), problem: z.string() })),
})
