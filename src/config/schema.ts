import { isIP } from 'node:net'
import { z } from 'zod'
import { isNodeId, type NodeRole } from '../base/cluster/identity.ts'
import { GATEWAY_INTERFACES } from '../base/net/gateway-interfaces.ts'
import { INTERFACE_KINDS } from '../base/net/interface-fact.ts'
import { redisUrlProblem } from '../base/net/redis-url.ts'
import { isHost, normalAddress } from './address.ts'
import { ALERTS_SCHEMA } from './alerts.ts'
import { BACKUP_SCHEMA } from './backup.ts'
import { ACME_SCHEMA } from './acme.ts'
import { HTTPS_URL } from './https-url.ts'
import { OIDC_SCHEMA } from './oidc.ts'
import { parseDuration } from './duration.ts'
import { PATH } from './path.ts'

/** Default coordinator port, also used for `coordinator_addresses` entries without a port. */
export const COORDINATOR_PORT = 8001
/** Default worker port. */
export const WORKER_PORT = 8002

/** Documentation for a key, used by error messages, `p2p config keys` and docs/reference/configuration.md. */
export interface KeyMeta {
  /** The allowed values, phrased to follow the word "expected" in an error message. */
  expects: string
  /** Selects the hint for a common mistake, such as a quoted number. */
  kind?: 'integer' | 'boolean' | 'true' | 'path' | 'list' | 'redis-url'
  /** Purpose of the key, in sentences. */
  description: string
  /** Describes the default if it depends on other keys. */
  fallback?: string
  /** Error messages must not show the value. */
  isSecret?: boolean
}

function key<S extends z.ZodType>(schema: S, meta: KeyMeta): S {
  return schema.meta({ ...meta })
}

function wholeNumber(min: number, max: number, fallback: number, unit: string, description: string) {
  const expects = `a whole number from ${min} to ${max}${unit && ` (${unit})`}`
  return key(z.int().min(min).max(max).default(fallback), { expects, kind: 'integer', description })
}

function flag(fallback: boolean, description: string) {
  return key(z.boolean().default(fallback), { expects: 'true or false', kind: 'boolean', description })
}

function directory(fallback: string, description: string) {
  return key(PATH.optional(), { expects: 'a path', kind: 'path', fallback, description })
}

/**
 * Defines a key that held a file name in version 2 (the Python version). The base name of its value now identifies a vault entry, and no file
 * is created.
 */
function vaultEntry(fallback: string, description: string) {
  const schema = z
    .string()
    .max(4096)
    .transform((path) => path.split(/[/\\]/).at(-1) as string)
    .refine((name) => /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/.test(name))
    .optional()
  return key(schema, { expects: 'a file name of letters, digits, ".", "_" and "-"', fallback, description })
}

const ENTRY_DEFAULTS = {
  ssl_cert_file: { coordinator: 'coordinator_cert.cer', worker: 'worker_cert.cer' },
  ssl_key_file: { coordinator: 'coordinator_key.key', worker: 'worker_key.key' },
  ssl_ca_cert_file: { coordinator: 'ca_cert.cer', worker: 'ca_cert.cer' },
  ssl_ca_key_file: { coordinator: 'ca_key.key', worker: 'ca_key.key' },
} as const

/** Returns the default name of a vault entry, which matches version 2. */
export function defaultEntry(key: keyof typeof ENTRY_DEFAULTS, role: NodeRole): string {
  return ENTRY_DEFAULTS[key][role]
}

/**
 * Every key a node's YAML file may have: type, default, range and help text. Keys of version 2 keep their names and
 * defaults. Times are in seconds here and in milliseconds in {@link NodeConfig}.
 */
