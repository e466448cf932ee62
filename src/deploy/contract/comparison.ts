import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const COMPARISON_ROW = z
  .object({
    kind: describe(
      z.enum(['code', 'service', 'setting', 'variable', 'secret', 'host', 'release', 'data', 'backup']),
      '`service`: one is added, stopped or removed. `release`: whether a release command runs',
    ),
    service: describe(z.string().optional(), 'Absent if the row concerns the whole project'),
    subject: describe(z.string(), 'What changes, such as "Code", "Variable BANNER" or "Host shop.example"'),
    current: describe(z.string().optional(), 'Absent if it is added'),
    after: describe(z.string().optional(), 'Absent if it is removed'),
    takes_back: describe(z.string().optional(), 'Set if the project loses something: a sentence that says what'),
  })
  .register(SCHEMA_DOCS, { id: 'ComparisonRow' })

export const COMPARISON = describe(
  z.array(COMPARISON_ROW),
  "The differences between the project's current state and its next one. Rows that take something back come first",
)

export type ComparisonRow = Internal<typeof COMPARISON_ROW>
