import { hashOfCredential } from './operator-credential.ts'

/*
 * A command can outlive the session that started it, and the coordinator forgets a session once it has expired. So a change that revokes a
 * user's sessions also revokes one ID that stands for all of that user's expired sessions. The ID names the user and the hour of the change,
 * and reaches the other nodes like any other revoked ID.
 */

const HOUR_MS = 3_600_000
/** Keeps the ID as short as a session ID, because it is published in the coordinator's gossip record. */
const HASH_LENGTH = 15

/** Returns the ID that revokes the sessions of this user that have expired by now. */
export function expiredSessionsId(name: string, nowMs: number): string {
  return prefixOf(name) + Math.floor(nowMs / HOUR_MS)
}

/** Returns the IDs that could have revoked a session since it expired. */
export function expiredSessionIds(name: string, endedMs: number, nowMs: number): string[] {
  const prefix = prefixOf(name)
  const first = Math.floor(endedMs / HOUR_MS)
  // Includes the next hour, in case the coordinator's clock is ahead.
  const length = Math.floor(nowMs / HOUR_MS) - first + 2
  return Array.from({ length }, (_, index) => prefix + (first + index))
}

function prefixOf(name: string): string {
  return `${hashOfCredential(name).slice(0, HASH_LENGTH)}.`
}
