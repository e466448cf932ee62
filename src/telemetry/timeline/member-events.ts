import { withVersion } from '../../deploy/contract/deployment.ts'
import type { Member, MemberStatus } from '../../base/cluster/member.ts'
import type { NewTimelineEvent } from '../contract/timeline.ts'
import type { EventRecorder } from './event-store.ts'

/** Records an event when a member's status changes, when it restarts, or when it starts running a different release. */
export function recordMemberEvent(recorder: EventRecorder, member: Member, nowMs: number): void {
  const { record, status } = member
  const { nodeId, softwareVersion } = record
  // A suspect node either recovers or is declared dead within seconds.
  if (status === 'suspect') return
  let isNew = false
  recorder.observe(`member/${nodeId}`, status, (previous) => {
    isNew = true
    return statusEvent(member, previous as MemberStatus, nowMs)
  })
  if (status !== 'alive') return
  recorder.observe(`start/${nodeId}`, String(record.startedAtMs), (previous) =>
    // Skip the restart event if a status event already reports that the node is back.
    previous === undefined || isNew
      ? undefined
      : {
          timeMs: nowMs,
          kind: 'member',
          type: 'node-restarted',
          severity: 'info',
          title: `${nodeId} restarted`,
          nodeId,
        },
  )
  recorder.observe(`program/${nodeId}`, softwareVersion, (previous) =>
    previous === undefined
      ? undefined
      : {
          timeMs: nowMs,
          kind: 'deploy',
          type: 'program-changed',
          severity: 'info',
          title: `${nodeId} now runs P2P Core ${softwareVersion}`,
          detail: `It previously ran ${previous}.`,
          nodeId,
        },
  )
}

/** Records changes in the health of a member's services. */
export function recordHealthEvent(
  recorder: EventRecorder,
  { record: { nodeId, services }, status }: Member,
  nowMs: number,
): void {
  if (status !== 'alive') return
  for (const { name, health, version } of services) {
    // A starting service will shortly become either healthy or failing.
    if (health !== 'healthy' && health !== 'failing') continue
    const common = { timeMs: nowMs, kind: 'health', nodeId, service: name } as const
    recorder.observe(`health/${nodeId}/${name}`, health, (previous) => {
      if (health === 'failing') {
        return {
          ...common,
          type: 'service-failing',
          severity: 'error',
          title: `${withVersion(name, version)} is failing on ${nodeId}`,
        }
      }
      if (previous === undefined) return undefined
      return {
        ...common,
        type: 'service-healthy',
        severity: 'info',
        title: `${withVersion(name, version)} is healthy again on ${nodeId}`,
      }
    })
  }
}

function statusEvent(
  { record: { nodeId, role }, status }: Member,
  previous: MemberStatus | undefined,
  nowMs: number,
): NewTimelineEvent | undefined {
  const common = { timeMs: nowMs, kind: 'member', nodeId } as const
  switch (status) {
    case 'alive':
      if (previous === undefined) {
        return { ...common, type: 'node-joined', severity: 'info', title: `${nodeId} joined as ${role}` }
      }
      return {
        ...common,
        type: 'node-returned',
        severity: 'info',
        title: previous === 'dead' ? `${nodeId} is responding again` : `${nodeId} is back`,
      }
    case 'dead':
      return {
        ...common,
        type: 'node-dead',
        severity: 'error',
        title: `${nodeId} stopped responding`,
        detail: 'No other node can reach it. Its process or machine has stopped, or its network is down.',
      }
    case 'left':
      // Record nothing for a member that left before this coordinator first saw it.
      return previous === undefined
        ? undefined
        : { ...common, type: 'node-left', severity: 'info', title: `${nodeId} shut down cleanly` }
    case 'suspect':
      return undefined
  }
}
