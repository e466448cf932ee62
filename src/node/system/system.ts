import { z } from 'zod'
import type { ContainerProbe } from '../../base/services/container-probe.ts'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import { roundTo } from '../../base/text/rounded.ts'
import type { Clock } from '../../base/time.ts'
import {
  defineService,
  method,
  methodDetails,
  type ServiceDefinition,
  type ServiceDirectory,
} from '../../service/index.ts'
import { gossipStatsMethod, type GossipStatsNeeds } from './gossip-stats.ts'
import { type PingNeeds, pingMethod } from './ping.ts'
import { type NodeTasks, taskMethods } from '../../tasks/index.ts'
import { RECALLED_MAX, SEALED_LENGTH_MAX } from '../../pki/index.ts'
import type { ServiceAccountRecord } from '../../base/cluster/member.ts'
import type { MachineFacts } from '../../platform/index.ts'

export interface SystemServiceNeeds {
  clock: Clock
  gossip: GossipStatsNeeds['gossip'] & PingNeeds['gossip']
  peers: GossipStatsNeeds['peers'] & PingNeeds['peers']
  host: MachineFacts
  services: ServiceDirectory
  /** This node's task queue. */
  tasks: NodeTasks
  /** Returns the configuration without secrets. */
  shownConfig: () => Record<string, unknown>
  /** Starts renewing the node's certificate. */
  renewCertificate: () => void
  /** Set if the node has a container engine. */
  checkFirewall?: (() => Promise<ContainerProbe>) | undefined
  /** Coordinator only: returns the IDs of revoked access tokens and sessions, most recently revoked first. */
  revokedTokens?: () => readonly string[]
  /** Coordinator only: returns the service accounts that its gossip record does not list. */
  unlistedAccounts?: () => ServiceAccountRecord[]
  /**
   * Coordinator only: returns up to `countMax` revoked certificates, skipping the first `known` of them. The result has their serials and
   * their revocation records, each authenticated with an HMAC.
   */
  revokedCertificates?: (known: number, countMax: number) => { revoked: string[]; records: string[] }
  /** Coordinator only: restores revocations from their HMAC-authenticated records. */
  recallRevocations?: (records: readonly string[]) => Promise<void>
}

export interface SystemServiceOptions {
  nodeId: string
  role: string
  softwareVersion: string
  /** A path on the file system whose free space is reported. */
  statePath: string
}

/** Maximum number of token IDs per response. They take about 0.5 MB, which fits in one message between nodes. */
const REVOKED_TOKENS_MAX = 20_000
/** Maximum number of certificates per response. That many records take up 0.6 MB, and computing their HMACs takes 10 ms. */
const REVOKED_CERTIFICATES_MAX = 1_000

const NOTHING = z.strictObject({})

const DISK = z.object({
  percent: z.number().describe('Percentage in use, 0 to 100'),
  free: z.number().describe('Bytes'),
  used: z.number().describe('Bytes'),
  total: z.number().describe('Bytes'),
})

const SYSTEM_INFO = z.object({
  node_id: z.string(),
  role: z.string(),
  version: z.string().describe('P2P Core version'),
  hostname: z.string(),
  platform: z.string(),
  architecture: z.string(),
  cpu_count: z.number(),
  memory_total: z.number().describe('Bytes'),
  boot_time: z.number().describe('Unix seconds'),
  boot_id: z.string().optional().describe('Linux only: identifies this boot of the machine'),
  disk_usage: DISK,
  network_interfaces: z.array(
    z.object({
      name: z.string(),
      address: z.string(),
      family: z.enum(['IPv4', 'IPv6']),
      prefix_length: z.number(),
      is_loopback: z.boolean(),
      is_tunnel: z.boolean(),
    }),
  ),
  timestamp: z.string().describe('ISO 8601, UTC'),
})

const SYSTEM_METRICS = z.object({
  cpu_percent: z.number().describe('Usage of all CPUs since the previous request, 0 to 100'),
  cpu_count: z.number(),
  memory: z.object({
    percent: z.number().describe('Percentage in use, 0 to 100'),
    available: z.number().describe('Bytes'),
    used: z.number().describe('Bytes'),
    total: z.number().describe('Bytes'),
  }),
  memory_usage_mb: z.number().describe('Memory used by the P2P Core process, in MiB'),
  disk: DISK,
  load_average: z.array(z.number()).describe('Over 1, 5 and 15 minutes'),
  uptime_seconds: z.number().describe('Uptime of the machine'),
  timestamp: z.number().describe('Unix seconds'),
})

