import type { CopiedServer } from '../../../backups/contract/service-backups.ts'
import type { LogSpan } from '../../../backups/contract/backup-task.ts'

/* Pure questions about the stored pieces of a write-ahead log. */

/** A snapshot with the log between two positions. It holds every commit up to `time`, and one after it. */
export interface LogPiece {
  id: string
  chain: string
  start: number
  end: number
  time: string
  /** Identifies the server's history up to `end`. A stored piece may lack it. */
  mark?: string | undefined
  /** The timeline on which it ends, and the position at which that began. A stored piece may lack them. */
  timeline?: number | undefined
  fork?: number | undefined
}

/** The log of a server, as positions in bytes. */
export interface ServerLog {
  /** From where the replication slot keeps it. */
  slot: number
  end: number
  segmentBytes: number
  /** How much of it makes a long piece. */
  longBytes: number
}

/**
 * A short piece continues the last one. A long one repeats everything since the slot's position, which advances after it. The short ones are then
 * pruned, so the number of snapshots follows the amount of log, and not the time.
 * @param stored the end of the last piece, if it is known
 */
export function nextPiece(
  { slot, end, segmentBytes, longBytes }: ServerLog,
  stored = 0,
): { start: number; isLong: boolean } {
  const isLong = end - slot >= longBytes
  const first = isLong || stored > end ? slot : Math.max(slot, stored)
  return { start: first - (first % segmentBytes), isLong }
}

/**
 * Returns the pieces of a chain that no later one contains, in order. A former primary may finish a piece after its successor has continued the
 * chain. If that piece passes the fork, it is left out: no standby had that log, so none of its commits was confirmed.
 */
export function essential(pieces: readonly LogPiece[], chain: string | undefined): LogPiece[] {
  const own = pieces.filter((each) => each.chain === chain)
  const forks = [...new Map(own.map(({ timeline = 0, fork = 0 }) => [timeline, fork]))]
  const isAbandoned = ({ timeline = Infinity, end }: LogPiece): boolean =>
    forks.some(([later, fork]) => later > timeline && end > fork)
  const kept: LogPiece[] = []
  for (const piece of own.filter((each) => !isAbandoned(each)).sort((a, b) => b.end - a.end || a.start - b.start))
    if (piece.start < (kept.at(-1)?.start ?? Infinity)) kept.push(piece)
  return kept.reverse()
}

/** Joins the pieces that follow each other without a hole. */
export function spansOf(pieces: readonly LogPiece[]): LogSpan[] {
  const spans: LogSpan[] = []
  for (const chain of new Set(pieces.map((piece) => piece.chain))) {
    for (const { start, end, time } of essential(pieces, chain)) {
      const last = spans.at(-1)
      if (last?.chain === chain && start <= last.end) Object.assign(last, { end, time })
      else spans.push({ chain, start, end, time })
    }
  }
  return spans
}

/** @param keep the position from which each chain is needed. Other chains are not needed at all */
export function expiredPieces(pieces: readonly LogPiece[], keep: Readonly<Record<string, number>>): LogPiece[] {
  const needed = new Set(
    Object.entries(keep).flatMap(([chain, lsn]) => essential(pieces, chain).filter(({ end }) => end >= lsn)),
  )
  return pieces.filter((piece) => !needed.has(piece))
}

/**
 * Chooses the pieces that bring a physical backup forward. After the last piece, the database has not changed.
 * @returns undefined if nothing was committed after the backup
 * @throws if a piece is missing
 */
export function piecesToReplay(
  all: readonly LogPiece[],
  { chain, lsn }: Pick<CopiedServer, 'chain' | 'lsn'>,
  { from, until, changed = from }: { from: string; until: string; changed?: string | undefined },
): { pieces: LogPiece[]; target: string } | undefined {
  const isAfter = (a: string, b: string): boolean => Date.parse(a) > Date.parse(b)
  const pieces: LogPiece[] = []
  for (const piece of essential(all, chain).filter(({ end }) => end >= lsn)) {
    if (piece.start > (pieces.at(-1)?.end ?? lsn)) break
    pieces.push(piece)
    if (!isAfter(until, piece.time)) return { pieces, target: until }
  }
  const { time = from } = pieces.at(-1) ?? {}
  const reached = isAfter(time, from) ? time : from
  if (isAfter(changed, reached))
    throw new Error(`The repository lacks a part of the log. The latest time that --at can reach is ${reached}`)
  return isAfter(time, from) ? { pieces, target: time } : undefined
}
