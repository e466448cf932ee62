import { z } from 'zod'
import { DEPLOYED_SERVICE, RELEASE_COMMAND_OUTPUT, UNUSED_DATA_MAX } from '../../base/services/bounds.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { FAILURE_CAUSES } from '../../base/services/failure-cause.ts'
import type { Internal } from '../../base/json/field-names.ts'
import { BUCKET_REPORT } from '../../buckets/contract/layout.ts'
import { RELEASE_COMMAND_STATES } from './deployment-schemas.ts'
import { REPLICA_REPORT } from '../../databases/contract/replication.ts'
import { PAGE_REPORT, PAGE_STATES } from './page-schemas.ts'
import { WRITTEN_DATA } from '../../runtime/contract/written-data.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'

/** Maximum number of assignments per node, including those that are being removed. */
const ASSIGNMENTS_MAX = 2 * CLUSTER_LIMITS.services.max
/** Maximum number of callers reported for one method. */
const CALLERS_MAX = 32
const CALLER_CHARACTERS_MAX = 128
/** With a service, it names a method that gets the reporting service's events. */
const METHOD_NAME = /^(?:[A-Za-z][\w-]{0,62}\/)?[A-Za-z][\w-]{0,62}$/
/** Maximum number of a report's unreadable parts that are listed by name. */
const UNREADABLE_NAMED_MAX = 8

/** Human-readable text. It is truncated, so that a long text does not make its part of the report unreadable. */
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
  /** The running deployment's `processGeneration`. */
  generation: optional(COUNT),
  state: z.enum(['starting', 'running', 'stopping', 'backoff', 'failed', 'stopped']),
  health: z.enum(['healthy', 'failing']),
  restarts: COUNT.catch(0),
  reason: optional(TEXT),
  ports: optional(PORTS),
  /** Set for a set-up container that has done its work. */
  isComplete: optional(z.literal(true)),
  /** Set while the instance's crashes are too few to fail a rollout. */
  mayRetry: optional(z.literal(true)),
})

const WORK = z.object({ tasks: COUNT, calls: COUNT })

const RUN = z.object({
  id: z.string().max(128),
  state: z.enum(['running', 'succeeded', 'failed']),
  exit: optional(TEXT),
  exitCode: optional(COUNT),
})

const RELEASE_COMMAND = z.object({
  id: z.string().max(128),
  state: z.enum(RELEASE_COMMAND_STATES),
  reason: optional(TEXT),
  output: optional(
    z.object({
      lines: z.array(z.string().max(RELEASE_COMMAND_OUTPUT.charactersMax)).max(RELEASE_COMMAND_OUTPUT.linesMax),
      total: COUNT,
    }),
  ),
})

/** A node's progress in a move. */
const MOVE = z.object({
  id: z.string().max(64),
  /** `aside`: the old data is staged. `here`: the data is in place on this node. `dropped`: the old data has been deleted. */
  state: z.enum(['copying', 'aside', 'here', 'dropped']),
  copiedBytes: COUNT,
  /** Increases with every entry and byte received, and on the source node while volumes are staged. */
  position: optional(COUNT),
  /** An error that retrying does not fix. */
  failure: optional(TEXT),
  /** Notes on files that the source node does not copy or delete. */
  notes: optional(z.array(TEXT).max(16)),
})

