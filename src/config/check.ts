import { didYouMean } from '../base/text/did-you-mean.ts'
import { isLoopback } from '../base/net/is-loopback.ts'
import { ENGINE_LABEL } from '../base/cluster/member.ts'
import { redisUrlProblem } from '../base/net/redis-url.ts'
import type { ConfigIssue, SettingOrigin } from './issue.ts'
import { REMOVED_KEYS } from './removed-keys.ts'
import {
  CONFIG_KEYS,
  CONFIG_SCHEMA,
  type ConfigKey,
  type ConfigValues,
  defaultEntry,
  isConfigKey,
  type KeyMeta,
  metaOf,
} from './schema.ts'
import type { SourcePosition } from './yaml-source.ts'

/**
 * Validates each value and then the rules between values, so that one run reports every problem.
 * @param start position to report for a missing key
 * @returns `values` is complete only if there are no issues
 */
export function checkValues(
  placed: ReadonlyMap<string, SourcePosition>,
  start: SettingOrigin,
): { values: ConfigValues; issues: ConfigIssue[] } {
  const issues: ConfigIssue[] = []
  for (const [name, { keyPlace }] of placed) {
    if (!isConfigKey(name))
      issues.push({ place: keyPlace, key: name, message: unknownKeyMessage(name), isUnknownKey: true })
  }
  const values: Partial<Record<ConfigKey, unknown>> = {}
  for (const name of CONFIG_KEYS) {
    const provided = placed.get(name)
    const message = provided && checkOne(name, provided, values)
    if (message) issues.push({ place: provided.place, key: name, message, isUnknownKey: false })
    // Defaults are applied only to keys that were not set. A key with an invalid value gets no default, because the rules below could then
    // report a second, misleading issue.
    else if (!provided) values[name] = CONFIG_SCHEMA.shape[name].parse(undefined)
  }
  for (const { key, message } of brokenRules(values as Partial<ConfigValues>, placed)) {
    issues.push({ place: placed.get(key)?.place ?? start, key, message, isUnknownKey: false })
  }
  return { values: values as ConfigValues, issues }
}

function unknownKeyMessage(name: string): string {
  const reason = Object.hasOwn(REMOVED_KEYS, name) ? REMOVED_KEYS[name] : undefined
  if (reason !== undefined) return `${name} was removed: ${reason}`
  const suggestion = didYouMean(name, CONFIG_KEYS)
  return suggestion === undefined
    ? `unknown key "${name}"; run "p2p config keys" to list the valid keys`
    : `unknown key "${name}"; did you mean ${suggestion}?`
}

/** Validates one value and stores it in `values`. @returns an error message if it is invalid */
function checkOne(
  name: ConfigKey,
  { value, writtenAt }: SourcePosition,
  values: Partial<Record<ConfigKey, unknown>>,
): string | undefined {
  // A password may contain anything, and must never appear in a message.
  const stray = metaOf(name).isSecret ? undefined : strayText(value)
  if (stray !== undefined) return `${name}: ${stray}`
  const schema = CONFIG_SCHEMA.shape[name]
  // `key:` and `key: null` mean "not set", which is allowed only for keys without a fixed default.
  const parsed = schema.safeParse(value === null && schema.safeParse(undefined).data === undefined ? undefined : value)
  if (parsed.success) {
    values[name] = parsed.data
    return undefined
  }
  for (const issue of parsed.error.issues) {
    const written = writtenAt?.(issue.path)
    const isQuotable = issue.path.length > 0 || schema.safeParse(written).success
    if (written && isQuotable && issue.code === 'invalid_type' && issue.expected === 'string') {
      return `${[name, ...issue.path.map(String)].join(': ')}: expected a string; put ${written} in quotes`
    }
  }
  const { expects, kind, isSecret } = metaOf(name)
  const [issue] = parsed.error.issues
  const place = placeNames(issue?.path)
  const reason: unknown = issue?.code === 'custom' ? issue.params?.['reason'] : undefined
  if (typeof reason === 'string') return [name, ...place, reason].join(': ')
  if (issue?.code === 'unrecognized_keys') {
    return `${[name, ...place].join(': ')}: unknown key "${issue.keys.join('", "')}"; expected ${expects}`
  }
  const secret = place.length === 0 ? 'the given value' : `the value at ${place.join(': ')}`
  return `${name}: expected ${expects}, not ${isSecret ? secret : wrongPart(value, issue?.path)}${hint(value, kind)}`
}