const SERVICE_LIST = z.object({
  services: z.array(
    z.object({
      name: z.string(),
      version: z.string(),
      description: z.string(),
      status: z.string(),
      health: z.string().optional(),
      failure: z.string().optional(),
      builtin: z.boolean(),
      methods: z.array(z.string()),
    }),
  ),
  total: z.number(),
})

const SCHEMA = z.record(z.string(), z.unknown()).nullable().describe('JSON Schema')

const METHOD = z.object({
  name: z.string(),
  description: z.string(),
  params: SCHEMA,
  result: SCHEMA,
  stream: z.boolean().optional().describe('Whether the method returns a stream'),
  item: SCHEMA.optional().describe('JSON Schema of each item of a stream'),
  required_role: z.enum(USER_ROLES),
  timeout_ms: z.number(),
  cache_ttl_ms: z.number(),
})

const SERVICE_METHODS = z.object({
  name: z.string(),
  version: z.string(),
  description: z.string(),
  method_details: z.array(METHOD).describe('Methods that users may call'),
  private_method_details: z.array(METHOD).optional().describe('Methods that only services may call'),
})

/** Creates the built-in `system` service, which reports on this machine and node, renews the node's certificate on request, and queues tasks. */
export function createSystemService(needs: SystemServiceNeeds, options: SystemServiceOptions): ServiceDefinition {
  const { clock, host, services, shownConfig, renewCertificate, checkFirewall } = needs
  const { unlistedAccounts, revokedTokens, revokedCertificates, recallRevocations } = needs
  return defineService({
    name: 'system',
    version: options.softwareVersion,
    description: 'Information about this machine and node',
    methods: {
      get_system_info: method({
        description: "Returns this machine's operating system, CPUs, memory, disk and network addresses",
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: SYSTEM_INFO,
        async handler() {
          return {
            node_id: options.nodeId,
            role: options.role,
            version: options.softwareVersion,
            hostname: host.hostname,
            platform: host.platform,
            architecture: host.arch,
            cpu_count: host.cpuCount,
            memory_total: host.memory().totalBytes,
            boot_time: Math.round(clock.wallMs() / 1_000 - host.uptimeSeconds()),
            boot_id: await host.bootId(),
            disk_usage: await diskUsage(host, options.statePath),
            network_interfaces: host.networkInterfaces().map((fact) => ({
              name: fact.name,
              address: fact.address,
              family: fact.family,
              prefix_length: fact.prefixLength,
              is_loopback: fact.internal,
              is_tunnel: fact.isTunnel,
            })),
            timestamp: new Date(clock.wallMs()).toISOString(),
          }
        },
      }),
      get_system_metrics: method({
        description: "Returns this machine's CPU, memory and disk usage and its load average",
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: SYSTEM_METRICS,
        async handler() {
          const { totalBytes, availableBytes } = host.memory()
          return {
            cpu_percent: roundTo(host.cpuPercent()),
            cpu_count: host.cpuCount,
            memory: {
              percent: percent(totalBytes - availableBytes, totalBytes),
              available: availableBytes,
              used: totalBytes - availableBytes,
              total: totalBytes,
            },
            memory_usage_mb: roundTo(host.processMemoryBytes() / 1_048_576),
            disk: await diskUsage(host, options.statePath),
            load_average: host.loadAverage(),
            uptime_seconds: host.uptimeSeconds(),
            timestamp: clock.wallMs() / 1_000,
          }
        },
      }),
      list_services: method({
        description: 'Lists the services of this node with their state and methods',
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: SERVICE_LIST,
        handler() {
          const found = services
            .list()
            .map(({ name, version, description, status, health, failure, isBuiltin, methods }) => ({
              name,
              version,
              description,
              status,
              ...(health !== undefined && { health }),
              ...(failure !== undefined && { failure }),
              builtin: isBuiltin,
              methods: methods.map((known) => known.name),
            }))
          return { services: found, total: found.length }
        },
      }),
      describe_service: method({
        description: 'Returns the parameter and result schemas for each method of a service on this node',
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({
          name: z.string().max(128),
          private: z.boolean().default(false).describe('Whether to include private methods'),
        }),
        result: SERVICE_METHODS,
        handler: (params) => describeService(services, params, options.nodeId),
      }),
      renew_certificate: method({
        description: "Renews this node's certificate immediately, with a new key",
        public: true,
        requiredRole: 'admin',
        params: NOTHING,
        result: z.object({ node_id: z.string() }),
        handler() {
          renewCertificate()
          return { node_id: options.nodeId }
        },
      }),
      get_gossip_stats: gossipStatsMethod(needs),
      ping_node: pingMethod(needs),
      ...taskMethods(needs.tasks, options.nodeId),
      get_config: method({
        description: "Returns this node's effective configuration, without secrets",
        public: true,
        requiredRole: 'operator',
        params: NOTHING,
        result: z.object({ node_id: z.string(), config: z.record(z.string(), z.unknown()) }),
        handler: () => ({ node_id: options.nodeId, config: shownConfig() }),
      }),
      ...(checkFirewall && {
        check_firewall: method({
          description:
            'Runs a test container, and returns the firewall rule that it lacks, if any, and whether its processes can signal each other',
          public: true,
          requiredRole: 'operator',
          params: NOTHING,
          result: z.object({
            block: z.object({ reason: z.string(), rule: z.string() }).optional(),
            signals: z
              .object({
                state: z.enum(['delivered', 'denied', 'unknown']),
                reason: z.string().optional(),
                remedy: z.string().optional(),
              })
              .optional(),
          }),
          handler: () => checkFirewall(),
        }),
      }),
      ...(revokedTokens && {
        list_revoked_tokens: method({
          description: 'Lists the IDs of revoked access tokens and sessions, newest first. Used by other nodes',
          public: true,
          callers: ['trust'],
          params: NOTHING,
          result: z.object({ revoked: z.array(z.string()) }),
          handler: () => ({ revoked: revokedTokens().slice(0, REVOKED_TOKENS_MAX) }),
        }),
      }),
      ...(unlistedAccounts && {
        list_service_accounts: method({
          description: "Lists the service accounts that do not fit in the leader's gossip record. Used by other nodes",
          public: true,
          callers: ['trust'],
          params: NOTHING,
          result: z.object({
            accounts: z.array(
              z.object({
                name: z.string(),
                rights: z.string(),
                hash: z.string(),
                isLimited: z.literal(true).optional(),
              }),
            ),
          }),
          handler: () => ({ accounts: unlistedAccounts() }),
        }),
      }),
      ...(revokedCertificates && {
        list_revoked_certificates: method({
          description:
            'Lists the serials of revoked certificates that the caller does not have yet. Used by other nodes',
          public: true,
          callers: ['trust'],
          params: z.strictObject({ known: z.int().min(0) }),
          result: z.object({
            revoked: z.array(z.string()),
            records: z
              .array(z.string())
              .describe(
                'One record per revocation, authenticated with an HMAC. The caller stores these records, and the coordinator can verify them later',
              ),
          }),
          handler: ({ known }) => revokedCertificates(known, REVOKED_CERTIFICATES_MAX),
        }),
      }),
      ...(recallRevocations && {
        recall_revocations: method({
          description: 'Reapplies certificate revocations that a coordinator lost when it was restored from a backup',
          public: true,
          callers: ['trust'],
          params: z.strictObject({
            records: z.array(z.string().max(SEALED_LENGTH_MAX)).max(RECALLED_MAX),
          }),
          result: z.object({}),
          async handler({ records }) {
            await recallRevocations(records)
            return {}
          },
        }),
      }),
    },
  })
}

function describeService(
  services: ServiceDirectory,
  { name, private: withPrivate }: { name: string; private: boolean },
  nodeId: string,
): z.infer<typeof SERVICE_METHODS> {
  const service = services.get(name)
  if (!service) throw new RpcError('P2P_SERVICE_NOT_FOUND', `Service ${name} not found on ${nodeId}`, { service: name })
  return { name, version: service.version, description: service.description, ...methodDetails(service, withPrivate) }
}

async function diskUsage(host: MachineFacts, path: string): Promise<z.infer<typeof DISK>> {
  const { totalBytes, freeBytes } = await host.disk(path)
  const used = totalBytes - freeBytes
  return { percent: percent(used, totalBytes), free: freeBytes, used, total: totalBytes }
}

function percent(part: number, total: number): number {
  return total === 0 ? 0 : roundTo((100 * part) / total)
}
