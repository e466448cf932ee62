import { z } from 'zod'
import { messageOf } from '../../base/errors.ts'
import { abortAfter, type Clock, MINUTE_MS, untilAborted } from '../../base/time.ts'
import { TAR_BLOCK_BYTES } from '../../bundles/index.ts'
import { LOG_CHAIN } from '../contract/service-backups.ts'
import { encodeHeaders, TAR_TYPES } from '../directories/tar-format.ts'
import { type LogDamage, PRUNED_MAX, type TaskOf, type TaskResult } from './backup-task.ts'
import { expiredPieces, type LogPiece, nextPiece, piecesToReplay, spansOf } from './log-pieces.ts'
import type { CopySource } from './postgres-copy.ts'
import { CONNECTION } from './postgres-tools.ts'
import { failureKindOf, type Repository, type WriteChunk } from './repository.ts'
import { COMMON, factsOf, type ScriptRunner } from './service-script.ts'

/*
 * Stores PostgreSQL's write-ahead log in pieces of whole segments. A replication slot keeps them in pg_wal until a long piece holds them, so the
 * node needs no state and no second copy. See ADR 42.
 */

const FILE = 'wal.tar'
/** A long piece has this many segments, or a quarter of what the slot may keep. More would delay the next piece. */
const LONG_SEGMENTS = 16
/** Bounds of the log that the server keeps while it cannot be stored, which is otherwise a quarter of the free space. */
const LIMIT_MB = { min: 128, max: 16_384 }
/** How long a task may make no progress. restic's own limits are shorter, and give better errors, but a hung disk escapes them. */
const SILENCE_MS_MAX = { query: MINUTE_MS, task: 6 * MINUTE_MS, pruning: 30 * MINUTE_MS }
/** A mark covers this much of the log. Its records have checksums, and a commit has its time. */
const MARK_BYTES = 512

const SQL = String.raw`${COMMON}${CONNECTION}
sql() { psql -XqAtw -v ON_ERROR_STOP=1 -v slot="p2p_log_$P2P_BACKUP_CHAIN" -d postgres "$@"; }
`
const NOW = `to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`
const SLOT = `pg_replication_slots WHERE slot_name = :'slot' AND restart_lsn IS NOT NULL AND wal_status <> 'lost'`
const DROP = String.raw`SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^p2p_log_' AND slot_name <> :'slot';`

/** The name of the segment that holds a byte. Version 13 cannot add a number to a position, and pg_walfile_name changed in 17. */
const segmentAt = (byte: string): string =>
  `(:'timeline' || upper(lpad(to_hex((${byte})::bigint >> 32), 8, '0') || lpad(to_hex((${byte})::bigint % 4294967296 / :size), 8, '0')))`

/** A hash of the system identifier, the timeline and the log just before a position. It is null if the server does not have that segment. */
const markAt = (end: string): string => `(SELECT left(encode(sha256(convert_to(system_identifier || name, 'UTF8') ||
    pg_read_binary_file('pg_wal/' || name, greatest(bytes - ${MARK_BYTES}, 0), least(bytes, ${MARK_BYTES}), true)), 'hex'), 16)
  FROM pg_control_system(), (SELECT ${segmentAt(`${end} - 1`)} AS name, (${end} - 1)::bigint % :size + 1 AS bytes) AS segment)`

const BEGIN = String.raw`${SQL}
free=$(df -Pk "$PGDATA/pg_wal/" | { read -r _; read -r _ _ _ free _; echo "$free"; })
sql -v next="p2p_log_$P2P_BACKUP_NEXT" -v free="$free" <<'END'
SELECT current_setting('max_slot_wal_keep_size') = '-1' AS is_unlimited, EXISTS (SELECT FROM ${SLOT}) AS is_kept,
  least(greatest(:free / 4096, ${LIMIT_MB.min}), ${LIMIT_MB.max}) || 'MB' AS size \gset
\if :is_unlimited
  ALTER SYSTEM SET max_slot_wal_keep_size = :'size';
  SELECT 'limit=' || pg_reload_conf();
\endif
\if :is_kept
  \echo is_kept=1
\else
  \set slot :next
  ${DROP}
  SELECT FROM pg_create_physical_replication_slot(:'slot', true);
\endif
END`

