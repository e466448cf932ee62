import { z } from 'zod'
import { isNodeId } from '../../base/cluster/identity.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

/* Backups of the data of services. The coordinator's backups of its own state are in node/backup/. */

const DESTINATION = /^(?:\/|[A-Za-z]:[\\/]|node:[\w.-]{1,63}$|(?:s3|sftp|rest|b2|azure|gs|swift):\S+$)/
const KEEP_RULE = 'must be a number of backups from 1 to 1000, or periods such as 7d,4w,6m'
const COMMAND = z.string().trim().min(1).max(4_096)
const SECRET_NAME = z.string().min(1).max(128)
const NODE = z.string().refine(isNodeId, 'is not a valid node ID')
const TIME = z.iso.datetime()

/** The complete settings of a schedule. `backupSettingsProblem` checks how they fit together. */
export const BACKUP_SETTINGS = z.strictObject({
  to: describe(
    z
      .string()
      .max(1_024)
      .regex(DESTINATION, 'must be an absolute directory, node:NAME, or a restic URL such as s3:https://HOST/BUCKET')
      .refine((to) => !/\/\/[^/]*:[^/]*@/.test(to), 'must not contain a password. Put it in the credentials secret'),
    "Where the repository is created: a directory, `node:NAME` or a restic URL. Default: the cluster's default destination",
  ),
  cron: describe(z.string().min(1).max(256).optional(), "Schedule. Default: the cluster's, or else `0 3 * * *`"),
  'time-zone': describe(
    z.string().min(1).max(64).optional(),
    "Time zone of the schedule. Default: the cluster's, or else UTC",
  ),
  keep: describe(
    z
      .union(
        [
          z.int().min(1, KEEP_RULE).max(1_000, KEEP_RULE),
          z.string().regex(/^[1-9]\d{0,2}[hdwmy](?:,[1-9]\d{0,2}[hdwmy]){0,4}$/, KEEP_RULE),
        ],
        KEEP_RULE,
      )
      .optional(),
    "How many backups to keep, or for how many hours, days, weeks, months and years to keep one. Default: the cluster's, or else `7d,4w,6m`",
  ),
  dump: describe(COMMAND.optional(), 'Shell command that prints the data'),
  load: describe(COMMAND.optional(), 'Shell command that reads what `dump` printed'),
  files: describe(
    z.boolean().optional(),
    'Copies the files of a database with the service stopped, instead of using its own tools',
  ),
  logical: describe(z.boolean().optional(), 'Dumps PostgreSQL with pg_dumpall, instead of making a physical backup'),
  continuous: describe(
    z.boolean().optional(),
    "Also stores PostgreSQL's write-ahead log, so that the database can be restored to any time. Default: true, unless another key chooses the method",
  ),
  live: describe(
    z.boolean().optional(),
    'Copies the files without stopping the service. Default: true for files that are not a database',
  ),
  verify: describe(
    z.enum(['start', 'read']).optional(),
    'Whether the weekly test restore starts a temporary server, or only reads the backup. Default: `start` for databases, buckets and `dump`, and otherwise `read`',
  ),
  credentials: describe(SECRET_NAME.optional(), "Secret with the destination's credentials, as NAME=VALUE lines"),
})
export type BackupSettings = z.infer<typeof BACKUP_SETTINGS>

/** The settings that a file or a command names. The others keep their defaults. */
export const CHOSEN_BACKUPS = BACKUP_SETTINGS.partial()
export type ChosenBackups = z.infer<typeof CHOSEN_BACKUPS>

/** What data gets by default. The method depends on the database. */
const DEFAULT_SETTINGS = BACKUP_SETTINGS.pick({
  to: true,
  credentials: true,
  cron: true,
  'time-zone': true,
  keep: true,
})
export type DefaultSettings = z.infer<typeof DEFAULT_SETTINGS>

