import type { NodeId } from '../../base/cluster/identity.ts'
import type { Effect, ProblemCause, ProblemParts } from '../contract/problem.ts'
import type { EventSeverity } from '../contract/timeline.ts'

/** The part of a problem that is stored with its alert. */
export interface Condition {
  /** An ID of the form `<rule>/<subject>`. It stays the same for as long as the problem lasts. */
  id: string
  /** Absent if it was not recorded. */
  cause?: ProblemCause | undefined
  severity: EventSeverity
  title: string
  /** The title without the name of the service or node. */
  brief?: string | undefined
  detail: string
  nodeId?: NodeId | undefined
  service?: string | undefined
  /** The host that clients cannot reach. */
  host?: string | undefined
  remedy?: string | undefined
  parts?: ProblemParts | undefined
  effects?: readonly Effect[] | undefined
  /** When the problem began, if known. The delay before the alert fires is measured from this time, not from when the problem was detected. */
  sinceMs?: number
}

/** A problem tracked from onset to resolution. Times are Unix milliseconds. This type is also the storage format. */
export interface Alert extends Condition {
  rule: string
  state: 'pending' | 'firing' | 'resolved'
  /** When the problem began. */
  sinceMs: number
  /** When the problem was last observed. */
  seenMs: number
  /** Set while the alert is still firing although its problem is absent, which is the case during the quiet period. */
  isCleared?: true
  /** The times at which the alert most recently started firing, oldest first. */
  firedMs: number[]
  resolvedMs?: number | undefined
  /** When the last notification was sent; undefined if none has been sent since the alert fired. */
  toldMs?: number | undefined
  /** Set if it has been sent as an error since it fired, so that targets for errors also get its resolution. */
  wasSentAsError?: true
  acknowledged?: { by: string; atMs: number; note?: string | undefined } | undefined
}

/** The reason for a notification. */
export type NoticeType = 'fired' | 'escalated' | 'reminder' | 'resolved'

export interface AlertNotice {
  type: NoticeType
  alert: Alert
}

/** A shared alert that has been announced now affects other services, so it begins or ends for some projects. */
export interface EffectChange {
  alert: Alert
  before: readonly Effect[]
}
