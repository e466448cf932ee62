import assert from 'node:assert/strict'
import { test } from 'node:test'
import { expiredPieces, piecesToReplay } from '../../../../src/data/backups/log-pieces.ts'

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
