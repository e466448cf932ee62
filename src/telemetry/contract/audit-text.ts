import { ownValue } from '../../base/json/own-value.ts'
import type { AuditRecord } from '../../base/logging/audit.ts'

/* The timeline, `p2p audit` and the dashboard all describe an audited action with these words. */

type Described = Pick<AuditRecord, 'act' | 'target' | 'verb' | 'service' | 'node'>

const CONTROL = 'POST /api/dashboard/control-service'
const CONTROL_VERBS: Readonly<Record<string, string>> = { start: 'started', stop: 'stopped', restart: 'restarted' }

/** What each audited route does. `{}` stands for the target. */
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
  'POST /api/projects/{project}/deletion': 'deleted the project {}',
  'PUT /api/secrets': 'imported secrets',
  'PUT /api/secrets/{name}': 'set the secret {}',
  'DELETE /api/secrets/{name}': 'deleted the secret {}',
  'POST /services/{name}/restart': 'restarted {}',
  'POST /services/{name}/exec': 'ran a command in {}',
  'POST /auth/token': 'signed in',
  'POST /auth/session': 'signed in',
  'GET /auth/oidc/callback': 'signed in',
  'POST /auth/refresh': 'renewed a session',
  'DELETE /auth/session': 'signed out',
  'POST /auth/hosts': 'signed in to a host',
  'POST /auth/passkeys/begin': 'started adding a passkey',
  'POST /api/tasks/{task}/retry': 'retried the task {}',
  'POST /api/tasks/{task}/cancel': 'cancelled the task {}',
  'POST /api/tasks/{task}/drop': 'dropped the task {}',
  'POST /api/tasks/{task}/signal': 'sent a signal to the task {}',
  'POST /api/tasks/retry': 'retried tasks',
  'POST /api/tasks/cancel': 'cancelled tasks',
  'POST /api/tasks/drop': 'dropped tasks',
  'POST /api/alerts/acknowledge': 'acknowledged an alert',
  'POST /api/coordinators/add': 'added coordinators',
  'POST /api/coordinators/remove': 'removed coordinators',
  'PUT /api/deployments/{service}': 'deployed {}',
  'POST /api/deployments/{service}/hosts': 'routed hosts to {}',
  'POST /api/deployments/{service}/scale': 'scaled {}',
  'POST /api/deployments/{service}/rollback': 'rolled back {}',
  'POST /api/deployments/{service}/start': 'started {}',
  'POST /api/deployments/{service}/stop': 'stopped {}',
  'POST /api/deployments/{service}/data/keep/plan': 'previewed moving the files of {} into a volume',
  'POST /api/deployments/{service}/data/keep': 'moved the files of {} into a volume',
  'PUT /api/default-backups': 'set the default backups',
  'DELETE /api/default-backups': 'ended the default backups',
  'PUT /api/backups': 'changed backup schedules',
  'POST /api/backups': 'started backup work',
  'PUT /api/backups/{name}': 'scheduled backups of {}',
  'DELETE /api/backups/{name}': 'ended the backups of {}',
  'POST /api/backups/{name}/default': 'gave {} the default backups',
  'POST /api/backups/{name}/run': 'started a backup of {}',
  'POST /api/backups/{name}/verify': 'started to verify a backup of {}',
  'POST /api/backups/{name}/scan': 'searched for backups of {}',
  'POST /api/backups/{name}/restore': 'started a restore of {}',
  'POST /api/backups/{name}/key': 'read the backup key of {}',
  'POST /api/data/upgrades': 'started a database upgrade',
  'POST /api/repairs/plan': 'previewed a repair',
  'POST /api/restores': 'started a restore',
  'POST /api/restores/plan': 'previewed a restore',
  'POST /api/projects': 'created a project',
  'PUT /api/projects/{project}': 'deployed the project {}',
  'DELETE /api/projects/{project}': 'removed the project {}',
  'POST /api/projects/{project}/variables': 'previewed or changed the variables of {}',
  'POST /api/projects/{project}/limits': 'changed the limits of {}',
  'POST /api/projects/{project}/access': 'changed what the project {} may use',
  'POST /api/projects/{project}/copies': 'changed the copies of {}',
  'POST /api/projects/{project}/rollback': 'rolled back the project {}',
  'POST /api/projects/{project}/migrate': 'ran the release commands of {}',
  'POST /api/projects/{project}/undo': 'undid a revision of {}',
  'POST /api/projects/{project}/update': 'updated the images and runtimes of {}',
  'POST /api/projects/{project}/stop': 'stopped the project {}',
  'POST /api/projects/{project}/start': 'started the project {}',
  'POST /api/projects/{project}/restart': 'restarted the project {}',
  'POST /api/projects/{project}/move': 'moved the project {}',
  'POST /api/outdated': 'checked for newer builds',
  'DELETE /api/databases/{service}/sessions/{session}': 'ended the database session {}',
  'POST /api/databases/{service}/url': 'read the URL of the database {}',
  'POST /api/databases/{service}/shell': 'opened a shell in the database {}',
  'POST /api/databases/{service}/reindex': 'rebuilt the indexes of {}',
  'POST /api/databases/{service}/rotate': 'changed the password of {}',
  'POST /api/databases/{service}/switchover': 'started a switchover of {}',
  'POST /api/databases/{service}/rebuild': 'rebuilt a copy of {}',
  'POST /api/databases/{service}/failover': 'forced a failover of {}',
  'POST /api/databases/{service}/export': 'exported the database {}',
  'POST /api/databases/{service}/import': 'imported a dump into {}',
  'POST /api/buckets/{service}/rebuild': 'rebuilt a copy of {}',
  'POST /api/buckets/{service}/recover': 'recovered the bucket {}',
  'PUT /api/previews/{project}': 'set up previews of {}',
  'DELETE /api/previews/{project}': 'turned off the previews of {}',
  'DELETE /api/previews/{project}/{name}': 'removed the preview {}',
  'POST /api/previews/{project}/{name}/examine': 'examined the preview {}',
  'POST /api/previews/{project}/{name}/restart': 'restarted the preview {}',
  'POST /api/proposals/{project}/{id}/approve': 'approved the proposal {}',
  'DELETE /api/proposals/{project}/{id}': 'discarded the proposal {}',
  'POST /api/repos': 'connected a repository',
  'DELETE /api/repos/{name}': 'disconnected the repository of {}',
  'POST /api/repos/{name}/deploy': 'deployed the repository of {}',
  'POST /api/repos/{name}/approve': 'approved a push to {}',
  'POST /api/repos/{name}/file': 'previewed a project file for {}',
  'PUT /api/repos/{name}/file': 'changed the project file of {}',
  'POST /api/repos/{name}/discard': 'discarded a change of {}',
  'POST /api/operations/{id}/cancel': 'cancelled operation {}',
  'POST /api/recovery/confirm': 'confirmed the restored state of the cluster',
  'POST /api/templates/render': 'previewed a template',
  'POST /api/templates/projects': 'created a project from a template',
  'PUT /api/templates/catalogue': 'set the catalogue of templates',
  'DELETE /api/templates/catalogue': 'removed the catalogue of templates',
  'PUT /api/gateways/{id}': 'made {} a gateway',
  'DELETE /api/gateways/{id}': 'removed the gateway {}',
  'PUT /api/zones/{zone}': 'set the DNS zone {}',
  'DELETE /api/zones/{zone}': 'removed the DNS zone {}',
  'PUT /api/hosts': 'set a host',
  'DELETE /api/hosts/{host}': 'removed the host {}',
  'POST /api/hosts/{host}/adopt': 'adopted the host {}',
  'POST /api/hosts/{host}/approve': 'approved the host {}',
  'PUT /api/domain-grants/{domain}/{project}': 'granted a domain to a project: {}',
  'DELETE /api/domain-grants/{domain}/{project}': 'withdrew a domain from a project: {}',
  'PUT /api/default-domain': 'set the default domain',
  'DELETE /api/default-domain': 'removed the default domain',
  'POST /api/certificates': 'added a certificate',
  'DELETE /api/certificates/{name}': 'removed the certificate {}',
  'POST /api/certificates/{name}/renew': 'renewed the certificate {}',
}

