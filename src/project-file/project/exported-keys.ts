import type { ApiDeployment, ApiHost } from '../../api/types.ts'
import { serverLabel } from '../../base/services/databases.ts'
import { toCamelCase } from '../../base/json/field-names.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { DATABASE_START_MS } from '../../databases/engines/manifest.ts'
import { DEPLOYMENT_DEFAULTS } from '../../deploy/index.ts'
import { missingGrants, NO_PERMISSIONS } from '../../bundles/index.ts'
import { isImpliedByUrl } from './resolve-keys.ts'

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

/** Returns the keys of `p2p.yaml` that give a running deployment. Defaults are omitted. */
export function exportedKeys({ project, keys, deployment, definition, env, hosts, note }: ExportedService): object {
  const { service, count, placement, update, job, release, reserve, secrets, uses = {}, depends_on: after } = deployment
  const { [ENGINE_LABEL]: engine, ...label } = placement.labels
  const { database } = deployment
  if (database) delete label[serverLabel(database)]
  const isWritten = ([name]: [string, string]): boolean => !isImpliedByUrl(name, definition)
  const inFile = (text: string): string => text.replace(/^[^:]+/, (name) => keys.get(name) ?? name)
  const secretName = (name: string): string => {
    const own = name.startsWith(`${project}/`) ? name.slice(project.length + 1) : undefined
    return own !== undefined && !own.includes('/') ? own : name.includes('/') ? name : `/${name}`
  }
  const logins = new Set(hosts.map(({ login }) => login))
  if (logins.size > 1)
    note(`The hosts of ${service} need different roles. They keep them, but the file does not say so`)
  const sticky = new Set(hosts.map((host) => host.sticky))
  if (sticky.size > 1)
    note(`Only some hosts of ${service} have sticky sessions, so the file has none. Add "sticky: true" for all of them`)
  for (const { host, allow, has_password: hasPassword } of hosts) {
    if (allow ?? hasPassword)
      note(
        `${host} keeps its access rules, but the file does not hold them. On a new cluster, set them with p2p hosts set`,
      )
  }
  // `{url:db.host}` is deployed as a plain variable with `{uses:db.host}`.
  const urls = Object.fromEntries(
    Object.entries(definition['env'] ?? {}).filter(([, text]) => /\{(url|git):/.test(String(text))),
  )
  const all = {
    name: service === `${project}-${keys.get(service)}` && deployment.project !== undefined ? undefined : service,
    ...definition,
    hosts: hosts.map(({ host }) => host),
    login: logins.size === 1 ? hosts[0]?.login : undefined,
    sticky: sticky.size === 1 ? hosts[0]?.sticky : undefined,
    count: count === DEPLOYMENT_DEFAULTS.count ? undefined : count,
    label,
    'spread-by': placement.spread_by,
    'per-node': placement.per_node_max,
    memory: reserve.memory_mb || undefined,
    cpus: reserve.cpus || undefined,
    grant: missingGrants(toCamelCase(deployment.granted), { ...NO_PERMISSIONS, net: database !== undefined }),
    env: { ...(definition['env'] as object | undefined), ...env, ...urls },
    secrets: {
      ...Object.fromEntries(
        Object.entries(database ? {} : secrets)
          .filter(isWritten)
          .map(([name, secret]) => [name, secretName(secret)]),
      ),
      ...(definition['secrets'] as object | undefined),
    },
    uses: Object.fromEntries(
      Object.entries(uses)
        .filter(isWritten)
        .map(([name, target]) => [name, inFile(target)]),
    ),
    config: deployment.config,
    after: after.map((each) => `${inFile(each.service)}${each.healthy ? '=healthy' : ''}`),
    ...(update.kind === 'all-at-once'
      ? { strategy: update.kind }
      : update.kind === 'canary' || !deployment.grows_batches
        ? { strategy: update.kind, batch: deployment.grows_batches ? undefined : update.batch }
        : {}),
    watch: update.kind === 'canary' ? durationText(update.watch_ms) : undefined,
    'healthy-for':
      deployment.healthy_ms === DEPLOYMENT_DEFAULTS.healthyMs ? undefined : durationText(deployment.healthy_ms),
    // A container's default depends on its image.
    deadline:
      deployment.deadline_ms === (database ? DATABASE_START_MS : engine === undefined && DEPLOYMENT_DEFAULTS.deadlineMs)
        ? undefined
        : durationText(deployment.deadline_ms),
    check: deployment.check,
    release: release?.is_from_manifest ? undefined : release?.command,
    'release-timeout': deployment.release_timeout_ms && durationText(deployment.release_timeout_ms),
    ...(job?.kind === 'cron' ? { cron: job.schedule, 'time-zone': job.time_zone } : job && { once: true }),
    retries: job?.retries,
  }
  // An empty `ports` says that the service does not listen.
  const isEmpty = (key: string, value: unknown): boolean =>
    !(key in definition) && ['[]', '{}'].includes(JSON.stringify(value))
  return Object.fromEntries(Object.entries(all).filter(([key, value]) => value !== undefined && !isEmpty(key, value)))
}

function durationText(ms: number): string {
  if (ms > 0 && ms % 60_000 === 0) return `${ms / 60_000}m`
  return ms % 1_000 === 0 ? `${ms / 1_000}s` : `${ms}ms`
}
