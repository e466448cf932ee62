import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { z } from 'zod'
import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import { DAY_MS, HOUR_MS } from '../../base/time.ts'
import { USE_NAME, USE_NAME_RULE, USE_TARGET, USE_TARGET_RULE } from '../../base/services/uses.ts'
import { VARIABLE_CHARACTERS_MAX, VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../base/text/variables.ts'
import { BUCKET, BUCKET_STATUS } from '../../buckets/contract/bucket-schemas.ts'
import { GRANTED } from '../../service/contract/permissions.ts'
import { DATABASE, REPLICATION_STATUS } from '../../databases/contract/database-schemas.ts'
import { COMPARISON } from './comparison.ts'
import { FAILED_TRIAL } from './trial.ts'
import { SOURCE_CHARACTERS_MAX } from './source.ts'
import { CHECK_PATHS, PAGE_REPORT } from './page-schemas.ts'

/* Schemas for the desired state. The contents of `config` and the labels are user-defined; everything else is bounded. */

export const SERVICE_NAME = describe(
  z.string().refine(isServiceName, 'must be 1 to 63 letters, digits, "_" or "-", beginning with a letter'),
  'Service name',
)

export const PROJECT_NAME = describe(
  z.string().refine(isServiceName, 'must be 1 to 63 letters, digits, "_" or "-", beginning with a letter'),
  'Project name',
)

export const DIGEST = describe(
  z.string().regex(/^[0-9a-f]{64}$/, 'must be the SHA-256 of the bundle, 64 lower-case hex digits'),
  'SHA-256 of the bundle, lower-case hex',
)

export const COUNT = describe(
  z.union([z.int().min(0).max(DEPLOYED_SERVICE.countMax), z.literal('every')]),
  'Total number of instances, or `every` for one on each eligible node',
)

const LABEL = z.string().min(1).max(255)
export const LABELS = z
  .record(z.string().min(1).max(63), LABEL)
  .refine((labels) => Object.keys(labels).length <= 32, 'must have at most 32 labels')

/** Controls where instances may run and how they are spread. */
const PLACEMENT = z.strictObject({
  labels: describe(LABELS, 'Labels that a node must have. Every node has the labels `role` and `node`'),
  /** A label, such as `rack`. Instances are spread across the values of this label first, and then across nodes. */
  spread_by: z.string().min(1).max(63).optional(),
  per_node_max: z.int().min(1).max(DEPLOYED_SERVICE.countMax).optional(),
})

const BATCH = z.int().min(1).max(DEPLOYED_SERVICE.countMax)
/** How a new version replaces the old one. */
const UPDATE = z.discriminatedUnion('kind', [
  /** Updates `batch` nodes at a time, waiting for each batch to become healthy. */
  z.strictObject({ kind: z.literal('rolling'), batch: BATCH }),
  /** Updates `nodes` first, watches them for `watch_ms`, then continues as a rolling update. */
  z.strictObject({
    kind: z.literal('canary'),
    nodes: BATCH,
    watch_ms: z.int().min(0).max(DAY_MS),
    batch: BATCH,
  }),
  z.strictObject({ kind: z.literal('all-at-once') }),
])

/** Separate from `update`, because it also applies if that is not given. */
const GROWS_BATCHES = describe(
  z.boolean().optional(),
  'Whether the batches double as nodes become healthy, up to a quarter of the instances. The default, unless `update` is given',
)

const RETRIES = z.int().min(0).max(DEPLOYED_SERVICE.retriesMax)
const JOB = z.discriminatedUnion('kind', [
  /** Runs until it has succeeded once on every selected node or has exhausted its retries. */
  z.strictObject({ kind: z.literal('once'), retries: RETRIES }),
  /** Runs on a schedule, which croner parses. Runs never overlap. */
  z.strictObject({
    kind: z.literal('cron'),
    schedule: describe(z.string().min(1).max(256), 'Cron expression with five or six fields'),
    time_zone: describe(z.string().min(1).max(64), 'IANA time zone name'),
    retries: RETRIES,
  }),
])

/** Services that must be running on some node before this service starts. If `healthy` is set, the dependency must also be healthy. */
const DEPENDENCIES = z.array(z.strictObject({ service: SERVICE_NAME, healthy: z.boolean() })).max(64)
/** Memory (in megabytes) and CPU cores reserved on a node; 0 for none. */
const RESERVE = z.strictObject({
  memory_mb: z.number().min(0).max(DEPLOYED_SERVICE.memoryMbMax),
  cpus: z.number().min(0).max(DEPLOYED_SERVICE.cpusMax),
})
const SECRETS = z
  .record(z.string().min(1).max(128), z.string().min(1).max(128).nullable())
  .refine((names) => Object.keys(names).length <= 64, 'must have at most 64 secrets')

const ENV = z.record(
  z.string().regex(VARIABLE_NAME, VARIABLE_NAME_RULE),
  z
    .string()
    .max(VARIABLE_CHARACTERS_MAX)
    .refine((value) => !value.includes('\0'), 'must not contain a null character')
    .nullable(),
)

const VOLUME_NAME = z
  .string()
  .min(1)
  .max(255)
  .regex(/^\P{Cc}+$/u, 'must be one line')
export const LOCAL_VOLUME_NAME = z
  .string()
  .regex(/^[A-Za-z_][\w.-]{0,62}$/, 'must be 1 to 63 letters, digits, "_", "-" or "."')
const VOLUMES = z
  .record(LOCAL_VOLUME_NAME, VOLUME_NAME)
  .refine((volumes) => Object.keys(volumes).length <= 32, 'must have at most 32 volumes')

export const KEPT_PATH = z
  .string()
  .max(1_024)
  .refine(
    (path) =>
      path
        .replace(/^\//, '')
        .split('/')
        .every((name) => !/^(\.{0,2}|~)$|[:\\\p{Cc}\uFFFD]/u.test(name)),
    'must be a path such as db.sqlite3, without "./", "../" or ":"',
  )
const KEPT = z.object({
  path: describe(KEPT_PATH, "Relative to the app's folder, or absolute in a container"),
  volume: LOCAL_VOLUME_NAME,
  is_folder: describe(z.boolean().optional(), 'Set if the volume is mounted there. A file is replaced by a link'),
})

/** A single-line reason for the history. */
const REASON = z
  .string()
  .max(500)
  .refine((text) => !/\p{Cc}/u.test(text), 'must be one line')

const SOURCE_TEXT = z.string().min(1).max(SOURCE_CHARACTERS_MAX).optional()
/** Where a bundle came from, as reported by the client. It is only recorded, and never affects what runs. */
export const SOURCE = z.object({
  package: describe(SOURCE_TEXT, 'Name in package.json, pyproject.toml, Cargo.toml, composer.json or go.mod'),
  remote: describe(SOURCE_TEXT, 'Git remote as `host/path`, without credentials'),
  path: describe(SOURCE_TEXT, 'Folder within the repository, unless it is the root'),
  commit: describe(
    z
      .string()
      .regex(/^[0-9a-f]{7,64}$/, 'must be a commit hash in lower-case hex')
      .optional(),
    'Git commit',
  ),
  subject: describe(SOURCE_TEXT, "First line of the commit's message"),
  is_modified: describe(z.boolean().optional(), 'Whether the folder had changes that were not committed'),
  environment_of: describe(
    PROJECT_NAME.nullable().optional(),
    'The project that it is an environment of, or null if it is none. Absent if that is unknown',
  ),
})

/** What a user can say about any change of a project. */
export const CHANGE_INTENT = z.object({
  is_intended: describe(z.boolean().optional(), 'The cluster never undoes this change by itself'),
  skips_check: describe(z.boolean().optional(), 'Accept this change even if it breaks a page. Implies `is_intended`'),
})

/** Body of a request to deploy, or to preview a deployment. */
export const DEPLOY_REQUEST = z.strictObject({
  artifact: DIGEST.optional(),
  project: describe(PROJECT_NAME.optional(), 'The project that owns the service. A service has at most one owner'),
  count: COUNT.optional(),
  placement: PLACEMENT.optional(),
  update: UPDATE.optional(),
  grows_batches: GROWS_BATCHES,
  healthy_ms: describe(
    z.int().min(0).max(HOUR_MS).optional(),
    'How long a new version must stay healthy to be considered successful',
  ),
  deadline_ms: describe(
    z.int().min(1_000).max(DAY_MS).optional(),
    'The rollout fails if a new version is not healthy within this time',
  ),
  check: describe(
    z.union([z.boolean(), CHECK_PATHS]).optional(),
    "The paths that must work before a new version gets visitors. True stands for each host's root, which is the default",
  ),
  config: describe(
    z.record(z.string(), z.unknown()).optional(),
    'Configuration exposed as `service.config`. Must not contain secrets',
  ),
  env: describe(ENV.optional(), 'Environment variables to set, or to remove if null. Other variables are kept'),
  secrets: describe(
    SECRETS.optional(),
    'Maps the name that the service uses for each secret to the name of that secret in the cluster, or to null to remove it. Other secrets are kept',
  ),
  uses: describe(
    z
      .record(z.string().regex(USE_NAME, USE_NAME_RULE), z.string().regex(USE_TARGET, USE_TARGET_RULE).nullable())
      .optional(),
    "Maps each name in a `{uses:NAME}` placeholder to another service's named port, as `SERVICE:PORT`, or to null to remove it. Other uses are kept",
  ),
  volumes: describe(
    VOLUMES.optional(),
    "Maps the name that the service uses for each volume to the name of that volume in the service's project. Replaces all earlier entries",
  ),
  keep: describe(
    z
      .array(KEPT.extend({ volume: LOCAL_VOLUME_NAME.nullable() }))
      .max(32)
      .optional(),
    'Paths to keep in volumes, or to give up if `volume` is null. Other entries always stay',
  ),
  granted: GRANTED.optional(),
  depends_on: DEPENDENCIES.optional(),
  reserve: RESERVE.optional(),
  release: describe(
    z.string().trim().min(1).max(4_096).nullable().optional(),
    'Shell command that runs once per deploy, before any new instance starts. Set to null to remove it',
  ),
  release_timeout_ms: describe(
    z.int().min(1_000).max(DAY_MS).optional(),
    'The release command is killed after this time, 10 minutes by default',
  ),
  job: describe(JOB.nullable().optional(), 'Set to null to turn a job back into a long-running service'),
  force: describe(z.boolean().optional(), 'Deploy even if the version is older or the change would break a caller'),
  empty_volumes: describe(
    z.boolean().optional(),
    'Start with empty data although earlier data or backups exist, which are kept. `force` implies it',
  ),
  ...CHANGE_INTENT.shape,
  reason: REASON.optional(),
  source: describe(SOURCE.optional(), 'Where the bundle came from, for the history'),
})

/** Body of a request to move a service. */
export const MOVE_REQUEST = z.strictObject({
  to: describe(z.string().min(1).max(63), 'Target node'),
  from: describe(
    z.string().min(1).max(63).optional(),
    'Source node; required if the service has data on several nodes',
  ),
  without_data: describe(z.boolean().optional(), 'Start with no data, leaving any existing data behind'),
  replace_data: describe(
    z.boolean().optional(),
    'Move even if the target holds more data of the service than the source. That data is kept as unused data',
  ),
})

const ROLLOUT_STATES = ['running', 'succeeded', 'rolled-back', 'failed', 'superseded'] as const
const ROLLOUT_NODE_STATES = ['waiting', 'fetching', 'starting', 'watching', 'done', 'failed', 'returned'] as const
/** In state `waiting`, no node has been chosen yet or the node is still fetching the bundle. */
export const RELEASE_COMMAND_STATES = ['waiting', 'running', 'succeeded', 'failed'] as const

const MOMENT_MS = describe(z.number(), 'Unix milliseconds')

export const DEPLOYMENT = z
  .object({
    service: z.string(),
    /** Sequence number of the change, starting at 1 for each service. */
    generation: z.int(),
    project: describe(z.string().optional(), 'The project that owns the service'),
    artifact: z.string(),
    version: z.string(),
    count: z.union([z.int(), z.literal('every')]),
    placement: z.object({
      labels: z.record(z.string(), z.string()),
      spread_by: z.string().optional(),
      per_node_max: z.int().optional(),
    }),
    update: UPDATE,
    grows_batches: GROWS_BATCHES,
    /** Defaults to 5 seconds. */
    healthy_ms: z.number(),
    /** Defaults to 30 seconds. */
    deadline_ms: z.number(),
    check: z.union([z.literal(false), z.array(z.string())]).optional(),
    config: z.record(z.string(), z.unknown()),
    env_names: describe(z.array(z.string()).optional(), 'Names of the environment variables that the deployment sets'),
    /** These override the variables in the manifest. */
    env: describe(
      z.record(z.string(), z.string()).optional(),
      'Values of those variables. Present only in the history, and only for operators and admins',
    ),
    secrets: z.record(z.string(), z.string()),
    /** Those in the manifest, overridden by those that requests have set. */
    uses: describe(z.record(z.string(), z.string()).optional(), 'Ports of other services that the service may reach'),
    volumes: describe(
      z.record(z.string(), z.object({ name: z.string(), directory: z.string(), folder: z.string() })).optional(),
      "The project's volumes, by the names that the service uses. Each is a folder of the data directory with the given name",
    ),
    keep: describe(z.array(KEPT).optional(), 'Paths that are in volumes because of the key `keep` or `p2p data keep`'),
    granted: GRANTED,
    depends_on: z.array(z.object({ service: z.string(), healthy: z.boolean() })),
    reserve: z.object({ memory_mb: z.number(), cpus: z.number() }),
    /** `is_from_manifest` is set if the command comes from the manifest, so that the next bundle replaces it. */
    release: z.object({ command: z.string(), is_from_manifest: z.literal(true).optional() }).optional(),
    release_timeout_ms: z.number().optional(),
    job: JOB.optional(),
    is_singleton: describe(z.literal(true).optional(), 'Set if two instances never run at once'),
    database: describe(DATABASE.optional(), 'Set for a service with the key `database`'),
    bucket: describe(BUCKET.optional(), 'Set for a service with the key `bucket`'),
    is_stopped: z.boolean(),
    source: describe(SOURCE.optional(), 'Where the bundle came from'),
    by: describe(z.string(), 'User who created this generation'),
    at_ms: MOMENT_MS,
    /** The command that created this generation. */
    reason: z.string(),
  })
  .register(SCHEMA_DOCS, { id: 'Deployment' })

/** Status of one service's rollout. */
export const ROLLOUT = z
  .object({
    service: z.string(),
    generation: z.int(),
    from_version: z.string().optional(),
    to_version: z.string(),
    state: z.enum(ROLLOUT_STATES),
    /** Human-readable explanation: what failed, on which node, and how to fix it. */
    reason: z.string().optional(),
    release: describe(
      z
        .object({
          state: z.enum(RELEASE_COMMAND_STATES),
          node_id: z.string().optional(),
          /** Why the run failed or has not started. */
          reason: z.string().optional(),
          output: describe(
            z.object({ lines: z.array(z.string()), total: z.int() }).optional(),
            'The last lines, and the number of lines printed in total. Omitted from the list of deployments',
          ),
        })
        .optional(),
      'Progress of the release command, if the rollout has one',
    ),
    pages: describe(PAGE_REPORT.optional(), 'What the new generation responded when its pages were requested'),
    warnings: describe(
      z.array(z.string()).optional(),
      'What became of data that the old instances had outside their volumes',
    ),
    done: describe(z.int(), 'Number of healthy instances of the new generation'),
    wanted: z.int(),
    nodes: z.array(
      z.object({ node_id: z.string(), state: z.enum(ROLLOUT_NODE_STATES), reason: z.string().optional() }),
    ),
    started_at_ms: MOMENT_MS,
    ended_at_ms: MOMENT_MS.optional(),
  })
  .register(SCHEMA_DOCS, { id: 'Rollout' })

export const DEPLOYMENT_STATUS = z
  .object({
    deployment: DEPLOYMENT,
    /** Number of healthy, running and desired instances across all nodes. */
    healthy: z.int(),
    running: z.int(),
    wanted: z.int(),
    instances: z.array(
      z.object({
        node_id: z.string(),
        id: z.string(),
        version: z.string(),
        generation: z.int(),
        state: z.string(),
        health: z.string(),
        restarts: z.int(),
        reason: z.string().optional(),
        ports: describe(
          z.record(z.string(), z.int()).optional(),
          'Ports that an `exec` program listens on, keyed by their names under `ports` in its manifest',
        ),
      }),
    ),
    finishing: describe(
      z.array(z.object({ node_id: z.string(), id: z.string(), tasks: z.int(), calls: z.int() })).optional(),
      'Replaced instances that have not exited yet, with the tasks and calls that they are finishing. They are not part of `instances`',
    ),
    has_activity: describe(z.literal(true).optional(), 'Set for a database whose sessions and queries can be read'),
    container: describe(
      z.object({ image: z.string().optional() }).optional(),
      'Set if the service is a container. `image` is absent if the deploy has built it',
    ),
    rollout: ROLLOUT.optional(),
    pages: describe(
      PAGE_REPORT.optional(),
      'The last check of its pages. One that fails is requested again until it works',
    ),
    problems: describe(z.array(z.string()), 'Reasons why fewer instances are running than desired'),
    data: describe(
      z
        .object({
          node_ids: z.array(z.string()),
          lost_on: z.array(z.string()).optional(),
          /** Why the service should not run on the node that holds its data, and the command that fixes it. */
          problem: z
            .object({
              node_id: z.string(),
              text: z.string(),
              remedy: z.string(),
              move_to: describe(z.string().optional(), 'A node to which the service and its group can be moved'),
            })
            .optional(),
        })
        .optional(),
      'Nodes that hold persistent data. The service is pinned to these nodes, and `problem` is set if one of them is unsuitable. `lost_on` lists nodes that were reinstalled and lost the data',
    ),
    group: describe(
      z.array(z.string()).optional(),
      'The services, including this one, that run on one node and move together, because they share volumes or a container network',
    ),
    move: describe(
      z
        .object({
          id: z.string(),
          from: z.string(),
          to: z.string(),
          group: describe(z.array(z.string()).optional(), 'All services of the move, if there are several'),
          /**
           * In state `copying`, the service is stopped while the target node fetches its files. In state `over`, the service runs on the target
           * node and the source node removes the old data. In state `cancelled`, the service runs on the source node again.
           */
          state: z.enum(['copying', 'over', 'cancelled']),
          /** Size of the data when the move began. */
          size_bytes: z.number(),
          copied_bytes: z.number(),
          /** During `preparing`, the service has not been stopped yet. `starting` begins once all data has arrived. */
          phase: z.enum(['preparing', 'copying', 'starting']).optional(),
          reason: z.string().optional(),
        })
        .optional(),
      'Set while the service is moving to another node with its data. `reason` explains why the move is stalled',
    ),
    last_move: describe(
      z
        .object({
          id: z.string(),
          from: z.string(),
          to: z.string(),
          failure: z.string().optional(),
          notes: z.array(z.string()).optional(),
        })
        .optional(),
      'Result of the last move. `failure` explains why it was rolled back, and `notes` lists what was not copied',
    ),
    bucket: describe(BUCKET_STATUS.optional(), 'The copies and the size of a bucket'),
    replication: describe(
      REPLICATION_STATUS.optional(),
      'Set for a database. The other fields describe only its primary',
    ),
    hold: describe(
      z.object({ operation: z.int(), by: z.string(), reason: z.string() }).optional(),
      'Set while an operation keeps the service stopped. The hold ends with that operation',
    ),
    lease_problem: describe(z.string().optional(), 'Why a singleton cannot start yet. Also listed in `problems`'),
    strays: describe(
      z
        .array(
          z.object({
            node_id: z.string(),
            since_ms: MOMENT_MS,
            until_ms: MOMENT_MS.optional(),
            has_data: z.literal(true).optional(),
          }),
        )
        .optional(),
      'Instances that were given up on unresponsive nodes and may still be running there. `until_ms` is set once the node has returned and confirmed that the instance kept running',
    ),
    unused_data_on: describe(
      z.array(z.string()).optional(),
      'Online nodes that hold a second set of data, which the service does not use. See `GET /api/data`',
    ),
    warnings: describe(
      z.array(z.string()).optional(),
      'Only in the response to a move: what happens to data that the target already holds',
    ),
    removal_note: describe(
      z.string().optional(),
      'What would become of the data that its instances have outside their volumes',
    ),
    commands_on: describe(
      z.array(z.string()).optional(),
      'Nodes where a `p2p exec` command is running for the service',
    ),
    stays: describe(
      z.array(z.string()).optional(),
      'Drained nodes on which the service has to stay; see `problems` for the reason',
    ),
    job: z
      .object({
        next_run_ms: MOMENT_MS.optional(),
        runs: z.array(
          z.object({
            at_ms: MOMENT_MS,
            node_id: z.string(),
            state: z.enum(['running', 'succeeded', 'failed']),
            /** A human-readable exit reason. */
            exit: z.string().optional(),
            exit_code: describe(z.int().optional(), "The program's exit code, unless it was killed by a signal"),
          }),
        ),
        is_retried: describe(z.literal(true).optional(), 'Set while a failed run is waiting to be retried'),
        left_out: describe(
          z.object({ runs: z.int(), since_ms: MOMENT_MS }).optional(),
          'Runs that were skipped because an earlier run, which started at `since_ms`, is still in progress',
        ),
      })
      .optional(),
  })
  .register(SCHEMA_DOCS, { id: 'DeploymentStatus' })

/** A preview of a deployment, like a diff. Computing it has no side effects. */
/** Who may approve a push, in ascending order: any operator of its project, an operator of the whole cluster, or an admin. */
export const APPROVERS = ['member', 'operator', 'admin'] as const

export const DEPLOY_PLAN = z
  .object({
    service: z.string(),
    from_version: z.string().optional(),
    to_version: z.string(),
    has_earlier_data: describe(z.boolean().optional(), 'Set if the service was removed, and has left data'),
    /** Changed fields, with abbreviated values. */
    changes: z.array(z.object({ path: z.string(), from: z.string().optional(), to: z.string().optional() })),
    /** Number of instances on each node before and after the deployment. */
    nodes: z.array(z.object({ node_id: z.string(), from: z.int(), to: z.int(), replaces: z.boolean() })),
    loss_note: describe(z.string().optional(), 'Set if the loss of a node would leave more services down afterwards'),
    /** Methods that would be removed or change incompatibly, with their callers. */
    incompatible: z.array(z.object({ method: z.string(), what: z.string(), callers: z.array(z.string()) })),
    refusals: describe(
      z.array(
        z.object({
          code: z.string(),
          message: z.string(),
          key: z.string().optional().describe('The invalid key in `config`'),
          problem: z.string().optional().describe('With `grant`: the message without its advice'),
          grant: z.array(z.string()).optional().describe('Permissions that would have to be granted'),
          secret: z.string().optional().describe('Only for a push: the secret that is not set'),
          approver: z.enum(APPROVERS).optional().describe('Only for a push: who may approve it nevertheless'),
        }),
      ),
      'Reasons why the deployment would be rejected; empty if it would be accepted',
    ),
    comparison: describe(COMPARISON.optional(), 'Only if one service of a project is changed on its own'),
    confirmations: describe(
      z
        .array(z.object({ code: z.enum(['SPLITS_DATA', 'EMPTY_VOLUMES', 'PUBLISHES_BUCKET']), message: z.string() }))
        .optional(),
      'What a user should agree to first. `SPLITS_DATA` and `PUBLISHES_BUCKET` are also warnings; `EMPTY_VOLUMES` is also a refusal, until `empty_volumes` is set',
    ),
    warnings: z.array(z.string()),
    notes: describe(
      z.array(z.string()).optional(),
      'Settings that stay in effect although the request does not mention them',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'DeployPlan' })

export const HISTORY_ENTRY = z
  .object({
    deployment: DEPLOYMENT,
    state: z.enum(ROLLOUT_STATES),
    reason: z.string().optional(),
    ended_at_ms: MOMENT_MS.optional(),
    failed_trial: describe(FAILED_TRIAL.optional(), 'Set if the revision that deployed it has failed its trial'),
  })
  .register(SCHEMA_DOCS, { id: 'DeploymentHistoryEntry' })
