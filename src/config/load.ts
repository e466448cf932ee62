import { readFileSync } from 'node:fs'
import { hostname, networkInterfaces } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { ConfigError, messageOf } from '../base/errors.ts'
import { decodeText } from '../base/text/text-encoding.ts'
import { SMTP_PORTS } from './alerts.ts'
import { parseS3Address } from './backup.ts'
import { checkValues } from './check.ts'
import { configError, showPlace } from './issue.ts'
import type { BackupTarget, NodeConfig, RateLimit } from './node-config.ts'
import { COORDINATOR_PORT, type ConfigKey, type ConfigValues, defaultEntry, WORKER_PORT } from './schema.ts'
import { resolvePath } from './path.ts'
import type { Environment } from './secrets.ts'
import { type SourcePosition, readYaml } from './yaml-source.ts'

/** Where settings come from; later sources win: defaults, file, environment, flags. */
export interface ConfigSources {
  /** The YAML file, relative to `workingDirectory`. */
  file?: string | undefined
  /** The file's text; read from the disk when absent. */
  text?: string | undefined
  /** Only the documented variables are read (docs/reference/configuration.md). */
  environment?: Environment
  /** Values for YAML keys, set by flags or programmatically. */
  flags?: Readonly<Partial<Record<ConfigKey, unknown>>>
  /** Path of the vault, relative to `workingDirectory`. Defaults to a file in the state directory. */
  storagePath?: string | undefined
  isVerbose?: boolean
  /** @default process.cwd() */
  workingDirectory?: string
}

/** Configuration keys whose command-line flag has a different name. Error messages show the flag name. */
const FLAG_NAMES: Readonly<Partial<Record<ConfigKey, string>>> = {
  bind_address: '--address',
  coordinator_addresses: '--coord',
}

/**
 * Reads and validates a node's configuration and applies defaults. Opens only the config file.
 * @throws {ConfigError} P2P_CONFIG_NOT_FOUND; or P2P_CONFIG_UNKNOWN_KEY or P2P_CONFIG_INVALID with one `file:line:column: message` line per
 * issue
 */
export function loadConfig(sources: ConfigSources): NodeConfig {
  return loadSettings(sources).config
}

/** Like {@link loadConfig}, but also returns the raw values by YAML key, which may contain secrets, and where each key is set. */
export function loadSettings(sources: ConfigSources): {
  config: NodeConfig
  written: Record<string, unknown>
  placeOf: (key: string) => string
} {
  const workingDirectory = sources.workingDirectory ?? process.cwd()
  const placed = new Map<string, SourcePosition>()
  if (sources.file !== undefined) {
    const text = sources.text ?? readText(resolve(workingDirectory, sources.file), sources.file)
    const yaml = readYaml(text, sources.file)
    if (yaml.issues.length > 0) throw configError(yaml.issues)
    for (const [key, value] of yaml.values) placed.set(key, value)
  }
  const redisUrl = sources.environment?.P2P_REDIS_URL
  if (redisUrl) placed.set('redis_url', placedBy('P2P_REDIS_URL', redisUrl))
  const engine = sources.environment?.P2P_CONTAINER_ENGINE
  if (engine) placed.set('container_engine', placedBy('P2P_CONTAINER_ENGINE', engine))
  for (const [key, value] of Object.entries(sources.flags ?? {})) {
    if (value === undefined) continue
    placed.set(key, placedBy(FLAG_NAMES[key as ConfigKey] ?? `--${key.replaceAll('_', '-')}`, value))
  }
  const start =
    sources.file === undefined ? { source: 'flags', line: 0, column: 0 } : { source: sources.file, line: 1, column: 1 }
  const { values, issues } = checkValues(placed, start)
  if (issues.length > 0) throw configError(issues)
  const written = Object.fromEntries([...placed].map(([key, { value }]) => [key, value]))
  const placeOf = (key: string): string => showPlace(placed.get(key)?.place ?? { ...start, line: 0 })
  return { config: deepFreeze(resolveValues(values, written, sources, workingDirectory)), written, placeOf }
}