/** A node's report on one service in its plan. */
const ASSIGNMENT = z.object({
  service: z.string().max(63),
  generation: COUNT,
  /** Whether the artifact is unpacked and verified on disk. */
  hasArtifact: z.boolean(),
  /** How much of the artifact has arrived. Set only during a long download, and updated about twice a minute. */
  fetchedBytes: optional(COUNT),
  /** How many of the artifact's files are in place. Set only if unpacking takes a while, and updated about once a second. */
  unpackedPercent: optional(COUNT.max(100)),
  /** Set while pip installs the service's packages. */
  isInstalling: optional(z.boolean()),
  instances: z.array(INSTANCE),
  /** Replaced instances that have not exited yet. */
  finishing: optional(z.array(WORK.extend({ id: INSTANCE.shape.id }))),
  /** Set while an update waits for the work of instances that have to stop first. */
  awaitedWork: optional(WORK.extend({ limitMs: z.number().nonnegative() })),
  /** Last run of a job on this node, reported until the next one starts. */
  run: optional(RUN),
  release: optional(RELEASE_COMMAND),
  /** Why the plan cannot be applied, including the fix. */
  failure: optional(TEXT),
  failureCause: optional(z.enum(FAILURE_CAUSES)),
  /** The dependency that this service is waiting for. */
  waitsFor: optional(z.string().max(63)),
  /** Set if the service is a singleton and this node does not hold its lease. */
  waitsForLease: optional(z.boolean()),
  /** Set while new instances wait for the check of their pages. */
  waitsForPages: optional(z.boolean()),
  /** The pages of the instances that get visitors. */
  pages: optional(
    PAGE_REPORT.extend({
      generation: COUNT,
      isChecking: optional(z.literal(true)),
      states: optional(PAGE_STATES),
      rechecks: optional(COUNT),
    }),
  ),
  /** Set if the service's data directory on this node contains persistent data. */
  hasData: optional(z.boolean()),
  /** An entry of the program's home on this node that holds more than caches. */
  homeEntry: optional(TEXT),
  /** Set if the node was reinstalled and lost the service's data. The service does not start until a user intervenes. */
  lacksData: optional(z.boolean()),
  /** Set if a job that is not running has looked for its data, and found it. */
  hasFoundData: optional(z.boolean()),
  /** Describes each use whose target this node cannot reach. */
  unreachableUses: optional(z.array(TEXT).max(64)),
  move: optional(MOVE),
  /** Set for a database with copies. */
  replica: optional(REPLICA_REPORT),
  bucket: optional(BUCKET_REPORT),
  /** Number of `p2p exec` commands that are running. */
  commands: optional(COUNT),
  /** Set if a user has stopped the service on this node only. */
  isStoppedHere: optional(z.boolean()),
  /** Recent callers of the service on this node. */
  callers: optional(CALLERS),
  /** The methods with `on` that its running instances have. */
  eventMethods: optional(
    z
      .array(
        z.object({
          pattern: z.string().max(128),
          method: z.string().max(128),
          formerNames: z.array(z.string().max(63)).max(128).optional(),
        }),
      )
      .max(512),
  ),
  /** Sent only by nodes of 3.20, and not read. */
  productionCalls: optional(z.array(z.string().max(128)).max(64)),
})

const LEASE = z.object({
  id: z.string().max(64),
  service: z.string().max(63),
  holder: z.string().max(63),
  /** If empty, the lease needs no renewal and only its holder can give it up. */
  witnesses: z.array(z.string().max(63)).max(16),
  /** Number of times that the coordinator had been restored from a backup when it granted the lease. */
  recovery: COUNT,
  /** `held`: the node holds the lease now. `used`: it also runs a process under the lease. `listed`: any other involvement. */
  state: z.enum(['listed', 'held', 'used']),
})

const REPORT = z.object({
  nodeId: z.string().max(63),
  /** ID assigned to the node's disk at setup. Absent until the agent has read it. */
  installation: optional(z.string().min(1).max(64)),
  /** Revision of the node's current plan. */
  revision: COUNT,
  assignments: z.array(ASSIGNMENT),
  // A list with an unreadable entry is dropped whole, because a missing entry would count as proof that a lease has expired.
  /** Leases that could still let a process run because of this node. */
  leases: optional(z.array(LEASE).max(4 * ASSIGNMENTS_MAX)),
  /** Set while renewals that the node granted before it restarted may still be valid. These are missing from `leases`. */
  isJustStarted: z.boolean().optional().catch(true),
  /** Data that the node holds without using it, and that no command has set aside, including that of stopped services. */
  unusedData: optional(
    z
      .array(z.object({ service: z.string().max(63), kind: z.enum(['left-behind', 'unfinished-move']) }))
      .max(UNUSED_DATA_MAX),
  ),
  /** Data that instances have written outside their volumes. */
  written: optional(z.array(WRITTEN_DATA).max(4 * ASSIGNMENTS_MAX)),
  /** The services in the node's services directory, apart from programs. `startedAtMs` is that of the oldest running instance. */
  folders: optional(
    z
      .array(
        z.object({
          service: z.string().max(63),
          startedAtMs: optional(COUNT),
          eventMethods: ASSIGNMENT.shape.eventMethods,
        }),
      )
      .max(ASSIGNMENTS_MAX),
  ),
  /** Human-readable descriptions of the parts of this report that the coordinator ignored because it could not parse them. */
  unreadable: z.array(z.string()).exactOptional(),
})

/** Schema of a node's report. Invalid parts are dropped and listed in `unreadable`; the rest is accepted. */
export const NODE_REPORT = z.preprocess(withoutUnreadable, REPORT)

export type PlanReport = Internal<typeof REPORT>
export type AssignmentReport = Internal<typeof ASSIGNMENT>
export type LeaseReport = Internal<typeof LEASE>
export type MoveProgress = Internal<typeof MOVE>
export type UnusedData = NonNullable<PlanReport['unusedData']>[number]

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
      instances: readable(
        `instance of ${typeof service === 'string' ? service : 'an unnamed service'}`,
        INSTANCE,
        instances,
        limits,
      ),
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
