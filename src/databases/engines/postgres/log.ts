import { z } from 'zod'
import { paddingOf, TAR_BLOCK_BYTES } from '../../../base/binary/tar-block.ts'
import { messageOf } from '../../../base/errors.ts'
import type { WriteChunk } from '../../../base/binary/bytes.ts'
import { type LogDamage, PRUNED_MAX, type TaskOf, type TaskResult } from '../../../backups/contract/backup-task.ts'
import { essential, expiredPieces, type LogPiece, nextPiece, piecesToReplay, spansOf } from './log-pieces.ts'
import { factsOf, type ScriptRunner } from '../service-script.ts'
import { LOG_CHAIN } from '../../../backups/contract/service-backups.ts'
import { fileHeader } from '../../../data/directories/tar-format.ts'
import type { RecoveryInput, LogRepository, LogWork, WriteAheadLog } from '../engine.ts'
import { script } from '../script.ts'

/*
 * Stores PostgreSQL's write-ahead log in pieces of whole segments. A replication slot keeps them in pg_wal until a long piece holds them, so the
 * node needs no state and no second copy. See ADR 42.
 */

const FILE = 'wal.tar'
const FUNCTIONS = script('postgres/scripts/log.sh')

const PIECE = z.object({
  chain: LOG_CHAIN,
  start: z.coerce.number(),
  end: z.coerce.number(),
  time: z.iso.datetime(),
  mark: z.string().optional(),
  timeline: z.coerce.number().optional(),
  fork: z.coerce.number().optional(),
})
const CHANGE = PIECE.pick({ end: true, time: true }).extend({
  lsn: z.string(),
  mark: z.string().min(1),
  timeline: z.coerce.number(),
  fork: z.coerce.number(),
  /** The timeline's history file, in hexadecimal. The first timeline has none. */
  history: z.string(),
  /** The slot's position, or the end of the last piece if an earlier primary has stored that. */
  slot: z.coerce.number(),
  segmentBytes: z.coerce.number().positive(),
  longBytes: z.coerce.number(),
  /** The names of the segments from `slot` on. */
  files: z.string().min(1),
})

const NEW_PRIMARY_GAPS: Partial<Record<string, string>> = {
  early: 'the primary changed before any log was stored after the newest physical backup, or after an upgrade',
  removed: 'the new primary no longer had the log that follows the last stored part',
  forked: 'the former primary had stored a part of the log that the new one never received',
}

export const POSTGRES_LOG: WriteAheadLog = {
  begin: beginLog,
  store: storeLog,
  scan: scanLog,
  open: openLog,
  end: endLog,
}

async function beginLog(
  run: ScriptRunner,
  { chain = '', next }: NonNullable<TaskOf<'backup'>['log']>,
  signal: AbortSignal,
): Promise<{ chain: string; hasSetLimit: boolean }> {
  const env = { P2P_BACKUP_CHAIN: chain, P2P_BACKUP_NEXT: next }
  const facts = await factsOf(run, { title: 'Creating the replication slot', line: `${FUNCTIONS}begin`, env, signal })
  return { chain: facts['is_kept'] ? chain : next, hasSetLimit: facts['limit'] !== undefined }
}

function endLog(run: ScriptRunner, resetsLimit: boolean, signal: AbortSignal): Promise<void> {
  const env = { P2P_BACKUP_CHAIN: '', P2P_BACKUP_RESETS_LIMIT: resetsLimit ? '1' : '' }
  return run({ title: 'Dropping the replication slot', line: `${FUNCTIONS}end`, env, signal })
}

async function storeLog(work: LogWork, task: TaskOf<'store_log'>): Promise<TaskResult> {
  const { chain, token = '', stored, follows_after: copied } = task
  const [, mark, snapshot = ''] = /^(\w+)\/(.*)$/.exec(token) ?? []
  if (stored !== undefined && mark !== undefined) {
    const result = await storePiece(work, task, { end: stored, mark }, snapshot)
    // A new primary has to know more of the last piece than the cursor says.
    if (result.log_gap === undefined || copied === undefined) return result
  }
  const pieces = await listPieces(work.repository)
  if (!pieces) return contentsOf(pieces)
  const last = essential(pieces, chain).at(-1)
  // Only a piece that follows the newest physical backup proves that a new primary has all of that backup's log.
  const mayFollow = last && copied !== undefined && Date.parse(last.time) >= Date.parse(copied)
  const from = last && { ...last, timeline: mayFollow ? last.timeline : undefined }
  return { ...contentsOf(pieces), ...(await storePiece(work, task, from, last?.mark === mark ? snapshot : '')) }
}

/**
 * @param last has a `timeline` if a server on a later one may continue the chain
 * @param snapshot the server's transactions when the last piece was stored
 */
