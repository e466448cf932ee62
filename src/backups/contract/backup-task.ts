import { z } from 'zod'
import { codeOf } from '../../base/errors.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import {
  BACKUP_FORMAT,
  BACKUP_ID,
  BACKUP_PHASE,
  BACKUP_SETTINGS,
  COPIED_SERVER,
  LOG_CHAIN,
  SERVICE_BACKUP,
} from './service-backups.ts'

/* What the leader asks of a node, and what the node responds. See docs/internals/service-backups.md. */

/** The streams of a task send an item every second, so a longer silence means that the other node is gone. */
export const TASK_IDLE_MS_MAX = 60_000

/** How long a backup or a test restore waits for a lost connection. TCP can take twice as long to recover as an outage of 30 s lasts. */
export const RESUME_MS_MAX = 70_000

/** Whether a call between the nodes of a task may succeed if it is repeated. A lost connection also ends a grant, until the leader renews it. */
export function isConnectionFailure(error: unknown): boolean {
  return /^P2P_(?:TRANSPORT|RPC)_/.test(codeOf(error) ?? '')
}

export const MISSING_REMEDY =
  'If the destination is a disk, mount it. If the backups are lost, start again with p2p backups set and --new-repository'

export const DIRECTORY_NAME = z.string().refine(isServiceName)

const REPOSITORY = z.strictObject({
  name: DIRECTORY_NAME,
  to: BACKUP_SETTINGS.shape.to,
  password: z.string(),
  credentials: z.record(z.string(), z.string()),
})
export type RepositoryAccess = z.infer<typeof REPOSITORY>

/** A data directory, and the service in whose environment its commands run. */
const SUBJECT = { repository: REPOSITORY, directory: DIRECTORY_NAME, service: DIRECTORY_NAME }
const TIME = z.iso.datetime()
const SOURCE = {
  ...SUBJECT,
  id: BACKUP_ID,
  format: BACKUP_FORMAT,
  load: z.string().optional(),
  server: COPIED_SERVER.optional(),
  tables: z.int().optional(),
  /** Only for the objects of a bucket. */
  size_bytes: z.number().optional(),
  /** All backups that make up a bucket, with the one that counts most first. Objects that were written after `until` are left out. */
  objects: z
    .strictObject({
      backups: z.array(SERVICE_BACKUP.pick({ id: true, is_interim: true, parent: true })).min(1),
      until: TIME.optional(),
    })
    .optional(),
  /** Replays the log after a physical backup that was complete at `from`. The log's last change is known to be at `changed` or later. */
  replay: z.strictObject({ repository: REPOSITORY, from: TIME, until: TIME, changed: TIME.optional() }).optional(),
}
/**
 * What one `store_log` hands to the next: it needs to store nothing while `token` describes the server, and may continue at `stored`. Without
 * `stored`, it reads the repository first.
 */
const LOG_CURSOR = z.object({ token: z.string().max(64).optional(), stored: z.number().optional() })
export type LogCursor = z.infer<typeof LOG_CURSOR>

/** A stretch of a chain that the repository holds without a hole: its positions, and the time of its last piece. */
const LOG_SPAN = z.object({ chain: LOG_CHAIN, start: z.number(), end: z.number(), time: TIME })
export type LogSpan = z.infer<typeof LOG_SPAN>

/** A piece of the log that is listed but cannot be read: the time that the log reaches before it, and its own. */
const LOG_DAMAGE = z.object({ after: TIME, until: TIME })
export type LogDamage = z.infer<typeof LOG_DAMAGE>

/** Keeps restic's command line short enough. */
export const PRUNED_MAX = 1_000

export const BACKUP_TASK = z.discriminatedUnion('action', [
  z.strictObject({ action: z.literal('probe') }),
  z.strictObject({
    action: z.literal('open'),
    repository: REPOSITORY,
    if_missing: z.enum(['fail', 'create', 'ignore']),
  }),
  z.strictObject({ action: z.literal('list'), repository: REPOSITORY, keep: BACKUP_SETTINGS.shape.keep }),
  z.strictObject({
    action: z.literal('backup'),
    ...SUBJECT,
    time: z.iso.datetime(),
    format: BACKUP_FORMAT,
    dump: z.string().optional(),
    is_live: z.boolean(),
    /** Makes a live backup instead, if the services would have to stay stopped until the destination has all files. */
    stops_only_briefly: z.literal(true).optional(),
    restore_point: BACKUP_ID.optional(),
    node_id: SERVICE_BACKUP.shape.node_id,
    /** Stores only the objects that have changed since `parent`, if the node can tell which. */
    interim: z.strictObject({ parent: BACKUP_ID.optional() }).optional(),
    /** Keeps the log after a physical backup. It continues `chain` if the server still has its slot, and otherwise begins `next`. */
    log: z.strictObject({ chain: LOG_CHAIN.optional(), next: LOG_CHAIN }).optional(),
  }),
  z.strictObject({ action: z.literal('survey'), directory: DIRECTORY_NAME, entries_max: z.int().min(1) }),
  z.strictObject({ action: z.literal('survey_bucket'), service: DIRECTORY_NAME }),
  /** The halves of a major upgrade. The service is held, and has its old image for the first and its new one for the second. */
  z.strictObject({ action: z.literal('dump_old'), service: DIRECTORY_NAME }),
  z.strictObject({ action: z.literal('load_new'), service: DIRECTORY_NAME }),
  z.strictObject({ action: z.literal('try'), service: DIRECTORY_NAME }),
  z.strictObject({
    action: z.literal('store_log'),
    repository: REPOSITORY,
    service: DIRECTORY_NAME,
    chain: LOG_CHAIN,
    ...LOG_CURSOR.shape,
    /** Lets a new primary continue the chain, from a piece that is no older than this: the end of the newest physical backup. */
    follows_after: TIME.optional(),
  }),
  z.strictObject({ action: z.literal('end_log'), service: DIRECTORY_NAME, resets_limit: z.boolean() }),
  /** With `keep`, it also removes every other chain, and the log before the given positions. */
  z.strictObject({
    action: z.literal('scan_log'),
    repository: REPOSITORY,
    keep: z.record(LOG_CHAIN, z.number()).optional(),
  }),
  z.strictObject({ action: z.literal('forget'), repository: REPOSITORY, id: BACKUP_ID }),
  z.strictObject({
    action: z.literal('prune'),
    repository: REPOSITORY,
    ids: z.array(BACKUP_ID).min(1).max(PRUNED_MAX),
  }),
  z.strictObject({
    action: z.literal('stage'),
    ...SOURCE,
    without_isolation: z.boolean().optional(),
    is_held: z.boolean(),
  }),
  z.strictObject({ action: z.literal('verify'), ...SOURCE, may_start: z.boolean() }),
])
export type BackupTask = z.infer<typeof BACKUP_TASK>
export type TaskOf<Action extends BackupTask['action']> = Extract<BackupTask, { action: Action }>

