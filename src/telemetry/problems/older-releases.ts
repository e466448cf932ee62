import { causeOfOutput, type FailureCause } from '../../base/services/failure-cause.ts'
import type { EventKind, EventSeverity, EventType } from '../contract/timeline.ts'

/*
 * The only place that recognises P2P Core's own wording. Older releases reported failures without a cause code, and stored events without a
 * type. Do not reword these strings.
 */

const OLD_REASONS: readonly [FailureCause, RegExp][] = [
  ['out-of-memory', /memory limit|limits\.memoryMb/i],
  ['limit', /limits\.\w+ i[ns] /],
  ['health-check', /health check/i],
  ['stopped', /stopped by a user|a person stopped it/i],
  ['bundle-missing', /Bundle \w+ is missing on the coordinator/],
]

/** Infers the cause of a failure that an older node reported, or that an older coordinator stored. */
export function causeOfOldReason(reason: string): FailureCause | undefined {
  return OLD_REASONS.find(([, pattern]) => pattern.test(reason))?.[0] ?? causeOfOutput(reason)
}

/** Messages from a node's `Services` logger, and the outcome that each one reports. */
export const SERVICE_EXIT_MESSAGES: ReadonlyMap<string, 'restarting' | 'given-up' | 'stopping'> = new Map([
  ['A service ended and is started again', 'restarting'],
  ['A service is not started again', 'given-up'],
  ['A service is ended', 'stopping'],
])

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

export function typeOfUntypedEvent(event: { kind: EventKind; severity: EventSeverity; title: string }): EventType {
  const { kind, severity, title } = event
  const found = TYPES.find(([ofKind, pattern]) => ofKind === kind && pattern.test(title))
  return found?.[2] ?? (severity === 'error' ? 'deploy-failed' : 'deploy-started')
}

/** Whether the reason for an exit describes a crash. Nodes before 3.16 do not say so in a field. */
export function isOldCrash(reason: string): boolean {
  return !/^exited with code 0|^killed by SIG(?:KILL|TERM|INT|HUP|QUIT)|machine had no memory left/.test(reason)
}
