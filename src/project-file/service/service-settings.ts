import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { ApiDeployRequest } from '../../api/types.ts'
import { messageOf } from '../../base/errors.ts'
import { PRIVILEGE_RULE } from '../../base/services/privileges.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { DataFile, parseDuration } from '../../config/index.ts'
import type { CliContext } from '../../client/context.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import { asFlag } from '../../deploy/contract/setting-text.ts'
import { parseGrants } from '../../service/contract/grant-words.ts'
import { type NameOf, SpecError } from './spec-keys.ts'
import { mergeVariables } from './variable-flags.ts'

type DurationKey = 'watch' | 'healthy-for' | 'deadline' | 'release-timeout'
type PlacementKey = 'count' | 'every' | 'spread-by' | 'per-node' | 'memory' | 'cpus'
type JobKey = 'once' | 'cron' | 'time-zone' | 'retries'
type OtherKey = 'port' | 'pull' | 'platform' | 'config' | 'strategy' | 'batch' | 'release' | 'check'

/** The settings of a service, from flags or from `p2p.yaml`, under the keys of that file. A null value removes an entry. */
export interface ServiceSettings
  extends Pick<ServiceKeys, DurationKey | PlacementKey | JobKey | OtherKey>,
    Partial<Record<'hosts' | 'env-file' | 'grant' | 'after', string[]>>,
    Partial<Record<'env' | 'secrets' | 'uses', Record<string, string | null>>> {
  label?: Record<string, string>
  /** False makes a job a long-running service. */
  job?: boolean
}

/** Checks how the settings combine, and builds the deploy request. @throws {SpecError} */
export async function requestOf(cli: CliContext, spec: ServiceSettings, nameOf: NameOf): Promise<ApiDeployRequest> {
  if (spec.every && spec.count !== undefined)
    throw new SpecError('count', `${nameOf('count')} and ${nameOf('every')} cannot be used together`)
  if (spec.platform !== undefined && !/^linux\/\w+(\/\w+)?$/.test(spec.platform)) {
    throw new SpecError(
      'platform',
      `Invalid ${nameOf('platform')} "${spec.platform}": expected one Linux platform, such as linux/amd64 or linux/arm64`,
    )
  }
  const env = await mergeVariables(cli, spec['env-file'], spec.env, nameOf)
  const count = spec.every ? 'every' : spec.count
  const update = updateOf(spec, nameOf)
  const placement = placementOf(spec, nameOf)
  const job = jobOf(spec, nameOf)
  const healthyMs = millisecondsOf(spec, 'healthy-for', nameOf)
  const deadlineMs = millisecondsOf(spec, 'deadline', nameOf)
  const releaseTimeoutMs = millisecondsOf(spec, 'release-timeout', nameOf)
  const release = spec.release === false ? null : spec.release
  if (release?.trim() === '')
    throw new SpecError('release', `${nameOf('release')} requires a command. To remove the command, use --no-release`)
  return {
    ...(count !== undefined && { count }),
    ...(placement && { placement }),
    ...(update && { update }),
    ...(update && update.kind !== 'all-at-once' && spec.batch === undefined && { grows_batches: true }),
    ...(job !== undefined && { job }),
    ...(healthyMs !== undefined && { healthy_ms: healthyMs }),
    ...(deadlineMs !== undefined && { deadline_ms: deadlineMs }),
    ...(spec.check !== undefined && { check: typeof spec.check === 'string' ? [spec.check] : spec.check }),
    ...(release !== undefined && { release }),
    ...(releaseTimeoutMs !== undefined && { release_timeout_ms: releaseTimeoutMs }),
    ...(spec.after && { depends_on: spec.after.map((text) => dependencyOf(text, nameOf)) }),
    ...((spec.memory ?? spec.cpus) !== undefined && {
      reserve: { memory_mb: spec.memory ?? 0, cpus: spec.cpus ?? 0 },
    }),
    ...(spec.config !== undefined && { config: readConfig(cli, spec.config, nameOf) }),
    ...(env && { env }),
    ...(spec.secrets && { secrets: spec.secrets }),
    ...(spec.uses && { uses: spec.uses }),
    ...(spec.grant && { granted: grantedOf(spec.grant, nameOf) }),
  }
}

function placementOf(
  { label, 'spread-by': spreadBy, 'per-node': perNode }: ServiceSettings,
  nameOf: NameOf,
): ApiDeployRequest['placement'] {
  if (!label && spreadBy === undefined && perNode === undefined) return undefined
  const empty = Object.entries(label ?? {}).find(([name, value]) => name === '' || value === '')
  if (empty)
    throw new SpecError('label', `Invalid ${nameOf('label')} "${empty.join('=')}": expected a name and a value`)
  return {
    labels: label ?? {},
    ...(spreadBy !== undefined && { spread_by: spreadBy }),
    ...(perNode !== undefined && { per_node_max: perNode }),
  }
}