/** Returns why the settings contradict each other, if they do. */
export function backupSettingsProblem(settings: ChosenBackups): string | undefined {
  const { to, dump, load, live, files, logical, continuous, credentials } = settings
  const other = (['dump', 'files', 'live', 'logical'] as const).find((key) => settings[key])
  if (continuous && other) return `continuous needs physical backups, so it cannot be used with ${other}`
  if (logical && other !== 'logical') return `logical chooses a dump, so it cannot be used with ${other}`
  if (dump !== undefined && load === undefined) return 'dump needs load, the command that restores its output'
  if (load !== undefined && dump === undefined) return 'load needs dump, the command whose output it reads'
  if (dump !== undefined && (live || files))
    return `${live ? 'live' : 'files'} copies files, so it cannot be used with dump`
  if (credentials !== undefined && to !== undefined && destinationOf(to).kind !== 'url')
    return `${to} needs no credentials`
  return undefined
}

export function destinationOf(to: string): { kind: 'node'; nodeId: string } | { kind: 'directory' | 'url' } {
  if (to.startsWith('node:')) return { kind: 'node', nodeId: to.slice('node:'.length) }
  return { kind: /^\w{2,}:/.test(to) ? 'url' : 'directory' }
}

/** Returns where a directory's repository is. restic separates a bucket from its path with a colon. */
export function repositoryAt(to: string, name: string): string {
  const base = to.replace(/[/\\]+$/, '')
  if (/^b2:[^:]+$/.test(base)) return `${base}:${name}`
  return /^(?:azure|gs|swift):[^:]+$/.test(base) ? `${base}:/${name}` : `${base}/${name}`
}

/** @param version the output of `restic version` */
export function resticProblem(version: string): string | undefined {
  const minor = Number(/restic 0\.(\d+)/.exec(version)?.[1])
  return minor < 14
    ? `restic 0.${minor} is too old: service backups need version 0.14 or later. Install the binary from restic's own releases`
    : undefined
}

const DATABASES = ['postgres', 'mysql', 'mongodb', 'redis'] as const
export type Database = (typeof DATABASES)[number]

/** What a backup holds: the files of a data directory, the output of the user's `dump`, a database's own dump, that of pg_basebackup, or a bucket's objects. */
export const BACKUP_FORMAT = z.enum(['files', 'dump', ...DATABASES, 'postgres-copy', 'objects'])
export type BackupFormat = z.infer<typeof BACKUP_FORMAT>

/** Names one unbroken history of a server's write-ahead log. A restore or a gap begins a new one. */
export const LOG_CHAIN = z.string().regex(/^[\da-f]{8}$/)

export const UNLOGGED_CHARACTERS_MAX = 160

/** What a restore has to know about the server of a physical backup. */
export const COPIED_SERVER = z.object({
  major_version: z.int(),
  platform: describe(z.string().max(64), 'Processor and C library, such as `x86_64-gnu`'),
  system_id: z.string().regex(/^-?\d{1,20}$/),
  superuser: z.string().max(63),
  path: describe(z.string().max(256), "Of PGDATA within a program's data directory"),
  lsn: describe(z.number(), 'Position in the write-ahead log just before the backup began'),
  chain: describe(LOG_CHAIN.optional(), 'Set if the log that follows the backup is stored too'),
  unlogged: describe(
    z.string().max(UNLOGGED_CHARACTERS_MAX).optional(),
    'Names of the unlogged tables, whose rows the backup lacks. A long list is truncated',
  ),
})
export type CopiedServer = z.infer<typeof COPIED_SERVER>

/** Says which rows a physical backup leaves out, if any. */
export function unloggedNotes(name: string, { unlogged }: Pick<CopiedServer, 'unlogged'> = {}): string[] {
  if (unlogged === undefined) return []
  return [
    `A physical backup of ${name} has no rows of unlogged tables, so these come back empty: ${unlogged}. To keep their rows, run ALTER TABLE … SET LOGGED, or back up with --logical`,
  ]
}

export const BACKUP_ID = describe(
  z.string().regex(/^[\da-f]{8}$/, 'is not an ID from p2p backups'),
  "Short ID of restic's snapshot",
)

export const LACKS_CHARACTERS_MAX = 400