/**
 * Recovery to a time stops at the first commit after it, so a piece ends with a commit of its own. The token is the snapshot that the server
 * has for as long as no other transaction ends, and exists only if none was running.
 *
 * A copy of the server's files has its slot too. So the server continues the chain only if its log has the mark of the last piece.
 */
const INSPECT = String.raw`${SQL}sql -v token="$P2P_BACKUP_TOKEN" -v stored="$P2P_BACKUP_STORED" -v mark="$P2P_BACKUP_MARK" <<'END'
SET synchronous_commit = local; SET default_transaction_isolation = 'read committed'; SET default_transaction_read_only = off; SET statement_timeout = 0;
SELECT ${NOW} AS time, setting AS size, EXISTS (SELECT FROM ${SLOT}) AS is_kept,
  EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :'slot') AS has_slot FROM pg_settings WHERE name = 'wal_segment_size' \gset
\if :is_kept
\else
  \echo has_slot=:has_slot
  \quit
\endif
SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) AS timeline \gset
SELECT CASE WHEN :stored <= restart_lsn - '0/0' THEN false WHEN :stored > pg_current_wal_flush_lsn() - '0/0' THEN true
  ELSE :'mark' <> '' AND :'mark' IS DISTINCT FROM ${markAt('greatest(:stored, 1)')} END AS has_diverged FROM ${SLOT} \gset
\if :has_diverged
  \echo has_diverged=1
  \quit
\endif
SELECT greatest(:size, least(${LONG_SEGMENTS} * :size::bigint, nullif(setting::bigint, -1) * 1024 * 1024 / 4)) AS long
  FROM pg_settings WHERE name = 'max_slot_wal_keep_size' \gset
SELECT pg_current_snapshot()::text = :'token' AND pg_current_wal_lsn() - restart_lsn < :long AS is_idle FROM ${SLOT} \gset
\if :is_idle
  \echo time=:time
  \quit
\endif
BEGIN;
SELECT pg_current_snapshot() AS before \gset
SELECT ${NOW} AS time, pg_current_xact_id() AS xid \gset
SELECT FROM pg_logical_emit_message(true, 'p2p', '');
COMMIT;
SELECT format('token=%1$s:%1$s:', :xid + 1) WHERE :'before' = format('%1$s:%1$s:', :xid);
SELECT restart_lsn - '0/0' AS first, lsn, lsn - '0/0' AS last FROM pg_current_wal_flush_lsn() AS lsn, ${SLOT} \gset
SELECT format(E'time=%s\nsegmentBytes=%s\nlongBytes=%s\nlsn=%s\nslot=%s\nend=%s\nmark=%s\nfiles=%s', :'time', :size, :long, :'lsn',
  :first, :last, ${markAt(':last')}, string_agg(name, ' ' ORDER BY name)) FROM pg_ls_waldir()
  WHERE name ~ '^[0-9A-F]{24}$' AND name COLLATE "C" BETWEEN ${segmentAt(':first')} AND ${segmentAt(':last - 1')};
END`

/** Without the slot, the server may have reused a file while it was read. */
const READ = String.raw`${SQL}(cd "$PGDATA/pg_wal"; xargs cat)
[ -n "$(echo "SELECT 1 FROM ${SLOT}" | sql)" ] || { echo 'The server has removed the log meanwhile' >&2; exit 1; }`

const ADVANCE = `${SQL}echo "SELECT FROM pg_replication_slot_advance(:'slot', :'lsn')" | sql -v lsn="$P2P_BACKUP_LSN"`

const END = `${SQL}sql <<'END'
${DROP}
END
[ -z "$P2P_BACKUP_RESETS_LIMIT" ] || sql -c 'ALTER SYSTEM RESET max_slot_wal_keep_size' -c 'SELECT pg_reload_conf()'`

const PIECE = z.object({
  chain: LOG_CHAIN,
  start: z.coerce.number(),
  end: z.coerce.number(),
  time: z.iso.datetime(),
  mark: z.string().optional(),
})
const CHANGE = PIECE.pick({ end: true, time: true }).extend({
  lsn: z.string(),
  mark: z.string().min(1),
  slot: z.coerce.number(),
  segmentBytes: z.coerce.number().positive(),
  longBytes: z.coerce.number(),
  /** The names of the segments from the slot's position on. */
  files: z.string().min(1),
})