function placedBy(source: string, value: unknown): SourcePosition {
  const place = { source, line: 0, column: 0 }
  return { value, place, keyPlace: place }
}

const NO_FILE =
  'no such file. A minimal config file needs only one line. For a coordinator, write coordinator_mode: true; for a worker, write coordinator_addresses: ["HOST:8001"]'

function readText(path: string, shown: string): string {
  let bytes: Uint8Array
  try {
    bytes = readFileSync(path)
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code
    const why = code === 'ENOENT' ? NO_FILE : code === 'EISDIR' ? 'it is a directory' : messageOf(error)
    throw new ConfigError(
      'P2P_CONFIG_NOT_FOUND',
      `Cannot read config file ${shown}: ${why}`,
      { file: shown },
      { cause: error },
    )
  }
  try {
    return decodeText(bytes)
  } catch (error) {
    throw new ConfigError('P2P_CONFIG_INVALID', `${shown}: ${messageOf(error)}`, { file: shown }, { cause: error })
  }
}

/**
 * Returns the base directory for relative paths. For `config/worker.yaml`, this is the parent of `config`. It does not depend on the working
 * directory, so the node can be started from anywhere.
 */
function homeOf(file: string | undefined, workingDirectory: string): string {
  if (file === undefined) return workingDirectory
  const folder = dirname(resolve(workingDirectory, file))
  return basename(folder).toLowerCase() === 'config' ? dirname(folder) : folder
}

/** A project's page polls 200 times a minute during a deploy, and a user may have several open. */
const READS_LIMIT: RateLimit = { requestsPerMinute: 1_000, burst: 150 }

