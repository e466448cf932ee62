import type { DatabaseSync } from 'node:sqlite'
import { causeOfOutput } from '../../../base/services/failure-cause.ts'
import { useSchema } from '../../../base/services/prepare-database.ts'
import {
  EVENT_CAUSES,
  type EventCause,
  type EventKind,
  type EventSeverity,
  type EventType,
} from '../../contract/timeline.ts'

/* The migrations of the timeline's database, which run in its thread. `user_version` stays 1, because 3.20 opens no other version. */

const FIRST_SCHEMA = `
CREATE TABLE events (
  id INTEGER PRIMARY KEY AUTOINCREMENT, time INTEGER NOT NULL, kind TEXT NOT NULL, severity TEXT NOT NULL,
  node TEXT NOT NULL, service TEXT NOT NULL, title TEXT NOT NULL, detail TEXT NOT NULL, trace TEXT NOT NULL
) STRICT;
CREATE INDEX events_by_time ON events (time, id);
CREATE INDEX events_of_kind ON events (kind, id);
CREATE TABLE states (key TEXT PRIMARY KEY, state TEXT NOT NULL, used INTEGER NOT NULL) STRICT, WITHOUT ROWID;
PRAGMA user_version = 1;
`

/** A row of the table. */
export interface EventRow {
  id: number
  time: number
  kind: EventKind
  severity: EventSeverity
  node: string
  service: string
  title: string
  detail: string
  trace: string
  type: EventType
  cause: EventCause | ''
}

/** Step 1 creates the tables. No step writes to a file that needs none, so that it opens on a full disk. */
export function applySchemaSteps(db: DatabaseSync): void {
  useSchema(db, 1, FIRST_SCHEMA)
  addColumns(db)
  inferTypes(db)
}

/** Step 2. */
function addColumns(db: DatabaseSync): void {
  const column = db.prepare("SELECT 1 FROM pragma_table_info('events') WHERE name = ?")
  for (const name of ['type', 'cause'])
    if (!column.get(name)) db.exec(`ALTER TABLE events ADD COLUMN ${name} TEXT NOT NULL DEFAULT ''`)
}

/** Step 3. Release 3.0.0 stored neither types nor causes, so they follow from its wording. Its events are the first in the table. */
function inferTypes(db: DatabaseSync): void {
  if (db.prepare('SELECT type FROM events ORDER BY id LIMIT 1').get()?.['type'] !== '') return

  db.function('type_of', (kind, severity, title) => typeOf({ kind, severity, title } as EventRow))
  db.function('cause_of', (detail) => causeOf(detail as string))
  try {
    db.exec(`
      UPDATE events SET type = type_of(kind, severity, title), cause = iif(kind = 'health' AND detail != '', cause_of(detail), '')
      WHERE type = ''`)
  } catch {
    // The events can still be read on a full disk. The next start tries again.
  }
}

const TYPES: readonly [kind: EventKind, title: RegExp, type: EventType][] = [
  ['member', / does not answer any more$/, 'node-dead'],
  ['member', / was stopped, and said so$/, 'node-left'],
  ['member', / joined as /, 'node-joined'],
  ['member', / asks to join as /, 'join-requested'],
  ['member', / started again$/, 'node-restarted'],
  ['member', /./, 'node-returned'],
  ['certificate', / was revoked$/, 'certificate-revoked'],
  ['certificate', / was renewed$/, 'certificate-renewed'],
  ['certificate', / was issued$/, 'certificate-issued'],
  ['certificate', /./, 'ca-rotated'],
  ['health', / ended and is started again on /, 'service-ended'],
  ['health', / was given up on /, 'service-given-up'],
  ['health', / is ended by its node on /, 'service-ending'],
  ['health', / is healthy again on /, 'service-healthy'],
  ['health', /./, 'service-failing'],
  ['deploy', / now runs P2P Core /, 'program-changed'],
  ['deploy', / began to change the nodes to P2P Core /, 'upgrade-started'],
  ['deploy', /^All nodes run P2P Core /, 'upgrade-succeeded'],
  ['deploy', / P2P Core /, 'upgrade-failed'],
  ['deploy', / is deployed$/, 'deployed'],
  ['deploy', / stopped /, 'service-stopped'],
  ['deploy', / started /, 'service-started'],
  ['log', /./, 'errors-logged'],
  ['alert', /^Over: /, 'alert-resolved'],
  ['alert', / takes care of: /, 'alert-acknowledged'],
  ['alert', /./, 'alert-fired'],
  ['person', /./, 'person-acted'],
]

function typeOf({ kind, severity, title }: EventRow): EventType {
  const found = TYPES.find(([ofKind, pattern]) => ofKind === kind && pattern.test(title))
  return found?.[2] ?? (severity === 'error' ? 'deploy-failed' : 'deploy-started')
}

const CAUSES: readonly [EventCause, RegExp][] = [
  ['out-of-memory', /memory limit|limits\.memoryMb/i],
  ['limit', /limits\.\w+ i[ns] /],
  ['health-check', /health check/i],
]

function causeOf(reason: string): EventCause {
  const cause = CAUSES.find(([, pattern]) => pattern.test(reason))?.[0] ?? causeOfOutput(reason)
  return EVENT_CAUSES.find((each) => each === cause) ?? 'exit'
}