/** Gives up a task of the log that makes no progress, even if it cannot be interrupted, so that the next one can begin. */
export function withLogDeadline(
  clock: Clock,
  task: TaskOf<'store_log' | 'scan_log' | 'end_log'>,
  signal: AbortSignal,
  work: (signal: AbortSignal, onProgress: () => void) => Promise<TaskResult>,
): Promise<TaskResult> {
  const limitMs = task.action === 'scan_log' && task.keep ? SILENCE_MS_MAX.pruning : SILENCE_MS_MAX.task
  const expired = new AbortController()
  const late = (): Error => {
    expired.abort(new Error(`The server or the destination did not respond for ${limitMs / MINUTE_MS} minutes`))
    return expired.signal.reason as Error
  }
  // A cancelled task is awaited, so that restic has removed its lock before the next one.
  return abortAfter(clock, limitMs, { signal, late }, (limited, onProgress) =>
    untilAborted(work(limited, onProgress), expired.signal),
  )
}

/** Limits the scripts that only query the server. */
export function withQueryDeadline(clock: Clock, run: ScriptRunner): ScriptRunner {
  return (script) => {
    if (script.line === READ) return run(script)
    const late = (): Error => new Error(`${script.title} did not finish within a minute`)
    return abortAfter(clock, SILENCE_MS_MAX.query, { signal: script.signal, late }, (signal) =>
      run({ ...script, signal }),
    )
  }
}

/** Makes sure that the server keeps its log from now on. */
export async function beginLog(
  run: ScriptRunner,
  { chain = '', next }: NonNullable<TaskOf<'backup'>['log']>,
  signal: AbortSignal,
): Promise<{ chain: string; hasSetLimit: boolean }> {
  const env = { P2P_BACKUP_CHAIN: chain, P2P_BACKUP_NEXT: next }
  const facts = await factsOf(run, { title: 'Creating the replication slot', line: BEGIN, env, signal })
  return { chain: facts['is_kept'] ? chain : next, hasSetLimit: facts['limit'] !== undefined }
}

export function endLog(run: ScriptRunner, resetsLimit: boolean, signal: AbortSignal): Promise<void> {
  const env = { P2P_BACKUP_CHAIN: '', P2P_BACKUP_RESETS_LIMIT: resetsLimit ? '1' : '' }
  return run({ title: 'Dropping the replication slot', line: END, env, signal })
}

interface LogWork {
  run: ScriptRunner
  repository: Repository
  signal: AbortSignal
  onProgress: () => void
}

/** Stores a piece, unless nothing has been committed since the last one, or the server's history is not that of the chain. */
export async function storeLog(work: LogWork, task: TaskOf<'store_log'>): Promise<TaskResult> {
  const { chain, token = '', stored } = task
  const [, mark, snapshot = ''] = /^(\w+)\/(.*)$/.exec(token) ?? []
  if (stored !== undefined && mark !== undefined) return storePiece(work, task, { end: stored, mark }, snapshot)
  const pieces = await listPieces(work.repository)
  if (!pieces) return contentsOf(pieces)
  const last = pieces
    .filter((piece) => piece.chain === chain)
    .sort((a, b) => a.end - b.end)
    .at(-1)
  return { ...contentsOf(pieces), ...(await storePiece(work, task, last, last?.mark === mark ? snapshot : '')) }
}

/** @param snapshot the server's transactions when the last piece was stored */
async function storePiece(
  { run, repository, signal, onProgress }: LogWork,
  { chain, service }: TaskOf<'store_log'>,
  last: Pick<LogPiece, 'end' | 'mark'> | undefined,
  snapshot: string,
): Promise<TaskResult> {
  const { end: stored, mark: lastMark = '' } = last ?? {}
  const env = {
    P2P_BACKUP_CHAIN: chain,
    P2P_BACKUP_TOKEN: snapshot,
    P2P_BACKUP_STORED: String(stored ?? 0),
    P2P_BACKUP_MARK: lastMark,
  }
  const facts = await factsOf(run, { title: 'The query of the server', line: INSPECT, env, signal })
  if (facts['has_slot'] === 't')
    return { log_gap: 'the log could not be stored before it exceeded max_slot_wal_keep_size' }
  if (facts['has_slot'] === 'f') return { log_gap: 'its data was replaced, or its replication slot was dropped' }
  if (facts['has_diverged'])
    return { log_gap: 'its data went back to an earlier state, such as a snapshot of the disk' }
  if (facts['files'] === undefined) {
    const time = PIECE.shape.time.parse(facts['time'])
    return { log: { time, is_changed: false, token: `${lastMark}/${snapshot}`, stored } }
  }
  const { lsn, files, time, mark, ...log } = CHANGE.parse(facts)
  const { end, segmentBytes } = log
  const { start, isLong } = nextPiece(log, stored)
  const names = files.split(' ').slice(start / segmentBytes - Math.floor(log.slot / segmentBytes))
  async function* input(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(names.join(' '))
  }
  const file = { host: service, file: FILE, tags: { chain, start, end, time, mark } }
  await repository.unlocking(() =>
    repository.storeFile(file, async (write, gone) => {
      const archive = segmentArchive(names, segmentBytes, Date.parse(time), (chunk) => write(chunk).then(onProgress))
      await run({ title: 'Reading the log', line: READ, env, input: input(), output: archive.write, signal: gone })
      if (!archive.isComplete()) throw new Error('A segment of the log has an unexpected size')
    }),
  )
  if (isLong)
    await run({ title: 'Advancing the replication slot', line: ADVANCE, env: { ...env, P2P_BACKUP_LSN: lsn }, signal })
  return { log: { time, is_changed: true, token: `${mark}/${facts['token'] ?? ''}`, stored: end } }
}

