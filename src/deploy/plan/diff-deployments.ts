import { mayHoldCredential } from '../../base/secrets/find-credentials.ts'
import { redactCommand } from '../../base/secrets/redact-command.ts'
import { SERVER_LABEL_PREFIX } from '../../base/services/databases.ts'
import { plural } from '../../base/text/plural.ts'
import { DEPLOYMENT_DEFAULTS } from '../deployment-defaults.ts'
import type { Deployment, DeployPlan, JobRule } from '../contract/deployment.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { secretReference } from '../../base/text/variables.ts'
import { quotaText } from '../../base/services/buckets.ts'
import { secretBehind } from './secret-variables.ts'

export type Change = DeployPlan['changes'][number]

/** Maximum displayed length of a value. */
const TEXT_MAX = 80
/** Fields that are always shown for a new service, even with their default values. */
const ALWAYS_SHOWN: ReadonlySet<string> = new Set(['version', 'artifact', 'count', 'job'])
/** Optional fields, which have no default value and are therefore shown for a new service whenever they are set. */
const UNSET = {
  bucket: undefined,
  check: undefined,
  database: undefined,
  env: undefined,
  inherited: undefined,
  uses: undefined,
  volumes: undefined,
  keep: undefined,
  release: undefined,
  releaseTimeoutMs: undefined,
}
/** Configuration is compared key by key down to this depth. Deeper objects are compared as a whole. */
const DEPTH_MAX = 6

/**
 * Lists the field-by-field differences between two deployments of a service, abbreviated and in a fixed order. Secrets are shown by name,
 * since a deployment does not contain their values. Fields that always differ (generation, author, time) are omitted, as are default values
 * for a new service.
 */
export function diffDeployments(before: Deployment | undefined, after: Deployment): Change[] {
  const from = before ? fieldsOf(before) : new Map<string, string>()
  const to = fieldsOf(after)
  if (!before) {
    for (const [path, text] of fieldsOf({ ...after, ...DEPLOYMENT_DEFAULTS, ...UNSET })) {
      if (!ALWAYS_SHOWN.has(path) && to.get(path) === text) to.delete(path)
    }
  }
  const paths = new Set([...to.keys(), ...from.keys()])
  const compared = before ? [before, after] : [after]
  return [...paths]
    .filter((path) => from.get(path) !== to.get(path))
    .map((path) => ({
      path,
      from: displayText(path, from.get(path), compared),
      to: displayText(path, to.get(path), compared),
    }))
}

