import { z } from 'zod'
import {
  DATABASE_COPIES,
  DATABASE_FORMS,
  DATABASE_KINDS,
  DATABASE_NAME,
  DATABASE_VERSION,
} from '../../base/services/databases.ts'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const KIND_AND_VERSION = { kind: z.enum(DATABASE_KINDS), version: z.string().regex(DATABASE_VERSION) }

export const DATABASE_VERSIONS = z.object({
  versions: describe(z.record(z.string(), KIND_AND_VERSION.version), 'By kind of database'),
})

/** What a deployment says about a service with the key `database`. */
export const DATABASE = z.object({
  ...KIND_AND_VERSION,
  form: describe(z.enum(DATABASE_FORMS), 'A `program` is the server that is installed on the node'),
  copies: describe(z.literal(DATABASE_COPIES).optional(), 'Absent if it has one'),
})

const PRIMARY_CHANGE = describe(
  z.enum(['switchover', 'failover', 'forced']),
  '`forced` is a failover with `accept_loss`',
)

export const REPLICATION_STATUS = z
  .object({
    failures_tolerated: describe(z.int(), 'How many more machines may be lost without a user having to act'),
    copies: describe(
      z.array(
        z.object({
          node_id: z.string(),
          role: z.enum(['primary', 'standby']),
          state: z.enum(['serving', 'streaming', 'connecting', 'cloning', 'starting', 'stopped', 'failing', 'offline']),
          lag_bytes: describe(z.number().optional(), 'The log that a streaming standby has not replayed yet'),
          lag_ms: z.number().optional(),
          problem: z.string().optional(),
          is_disk_full: z.boolean().optional(),
          lacks_room: describe(
            z.boolean().optional(),
            'Whether its disk could not take a clone beside the present data',
          ),
          writes_if_lost: describe(
            z.enum(['continue', 'wait', 'stop']).optional(),
            'What writes would do without this copy. They `wait` for a standby to catch up',
          ),
        }),
      ),
      'The primary comes first',
    ),
    problem: describe(
      z
        .object({
          kind: z.enum(['changing', 'unprotected', 'no-standby', 'no-primary']),
          cause: describe(
            z.enum(['disk', 'lag', 'memory', 'room', 'settings']).optional(),
            'A full disk, a standby that is behind, a primary at its memory limit, no room for a later clone, or commits that wait for no standby',
          ),
          text: z.string(),
          remedy: z.string(),
        })
        .optional(),
      'Why a running database with copies tolerates no failure. `changing` ends by itself',
    ),
    writes_waiting_ms: describe(z.number().optional(), 'How long writes have been waiting for a standby'),
    switchover_warning: describe(z.string().optional(), 'Names the unlogged tables that a change of primary empties'),
    change: describe(PRIMARY_CHANGE.optional(), 'Set while the primary changes'),
    last_change: z.object({ kind: PRIMARY_CHANGE, from: z.string(), to: z.string(), at_ms: z.number() }).optional(),
    may_lose: describe(z.string().optional(), 'What a failover can lose, if anything'),
  })
  .register(SCHEMA_DOCS, { id: 'DatabaseCopies' })

export const DATABASE_FACTS = z
  .object({
    version: describe(z.string(), 'The version that the server reports'),
    size_bytes: describe(z.number(), "The app's database, or the memory that Redis or Valkey uses"),
    connections: z.int(),
    connections_max: z.int().optional(),
    is_empty: z.boolean(),
  })
  .register(SCHEMA_DOCS, { id: 'DatabaseFacts' })

export const DATABASE_SETTING = z.strictObject({
  name: z.string().regex(/^[A-Za-z][\w.-]{0,99}$/, "must be the name of one of the server's settings"),
  value: z.union([z.string().regex(/^\P{Cc}{0,4096}$/u, 'must be one line'), z.number(), z.boolean()]),
})

const DATABASE_OPTIONS = z.strictObject({
  name: describe(z.string().regex(DATABASE_NAME), 'The database within the server'),
  port_name: z.string().max(64),
  is_adopted: describe(z.boolean(), "Set if the file names the admin's password, as it does for existing data"),
  has_own_image: z.boolean(),
  memory_mb: describe(z.number().min(0), '0 if the service reserves none'),
  settings: z.array(DATABASE_SETTING).max(256),
  copies: DATABASE.shape.copies,
})

const AUTO_COPIES = z.strictObject({
  obstacle: describe(z.string().max(200).optional(), 'Why the file allows no copies to be added'),
  services: describe(
    z
      .array(
        z.strictObject({
          service: z.string().max(63),
          count: z.union([z.int().min(0), z.literal('every')]),
          memory_mb: z.number().min(0),
          cpus: z.number().min(0),
        }),
      )
      .max(1_024),
    'What the services of the file would reserve, with their copies',
  ),
})
export type AutoCopies = Internal<typeof AUTO_COPIES>

export const DATABASE_FORM_REQUEST = z.strictObject({
  ...KIND_AND_VERSION,
  service: z.string().max(63),
  form: describe(DATABASE.shape.form.optional(), 'Set if the file leaves no choice'),
  labels: describe(z.record(z.string().max(63), z.string().max(255)), 'The labels that the service requires'),
  options: describe(DATABASE_OPTIONS.optional(), 'Asks for the `manifest` too'),
  auto_copies: describe(AUTO_COPIES.optional(), 'Lets the coordinator choose `options.copies`'),
})

export const DATABASE_FORM = DATABASE.pick({ form: true }).extend({
  reason: describe(z.string().optional(), 'Set if the form is chosen now, and not the one that the service has'),
  single_copy_reason: describe(z.string().optional(), 'Why `auto_copies` gives it one copy'),
  manifest: describe(z.record(z.string(), z.unknown()).optional(), 'The keys of manifest.json that run the database'),
})

export const DATABASE_URL = z.object({
  url: describe(z.string(), 'Contains the password'),
  target: describe(z.string(), 'The port to forward, as `SERVICE:PORT`'),
})

/** Makes a transfer one of a dump, instead of the data directory. */
export const DUMP_OPTIONS = z.strictObject({
  replace: describe(z.boolean().default(false), 'Without it, the import fails if the database has data'),
  database: describe(
    z
      .string()
      .regex(/^\w[\w-]{0,62}$/)
      .optional(),
    "Another database of the server than the apps' own",
  ),
})
export type DumpOptions = z.input<typeof DUMP_OPTIONS>

/** The functions of a database's library that the leader calls. */
export const DATABASE_CALLS = [
  'facts',
  'add',
  'apply',
  'collations',
  'processes',
  'cancel_process',
  'end_process',
] as const
export const DATABASE_CALL_MS_MAX = 60_000
export type DatabaseCall = (typeof DATABASE_CALLS)[number]

export type ServiceDatabase = Internal<typeof DATABASE>
export type DatabaseFacts = Internal<typeof DATABASE_FACTS>
export type DatabaseFormRequest = Internal<typeof DATABASE_FORM_REQUEST>
export type ReplicationStatus = Internal<typeof REPLICATION_STATUS>

export function hasRunningStandby(status: ReplicationStatus | undefined): boolean {
  return status?.copies.some(({ state }) => state === 'streaming' || state === 'connecting') ?? false
}