const RETRIES_DEFAULT = 3

function jobOf(
  { once, cron, 'time-zone': timeZone, retries, job }: ServiceSettings,
  nameOf: NameOf,
): ApiDeployRequest['job'] {
  if (once && cron !== undefined)
    throw new SpecError('once', `${nameOf('once')} and ${nameOf('cron')} cannot be used together`)
  if (timeZone !== undefined && cron === undefined)
    throw new SpecError('time-zone', `${nameOf('time-zone')} requires ${nameOf('cron')}`)
  if (retries !== undefined && !once && cron === undefined)
    throw new SpecError('retries', `${nameOf('retries')} requires ${nameOf('once')} or ${nameOf('cron')}`)
  if (!job) {
    if (once || cron !== undefined)
      throw new SpecError('once', `--no-job cannot be used with ${nameOf('once')} or ${nameOf('cron')}`)
    return null
  }
  const tries = { retries: retries ?? RETRIES_DEFAULT }
  if (cron !== undefined) return { kind: 'cron', schedule: cron, time_zone: timeZone ?? 'UTC', ...tries }
  return once ? { kind: 'once', ...tries } : undefined
}

/** Parses `stock` or `stock=healthy`. */
function dependencyOf(text: string, nameOf: NameOf): { service: string; healthy: boolean } {
  const [service = '', condition, ...rest] = text.split('=')
  if (service !== '' && (condition === undefined || condition === 'healthy') && rest.length === 0) {
    return { service, healthy: condition === 'healthy' }
  }
  throw new SpecError('after', `Invalid ${nameOf('after')} "${text}": expected SERVICE or SERVICE=healthy`)
}

const WATCH_MS_DEFAULT = 60_000

function updateOf({ strategy, batch, watch }: ServiceSettings, nameOf: NameOf): ApiDeployRequest['update'] {
  if (watch !== undefined && strategy !== 'canary')
    throw new SpecError('watch', `${nameOf('watch')} requires ${nameOf('strategy')} canary`)
  if (batch !== undefined && (strategy === undefined || strategy === 'all-at-once')) {
    throw new SpecError('batch', `${nameOf('batch')} requires ${nameOf('strategy')} rolling or canary`)
  }
  switch (strategy) {
    case undefined:
      return undefined
    case 'rolling':
      return { kind: 'rolling', batch: batch ?? 1 }
    case 'canary':
      return {
        kind: 'canary',
        nodes: 1,
        watch_ms: millisecondsOf({ watch }, 'watch', nameOf) ?? WATCH_MS_DEFAULT,
        batch: batch ?? 1,
      }
    case 'all-at-once':
      return { kind: 'all-at-once' }
  }
}

/** Parses permissions such as `net,childProcess,read=/srv/data`, from one or more flags. */
export function grantedOf(texts: readonly string[], nameOf: NameOf = asFlag): NonNullable<ApiDeployRequest['granted']> {
  const words = texts.flatMap((text) => text.split(',')).map((text) => text.trim())
  if (words.includes('none') && words.some((word) => word !== 'none')) {
    throw new SpecError('grant', `${nameOf('grant')} none cannot be combined with other permissions`)
  }

  const { granted, invalid } = parseGrants(words.filter((word) => word !== 'none'))
  if (invalid.length > 0) {
    throw new SpecError(
      'grant',
      `Invalid ${nameOf('grant')} "${invalid[0]}": expected net, childProcess, subject, read=PATH, write=PATH or none. Paths must be absolute. A container may also get ${PRIVILEGE_RULE}`,
    )
  }
  return granted
}

function readConfig(cli: CliContext, file: string | Record<string, unknown>, nameOf: NameOf): Record<string, unknown> {
  if (typeof file !== 'string') return file
  let value: unknown
  try {
    value = new DataFile(decodeText(readFileSync(resolve(cli.workingDirectory, file))), file).value
  } catch (error) {
    throw new SpecError('config', `Cannot read ${nameOf('config')} ${file}: ${messageOf(error)}`, { cause: error })
  }
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>
  throw new SpecError('config', `${nameOf('config')} ${file} must contain a YAML or JSON object`)
}

function millisecondsOf(spec: ServiceSettings, key: DurationKey, nameOf: NameOf): number | undefined {
  const text = spec[key]
  if (text === undefined) return undefined
  const durationMs = parseDuration(text)
  if (durationMs !== undefined) return durationMs
  throw new SpecError(key, `Invalid ${nameOf(key)} "${text}": expected a duration such as 30s or 5m`)
}
