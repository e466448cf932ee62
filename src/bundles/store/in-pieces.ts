import type { Clock } from '../../base/time.ts'
import { CHUNK_BYTES_MAX } from './artifact-source.ts'

const PIECE_BYTES_MIN = 16 * 1_024
/** Pieces shrink if the reader takes longer than this to accept one. */
const PIECE_MS = 1_000

/** Splits chunks into pieces that take about a second each at the reader's pace, so that the receiver sees progress even on a very slow link. */
export async function* inPieces(
  chunks: AsyncIterable<Uint8Array>,
  clock: Clock,
): AsyncGenerator<Uint8Array, void, undefined> {
  let pieceBytes = PIECE_BYTES_MIN
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length; ) {
      const piece = chunk.subarray(at, at + pieceBytes)
      const offeredMs = clock.nowMs()
      yield piece
      at += piece.length
      const fitting = (piece.length * PIECE_MS) / Math.max(1, clock.nowMs() - offeredMs)
      pieceBytes = Math.max(PIECE_BYTES_MIN, Math.min(Math.floor(fitting), pieceBytes * 2, CHUNK_BYTES_MAX))
    }
  }
}