export const CONFIG_SCHEMA = z.strictObject({
  node_id: key(z.string().refine(isNodeId).optional(), {
    expects: 'a name of 1 to 63 letters, digits, "-", "_" and ".", beginning with a letter or digit',
    fallback: '`coordinator-<hostname>` or `worker-<hostname>`',
    description:
      'Name of the node. It must be unique in the cluster, and it is bound to the private key of the first node that joins under it.',
  }),
  coordinator_mode: flag(
    false,
    'Whether the node starts as the coordinator, which holds the certificate authority and the desired state. After `p2p coordinators add` or `remove`, the role in the vault applies instead.',
  ),
  port: key(z.int().min(0).max(65_535).optional(), {
    expects: 'a whole number from 0 to 65535',
    kind: 'integer',
    fallback: `${COORDINATOR_PORT} on a coordinator, ${WORKER_PORT} on a worker`,
    description: "The node's HTTPS port. 0 lets the operating system choose one, which is useful in tests.",
  }),
  bind_address: key(
    z
      .string()
      .refine((text) => isIP(text) !== 0)
      .optional(),
    {
      expects: 'an IP address of this machine, :: for all addresses, or 0.0.0.0 for all IPv4 addresses',
      fallback: '`::`, or `0.0.0.0` where IPv6 is off',
      description: 'Address the node listens on.',
    },
  ),
  gateway_interfaces: key(z.enum(GATEWAY_INTERFACES).default('all'), {
    expects: 'all, loopback or auto',
    description:
      'Where a gateway on this node listens, whatever `bind_address` is. `loopback` is 127.0.0.1 and ::1. `auto`, which `p2p local` sets, is `all` for ports 80 and 443, and otherwise `loopback`. With either, the gateway restarts with its node.',
  }),
  trust_firewall: flag(
    false,
    "Whether another firewall keeps other machines from programs' ports. The node then neither reports an open port nor refuses a host with a login in front of it. A node that runs as root also no longer installs its own rule.",
  ),
  advertise_address: key(z.string().max(253).refine(isHost).optional(), {
    expects: 'an IP address or hostname, without a port',
    fallback: 'detected from the network interfaces',
    description:
      'Address that other nodes dial first. Set it if automatic detection picks the wrong address, for example behind NAT or on a machine with several interfaces.',
  }),
  public_address: key(z.string().max(253).refine(isHost).optional(), {
    expects: 'an IP address or hostname, without a port',
    fallback: 'learned from other nodes, if they dial it',
    description:
      'Address at which users reach this machine, if none of its interfaces has it, as in most clouds. It is used in links and DNS advice, and by `p2p` after a failover. Other nodes dial it last. `p2p setup` sets it.',
  }),
  network_interfaces: key(
    z
      .record(z.string().min(1).max(256), z.enum(INTERFACE_KINDS))
      .refine((kinds) => Object.keys(kinds).length <= 64)
      .optional(),
    {
      expects: 'a map of interface names to lan, vpn or ignored',
      fallback: 'detected automatically',
      description:
        'Overrides the detected kind of an interface: `{tun0: lan, eth2: ignored}`. Other nodes prefer LAN addresses to VPN addresses. Addresses of ignored interfaces are not advertised.',
    },
  ),
  coordinator_addresses: key(
    z
      .array(
        z.string().transform((text, context) => {
          const address = normalAddress(text, COORDINATOR_PORT)
          if (address === undefined) context.addIssue({ code: 'custom' })
          return address ?? z.NEVER
        }),
      )
      .min(1)
      .max(16)
      .transform((addresses) => [...new Set(addresses)])
      .optional(),
    {
      expects: `a list of 1 to 16 HOST:PORT addresses (IPv6 in brackets; default port ${COORDINATOR_PORT})`,
      kind: 'list',
      fallback: 'none; required on a worker',
      description: 'Addresses at which a worker can reach its coordinator, tried in order.',
    },
  ),
  labels: key(
    z
      .record(z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$/), z.string().regex(/^\P{Cc}{1,64}$/u))
      .refine((labels) => Object.keys(labels).length <= 32 && !('role' in labels) && !('node' in labels))
      .optional(),
    {
      expects:
        'a map of at most 32 names (letters, digits, ".", "_", "/", "-") to strings of 1 to 64 characters; "role" and "node" are reserved labels',
      fallback: 'none',
      description:
        'Labels that control where services run. For example, set `{rack: a, disk: ssd}` and run `p2p deploy ./shop --label disk=ssd`. Every node in the cluster can read them.',
    },
  ),
  container_engine: key(
    z
      .string()
      .regex(/^unix:\/\/\/[^\0]{1,106}$/)
      .optional(),
    {
      expects: 'unix:// followed by the absolute path of a socket, such as unix:///run/docker.sock',
      fallback: 'none: the node runs no containers',
      description:
        'Socket of Docker or Podman on this Linux machine. Gives the node the label `engine`. Access to the socket is equivalent to root access. Also set by `P2P_CONTAINER_ENGINE`.',
    },
  ),
  security_profile: key(z.enum(['standard', 'open']).default('standard'), {
    expects: 'standard or open',
    description:
      '`standard` requires a certificate, token or session from every caller. `open` disables authentication for local testing, and requires a loopback `bind_address`.',
  }),

  https_enabled: key(z.literal(true).default(true), {
    expects: 'true (nodes only support HTTPS)',
    kind: 'true',
    description: 'Accepted for compatibility with the Python version. Plain HTTP is not supported.',
  }),
  ssl_cert_file: vaultEntry(
    '`coordinator_cert.cer` or `worker_cert.cer`',
    "Vault entry that holds the node's certificate. Only the base name is used, and no file is created.",
  ),
  ssl_key_file: vaultEntry(
    '`coordinator_key.key` or `worker_key.key`',
    "Vault entry that holds the node's private key. Only the base name is used.",
  ),
  ssl_ca_cert_file: vaultEntry(
    '`ca_cert.cer`',
    "Vault entry that holds the cluster's root certificate. Only the base name is used.",
  ),
  ssl_ca_key_file: vaultEntry(
    '`ca_key.key`',
    "Vault entry that holds the certificate authority's private key (coordinator only). Only the base name is used.",
  ),
  certificate_lifetime: key(
    z
      .string()
      .transform((text) => parseDuration(text) ?? Number.NaN)
      .refine((ms) => ms >= 60_000 && ms <= 3_650 * 86_400_000)
      .default(365 * 86_400_000),
    {
      expects: 'a duration such as 365d, 12h or 1m, from 1m to 3650d',
      fallback: '365d',
      description:
        "Lifetime of node certificates. The coordinator's value applies. Certificates renew automatically 30 days before they expire, or after two thirds of the lifetime if it is under 90 days.",
    },
  ),
  challenge_port: wholeNumber(
    0,
    65_535,
    8802,
    '',
    "Port on which a node responds to the coordinator's challenge while it requests a certificate. 0 lets the operating system choose one.",
  ),

  gossip_interval_min: wholeNumber(
    1,
    3_600,
    5,
    'seconds',
    'Minimum interval between full-state exchanges with another node. Used while the cluster is changing.',
  ),
  gossip_interval_max: wholeNumber(
    1,
    3_600,
    30,
    'seconds',
    'Maximum interval between full-state exchanges. The interval grows to this value while the cluster is stable.',
  ),
  gossip_compression_enabled: flag(true, 'Whether larger gossip messages are compressed with LZ4.'),
  gossip_compression_threshold: wholeNumber(
    128,
    65_536,
    1_024,
    'bytes',
    'Messages smaller than this are sent uncompressed, because LZ4 makes very small messages larger.',
  ),

  rate_limit_enabled: flag(true, 'Whether requests are rate-limited.'),
  rate_limit_rpc_requests: wholeNumber(1, 1_000_000, 100, 'requests a minute', 'Rate limit per caller for `/rpc`.'),
  rate_limit_rpc_burst: wholeNumber(1, 1_000_000, 20, 'requests', 'Burst size per caller for `/rpc`.'),
  rate_limit_health_requests: wholeNumber(
    1,
    1_000_000,
    300,
    'requests a minute',
    'Rate limit per caller for `/health` and `/metrics`.',
  ),
  rate_limit_health_burst: wholeNumber(
    1,
    1_000_000,
    50,
    'requests',
    'Burst size per caller for `/health` and `/metrics`.',
  ),
  rate_limit_default_requests: wholeNumber(
    1,
    1_000_000,
    200,
    'requests a minute',
    'Rate limit per caller for all other paths.',
  ),
  rate_limit_default_burst: wholeNumber(1, 1_000_000, 30, 'requests', 'Burst size per caller for all other paths.'),

  dns_port: wholeNumber(
    0,
    65_535,
    0,
    '',
    'UDP and TCP port on which the node serves DNS for its cluster, such as 8853. 0 disables DNS.',
  ),
  dns_address: key(
    z
      .string()
      .refine((text) => isIP(text) !== 0)
      .default('127.0.0.1'),
    {
      expects: 'an IP address of this machine, or 0.0.0.0 or :: for all',
      description:
        "Address on which the node serves DNS. Anyone who can reach it can read the cluster's names and addresses.",
    },
  ),

  connect_timeout: wholeNumber(
    1,
    300,
    15,
    'seconds',
    'Timeout for connecting to another node, including the TLS handshake.',
  ),
  read_timeout: wholeNumber(
    1,
    3_600,
    45,
    'seconds',
    'Default timeout for a call to another node, used if the caller sets none. The timeout of the method also applies.',
  ),

  redis_url: key(
    z
      .string()
      .max(2_048)
      .refine((text) => redisUrlProblem(text) === undefined)
      .optional(),
    {
      expects: 'a URL redis://HOST:PORT or rediss://HOST:PORT',
      kind: 'redis-url',
      fallback: 'none: results are cached in memory only',
      description:
        'Redis server that the nodes share as a second-level cache. If the URL contains a password, set P2P_REDIS_URL in the environment instead.',
      isSecret: true,
    },
  ),
  redis_enabled: flag(true, 'Set to false to ignore `redis_url`.'),
  max_log_entries: wholeNumber(
    10,
    100_000,
    1_000,
    'lines',
    'Number of log lines that this node keeps in memory. They may use an average of up to 2 KiB each. A worker serves `GET /api/logs` from these lines.',
  ),
  artifact_store_max_mb: wholeNumber(
    512,
    16_777_216,
    32_768,
    'MiB',
    'Disk space limit for bundles and container image layers. A coordinator stores those of the entire cluster, and a worker those of its own services. Above half of the limit, old versions are deleted early.',
  ),
  log_retention_days: wholeNumber(1, 3_650, 14, 'days', "How long a coordinator retains the cluster's logs."),
  log_store_max_mb: wholeNumber(
    16,
    1_048_576,
    1_024,
    'MiB',
    "Approximate disk space limit for the cluster's logs on a coordinator. When the limit is reached, the project whose logs use the most space loses its oldest lines.",
  ),
  log_spool_max_mb: wholeNumber(
    1,
    102_400,
    128,
    'MiB',
    'Disk space limit for log lines that this node has buffered but no coordinator has stored yet. When the limit is reached, the project with the most loses lines, and its log says how many.',
  ),
  keep_traces: flag(true, 'Whether the node remembers its recent calls, and stores those of failed and slow requests.'),
  update_check_enabled: flag(true, 'Whether the leader asks registries for newer images and runtimes every week.'),
  service_versions_kept: wholeNumber(
    1,
    50,
    10,
    'versions',
    'Number of versions of each service that a coordinator retains for `p2p rollback`. Running versions, versions used by a rollout and the previous version are always retained.',
  ),
  otlp_endpoint: key(
    z
      .string()
      .max(2_048)
      .refine((text) => /^https?:\/\/[^/\s@]+(?:\/\S*)?$/.test(text) && URL.canParse(text))
      .optional(),
    {
      expects: 'a URL http://HOST:PORT or https://HOST:PORT, without credentials',
      fallback: 'none: nothing is exported',
      description:
        'OpenTelemetry collector to which this node exports logs, traces and metrics over OTLP/HTTP (JSON), at /v1/logs, /v1/traces and /v1/metrics. Set request headers with the P2P_OTLP_HEADERS environment variable.',
    },
  ),
  otlp_metrics_interval: wholeNumber(1, 3_600, 15, 'seconds', 'Interval between metric exports to `otlp_endpoint`.'),
  otlp_trace_percent: wholeNumber(
    0,
    100,
    100,
    'percent',
    'Percentage of traces that are exported to `otlp_endpoint`. Use the same value on all nodes, so that traces are complete.',
  ),

  alerts: key(ALERTS_SCHEMA, {
    expects:
      'a map of `webhooks` (at most 8 URLs: https://, or http:// for loopback), `email` (`host`, `port`, `security`: tls, starttls or none, `from`, `to`: a list, `user`), `script` (a path) and `heartbeat` (a URL that is requested every minute)',
    fallback: 'none: only the targets of `p2p alerts add` are notified',
    description:
      'Where a coordinator sends alert notifications. Set the webhook signing secret in P2P_WEBHOOK_SECRET and the mail server password in P2P_SMTP_PASSWORD. See monitoring.md.',
    isSecret: true,
  }),

  backup: key(BACKUP_SCHEMA, {
    expects:
      'a map of `every` (a duration from 1m to 14d), `to` (a directory, node:NAME or s3://BUCKET/FOLDER?endpoint=https://…&region=…&addressing=virtual, or a list of at most 8), `keep` (a whole number from 2 to 10000; default 120), and for S3 at most one of `credentials_file` (a path) and `credentials_secret` (the name of a secret)',
    fallback: 'a node on another machine gets a backup every 6 hours, if there is only one coordinator',
    description:
      "Schedule, destinations and retention for backups of the coordinator's vault. Each backup is verified with a test restore. S3 credentials come from a file in the format of ~/.aws/credentials, from a secret in that format, or from the AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY environment variables. See coordinator-backups.md.",
  }),

  acme: key(ACME_SCHEMA, {
    expects:
      'a map of `directory` (https://…) and optionally `email`, `key_id` (an existing account at the CA) and `ca_file` (a path)',
    fallback: 'none: browsers do not trust the certificates of hosts',
    description:
      "ACME certificate authority from which a coordinator orders certificates for the hosts that its gateways serve. By configuring `acme`, you accept the CA's terms of service. If you use `key_id`, put the matching secret in the P2P_ACME_KEY environment variable. See gateways.md.",
  }),

  oidc: key(OIDC_SCHEMA, {
    expects:
      'a map of `issuer` (https://…), `client_id`, `roles` (a map from claim values to viewer, operator or admin, or to a viewer or operator of some projects, such as `{ role: operator, projects: [shop] }`), and optionally `name_claim` (default preferred_username), `role_claim` (default groups), `scopes` (a list, such as [openid, profile, groups]), `client_secret_name` and `ca_file` (a path)',
    fallback: 'none: users sign in with a name and password',
    description:
      'OpenID Connect provider with which users can sign in at a coordinator. The client secret comes from the cluster secret named by `client_secret_name`, or from the P2P_OIDC_CLIENT_SECRET environment variable. See users.md.',
  }),

  etcd_path: directory(
    '`etcd` on the `PATH`',
    'The etcd program that the node runs as one of several coordinators, or as a voter. See coordinators.md.',
  ),
  etcd_peer_port: key(z.int().min(1).max(65_535).optional(), {
    expects: 'a whole number from 1 to 65535',
    kind: 'integer',
    fallback: '`port` + 100',
    description:
      "Port of the node's etcd member. It must be open between the coordinators. A change takes effect when the node is next added.",
  }),
  etcd_endpoints: key(
    z
      .array(HTTPS_URL.refine((text) => URL.parse(text)?.pathname === '/'))
      .min(1)
      .max(16)
      .optional(),
    {
      expects: 'a list of 1 to 16 URLs of the form https://HOST:PORT',
      fallback: 'none: coordinators run etcd themselves',
      description: 'An existing etcd cluster for the state of several coordinators. The endpoints are tried in order.',
    },
  ),
  etcd_ca_file: directory("the system's certificate authorities", 'CA certificate that verifies `etcd_endpoints`.'),
  etcd_cert_file: directory('none', 'Client certificate for `etcd_endpoints`. It is read again for each connection.'),
  etcd_key_file: directory('none', 'Private key of `etcd_cert_file`.'),

  state_directory: directory(
    '`data/coordinator` or `data/worker`',
    "Directory for the vault and all other node data. Relative paths are resolved from the configuration's home directory.",
  ),
  services_directory: directory('`dist/services`', 'Directory that contains one subdirectory per service.'),
  plot_file: directory(
    '`dist/services/plot`',
    'Path of the key file that unlocks the vault. For better protection, keep it on a different disk from `state_directory`.',
  ),
})

/** Name of a YAML key. */
export type ConfigKey = keyof typeof CONFIG_SCHEMA.shape

/** Validated values with defaults applied. Names and units match the file, except that durations are in milliseconds. */
export type ConfigValues = z.output<typeof CONFIG_SCHEMA>

export const CONFIG_KEYS = Object.keys(CONFIG_SCHEMA.shape) as readonly ConfigKey[]

export function isConfigKey(name: string): name is ConfigKey {
  return Object.hasOwn(CONFIG_SCHEMA.shape, name)
}

/** Returns the documentation for a key. */
export function metaOf(name: ConfigKey): KeyMeta {
  return CONFIG_SCHEMA.shape[name].meta() as unknown as KeyMeta
}
