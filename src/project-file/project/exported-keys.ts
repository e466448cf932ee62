import { secretReference } from '../../base/text/variables.ts'
import type { ApiDeployment, ApiHost } from '../../api/types.ts'
import { serverLabel } from '../../base/services/databases.ts'
import { toCamelCase } from '../../base/json/field-names.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { DATABASE_START_MS } from '../../databases/engines/manifest.ts'
import { DEPLOYMENT_DEFAULTS } from '../../deploy/index.ts'
import { missingGrants, NO_PERMISSIONS } from '../../bundles/index.ts'
import { isImpliedByUrl } from './resolve-keys.ts'
import { BUCKET_DEADLINE_MS, GARAGE_LABEL } from '../../base/services/buckets.ts'
import { s3Variables } from './s3-variables.ts'

export interface ExportedService {
  project: string
  /** The key of each exported service, by its name in the cluster. */
  keys: ReadonlyMap<string, string>
  deployment: ApiDeployment
  /** The keys that describe its bundle. */
  definition: Readonly<Record<string, unknown>>
  env: Readonly<Record<string, string>>
  hosts: readonly ApiHost[]
  /** Reports something that the file cannot express. */
  note: (text: string) => void
}

/** Keys of a service in `p2p.yaml`, in the order in which they are written. */
type FileKeys = Record<string, unknown>

/** Returns the keys of `p2p.yaml` that give a running deployment. Defaults are omitted. */
export function exportedKeys(exported: ExportedService): object {
  const { keys, deployment, definition } = exported
  const impliedGrants = { ...NO_PERMISSIONS, net: (deployment.database ?? deployment.bucket) !== undefined }

  const all: FileKeys = {
    name: hasDefaultName(exported) ? undefined : deployment.service,
    ...definition,
    ...hostKeys(exported),
    ...placementKeys(deployment),
    grant: missingGrants(toCamelCase(deployment.granted), impliedGrants),
    env: exportedVariables(exported),
    secrets: exportedSecrets(exported),
    uses: exportedUses(exported),
    config: deployment.config,
    after: deployment.depends_on.map(
      ({ service, healthy }) => targetInFile(service, keys) + (healthy ? '=healthy' : ''),
    ),
    ...strategyKeys(deployment),
    ...rolloutKeys(deployment),
    ...jobKeys(deployment),
  }

  const written = Object.entries(all).filter(([key, value]) => {
    if (value === undefined) return false
    // The definition's empty values have a meaning: an empty `ports` says that the service does not listen.
    return key in definition || !['[]', '{}'].includes(JSON.stringify(value))
  })
  return Object.fromEntries(written)
}

function hasDefaultName({ project, keys, deployment }: ExportedService): boolean {
  const { service } = deployment
  return deployment.project !== undefined && service === `${project}-${keys.get(service)}`
}

/** The file has one `login` and one `sticky` for all hosts of a service. Settings that do not fit get a note. */
function hostKeys({ deployment, hosts, note }: ExportedService): FileKeys {
  const { service } = deployment
  const logins = new Set(hosts.map(({ login }) => login))
  if (logins.size > 1)
    note(`The hosts of ${service} need different roles. They keep them, but the file does not say so`)

  const sticky = new Set(hosts.map((host) => host.sticky))
  if (sticky.size > 1)
    note(`Only some hosts of ${service} have sticky sessions, so the file has none. Add "sticky: true" for all of them`)

  for (const { host, allow, deny, rate_limit: rateLimit, has_password: hasPassword } of hosts) {
    if (allow ?? deny ?? rateLimit ?? hasPassword)
      note(
        `${host} keeps its access rules, but the file does not hold them. On a new cluster, set them with p2p hosts set`,
      )
  }

  // The key applies to every host with the path, so it lists a path only if they all agree.
  const byPath = Map.groupBy(hosts, ({ host }) => host.replace(/^[^/]+/, ''))
  const stripped = [...byPath].flatMap(([path, group]) => (group.every((each) => each.strip_prefix) ? path : []))

  const rules = hosts.find((host) => host.file_rules)?.file_rules
  return {
    hosts: hosts.map(({ host }) => host),
    login: logins.size === 1 && !deployment.bucket ? hosts[0]?.login : undefined,
    sticky: sticky.size === 1 ? hosts[0]?.sticky : undefined,
    'rate-limit': rules?.rate_limit,
    deny: rules?.deny,
    'strip-prefix': stripped.length > 0 ? stripped : undefined,
  }
}

