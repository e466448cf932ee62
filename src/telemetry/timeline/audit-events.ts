import type { AuditRecord } from '../../base/logging/audit.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { EventRecorder } from './event-store.ts'
import { displayName } from './deployment-events.ts'

/** Readable descriptions of the most common actions. `{}` stands for the target. */
const SENTENCES: Readonly<Record<string, string>> = {
  'POST /auth/link': 'created a sign-in link',
  'POST /auth/revoke': 'revoked an access token',
  'POST /api/nodes/{id}/approve': 'approved {}',
  'POST /api/nodes/{id}/reject': 'rejected {}',
  'POST /api/nodes/{id}/drain': 'drained {}',
  'POST /api/nodes/{id}/undrain': 'undrained {}',
  'POST /api/deployments/{service}/move': 'moved {} to another node',
  'POST /api/deployments/{service}/data/export': 'started an export of the data of {}',
  'POST /api/deployments/{service}/data/import': 'started an import of the data of {}',
  'POST /api/buckets/{service}/import': 'started to copy a volume into {}',
  'POST /api/data/{service}/{id}/restore': 'restored the unused data {}',
  'DELETE /api/data/{service}/{id}': 'deleted the unused data {}',
  'DELETE /api/nodes/{id}': 'removed {} from the cluster',
  'DELETE /api/nodes/{id}/certificates': 'revoked the certificates of {}',
  'POST /api/tokens': 'created a join token',
  'DELETE /api/tokens/{id}': 'revoked the join token {}',
  'POST /api/acme/credentials': 'created an ACME credential',
  'DELETE /api/acme/credentials/{kid}': 'revoked the ACME credential {}',
  'POST /api/nodes/{id}/ban': 'banned {}',
  'DELETE /api/nodes/{id}/ban': 'unbanned {}',
  'POST /api/ca/rotation': 'started a CA rotation',
  'POST /api/ca/rotation/finish': 'continued the CA rotation without the missing nodes',
  'POST /api/users': 'added a user',
  'PUT /api/users/{name}/role': 'changed the role of {}',
  'POST /api/users/{name}/reset': 'reset the user {}',
  'DELETE /api/users/{name}': 'removed the user {}',
  'POST /auth/invitation': 'accepted an invitation',
  'PUT /auth/password': 'changed their password',
  'DELETE /auth/sessions/{id}': 'revoked a session',
  'POST /auth/totp': 'started setting up an authenticator app',
  'PUT /auth/totp': 'added an authenticator app as a second factor',
  'POST /auth/totp/remove': 'removed their authenticator app',
  'POST /auth/passkeys': 'added a passkey',
  'DELETE /auth/passkeys/{id}': 'removed a passkey',
  'DELETE /api/logs': 'deleted log lines',
  'POST /api/alerts/silences': 'silenced alerts',
  'DELETE /api/alerts/silences/{id}': 'ended an alert silence',
  'POST /api/alerts/test': 'sent a test alert',
  'POST /api/alerts/targets': 'set an alert target',
  'DELETE /api/alerts/targets/{name}': 'removed an alert target',
  'POST /api/artifacts': 'uploaded a bundle',
  'DELETE /api/deployments/{service}': 'removed {}',
  'POST /api/deployments/{service}/restart': 'restarted {}',
  'POST /api/dashboard/control-service': 'changed a service',
  'POST /api/projects/{project}/deletion': 'deleted the project {}',
  'PUT /api/secrets': 'imported secrets',
  'PUT /api/secrets/{name}': 'set the secret {}',
  'DELETE /api/secrets/{name}': 'deleted the secret {}',
}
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
])

/** Records a user's privileged action on the timeline, whether or not it was allowed. A node's action is recorded only if it was refused. */
export function recordAuditEvent(recorder: EventRecorder, record: AuditRecord): void {
  const { phase, outcome, act, who, target, from, detail, traceId, time } = record
  const isRefused = outcome === 'refused'
  if (phase !== 'outcome' || (!isRefused && (IGNORED_ACTIONS.has(act) || !who.startsWith('person:')))) return
  const name = who.startsWith('person:') ? displayName(who) : (/^(?:node|acme):(.+)/.exec(who)?.[1] ?? 'Someone')
  const sentence = ownValue(SENTENCES, act)?.replace('{}', target ?? 'it') ?? genericActionText(act, target)
  const where = from === undefined ? '' : `From ${from}`
  // The target lists the route's parameters, and the service comes first.
  const isAboutService = outcome === 'succeeded' && /\/(?:deployments|data)\/\{service\}/.test(act)
  const service = isAboutService ? target?.split(' ')[0] : undefined
  const common = {
    timeMs: Date.parse(time),
    kind: 'person',
    type: 'person-acted',
    traceId,
    ...(service && { service }),
  } as const
  if (outcome === 'succeeded') {
    recorder.record({ ...common, severity: 'info', title: `${name} ${sentence}`, detail: where || undefined })
    return
  }
  const end = isRefused ? 'was refused' : 'failed'
  const why = [where, detail].filter(Boolean).join(': ')
  recorder.record({
    ...common,
    severity: 'warning',
    title: `${name} ${end}: ${actionName(act)}${targetSuffix(target)}`,
    detail: why || undefined,
  })
}

/** An identical refusal is recorded again only after this long. */
const SAME_REFUSAL_MS = 3_600_000
const REFUSALS_MAX = 1_000

/**
 * Suppresses repeated refusals. A service account with a revoked token may retry every few seconds for months, which would crowd out all other
 * events. The audit log still records every refusal.
 */
export class RefusalDeduplicator {
  /** The time at which each refusal was last recorded. The map is keyed by caller and action, and the oldest entry comes first. */
  readonly #recordedMs = new Map<string, number>()

  isRepeated({ outcome, who, act, target, from, detail, time }: AuditRecord): boolean {
    if (outcome !== 'refused') return false
    const refusal = JSON.stringify([who, act, target, from, detail])
    const timeMs = Date.parse(time)
    // Use the absolute difference, so that a temporarily wrong clock does not suppress later events.
    if (Math.abs(timeMs - (this.#recordedMs.get(refusal) ?? Number.NEGATIVE_INFINITY)) < SAME_REFUSAL_MS) return true
    this.#recordedMs.delete(refusal)
    this.#recordedMs.set(refusal, timeMs)
    const [oldest] = this.#recordedMs.keys()
    if (this.#recordedMs.size > REFUSALS_MAX && oldest !== undefined) this.#recordedMs.delete(oldest)
    return false
  }
}

function genericActionText(act: string, target: string | undefined): string {
  return act.startsWith('rpc ')
    ? `called ${act.slice(4)}${targetSuffix(target)}`
    : `requested ${act}${targetSuffix(target)}`
}

function actionName(act: string): string {
  return ownValue(ACME_REQUESTS, act) ?? act.replace(/^rpc /, '')
}

function targetSuffix(target: string | undefined): string {
  return target === undefined ? '' : ` (${target})`
}