/** Limits what one vault entry has to hold. */
export const BACKUPS_MAX = 5_000
const TEXT = z.string().max(4_096)

const TASK_RESULT = z.object({
  /** The repository's snapshots, newest first. */
  backups: z.array(SERVICE_BACKUP).max(BACKUPS_MAX).optional(),
  /** Those that the retention policy does not keep. */
  expired: z.array(BACKUP_ID).max(BACKUPS_MAX).optional(),
  /** The new snapshot. Absent if there was no data. */
  backup: SERVICE_BACKUP.optional(),
  /** The key of the directory that holds the staged data. Absent if the services must be held first. */
  copy: BACKUP_ID.optional(),
  /** Why the new snapshot could not be read back. */
  unreadable: TEXT.optional(),
  /** The result of `try`: why the database cannot be dumped, or allows no physical backup. `is_unknown` is set if it did not respond. */
  trial: z
    .object({
      no_dump: TEXT.optional(),
      no_copy: TEXT.optional(),
      is_unknown: z.boolean().optional(),
      unlogged: TEXT.optional(),
    })
    .optional(),
  /** Set if the repository is on the disk that holds the data. */
  is_on_data_disk: z.boolean().optional(),
  /** Set if the backup has limited how much log the server keeps for its slots. */
  has_set_limit: z.boolean().optional(),
  /** The log is stored up to `time`. */
  log: LOG_CURSOR.extend({ time: TIME, is_changed: z.boolean() }).optional(),
  /** Why the chain has ended. */
  log_gap: TEXT.optional(),
  /** What the log's repository held, if the task has read it. */
  log_spans: z.array(LOG_SPAN).optional(),
  is_log_missing: z.boolean().optional(),
  /** The time of each chain's last stored change. */
  log_ends: z.record(LOG_CHAIN, TIME).optional(),
  /** See `LiveData.survey`. */
  survey: z
    .object({
      entries: z.number(),
      bytes: z.number(),
      fingerprint: z.string().max(64),
      database: z.string().max(64).optional(),
    })
    .optional(),
  /** Changes whenever the node's copy of a bucket does. */
  write_mark: z.string().max(64).optional(),
  /** Set if `stops_only_briefly` has led to a live backup. */
  lacked_room: z.literal(true).optional(),
  check_ms: z.number().optional(),
  warning: TEXT.optional(),
  notes: z.array(TEXT).max(32).optional(),
})
export type TaskResult = z.infer<typeof TASK_RESULT>

const TASK_PROGRESS = z.object({ phase: BACKUP_PHASE, bytes: z.number() })
export type TaskProgress = z.infer<typeof TASK_PROGRESS>

export const TASK_EVENT = z.union([
  TASK_PROGRESS,
  z.object({ result: TASK_RESULT }),
  z.object({
    failure: TEXT,
    is_missing: z.boolean().optional(),
    /** Set if the node interrupted the task, because it is stopping. */
    is_stopping: z.boolean().optional(),
    log_damage: LOG_DAMAGE.optional(),
  }),
])
export type TaskEvent = z.infer<typeof TASK_EVENT>

/** With `append`, a node can add files and remove locks, but cannot change or remove anything else. */
export const STORE_ACCESS = z.enum(['read', 'append', 'full'])
export type StoreAccess = z.infer<typeof STORE_ACCESS>

export const FILE_TYPES = ['data', 'index', 'keys', 'locks', 'snapshots'] as const
/** A file of a repository as restic's REST protocol names it. Every file but `config` is named after its SHA-256. */
export const FILE_PATH = z.string().regex(/^(?:config|(?:data|index|keys|locks|snapshots)\/[\da-f]{64})$/)

export const STORE_REQUEST = z.discriminatedUnion('op', [
  z.strictObject({ op: z.literal('create') }),
  z.strictObject({ op: z.literal('check') }),
  z.strictObject({ op: z.literal('list'), type: z.enum(FILE_TYPES) }),
  z.strictObject({ op: z.literal('stat'), path: FILE_PATH }),
  z.strictObject({ op: z.literal('read'), path: FILE_PATH, start: z.int().min(0), end: z.int().min(0).optional() }),
  z.strictObject({ op: z.literal('write'), path: FILE_PATH, upload: z.uuid() }),
  z.strictObject({ op: z.literal('delete'), path: FILE_PATH }),
])
export type StoreRequest = z.infer<typeof STORE_REQUEST>

/** An item of the response to a {@link StoreRequest}. An empty item is a heartbeat. */
export type StoreItem = Uint8Array | { size?: number; files?: { name: string; size: number }[]; damaged?: string }