function resolveValues(
  values: ConfigValues,
  written: Partial<Record<ConfigKey, unknown>>,
  sources: ConfigSources,
  workingDirectory: string,
): NodeConfig {
  const homeDirectory = homeOf(sources.file, workingDirectory)
  const role = values.coordinator_mode ? 'coordinator' : 'worker'
  const stateDirectory = resolvePath(homeDirectory, values.state_directory ?? join('data', role))
  const limit = (requestsPerMinute: number, burst: number): RateLimit => ({ requestsPerMinute, burst })
  return {
    file: sources.file,
    homeDirectory,
    nodeId: values.node_id ?? defaultNodeId(role),
    role,
    bindAddress: values.bind_address ?? allAddresses(),
    gatewayInterfaces: values.gateway_interfaces,
    trustsFirewall: values.trust_firewall,
    port: values.port ?? (role === 'coordinator' ? COORDINATOR_PORT : WORKER_PORT),
    advertiseAddress: values.advertise_address,
    publicAddress: values.public_address,
    interfaceKinds: values.network_interfaces ?? {},
    labels: values.labels ?? {},
    containerEngineSocket: values.container_engine?.slice('unix://'.length),
    coordinatorAddresses: values.coordinator_addresses ?? [],
    securityProfile: values.security_profile,
    certificateEntries: {
      certificate: values.ssl_cert_file ?? defaultEntry('ssl_cert_file', role),
      key: values.ssl_key_file ?? defaultEntry('ssl_key_file', role),
      caCertificate: values.ssl_ca_cert_file ?? defaultEntry('ssl_ca_cert_file', role),
      caKey: role === 'coordinator' ? (values.ssl_ca_key_file ?? defaultEntry('ssl_ca_key_file', role)) : undefined,
    },
    certificateLifetimeMs: values.certificate_lifetime,
    challengePort: values.challenge_port,
    gossipIntervalMsMin: values.gossip_interval_min * 1_000,
    gossipIntervalMsMax: values.gossip_interval_max * 1_000,
    gossipCompressionBytesMin: values.gossip_compression_enabled ? values.gossip_compression_threshold : undefined,
    rateLimits: values.rate_limit_enabled
      ? {
          rpc: limit(values.rate_limit_rpc_requests, values.rate_limit_rpc_burst),
          health: limit(values.rate_limit_health_requests, values.rate_limit_health_burst),
          default: limit(values.rate_limit_default_requests, values.rate_limit_default_burst),
          reads: limit(
            'rate_limit_default_requests' in written
              ? values.rate_limit_default_requests
              : READS_LIMIT.requestsPerMinute,
            'rate_limit_default_burst' in written ? values.rate_limit_default_burst : READS_LIMIT.burst,
          ),
        }
      : undefined,
    dns: values.dns_port === 0 ? undefined : { address: values.dns_address, port: values.dns_port },
    connectTimeoutMs: values.connect_timeout * 1_000,
    readTimeoutMs: values.read_timeout * 1_000,
    redisUrl: values.redis_enabled ? values.redis_url : undefined,
    logEntriesMax: values.max_log_entries,
    logRetentionMs: values.log_retention_days * 86_400_000,
    artifactStoreBytesMax: values.artifact_store_max_mb * 2 ** 20,
    logStoreBytesMax: values.log_store_max_mb * 2 ** 20,
    logSpoolBytesMax: values.log_spool_max_mb * 2 ** 20,
    keepsTraces: values.keep_traces,
    checksForUpdates: values.update_check_enabled,
    serviceVersionsKept: values.service_versions_kept,
    otlp:
      values.otlp_endpoint === undefined
        ? undefined
        : {
            // Other tools expect a URL that ends in /v1/logs, /v1/traces or /v1/metrics, so accept that suffix and remove it.
            endpoint: values.otlp_endpoint.replace(/\/(?:v1\/(?:logs|traces|metrics))?\/*$/, ''),
            metricsEveryMs: values.otlp_metrics_interval * 1_000,
            traceRatio: values.otlp_trace_percent / 100,
          },
    logLevel: sources.isVerbose ? 'DEBUG' : 'INFO',
    oidc: oidcOf(values.oidc, sources.environment, homeDirectory),
    acme: acmeOf(values.acme, sources.environment, homeDirectory),
    alerts: alertsOf(values.alerts, sources.environment, homeDirectory),
    backup: backupOf(values.backup, sources.environment, homeDirectory),
    etcd: etcdOf(values, homeDirectory),
    stateDirectory,
    storagePath:
      sources.storagePath === undefined
        ? join(stateDirectory, 'vault')
        : resolve(workingDirectory, sources.storagePath),
    plotFile: resolvePath(homeDirectory, values.plot_file ?? join('dist', 'services', 'plot')),
    servicesDirectory: resolvePath(homeDirectory, values.services_directory ?? join('dist', 'services')),
  }
}

function etcdOf(values: ConfigValues, homeDirectory: string): NodeConfig['etcd'] {
  const resolveOptional = (path: string | undefined): string | undefined => path && resolvePath(homeDirectory, path)
  return {
    // As in a shell, a bare name is looked up on the PATH.
    path: /[/\\]/.test(values.etcd_path ?? '') ? resolveOptional(values.etcd_path) : values.etcd_path,
    peerPort: values.etcd_peer_port,
    endpoints: (values.etcd_endpoints ?? []).map((url) => new URL(url).origin),
    caFile: resolveOptional(values.etcd_ca_file),
    certFile: resolveOptional(values.etcd_cert_file),
    keyFile: resolveOptional(values.etcd_key_file),
  }
}

function acmeOf(
  acme: ConfigValues['acme'],
  environment: Environment | undefined,
  homeDirectory: string,
): NodeConfig['acme'] {
  if (!acme) return undefined
  const { directory, email, key_id: keyId, ca_file: caFile } = acme
  const key = environment?.P2P_ACME_KEY || undefined
  return {
    directory,
    email,
    binding: keyId === undefined || key === undefined ? undefined : { keyId, key },
    caFile: caFile === undefined ? undefined : resolvePath(homeDirectory, caFile),
  }
}

function oidcOf(
  oidc: ConfigValues['oidc'],
  environment: Environment | undefined,
  homeDirectory: string,
): NodeConfig['oidc'] {
  return (
    oidc && {
      // Users often paste the discovery URL instead of the issuer.
      issuer: oidc.issuer.replace(/\/\.well-known\/openid-configuration$/, ''),
      clientId: oidc.client_id,
      clientSecret: environment?.P2P_OIDC_CLIENT_SECRET || undefined,
      clientSecretName: oidc.client_secret_name,
      nameClaim: oidc.name_claim,
      roleClaim: oidc.role_claim,
      roles: oidc.roles,
      scopes: oidc.scopes,
      caFile: oidc.ca_file === undefined ? undefined : resolvePath(homeDirectory, oidc.ca_file),
    }
  )
}

function backupOf(
  backup: ConfigValues['backup'],
  environment: Environment | undefined,
  homeDirectory: string,
): NodeConfig['backup'] {
  if (!backup) return undefined
  const places = backup.to.map((name): BackupTarget => {
    if (name.startsWith('node:')) return { kind: 'node', name, nodeId: name.slice('node:'.length) }
    const address = parseS3Address(name)
    if (!address) return { kind: 'folder', name, path: resolvePath(homeDirectory, name) }
    return {
      kind: 's3',
      name,
      address,
      accessKeyId: environment?.AWS_ACCESS_KEY_ID || undefined,
      secretAccessKey: environment?.AWS_SECRET_ACCESS_KEY || undefined,
      sessionToken: environment?.AWS_SESSION_TOKEN || undefined,
    }
  })
  const { credentials_file: file, credentials_secret: secretName } = backup
  const credentials = { file: file === undefined ? undefined : resolvePath(homeDirectory, file), secretName }
  return { everyMs: backup.every, keep: backup.keep, places, credentials }
}

function alertsOf(
  alerts: ConfigValues['alerts'],
  environment: Environment | undefined,
  homeDirectory: string,
): NodeConfig['alerts'] {
  const { webhooks = [], email, script, heartbeat } = alerts ?? {}
  const secret = environment?.P2P_WEBHOOK_SECRET || undefined
  return {
    webhooks: webhooks.map((url) => ({ url, secret })),
    ...(secret !== undefined && { webhookSecret: secret }),
    email: email && {
      ...email,
      port: email.port ?? SMTP_PORTS[email.security],
      user: email.user,
      password: environment?.P2P_SMTP_PASSWORD || undefined,
    },
    script: script === undefined ? undefined : resolvePath(homeDirectory, script),
    heartbeat,
  }
}

/** Returns the same default node ID as version 2 (the Python version). Characters that are invalid in a node ID become `-`. */
function defaultNodeId(role: string): string {
  const host =
    hostname()
      .split('.')[0]
      ?.replace(/[^A-Za-z0-9-]/g, '-')
      .slice(0, 48) || 'node'
  return `${role}-${host}`
}

/** Returns the wildcard listen address: `::`, which also accepts IPv4, or `0.0.0.0` if IPv6 is disabled. */
function allAddresses(): '::' | '0.0.0.0' {
  const addresses = Object.values(networkInterfaces()).flat()
  // If IPv6 is enabled, the loopback interface has ::1.
  return addresses.some((address) => address?.family === 'IPv6') ? '::' : '0.0.0.0'
}

/** Freezes a tree of plain objects and arrays and returns it. */
function deepFreeze<T>(value: T): T {
  if (typeof value === 'object' && value !== null && !Object.isFrozen(value)) {
    Object.freeze(value)
    for (const child of Object.values(value)) deepFreeze(child)
  }
  return value
}