/**
 * Detects shell variables and typographic quotes. Values are taken literally, so without this check a directory could end up being named
 * `$HOME`.
 * @returns an error message
 */
function strayText(value: unknown): string | undefined {
  if (typeof value === 'object' && value !== null) {
    for (const part of Object.values(value)) {
      const found = strayText(part)
      if (found !== undefined) return found
    }
    return undefined
  }
  if (typeof value !== 'string') return undefined
  const variable = /\$\{\w+\}|^\$[A-Za-z_]\w*|^%\w+%/.exec(value)?.[0]
  if (variable !== undefined) return `${variable} is not expanded here; write out its value`
  return /^[\u201c\u201d\u201e\u2018\u2019\u201a\u00ab\u00bb]/.test(value)
    ? `${value[0]} is a typographic quote; replace it with "`
    : undefined
}

/** Describes the invalid part of a map or list, such as `rack: nothing`. */
function wrongPart(value: unknown, path: readonly PropertyKey[] = []): string {
  const part = path.reduce<unknown>((parent, key) => (parent as Record<PropertyKey, unknown> | null)?.[key], value)
  return [...placeNames(path), describe(part)].join(': ')
}

function placeNames(path: readonly PropertyKey[] = []): string[] {
  return path.map((key) => (typeof key === 'number' ? `entry ${key + 1}` : String(key)))
}

const SHOWN_CHARACTERS_MAX = 60

function describe(value: unknown): string {
  if (value === null) return 'nothing'
  if (Array.isArray(value))
    return value.length === 0 ? 'an empty list' : `[${value.map(describe).join(', ')}]`.slice(0, SHOWN_CHARACTERS_MAX)
  if (typeof value === 'object') return 'a map'
  if (typeof value === 'string')
    return value.length > SHOWN_CHARACTERS_MAX
      ? `${JSON.stringify(value.slice(0, SHOWN_CHARACTERS_MAX))}…`
      : JSON.stringify(value)
  return String(value as number | boolean)
}

/** Recognises common mistakes: `yes` and `on` from YAML 1.1, and a number in quotes. */
function hint(value: unknown, kind: KeyMeta['kind']): string {
  if (typeof value !== 'string') return ''
  if (kind === 'redis-url') return `: ${redisUrlProblem(value) ?? 'it is too long'}`
  if (kind === 'integer' && /^\d+$/.test(value)) return '; remove the quotes'
  if (kind === 'list') return `; write it in brackets: [${JSON.stringify(value.slice(0, SHOWN_CHARACTERS_MAX))}]`
  if (kind === 'path' && value.startsWith('~'))
    return '; ~ only works for your own home directory, so write the full path'
  if (kind !== 'boolean' && kind !== 'true') return ''
  if (/^(yes|on|true|y)$/i.test(value)) return '; write true'
  return kind === 'boolean' && /^(no|off|false|n)$/i.test(value) ? '; write false' : ''
}

interface BrokenRule {
  key: ConfigKey
  message: string
}