export const SERVICE_BACKUP = z
  .object({
    id: BACKUP_ID,
    time: describe(TIME, 'When the backup began'),
    format: BACKUP_FORMAT,
    restore_point: describe(BACKUP_ID.optional(), 'Shared by the backups of a project that were started together'),
    node_id: describe(NODE.optional(), 'Set if the service has separate files on several nodes: whose files it holds'),
    ended: describe(TIME.optional(), 'When a physical backup, or that of a bucket, was complete'),
    is_interim: describe(z.literal(true).optional(), "Set for a bucket's backups between the scheduled ones"),
    parent: describe(
      BACKUP_ID.optional(),
      'Set if it holds only the changes since that backup, which a restore reads too',
    ),
    has_times: describe(z.literal(true).optional(), "Set if it says when each of a bucket's objects was written"),
    lacks: describe(
      z
        .string()
        .max(2 * LACKS_CHARACTERS_MAX)
        .optional(),
      'The objects that could not be read',
    ),
    server: describe(COPIED_SERVER.optional(), 'Set for a physical backup'),
    major_version: describe(z.int().optional(), 'Of PostgreSQL, for a physical backup'),
    unusable: describe(z.string().optional(), 'Why the service, as it is deployed now, cannot be restored from it'),
    stored_at: describe(z.string().optional(), 'Set if it is at a destination that the schedule has since left'),
    is_of_deleted_project: describe(z.literal(true).optional(), 'Set if the data that has its name now is other data'),
    tables: describe(z.int().optional(), 'How many tables the database had'),
    size_bytes: describe(z.number().optional(), 'Size before deduplication and compression'),
    added_bytes: describe(z.number().optional(), 'Size of the data that the repository did not have yet'),
  })
  .register(SCHEMA_DOCS, { id: 'ServiceBackup' })
export type ServiceBackup = z.infer<typeof SERVICE_BACKUP>

export const BACKUP_PHASE = z.enum(['waiting', 'opening', 'storing', 'checking', 'pruning', 'restoring', 'starting'])
export type BackupPhase = z.infer<typeof BACKUP_PHASE>

export const BACKUP_OPERATION = z
  .object({
    id: z.string(),
    kind: z.enum(['set', 'scan', 'backup', 'verify', 'restore']),
    state: describe(z.enum(['running', 'succeeded', 'skipped', 'failed']), '`skipped`: there is no data to back up'),
    phase: BACKUP_PHASE,
    bytes: describe(z.number(), 'Bytes transferred in this phase'),
    total_bytes: z.number().optional(),
    check_ms: describe(z.number().optional(), 'How long it took to read a new backup back'),
    data: describe(
      z.enum(['restored', 'unknown']).optional(),
      'Set once a restore has replaced data, or may have, even if it then fails',
    ),
    message: describe(z.string().optional(), 'The result, or the cause of the failure'),
    notes: z.array(z.string()),
  })
  .register(SCHEMA_DOCS, { id: 'ServiceBackupOperation' })
export type BackupOperation = z.infer<typeof BACKUP_OPERATION>

const BACKUP_COVER = z.object({
  state: describe(
    z.enum(['elsewhere', 'same-machine', 'unavailable', 'none']),
    'Where the best backup is. `unavailable`: its repository is missing, or its node is offline, removed or reinstalled',
  ),
  to: describe(z.string().optional(), 'Its destination'),
  node_id: describe(z.string().optional(), 'The node that stores it'),
  latest: describe(TIME.optional(), 'The most recent state that it can restore'),
})
export type BackupCover = z.infer<typeof BACKUP_COVER>

