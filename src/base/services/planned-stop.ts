import { isOnline, type Member } from '../cluster/member.ts'

/** Maximum time that a request or a connection waits for a service that is paused for a move, a backup or a restore. For an update, it waits this long after the pause. */
export const PAUSE_WAIT_MS_MAX = 60_000
/** Maximum number of paused services in a node's gossip record. */
export const PAUSED_MAX = 64

/** Returns the services that a member has paused, unless the member is offline for another reason than a restart. */
export function pausedOn({ status, record }: Member): readonly string[] {
  return isOnline({ status }) || record.isRestarting ? (record.paused ?? []) : []
}

/** Returns those of a member's paused services that it is updating. Their own stop and start deadlines limit that, so requests wait until the end. */
export function updatingOn(member: Member): readonly string[] {
  return pausedOn(member).filter((service) => member.record.updating?.includes(service))
}
