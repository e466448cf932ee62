import type { AuditRecord } from '../../base/logging/audit.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { actionText, attemptText, targetText } from '../contract/audit-text.ts'
import type { EventRecorder } from './event-store.ts'
import { displayName } from './deployment-events.ts'

/** What each ACME request asks for, as shown in refusal and failure events. */
const ACME_REQUESTS: Readonly<Record<string, string>> = {
  'POST /acme/new-account': 'ACME account request',
  'POST /acme/new-order': 'ACME certificate request',
  'POST /acme/challenge/{id}/{index}/{type}': 'ACME certificate request',
  'POST /acme/order/{id}/finalize': 'ACME certificate request',
  'POST /acme/revoke-cert': 'ACME revocation request',
}

/**
 * Audited actions that are not recorded on the timeline. Some are omitted because their effect is recorded as a separate event. Others are too
 * frequent, such as the sign-in that precedes every command.
 */
const IGNORED_ACTIONS: ReadonlySet<string> = new Set([
  'POST /auth/token',
  'POST /auth/session',
  'POST /auth/refresh',
  'DELETE /auth/session',
  'GET /auth/oidc/callback',
  'POST /auth/passkeys/begin',
  'POST /api/alerts/acknowledge',
  'PUT /api/deployments/{service}',
  'POST /api/deployments/{service}/scale',
  'POST /api/deployments/{service}/rollback',
  'POST /api/deployments/{service}/start',
  'POST /api/deployments/{service}/stop',
  'rpc upgrades/begin',
  'rpc deploy_agent/control_service',
])

/** Records a user's privileged action on the timeline, whether or not it was allowed. A node's action is recorded only if it was refused. */
export function recordAuditEvent(recorder: EventRecorder, record: AuditRecord): void {
  const { phase, outcome, act, who, service, node, from, detail, traceId, time } = record
  const isRefused = outcome === 'refused'
  if (phase !== 'outcome' || (!isRefused && (IGNORED_ACTIONS.has(act) || !who.startsWith('person:')))) return
  const name = who.startsWith('person:') ? displayName(who) : (/^(?:node|acme):(.+)/.exec(who)?.[1] ?? 'Someone')
  const where = from === undefined ? '' : `From ${from}`
  const common = {
    timeMs: Date.parse(time),
    kind: 'person',
    type: 'person-acted',
    traceId,
  } as const
  if (outcome === 'succeeded') {
    // A project's members read the events of its services, so those must not list the attempts of strangers.
    const subject = { ...(service && { service }), ...(node && { nodeId: node }) }
    const title = `${name} ${actionText(record)}`
    recorder.record({ ...common, ...subject, severity: 'info', title, detail: where || undefined })
    return
  }
  const end = isRefused ? 'was refused' : 'failed'
  const attempt = isRefused ? undefined : attemptText(record)
  const why = [where, detail].filter(Boolean).join(': ')
  recorder.record({
    ...common,
    severity: 'warning',
    title: attempt
      ? `${name} failed to ${attempt}`
      : `${name} ${end}: ${actionName(act)}${targetSuffix(targetText(record))}`,
    detail: why || undefined,
  })
}

/** How many identical records become events in a period. */
const REFUSAL_LIMIT = { count: 1, periodMs: 3_600_000 } as const
const CALL_LIMIT = { count: 10, periodMs: 60_000 } as const
const PERIODS_MAX = 1_000

/**
 * Suppresses repeated refusals and calls, which would crowd out all other events. A service account with a revoked token may retry every few
 * seconds for months, and a program may call a method thousands of times a second. The audit log still has the records.
 */
export class RepeatFilter {
  /** The current period of each caller, action and outcome. The oldest comes first. */
  readonly #periods = new Map<string, { startMs: number; count: number }>()

  isRepeated({ outcome, who, act, target, from, detail, time }: AuditRecord): boolean {
    const isCall = outcome !== undefined && act.startsWith('rpc ')
    if (outcome !== 'refused' && !isCall) return false

    const limit = outcome === 'refused' ? REFUSAL_LIMIT : CALL_LIMIT
    const key = JSON.stringify([outcome, who, act, target, from, detail])
    const timeMs = Date.parse(time)
    const period = this.#periods.get(key)
    // Use the absolute difference, so that a temporarily wrong clock does not suppress later events.
    if (period && Math.abs(timeMs - period.startMs) < limit.periodMs) return ++period.count > limit.count

    this.#periods.delete(key)
    this.#periods.set(key, { startMs: timeMs, count: 1 })
    const [oldest] = this.#periods.keys()
    if (this.#periods.size > PERIODS_MAX && oldest !== undefined) this.#periods.delete(oldest)
    return false
  }
}

function actionName(act: string): string {
  return ownValue(ACME_REQUESTS, act) ?? act.replace(/^rpc /, '')
}

function targetSuffix(target: string): string {
  return target === '' ? '' : ` (${target})`
}