export const SERVICE_BACKUP_STATUS = z
  .object({
    name: describe(z.string(), "Name of the data directory: a service's own, or one with a project's volumes"),
    services: describe(z.array(z.string()), 'The deployed services that use the directory'),
    project: z.string().optional(),
    node_id: z.string().optional(),
    has_data: z.boolean(),
    format: describe(BACKUP_FORMAT, 'What the next backup will hold'),
    settings: describe(BACKUP_SETTINGS.optional(), 'Absent if no backups are scheduled'),
    is_from_file: describe(z.literal(true).optional(), "Set if the settings come from a project's file"),
    is_default: describe(
      z.literal(true).optional(),
      'Set if the settings come from the default for new databases and volumes',
    ),
    left_out: describe(z.array(z.string()).optional(), 'What the services can write but the backups do not hold'),
    advice: describe(z.string().optional(), 'Why the backups are not made in the best way, and how to change that'),
    last_good: SERVICE_BACKUP.optional(),
    cover: describe(BACKUP_COVER.optional(), 'Whether the data has a usable backup on another machine now'),
    is_unavailable: describe(
      z.literal(true).optional(),
      'Set if the repository is missing, or its node is offline, removed or reinstalled',
    ),
    has_unrestored: describe(
      z.literal(true).optional(),
      'Set if the data started empty although its repository already had backups',
    ),
    recoverable: describe(
      z.array(z.object({ from: TIME, to: TIME })).optional(),
      'The periods to which a database with continuous backups, or a bucket, can return; newest first',
    ),
    latest_recoverable: describe(
      TIME.optional(),
      'The time to which a restore without an ID returns the data. For an idle bucket, its last check for changes',
    ),
    log_problem: describe(
      z.string().optional(),
      'Set if the continuous backup lags, has lost its repository, or has had a gap in the last day',
    ),
    next_run: TIME.optional(),
    late_since: describe(TIME.optional(), 'When the backup that is overdue should have begun'),
    failure: describe(z.object({ time: TIME, reason: z.string() }).optional(), 'Set if the last backup failed'),
    warning: describe(z.string().optional(), 'What is wrong with the repository, although the last backup is good'),
    verification: describe(
      z.object({ time: TIME, id: BACKUP_ID, is_good: z.boolean(), detail: z.string() }).optional(),
      'The last test restore',
    ),
    awaits_deploy: describe(
      z.literal(true).optional(),
      "Set if the data was lost with the coordinator, so that the project's next deploy restores it",
    ),
    restore_node: describe(
      z.string().optional(),
      'Set if the data is lost or offline: a node to restore it on, or `NODE`',
    ),
    remedy: describe(z.string().optional(), 'Set if the data is lost or offline: how to continue with its best copy'),
    operations: describe(z.array(BACKUP_OPERATION), 'Recent operations, newest first'),
  })
  .register(SCHEMA_DOCS, { id: 'ServiceBackupStatus' })
export type ServiceBackupStatus = z.infer<typeof SERVICE_BACKUP_STATUS>

export const SERVICE_BACKUP_LIST = z.object({ directories: z.array(SERVICE_BACKUP_STATUS) })
export const SERVICE_BACKUP_DETAILS = z.object({
  ...SERVICE_BACKUP_STATUS.shape,
  backups: describe(z.array(SERVICE_BACKUP), 'Newest first'),
  group: describe(
    z.array(z.string()),
    'Other directories with data that must be on the same node. A restore on another node restores their newest backups too',
  ),
})

export const SET_BACKUPS = z.strictObject({
  settings: describe(
    CHOSEN_BACKUPS,
    'The settings that change. The others keep their current values, or get their defaults',
  ),
  key_secret: describe(SECRET_NAME.optional(), 'Secret with the password of a repository that already exists'),
  new_repository: describe(z.boolean().optional(), 'Starts again if the known repository is missing or empty'),
  dry_run: describe(z.boolean().optional(), 'Checks the node and the destination, and changes nothing'),
  is_from_file: z.boolean().optional(),
})

export const SET_DEFAULT_BACKUPS = z.strictObject({
  settings: describe(DEFAULT_SETTINGS.partial(), 'The settings that change. The first request must have `to`'),
})
export type DefaultChange = z.infer<typeof SET_DEFAULT_BACKUPS>['settings']
export const DEFAULT_BACKUPS = z.object({
  settings: describe(DEFAULT_SETTINGS.optional(), 'Absent if new databases and volumes get no backups'),
  is_automatic: describe(
    z.literal(true).optional(),
    'Set if the leader has chosen the destination, because the cluster has several machines',
  ),
  unscheduled: describe(
    z.array(z.object({ name: z.string(), database: z.enum(DATABASES) })),
    'The data directories of existing databases without backups, which get the default at their next deploy',
  ),
  unscheduled_volumes: describe(
    z.array(z.string()).optional(),
    'The same for the volumes and buckets of existing projects',
  ),
  notes: describe(z.array(z.string()), 'Warnings from the check of a new destination'),
})