/** Says what a successful action has done, without its actor. For example, `stopped greeter on worker-1`. */
export function actionText(record: Described): string {
  const { act, target, verb = '', service, node } = record
  const control = act === CONTROL ? ownValue(CONTROL_VERBS, verb) : undefined
  if (control) return `${control} ${service} on ${node}`

  const sentence = ownValue(SENTENCES, act)
  if (sentence === undefined) {
    const subject = targetText(record)
    return `${act.startsWith('rpc ') ? `called ${act.slice(4)}` : `requested ${act}`}${subject && ` (${subject})`}`
  }

  const { ofService, onNode } = additionsOf(record)
  const text = sentence.replace('{}', () => target ?? 'it')
  return [text, verb && `(${verb})`, ofService && `for ${ofService}`, onNode].filter(Boolean).join(' ')
}

/** Says which start, stop or restart was tried, such as `stop greeter on worker-1`. Undefined for any other action. */
export function attemptText(record: Described): string | undefined {
  return record.act === CONTROL && ownValue(CONTROL_VERBS, record.verb ?? '') ? targetText(record) : undefined
}

/** Names everything that an action concerns, such as `stop greeter on worker-1`. Empty if there is nothing. */
export function targetText(record: Described): string {
  const { ofService, onNode } = additionsOf(record)
  return [record.verb, record.target, ofService, onNode].filter(Boolean).join(' ')
}

/** Returns the parts of the subject that the path does not name. */
function additionsOf({ target = '', service, node }: Described): Record<'ofService' | 'onNode', string | undefined> {
  const named = target.split(' ')
  return {
    ofService: service === undefined || named.includes(service) ? undefined : service,
    onNode: node === undefined || named.includes(node) ? undefined : `on ${node}`,
  }
}