/** Puts a tar header before each segment. The archive gets no end marker, so that several can be joined. */
function segmentArchive(
  names: readonly string[],
  sizeBytes: number,
  modifiedMs: number,
  to: WriteChunk,
): { write: WriteChunk; isComplete(): boolean } {
  let bytes = 0
  return {
    async write(chunk) {
      for (let done = 0; done < chunk.length; ) {
        const path = names[Math.floor(bytes / sizeBytes)] ?? 'surplus'
        if (bytes % sizeBytes === 0)
          await to(encodeHeaders({ type: TAR_TYPES.file, path, target: '', mode: 0o600, sizeBytes, modifiedMs }))
        const part = chunk.subarray(done, done + sizeBytes - (bytes % sizeBytes))
        await to(part)
        done += part.length
        bytes += part.length
      }
    },
    isComplete: () => bytes === names.length * sizeBytes,
  }
}

/** @returns undefined if the repository is missing */
async function listPieces(repository: Repository): Promise<LogPiece[] | undefined> {
  return (await repository.snapshotsIfExists())?.flatMap(({ id, tags }) => {
    const { data } = PIECE.safeParse(tags)
    return data ? { ...data, id } : []
  })
}

function contentsOf(pieces: readonly LogPiece[] | undefined): TaskResult {
  const spans = spansOf(pieces ?? [])
  const ends = Object.fromEntries(spans.map(({ chain, time }) => [chain, time]))
  return { log_spans: spans, log_ends: ends, is_log_missing: !pieces }
}

export async function scanLog(repository: Repository, keep: TaskOf<'scan_log'>['keep']): Promise<TaskResult> {
  const pieces = await listPieces(repository)
  // Only the machine that has left a lock can tell that it is stale, and that may not be the one that stores the log.
  if (pieces && keep) await repository.unlock()
  const expired = pieces && keep ? expiredPieces(pieces, keep) : []
  for (let done = 0; done < expired.length; done += PRUNED_MAX)
    await repository.prune(expired.slice(done, done + PRUNED_MAX).map(({ id }) => id))
  return contentsOf(pieces)
}

/** @throws if the log does not reach from the copy to the task's time */
export async function openLog(
  repository: Repository,
  { id: base, server, replay }: CopySource['task'],
  onDamage: (damage: LogDamage) => void,
): ReturnType<CopySource['openLog']> {
  if (!server || !replay) return undefined
  const { from } = replay
  const plan = piecesToReplay((await listPieces(repository)) ?? [], server, replay)
  async function* segments(pieces: readonly LogPiece[]): AsyncGenerator<Uint8Array> {
    let reached = from
    for (const { id, time } of pieces) {
      try {
        yield* repository.readFile(id, FILE)
      } catch (cause) {
        if (failureKindOf(cause) === 'damaged') onDamage({ after: reached, until: time })
        const others = `Restore to an earlier time with --at, or backup ${base} alone by its ID`
        throw new Error(`The log cannot be read after ${reached}. ${others}. ${messageOf(cause)}`, { cause })
      }
      if (Date.parse(time) > Date.parse(reached)) reached = time
    }
    yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
  }
  return plan && { segments: segments(plan.pieces), target: plan.target }
}