export const SCAN_BACKUPS = z.strictObject({
  node: describe(NODE.optional(), 'Node that reads the repository. Default: the node that has the data'),
})

export const RESTORE_BACKUP = z.strictObject({
  id: BACKUP_ID,
  node: describe(NODE.optional(), 'Node on which the service runs afterwards. Default: where it is now'),
  into: describe(z.string().min(1).max(128).optional(), 'Data directory of another service that receives the data'),
  without_isolation: describe(
    z.boolean().optional(),
    "Lets the temporary server that loads a dump keep the service's grants and uses",
  ),
})

export type RestoreBackup = z.infer<typeof RESTORE_BACKUP>

/** Changes several directories with one request, so that a client which is interrupted cannot leave some out. */
export const CHANGE_BACKUPS = z.strictObject({
  names: z.array(z.string().min(1).max(128)).min(1).max(256),
  set: describe(SET_BACKUPS.optional(), 'Without it, their schedules end'),
})
export const START_BACKUPS = z.strictObject({
  names: CHANGE_BACKUPS.shape.names,
  action: describe(z.enum(['run', 'verify']), 'The backups of one `run` form a restore point'),
})
export const STARTED_BACKUPS = z.object({
  operations: z.array(z.object({ ...BACKUP_OPERATION.shape, name: z.string() })),
  restore_point: BACKUP_ID.optional(),
})

const KEY = z.object({
  repository: describe(z.string(), 'Value for RESTIC_REPOSITORY'),
  password: describe(z.string(), 'Value for RESTIC_PASSWORD'),
  node: describe(z.string().optional(), 'The node on whose disk the repository is'),
})
export const BACKUP_KEY = KEY.extend({
  log_repository: describe(
    z.string().optional(),
    'Holds the write-ahead log of continuous backups. It has the same key',
  ),
  earlier: describe(z.array(KEY).optional(), 'Repositories at earlier destinations'),
})
export type BackupKey = z.infer<typeof KEY>

/**
 * Schedules, makes and tests the backups of service data; leader only. An operation is stored, runs after the earlier ones on the
 * same directory, and reports its progress in the status.
 */
export interface ServiceBackups {
  /** Lists every data directory that a service uses or that has backups. */
  list(): ServiceBackupStatus[]
  /** This method and those below throw P2P_DEPLOY_UNKNOWN_SERVICE, P2P_DEPLOY_INVALID, P2P_DEPLOY_REFUSED and P2P_DEPLOY_BUSY. */
  get(name: string): z.infer<typeof SERVICE_BACKUP_DETAILS>
  set(name: string, request: z.infer<typeof SET_BACKUPS>, by: string): Promise<BackupOperation>
  /** Gives existing data the schedule that new data gets. */
  applyDefault(name: string, by: string): Promise<BackupOperation>
  /** Ends the schedule. The repository and its key stay, so the backups can still be restored. */
  unset(name: string, by: string): Promise<void>
  run(name: string, by: string): Promise<BackupOperation>
  verify(name: string, by: string): Promise<BackupOperation>
  /** Replaces the list of backups with the repository's, which may be newer after the coordinator was restored. */
  scan(name: string, request: z.infer<typeof SCAN_BACKUPS>, by: string): Promise<BackupOperation>
  changeAll(request: z.infer<typeof CHANGE_BACKUPS>, by: string): Promise<z.infer<typeof STARTED_BACKUPS>>
  startAll(request: z.infer<typeof START_BACKUPS>, by: string): Promise<z.infer<typeof STARTED_BACKUPS>>
  key(name: string): z.infer<typeof BACKUP_KEY>
  getDefault(): z.infer<typeof DEFAULT_BACKUPS>
  /** Checks the destination first. Without settings, it clears the default. No existing schedule changes. */
  setDefault(settings: DefaultChange | undefined, by: string): Promise<z.infer<typeof DEFAULT_BACKUPS>>
}
