import assert from 'node:assert/strict'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { EventTable } from '../../../../src/telemetry/timeline/thread/event-table.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** The schema as release 3.0.0 creates it. */
const RELEASED_SCHEMA = `
CREATE TABLE events (
  id INTEGER PRIMARY KEY AUTOINCREMENT, time INTEGER NOT NULL, kind TEXT NOT NULL, severity TEXT NOT NULL,
  node TEXT NOT NULL, service TEXT NOT NULL, title TEXT NOT NULL, detail TEXT NOT NULL, trace TEXT NOT NULL
) STRICT;
CREATE INDEX events_by_time ON events (time, id);
CREATE INDEX events_of_kind ON events (kind, id);
CREATE TABLE states (key TEXT PRIMARY KEY, state TEXT NOT NULL, used INTEGER NOT NULL) STRICT, WITHOUT ROWID;
PRAGMA user_version = 1;
`
const RELEASED_INSERT =
  'INSERT INTO events (time, kind, severity, node, service, title, detail, trace) VALUES (?, ?, ?, ?, ?, ?, ?, ?)'

test('converts the timeline of release 3.0.0, whose wording gives the types and causes', (t) => {
  const path = join(temporaryDirectory(t, 'p2p-events-'), 'events.db')
  const ended = 'web ended and is started again on w1'
  const stored = [
    ['health', ended, 'it uses 757.6 MiB; limits.memoryMb in manifest.json is 128', 'service-ended', 'out-of-memory'],
    ['health', ended, 'it has 303 processes; limits.processes in manifest.json is 40', 'service-ended', 'limit'],
    ['health', ended, 'its health check (http) failed: it answered 500', 'service-ended', 'health-check'],
    ['health', 'web was given up on w1', 'it ended with exit code 1: ENOSPC', 'service-given-up', 'disk'],
    ['health', ended, 'it was ended by SIGKILL', 'service-ended', 'exit'],
    ['health', 'web 1.0.0 fails on w1', '', 'service-failing', undefined],
    ['member', 'w1 does not answer any more', 'health check', 'node-dead', undefined],
    ['deploy', 'web 1.0.0 is deployed', '', 'deployed', undefined],
  ] as const
  const released = new DatabaseSync(path)
  released.exec(RELEASED_SCHEMA)
  for (const [kind, title, detail] of stored)
    released.prepare(RELEASED_INSERT).run(1, kind, 'warning', 'w1', 'web', title, detail, '')
  released.close()

  const first = new EventTable({ path })
  const event = { timeMs: 2, kind: 'health', severity: 'error', title: ended, detail: 'health check' } as const
  first.commit({ events: [{ ...event, type: 'service-given-up', cause: 'limit' }], states: [] })
  first.close()

  const table = new EventTable({ path })
  t.after(() => table.close())
  const { events } = table.after({ filter: {}, after: 0, limit: 10 })
  assert.deepEqual(
    events.map(({ type, cause }) => [type, cause]),
    [...stored.map((each) => each.slice(3)), ['service-given-up', 'limit']],
  )
})
