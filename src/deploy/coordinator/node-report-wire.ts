import { z } from 'zod'
import { DEPLOYED_SERVICE } from '../../base/bounds.ts'
import { cutReason } from '../../base/cut-text.ts'
import { RELEASE_STATES } from '../contract/deployment.ts'
import { type PlanReport, RELEASE_OUTPUT, UNUSED_DATA_MAX } from '../model.ts'

/** Maximum number of assignments per node. */
const ASSIGNMENTS_MAX = 512
/** Maximum number of callers reported for one method. */
const CALLERS_MAX = 32
const CALLER_CHARACTERS_MAX = 128
const METHOD_NAME = /^[A-Za-z][\w-]{0,62}$/
/** Maximum number of a report's unreadable parts that are listed by name. */
const UNREADABLE_NAMED_MAX = 8

/** Human-readable text. It is truncated because earlier releases send longer strings. */
const TEXT = z.string().transform(cutReason)
/** Ports by name. The names come from a manifest, which is limited to 64 KiB. */
const PORTS = z.record(z.string().max(63), z.number().int().min(1).max(65_535))
const COUNT = z.number().int().nonnegative()
const CALLER_NAMES = z
  .array(z.unknown())
  .catch([])
  .transform((names) => names.filter(isCallerName).slice(0, CALLERS_MAX))
const CALLERS = z.record(z.string(), CALLER_NAMES).transform(withMethodNames)

const INSTANCE = z.object({
  id: z.string().max(128),
  generation: optional(COUNT),
  state: z.enum(['starting', 'running', 'stopping', 'backoff', 'failed', 'stopped']),
  health: z.enum(['healthy', 'failing']),
  restarts: COUNT.catch(0),
  reason: optional(TEXT),
  ports: optional(PORTS),
})

const RUN = z.object({
  id: z.string().max(128),
  state: z.enum(['running', 'succeeded', 'failed']),
  exit: optional(TEXT),
  exitCode: optional(COUNT),
})

const RELEASE = z.object({
  id: z.string().max(128),
  state: z.enum(RELEASE_STATES),
  reason: optional(TEXT),
  output: optional(
    z.object({
      lines: z.array(z.string().max(RELEASE_OUTPUT.charactersMax)).max(RELEASE_OUTPUT.linesMax),
      total: COUNT,
    }),
  ),
})

const MOVE = z.object({
  id: z.string().max(64),
  state: z.enum(['copying', 'aside', 'here', 'dropped']),
  copiedBytes: COUNT,
  position: optional(COUNT),
  failure: optional(TEXT),
  notes: optional(z.array(TEXT).max(16)),
})

const ASSIGNMENT = z.object({
  service: z.string().max(63),
  generation: COUNT,
  hasArtifact: z.boolean(),
  fetchedBytes: optional(COUNT),
  unpackedPercent: optional(COUNT.max(100)),
  instances: z.array(INSTANCE),
  run: optional(RUN),
  release: optional(RELEASE),
  failure: optional(TEXT),
  waitsFor: optional(z.string().max(63)),
  waitsForLease: optional(z.boolean()),
  hasData: optional(z.boolean()),
  lacksData: optional(z.boolean()),
  unreachableUses: optional(z.array(TEXT).max(64)),
  move: optional(MOVE),
  commands: optional(COUNT),
  isStoppedHere: optional(z.boolean()),
  callers: optional(CALLERS),
})

const LEASE = z.object({
  id: z.string().max(64),
  service: z.string().max(63),
  holder: z.string().max(63),
  witnesses: z.array(z.string().max(63)).max(16),
  recovery: COUNT,
  state: z.enum(['listed', 'held', 'used']),
})

const REPORT = z.object({
  nodeId: z.string().max(63),
  installation: optional(z.string().min(1).max(64)),
  revision: COUNT,
  assignments: z.array(ASSIGNMENT),
  // A list with an unreadable entry is dropped whole, because a missing entry would count as proof that a lease has expired.
  leases: optional(z.array(LEASE).max(4 * ASSIGNMENTS_MAX)),
  isJustStarted: z.boolean().optional().catch(true),
  unusedData: optional(
    z
      .array(z.object({ service: z.string().max(63), kind: z.enum(['left-behind', 'unfinished-move']) }))
      .max(UNUSED_DATA_MAX),
  ),
  unreadable: z.array(z.string()).exactOptional(),
})

/** Schema of a node's report. Invalid parts are dropped and listed in `unreadable`; the rest is accepted. */
export const NODE_REPORT = z.preprocess(withoutUnreadable, REPORT) as unknown as z.ZodType<PlanReport>

function withoutUnreadable(report: unknown): unknown {
  const { assignments } = (report ?? {}) as { assignments?: unknown }
  if (!Array.isArray(assignments) || isReadable(assignments)) return report
  const unreadable: string[] = []
  const read = assignments.map((assignment: unknown) => {
    const { service, instances } = (assignment ?? {}) as { service?: unknown; instances?: unknown }
    if (!Array.isArray(instances)) return assignment
    const limits = { max: DEPLOYED_SERVICE.perNodeMax, unreadable }
    return {
      ...(assignment as object),
      instances: readable(`instance of ${String(service)}`, INSTANCE, instances, limits),
    }
  })
  return {
    ...(report as object),
    assignments: readable('assignment', ASSIGNMENT, read, { max: ASSIGNMENTS_MAX, unreadable }),
    ...(unreadable.length > 0 && { unreadable: unreadable.slice(0, UNREADABLE_NAMED_MAX) }),
  }
}

/** Checks the usual case in one step, because a report lists every service of its node. */
function isReadable(assignments: readonly unknown[]): boolean {
  const parsed =
    assignments.length <= ASSIGNMENTS_MAX ? REPORT.shape.assignments.safeParse(assignments).data : undefined
  return parsed?.every(({ instances }) => instances.length <= DEPLOYED_SERVICE.perNodeMax) ?? false
}

/** Returns the valid values. The invalid values are listed in `unreadable`. */
function readable(
  name: string,
  schema: z.ZodType,
  values: readonly unknown[],
  { max, unreadable }: { max: number; unreadable: string[] },
): unknown[] {
  if (values.length > max) unreadable.push(`${name}: ${values.length} reported, only the first ${max} were read`)
  return values.slice(0, max).filter((value) => {
    const { success, error } = schema.safeParse(value)
    if (!success) unreadable.push(`${name}: ${error.issues[0]?.path.join('.')}: ${error.issues[0]?.message}`)
    return success
  })
}

/** Wraps the schema of a non-essential field, so that an invalid value is dropped instead of rejected. */
function optional<T>(schema: z.ZodType<T>) {
  return schema.optional().catch(undefined)
}

function isCallerName(name: unknown): name is string {
  return typeof name === 'string' && name.length <= CALLER_CHARACTERS_MAX
}

function withMethodNames(callers: Readonly<Record<string, string[]>>): Record<string, string[]> {
  return Object.fromEntries(Object.entries(callers).filter(([method]) => METHOD_NAME.test(method)))
}
