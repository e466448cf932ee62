import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isoTime } from '../../../../src/base/time.ts'
import { piecesToReplay, spansOf } from '../../../../src/databases/engines/postgres/log-pieces.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { reachOf } from '../../../../src/backups/coordinator/log-periods.ts'
import {
  baseFor,
  periodOf,
  recoverable,
  type RecoverableFacts,
} from '../../../../src/backups/coordinator/recoverable.ts'
import { fc } from '../../../support/fast-check.ts'

/* Everything happens at the second that equals its position in the log. */

const at = (second: number): string => isoTime(second * 1_000)
const SERVER = { platform: 'x86_64-gnu', system_id: '1', superuser: 'postgres', path: '' }
const copy = (lsn: number, chain = 'a', major = 15): ServiceBackup => ({
  id: `copy ${lsn}`,
  time: at(lsn),
  format: 'postgres-copy',
  server: { ...SERVER, major_version: major, lsn, chain },
})
const files = (second: number): ServiceBackup => ({
  id: `files ${second}`,
  time: at(second),
  format: 'files',
  major_version: 15,
})
const until = (second: number) => ({ changed: at(second), checked: at(second) })

function ask(backups: ServiceBackup[], ends: RecoverableFacts['ends'], more: Partial<RecoverableFacts> = {}) {
  const receiver = { name: 'db', majorVersion: 15 }
  return recoverable({ record: { backups, log: { chain: 'a', ends } }, ends, receiver, nowMs: 1_000_000, ...more })
}

test('the latest state is the end of the log or a backup of the stopped database, whichever is later', () => {
  const backups = [files(20), copy(10)]
  assert.deepEqual(ask(backups, { a: until(30) }).latest, { backup: copy(10), time: at(30) })
  assert.deepEqual(ask(backups, { a: until(15) }).latest, { backup: files(20), time: at(20) })
})

test('a physical backup does not extend a period whose log was not stored', () => {
  const answer = ask([copy(50), copy(10)], { a: until(30) })
  assert.deepEqual(answer.shown, [{ from: at(10), to: at(30) }])
  assert.equal(baseFor(answer, at(40)), undefined)
  assert.equal(answer.latest?.backup.id, 'copy 50')
  const flushed = ask([copy(50), copy(10)], { a: until(30) }, { openUntil: at(60) })
  assert.deepEqual([baseFor(flushed, at(40)), baseFor(flushed, at(55))], [copy(10), copy(50)])
})

test('a damaged piece ends the period of the backups before it, although it is listed', () => {
  const ends = { a: { ...until(50), readable: { 'copy 10': at(20) } } }
  assert.deepEqual(ask([copy(40), copy(10)], ends).shown, [
    { from: at(40), to: at(50) },
    { from: at(10), to: at(20) },
  ])
})

test('offers the files of another major version only to a service that runs it', () => {
  const backups = [copy(40, 'b', 18), files(35), copy(10)]
  const ends = { a: until(30), b: until(50) }
  const upgraded = ask(backups, ends, { receiver: { name: 'db', majorVersion: 18 } })
  assert.deepEqual(upgraded.shown, [{ from: at(40), to: at(50) }])
  assert.deepEqual([...upgraded.unusable.keys()], ['files 35', 'copy 10'])
  assert.deepEqual(ask(backups, ends).shown, [{ from: at(10), to: at(30) }])
  assert.equal(ask(backups, ends, { receiver: { name: 'db', majorVersion: 17 } }).latest, undefined)
})

test('whatever pieces are lost, a time is shown exactly if a node can replay the log to it', () => {
  const bases = [copy(45), copy(25), copy(5)]
  fc.assert(
    fc.property(fc.subarray([0, 10, 20, 30, 40, 50]), (starts) => {
      const pieces = starts.map((start) => ({ id: '', chain: 'a', start, end: start + 10, time: at(start + 10) }))
      const answer = ask(bases, { a: { ...until(60), reach: reachOf(bases, spansOf(pieces), at(60)) } })
      for (let second = 6; second < 60; second += 2) {
        const time = at(second)
        const base = bases.find((each) => each.time <= time) as ServiceBackup
        const replay = (changed: string | undefined) =>
          piecesToReplay(pieces, { chain: 'a', lsn: base.server?.lsn ?? 0 }, { from: base.time, until: time, changed })
        if (answer.shown.some(({ from, to }) => from <= time && time <= to)) {
          assert.equal(baseFor(answer, time), base)
          assert.equal(replay(periodOf(answer, base)?.changed)?.target, time)
        } else assert.throws(() => replay(at(60)), /lacks a part/)
      }
    }),
  )
})