/** Abbreviates a value. Hides a secret of either deployment, and whatever may be a credential, because plans end up in build logs. */
function displayText(path: string, value: string | undefined, compared: readonly Deployment[]): string | undefined {
  if (value === undefined) return undefined
  // A deploy token may see a plan, but not the values of project variables.
  if (path.startsWith('variables.')) return '(set for the project)'
  if (path === 'release') return shorten(redactCommand([value]))
  if (path.startsWith('config.'))
    return mayHoldCredential(path.slice('config.'.length), value) ? '(hidden)' : shorten(value)
  if (!path.startsWith('env.')) return shorten(value)

  const name = path.slice('env.'.length)
  if (value === secretReference(name)) return '(secret)'

  const hasSecret = (deployment: Deployment): boolean =>
    secretBehind(deployment, name) !== undefined || ownValue(deployment.env ?? {}, name)?.includes('{secret:') === true
  const isSecret = !/\{(secret|uses):/.test(value) && compared.some(hasSecret)
  return isSecret || mayHoldCredential(name, value) ? '(hidden)' : shorten(value)
}

function serverFields({ database, bucket }: Deployment): Record<string, unknown> {
  return {
    database: database && `${database.kind}:${database.version} (${database.form})`,
    bucket: bucket?.access,
    quota: bucket?.quotaMb && quotaText(bucket.quotaMb),
    copies: (database ?? bucket)?.copies,
  }
}

function fieldsOf(deployment: Deployment): Map<string, string> {
  const { version, artifact, count, placement, reserve, job, granted, isStopped, release, releaseTimeoutMs } =
    deployment
  const fields = new Map<string, string>([
    ['version', version],
    ['artifact', artifact.slice(0, 12)],
    ['state', isStopped ? 'stopped' : 'running'],
    ['count', String(count)],
  ])
  const add = (path: string, value: unknown): void => {
    if (value !== undefined) fields.set(path, typeof value === 'string' ? value : JSON.stringify(value))
  }
  add('project', deployment.project)
  for (const [path, value] of Object.entries(serverFields(deployment))) add(path, value)
  for (const [name, value] of sorted(placement.labels))
    if (!name.startsWith(SERVER_LABEL_PREFIX)) add(`placement.labels.${name}`, value)
  add('placement.spreadBy', placement.spreadBy)
  add('placement.perNodeMax', placement.perNodeMax)
  add('update', updateText(deployment))
  add('healthyFor', seconds(deployment.healthyMs))
  add('deadline', seconds(deployment.deadlineMs))
  add('check', deployment.check && deployment.check.join(', '))
  add('reserve.memoryMb', reserve.memoryMb)
  add('reserve.cpus', reserve.cpus)
  for (const [name, limit] of sorted(deployment.previewLimits ?? {})) add(`previewLimits.${name}`, limit)
  if (deployment.ports && deployment.ports.length > 0) add('ports', deployment.ports.join(', '))
  if (release) add('release', `${release.command}${release.isFromManifest ? ' (from the folder)' : ''}`)
  if (releaseTimeoutMs !== undefined) add('releaseTimeout', seconds(releaseTimeoutMs))
  if (job) add('job', jobText(job))
  for (const { service, healthy } of deployment.dependsOn) add(`dependsOn.${service}`, healthy ? 'healthy' : 'running')
  for (const [name, target] of sorted(deployment.uses ?? {})) add(`uses.${name}`, target)
  for (const [name, volume] of sorted(deployment.volumes ?? {})) add(`volumes.${name}`, volume.name)
  for (const { path, volume } of deployment.keep ?? []) add(`keep.${path}`, volume)
  for (const [name, value] of sorted(deployment.inherited?.env ?? {})) add(`variables.${name}`, value)
  for (const [name, secret] of sorted(deployment.inherited?.secrets ?? {}))
    add(`variables.${name}`, secretText(deployment, secret))
  for (const [name, value] of sorted(deployment.env ?? {})) add(`env.${name}`, value)
  for (const [name, secret] of sorted(deployment.secrets)) add(`secrets.${name}`, secretText(deployment, secret))
  for (const [name, value] of sorted(granted)) add(`granted.${name}`, value)
  addDeep('config', deployment.config, 0)
  return fields

  function addDeep(path: string, value: unknown, depth: number): void {
    if (typeof value !== 'object' || value === null || Array.isArray(value) || depth >= DEPTH_MAX) {
      add(path, value)
      return
    }
    for (const [name, inner] of sorted(value)) addDeep(`${path}.${name}`, inner, depth + 1)
  }
}

function secretText({ secretVersions }: Deployment, secret: string): string {
  const version = secretVersions && ownValue(secretVersions, secret)
  if (version === 0) return `secret ${secret}, not set`
  return version === undefined ? `secret ${secret}` : `secret ${secret}, value ${version}`
}

function updateText({ update, growsBatches }: Deployment): string {
  const pace = (batch: number): string => (growsBatches ? 'in growing batches' : `${batch} at a time`)
  switch (update.kind) {
    case 'rolling':
      return `rolling, ${pace(update.batch)}`
    case 'canary':
      return `canary on ${update.nodes}, watched for ${seconds(update.watchMs)}, then ${pace(update.batch)}`
    case 'all-at-once':
      return 'all at once'
  }
}

function seconds(ms: number): string {
  return `${ms / 1_000} s`
}

function jobText(job: JobRule): string {
  const retries = plural(job.retries, 'retry', 'retries')
  return job.kind === 'once' ? `once, ${retries}` : `${job.schedule} (${job.timeZone}), ${retries}`
}

function sorted<Value>(values: Readonly<Record<string, Value>> | object): [name: string, value: Value][] {
  return Object.entries(values).sort(([a], [b]) => (a < b ? -1 : 1))
}

export function shorten(value: string | undefined): string | undefined {
  return value !== undefined && value.length > TEXT_MAX ? `${value.slice(0, TEXT_MAX - 1)}…` : value
}
