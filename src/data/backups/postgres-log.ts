import { z } from 'zod'
import { messageOf } from '../../base/errors.ts'
import { TAR_BLOCK_BYTES } from '../../bundles/index.ts'
import { LOG_CHAIN } from '../contract/service-backups.ts'
import { encodeHeaders, TAR_TYPES } from '../directories/tar-format.ts'
import { PRUNED_MAX, type TaskOf, type TaskResult } from './backup-task.ts'
import { expiredPieces, type LogPiece, nextPiece, piecesToReplay } from './log-pieces.ts'
import type { CopySource } from './postgres-copy.ts'
import { CONNECTION } from './postgres-tools.ts'
import type { Repository, WriteChunk } from './repository.ts'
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

const SQL = String.raw`${COMMON}${CONNECTION}
sql() { psql -XqAtw -v ON_ERROR_STOP=1 -v slot="p2p_log_$P2P_BACKUP_CHAIN" -d postgres "$@"; }
`
const NOW = `to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`
const SLOT = `pg_replication_slots WHERE slot_name = :'slot' AND restart_lsn IS NOT NULL AND wal_status <> 'lost'`
const DROP = String.raw`SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^p2p_log_' AND slot_name <> :'slot';`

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
 */
const INSPECT = String.raw`${SQL}sql -v token="$P2P_BACKUP_TOKEN" <<'END'
SET synchronous_commit = local; SET default_transaction_isolation = 'read committed'; SET default_transaction_read_only = off; SET statement_timeout = 0;
SELECT ${NOW} AS time, setting AS size, EXISTS (SELECT FROM ${SLOT}) AS is_kept,
  EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :'slot') AS has_slot FROM pg_settings WHERE name = 'wal_segment_size' \gset
\if :is_kept
\else
  \echo has_slot=:has_slot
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
SELECT restart_lsn AS first, pg_current_wal_flush_lsn() AS last FROM ${SLOT} \gset
SELECT format(E'time=%s\nsegmentBytes=%s\nlongBytes=%s\nlsn=%s\nslot=%s\nend=%s\nfiles=%s', :'time', :size, :long, :'last',
  :'first'::pg_lsn - '0/0', :'last'::pg_lsn - '0/0', string_agg(name, ' ' ORDER BY name)) FROM pg_ls_waldir()
  WHERE name ~ '^[0-9A-F]{24}$' AND name COLLATE "C" BETWEEN pg_walfile_name(:'first'::pg_lsn + 1) AND pg_walfile_name(:'last'::pg_lsn - 1);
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
})
const CHANGE = PIECE.pick({ end: true, time: true }).extend({
  lsn: z.string(),
  slot: z.coerce.number(),
  segmentBytes: z.coerce.number().positive(),
  longBytes: z.coerce.number(),
  /** The names of the segments from the slot's position on. */
  files: z.string().min(1),
})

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

/** Stores a piece, unless nothing has been committed since the last one. */
export async function storeLog(
  run: ScriptRunner,
  repository: Repository,
  { chain, token = '', stored, service }: TaskOf<'store_log'>,
  signal: AbortSignal,
): Promise<TaskResult> {
  const env = { P2P_BACKUP_CHAIN: chain, P2P_BACKUP_TOKEN: token }
  const facts = await factsOf(run, { title: 'The query of the server', line: INSPECT, env, signal })
  if (facts['has_slot'] === 't')
    return { log_gap: 'the log could not be stored before it exceeded max_slot_wal_keep_size' }
  if (facts['has_slot'] === 'f') return { log_gap: 'its data was replaced, or its replication slot was dropped' }
  if (facts['files'] === undefined)
    return { log: { time: PIECE.shape.time.parse(facts['time']), is_changed: false, token, stored } }
  const { lsn, files, time, ...log } = CHANGE.parse(facts)
  const { end, segmentBytes } = log
  const { start, isLong } = nextPiece(log, stored)
  const names = files.split(' ').slice(start / segmentBytes - Math.floor(log.slot / segmentBytes))
  async function* input(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(names.join(' '))
  }
  await repository.storeFile({ host: service, file: FILE, tags: { chain, start, end, time } }, async (write, gone) => {
    const archive = segmentArchive(names, segmentBytes, Date.parse(time), write)
    await run({ title: 'Reading the log', line: READ, env, input: input(), output: archive.write, signal: gone })
    if (!archive.isComplete()) throw new Error('A segment of the log has an unexpected size')
  })
  if (isLong)
    await run({ title: 'Advancing the replication slot', line: ADVANCE, env: { ...env, P2P_BACKUP_LSN: lsn }, signal })
  return { log: { time, is_changed: true, token: facts['token'], stored: end } }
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

async function listPieces(repository: Repository): Promise<LogPiece[]> {
  return (await repository.snapshots('ignore')).flatMap(({ id, tags }) => {
    const { data } = PIECE.safeParse(tags)
    return data ? { ...data, id } : []
  })
}

export async function scanLog(repository: Repository, keep: TaskOf<'scan_log'>['keep']): Promise<TaskResult> {
  const pieces = await listPieces(repository)
  const expired = keep ? expiredPieces(pieces, keep) : []
  for (let done = 0; done < expired.length; done += PRUNED_MAX)
    await repository.prune(expired.slice(done, done + PRUNED_MAX).map(({ id }) => id))
  const ends = pieces.toSorted((a, b) => a.end - b.end).map(({ chain, time }) => [chain, time] as const)
  return { log_ends: Object.fromEntries(ends) }
}

/** @throws if the log does not reach from the copy to the task's time */
export async function openLog(
  repository: Repository,
  { id: base, server, replay }: CopySource['task'],
): ReturnType<CopySource['openLog']> {
  if (!server || !replay) return undefined
  const { from } = replay
  const plan = piecesToReplay(await listPieces(repository), server, replay)
  async function* segments(pieces: readonly LogPiece[]): AsyncGenerator<Uint8Array> {
    let reached = from
    for (const { id, time } of pieces) {
      try {
        yield* repository.readFile(id, FILE)
      } catch (cause) {
        const others = `Restore to an earlier time with --at, or backup ${base} alone by its ID`
        throw new Error(`The log cannot be read after ${reached}. ${others}. ${messageOf(cause)}`, { cause })
      }
      if (Date.parse(time) > Date.parse(reached)) reached = time
    }
    yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
  }
  return plan && { segments: segments(plan.pieces), target: plan.target }
}
