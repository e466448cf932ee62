import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'

/** The leader stores the counters of each server that a release command uses. */
export const WRITE_COUNTERS_MAX = 1_000

/** What a server knows about the changes to all its databases. It has no names and no values. */
export const DATABASE_WRITES = z.object({
  /** Differs after a restart, a failover or a reset, which may have lost counts. */
  epoch: z.string(),
  /** A digest of all tables, functions and other definitions. */
  schema: z.string(),
  /** Whether there are counters of statements. */
  has_statements: z.boolean(),
  /** The rows written so far. A ledger is a table in which a migration tool lists what it has applied. */
  counters: z
    .array(z.object({ kind: z.enum(['table', 'ledger', 'statement']), id: z.string().max(64), rows: z.number() }))
    .max(WRITE_COUNTERS_MAX),
})

export type DatabaseWrites = Internal<typeof DATABASE_WRITES>