function placementKeys({ count, placement, reserve, database }: ApiDeployment): FileKeys {
  // A deploy adds the labels for the container engine and an installed server automatically.
  const label = { ...placement.labels }
  delete label[ENGINE_LABEL]
  delete label[GARAGE_LABEL]
  if (database) delete label[serverLabel(database)]

  return {
    count: count === DEPLOYMENT_DEFAULTS.count ? undefined : count,
    label,
    'spread-by': placement.spread_by,
    'per-node': placement.per_node_max,
    memory: reserve.memory_mb || undefined,
    cpus: reserve.cpus || undefined,
  }
}

/** The running values override those of the definition, except where a deploy has replaced a placeholder. */
function exportedVariables({ definition, env }: ExportedService): object {
  const defined = (definition['env'] ?? {}) as object
  // `{url:db.host}` is deployed as a plain variable with `{uses:db.host}`.
  const withPlaceholders = Object.entries(defined).filter(([, text]) => /\{(url|git):/.test(String(text)))
  const implied = s3Variables(definition)
  const running = Object.entries(env).filter(
    ([name, text]) => !Object.hasOwn(implied, name) && text !== secretReference(name),
  )
  return { ...defined, ...Object.fromEntries(running), ...Object.fromEntries(withPlaceholders) }
}

/** Omits the secrets that a deploy adds automatically, for a database or for a `{url:…}`. */
function exportedSecrets({ project, deployment, definition }: ExportedService): object {
  const deployed = (deployment.database ?? deployment.bucket) ? {} : deployment.secrets
  const explicit = Object.entries(deployed)
    .filter(([name]) => !isImpliedByUrl(name, definition))
    .map(([name, secret]) => [name, secretInFile(secret, project)] as const)
  return { ...Object.fromEntries(explicit), ...(definition['secrets'] as object | undefined) }
}

/** In the file, a bare name belongs to the project: `PROJECT/key` becomes `key`, and `key` becomes `/key`. */
function secretInFile(secret: string, project: string): string {
  if (!secret.includes('/')) return `/${secret}`
  if (!secret.startsWith(`${project}/`)) return secret

  const shortName = secret.slice(project.length + 1)
  return shortName.includes('/') ? secret : shortName
}

function exportedUses({ keys, deployment, definition }: ExportedService): object {
  const explicit = Object.entries(deployment.uses ?? {}).filter(([name]) => !isImpliedByUrl(name, definition))
  return Object.fromEntries(explicit.map(([name, target]) => [name, targetInFile(target, keys)]))
}

/** Replaces the service in `SERVICE` or `SERVICE:PORT` with its key, if that service is exported too. */
function targetInFile(target: string, keys: ExportedService['keys']): string {
  return target.replace(/^[^:]+/, (service) => keys.get(service) ?? service)
}

/** The default is a rolling update whose batches grow. */
function strategyKeys({ update, grows_batches: growsBatches }: ApiDeployment): FileKeys {
  if (update.kind === 'all-at-once') return { strategy: update.kind }
  if (!growsBatches) return { strategy: update.kind, batch: update.batch }
  if (update.kind === 'canary') return { strategy: update.kind, batch: undefined }
  return {}
}

function rolloutKeys(deployment: ApiDeployment): FileKeys {
  const { update, release, healthy_ms: healthyMs, deadline_ms: deadlineMs } = deployment
  return {
    watch: update.kind === 'canary' ? durationText(update.watch_ms) : undefined,
    'healthy-for': healthyMs === DEPLOYMENT_DEFAULTS.healthyMs ? undefined : durationText(healthyMs),
    deadline: deadlineMs === defaultDeadlineMs(deployment) ? undefined : durationText(deadlineMs),
    check: deployment.bucket ? undefined : deployment.check,
    release: release?.is_from_manifest ? undefined : release?.command,
    'release-timeout': deployment.release_timeout_ms && durationText(deployment.release_timeout_ms),
  }
}

/** Returns undefined for a container, whose default depends on its image. */
function defaultDeadlineMs({ database, bucket, placement }: ApiDeployment): number | undefined {
  if (bucket) return BUCKET_DEADLINE_MS
  if (database) return DATABASE_START_MS

  const isContainer = placement.labels[ENGINE_LABEL] !== undefined
  return isContainer ? undefined : DEPLOYMENT_DEFAULTS.deadlineMs
}

function jobKeys({ job }: ApiDeployment): FileKeys {
  if (!job) return { retries: undefined }
  if (job.kind === 'cron') return { cron: job.schedule, 'time-zone': job.time_zone, retries: job.retries }
  return { once: true, retries: job.retries }
}

function durationText(ms: number): string {
  if (ms > 0 && ms % 60_000 === 0) return `${ms / 60_000}m`
  return ms % 1_000 === 0 ? `${ms / 1_000}s` : `${ms}ms`
}
