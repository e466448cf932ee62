import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  expiredPieces,
  type LogPiece,
  nextPiece,
  piecesToReplay,
} from '../../../src/databases/engines/postgres/log-pieces.ts'
import { fc } from '../../support/fast-check.ts'

const at = (second: number): string => new Date(second * 1_000).toISOString()
/** A piece is stored at the second that equals its end. */
const piece = (start: number, end: number, chain = 'a') => ({ id: `${start}-${end}`, chain, start, end, time: at(end) })
const PIECES = [piece(0, 5), piece(0, 10), piece(10, 12), piece(10, 20), piece(20, 25), piece(0, 30, 'b')]
const replay = (pieces: typeof PIECES, until: number) =>
  piecesToReplay(pieces, { chain: 'a', lsn: 2 }, { from: at(3), until: at(until), changed: at(25) })

test('pruning keeps only what the kept chains need, and changes no restore', () => {
  const expired = expiredPieces(PIECES, { a: 2 })
  assert.deepEqual(
    expired.map(({ id }) => id),
    ['0-5', '10-12', '0-30'],
  )
  const kept = PIECES.filter((each) => !expired.includes(each))
  for (let until = 3; until < 30; until++) assert.deepEqual(replay(kept, until), replay(PIECES, until))
})

test('a time after the last change stops at that change', () => {
  assert.deepEqual([replay(PIECES, 11)?.target, replay(PIECES, 29)?.target], [at(11), at(25)])
})

test('a missing piece refuses every later time, and names the latest one', () => {
  const damaged = PIECES.filter(({ id }) => id !== '10-20')
  assert.equal(replay(damaged, 12)?.target, at(12))
  for (const until of [13, 22, 29]) assert.throws(() => replay(damaged, until), new RegExp(`can reach is ${at(12)}`))
  assert.throws(() => replay(PIECES.slice(0, 4), 29), /lacks a part of the log/)
})

test('through lost responses and new leaders, every position can be reached, with a number of pieces that follows the amount of log', () => {
  const sizes = { segmentBytes: 16, longBytes: 256 }
  const step = fc.record({
    bytes: fc.oneof(fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: 400 })),
    outcome: fc.constantFrom('stored', 'stored', 'stored', 'failed', 'unanswered', 'new leader'),
    prunes: fc.boolean(),
  })
  fc.assert(
    fc.property(fc.array(step, { minLength: 50, maxLength: 200 }), (steps) => {
      const log = { ...sizes, slot: 1, end: 2 }
      let pieces: LogPiece[] = []
      let stored: number | undefined
      const prune = () => {
        const expired = expiredPieces(pieces, { a: 2 })
        pieces = pieces.filter((each) => !expired.includes(each))
      }
      for (const { bytes, outcome, prunes } of steps) {
        log.end += bytes
        if (outcome === 'failed') continue
        const { start, isLong } = nextPiece(log, outcome === 'new leader' ? undefined : stored)
        assert.ok(start > log.slot - sizes.segmentBytes, 'the server may have removed the segment')
        pieces.push(piece(start, log.end))
        if (outcome !== 'unanswered') stored = log.end
        if (isLong && (outcome !== 'unanswered' || prunes)) log.slot = log.end
        if (prunes) prune()
      }
      prune()
      const end = pieces.at(-1)?.end ?? 0
      assert.ok(pieces.length <= end / sizes.longBytes + sizes.longBytes / sizes.segmentBytes + 2)
      for (let until = 3; until <= end; until += 37) {
        const plan = piecesToReplay(pieces, { chain: 'a', lsn: 2 }, { from: at(2), until: at(until), changed: at(end) })
        assert.equal(plan?.target, at(until))
      }
    }),
  )
})

test('a piece that passes the fork of a later timeline is never replayed, and displaces nothing', () => {
  const on = (timeline: number, fork: number, start: number, end: number) => ({ ...piece(start, end), timeline, fork })
  // The first is from a release that recorded no timelines.
  const kept = [piece(0, 10), on(1, 0, 10, 22), on(2, 22, 20, 25)]
  const late = on(1, 0, 0, 28)
  assert.deepEqual(expiredPieces([...kept, late], { a: 2 }), [late])
  assert.deepEqual(replay([...kept, late], 29), { pieces: kept, target: at(25) })
})