/** Checks rules that involve several keys. A rejected value counts as absent. */
function* brokenRules(
  values: Partial<ConfigValues>,
  placed: ReadonlyMap<string, SourcePosition>,
): Generator<BrokenRule> {
  const isCoordinator = values.coordinator_mode
  if (isCoordinator === false && !placed.has('coordinator_addresses')) {
    const message =
      'coordinator_addresses is missing: a worker needs the address of its coordinator. Add the key, pass --coord HOST:PORT, or set coordinator_mode: true'
    yield { key: 'coordinator_addresses', message }
  }
  if (isCoordinator && values.coordinator_addresses) {
    const message = 'coordinator_addresses has no effect on a coordinator; remove it, or set coordinator_mode: false'
    yield { key: 'coordinator_addresses', message }
  }
  if (isCoordinator === false && values.ssl_ca_key_file !== undefined) {
    yield {
      key: 'ssl_ca_key_file',
      message: 'ssl_ca_key_file: only a coordinator has the CA key; remove this setting',
    }
  }
  if (values.container_engine !== undefined && values.labels?.[ENGINE_LABEL] !== undefined) {
    yield {
      key: 'labels',
      message: `labels: "${ENGINE_LABEL}" is reserved on a node with container_engine; rename this label`,
    }
  }
  if (values.container_engine !== undefined && process.platform !== 'linux') {
    yield {
      key: 'container_engine',
      message: 'container_engine: only nodes on Linux can run containers; remove this setting',
    }
  }
  const { gossip_interval_min: shortest, gossip_interval_max: longest } = values
  if (shortest !== undefined && longest !== undefined && shortest > longest) {
    const key = placed.has('gossip_interval_min') ? 'gossip_interval_min' : 'gossip_interval_max'
    yield { key, message: `gossip_interval_min (${shortest}) is larger than gossip_interval_max (${longest})` }
  }
  if (values.backup?.credentials_file !== undefined && values.backup.credentials_secret !== undefined) {
    yield { key: 'backup', message: 'backup: set either credentials_file or credentials_secret, not both' }
  }
  const { bind_address: bindAddress = 'all addresses' } = values
  if (values.security_profile === 'open' && !isLoopback(bindAddress)) {
    const message = `security_profile open disables authentication, so it needs a loopback bind_address such as 127.0.0.1, not ${bindAddress}`
    yield { key: 'security_profile', message }
  }
  if (values.redis_enabled && placed.has('redis_enabled') && !placed.has('redis_url')) {
    yield { key: 'redis_enabled', message: 'redis_enabled: true needs redis_url, such as redis://localhost:6379' }
  }
  yield* sharedEntries(values)
  yield* etcdRules(values, placed)
  const { port, challenge_port: challengePort } = values
  if (port !== undefined && port !== 0 && port === challengePort) {
    yield {
      key: placed.has('challenge_port') ? 'challenge_port' : 'port',
      message: `port and challenge_port are both ${port}`,
    }
  }
}

function* etcdRules(values: Partial<ConfigValues>, placed: ReadonlyMap<string, SourcePosition>): Generator<BrokenRule> {
  const isExternal = placed.has('etcd_endpoints')
  const unused = isExternal
    ? (['etcd_path', 'etcd_peer_port'] as const)
    : (['etcd_ca_file', 'etcd_cert_file', 'etcd_key_file'] as const)
  for (const key of unused.filter((one) => placed.has(one))) {
    yield { key, message: `${key} has no effect ${isExternal ? 'with' : 'without'} etcd_endpoints; remove it` }
  }
  if (isExternal && placed.has('etcd_cert_file') !== placed.has('etcd_key_file')) {
    const key = placed.has('etcd_cert_file') ? 'etcd_cert_file' : 'etcd_key_file'
    yield { key, message: 'etcd_cert_file and etcd_key_file must be set together' }
  }
  if (values.etcd_peer_port !== undefined && values.etcd_peer_port === values.port) {
    yield { key: 'etcd_peer_port', message: `port and etcd_peer_port are both ${values.port}` }
  }
}

const ENTRY_KEYS = ['ssl_ca_cert_file', 'ssl_ca_key_file', 'ssl_cert_file', 'ssl_key_file'] as const

/** Finds configuration keys that refer to the same vault entry. Only the base name of each path is used, so two different paths can collide. */
function* sharedEntries(values: Partial<ConfigValues>): Generator<BrokenRule> {
  const role = values.coordinator_mode ? 'coordinator' : 'worker'
  const owners = new Map<string, ConfigKey>()
  for (const key of ENTRY_KEYS) {
    const name = values[key] ?? defaultEntry(key, role)
    const owner = owners.get(name)
    if (owner) yield { key, message: `${key} and ${owner} name the same vault entry, ${name}` }
    else owners.set(name, key)
  }
}