async function storePiece(
  { run, repository, signal, onProgress }: LogWork,
  { chain, service, follows_after: copied }: TaskOf<'store_log'>,
  last: Pick<LogPiece, 'end' | 'mark' | 'timeline'> | undefined,
  snapshot: string,
): Promise<TaskResult> {
  const { end: stored, mark: lastMark = '' } = last ?? {}
  const env = {
    P2P_BACKUP_CHAIN: chain,
    P2P_BACKUP_TOKEN: snapshot,
    P2P_BACKUP_STORED: String(stored ?? 0),
    P2P_BACKUP_MARK: lastMark,
    P2P_BACKUP_TIMELINE: String(last?.timeline ?? 0),
  }
  const facts = await factsOf(run, { title: 'The query of the server', line: `${FUNCTIONS}inspect`, env, signal })
  if (facts['is_standby']) throw new Error('The server is not the primary')
  if (facts['obstacle']) return { log_gap: NEW_PRIMARY_GAPS[facts['obstacle']] }
  if (facts['is_new_primary'] === 't' && copied !== undefined && last?.timeline === undefined)
    return { log_gap: NEW_PRIMARY_GAPS['early'] }
  if (facts['has_slot'] === 't')
    return { log_gap: 'the log could not be stored before it exceeded max_slot_wal_keep_size' }
  if (facts['has_slot'] === 'f') return { log_gap: 'its data was replaced, or its replication slot was dropped' }
  if (facts['has_diverged'])
    return { log_gap: 'its data went back to an earlier state, such as a snapshot of the disk' }
  if (facts['files'] === undefined) {
    const time = PIECE.shape.time.parse(facts['time'])
    return { log: { time, is_changed: false, token: `${lastMark}/${snapshot}`, stored } }
  }
  const { lsn, files, time, mark, timeline, fork, history, ...log } = CHANGE.parse(facts)
  const { end, segmentBytes } = log
  const { start, isLong } = nextPiece(log, stored)
  const names = files.split(' ').slice(start / segmentBytes - Math.floor(log.slot / segmentBytes))
  const input = [Buffer.from(names.join(' '))]
  // No later piece may displace a new primary's first: it claims one byte more, and the slot advances.
  const isFirst = stored !== undefined && stored <= fork
  const tags = { chain, start: isFirst ? start - 1 : start, end, time, mark, timeline, fork }
  const file = { host: service, file: FILE, tags }
  await repository.unlocking(() =>
    repository.storeFile(file, async (write, gone) => {
      if (history !== '') await write(historyArchive(timeline, Buffer.from(history, 'hex'), Date.parse(time)))
      const archive = segmentArchive(names, segmentBytes, Date.parse(time), (chunk) => write(chunk).then(onProgress))
      await run({
        title: 'Reading the log',
        line: `${FUNCTIONS}read_segments`,
        env,
        input,
        output: archive.write,
        signal: gone,
      })
      if (!archive.isComplete()) throw new Error('A segment of the log has an unexpected size')
    }),
  )
  if (isLong || isFirst)
    await run({
      title: 'Advancing the replication slot',
      line: `${FUNCTIONS}advance`,
      env: { ...env, P2P_BACKUP_LSN: lsn },
      signal,
    })
  return { log: { time, is_changed: true, token: `${mark}/${facts['token'] ?? ''}`, stored: end } }
}

/** Every piece has the history, which recovery needs to follow the timelines, because any other piece may be pruned. */
function historyArchive(timeline: number, content: Buffer, modifiedMs: number): Buffer {
  const path = `${timeline.toString(16).toUpperCase().padStart(8, '0')}.history`
  return Buffer.concat([fileHeader(path, content.length, modifiedMs), content, Buffer.alloc(paddingOf(content.length))])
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
        if (bytes % sizeBytes === 0) await to(fileHeader(path, sizeBytes, modifiedMs))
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
async function listPieces(repository: LogRepository): Promise<LogPiece[] | undefined> {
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

async function scanLog(repository: LogRepository, keep: TaskOf<'scan_log'>['keep']): Promise<TaskResult> {
  const pieces = await listPieces(repository)
  // Only the machine that has left a lock can tell that it is stale, and that may not be the one that stores the log.
  if (pieces && keep) await repository.unlock()
  const expired = pieces && keep ? expiredPieces(pieces, keep) : []
  for (let done = 0; done < expired.length; done += PRUNED_MAX)
    await repository.prune(expired.slice(done, done + PRUNED_MAX).map(({ id }) => id))
  return contentsOf(pieces)
}

async function openLog(
  repository: LogRepository,
  { id: base, server, replay }: RecoveryInput['task'],
  onDamage: (damage: LogDamage) => void,
): ReturnType<RecoveryInput['openLog']> {
  if (!server || !replay) return undefined
  const { from } = replay
  const plan = piecesToReplay((await listPieces(repository)) ?? [], server, replay)
  async function* segments(pieces: readonly LogPiece[]): AsyncGenerator<Uint8Array> {
    let reached = from
    for (const { id, time } of pieces) {
      try {
        yield* repository.readFile(id, FILE)
      } catch (cause) {
        if (repository.isDamage(cause)) onDamage({ after: reached, until: time })
        const others = `Restore to an earlier time with --at, or backup ${base} alone by its ID`
        throw new Error(`The log cannot be read after ${reached}. ${others}. ${messageOf(cause)}`, { cause })
      }
      if (Date.parse(time) > Date.parse(reached)) reached = time
    }
    yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
  }
  return plan && { segments: segments(plan.pieces), target: plan.target }
}
