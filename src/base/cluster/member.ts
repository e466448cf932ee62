import type { ServiceScope } from '../services/scope.ts'
import type { NodeId, NodeRole } from './identity.ts'
import type { PeerPath } from './peer-paths.ts'

/** A service as listed in a node record. */
export interface ServiceRecord {
  name: string
  version: string
  description: string
  health: 'starting' | 'healthy' | 'failing' | 'stopping'
  /** Set once a service that is `stopping` has stopped. It is not a value of `health`, because 3.20 would drop the record. */
  isStopped?: true
  /** Set unless the service is built in or in the node's services directory. Absent on 3.20, and in a record that is full. */
  isDeployed?: true
  /** Set while an update is replacing the instance. Calls wait on the service's node until the new instance is ready. */
  isAwaited?: true
  /** Ports of the healthy instances, by their names in the manifest. */
  ports?: Record<string, number[]>
  /** Names of the callable methods, without the service's name. */
  methods: string[]
  /** The methods that are not public. On other nodes, only the service itself and its project may call them. */
  privateMethods?: string[]
  /** Those of `methods` and `privateMethods` that are former names, each with its method's current name. Calls are routed by them, and lists omit them. */
  formerNames?: Record<string, string>
  /** Set if `methods` was truncated to fit into the node record. Callers must then ask the node whether an unlisted method exists. */
  hasMoreMethods?: true
  /** The `methods` that are safe to run twice. Calls to them are retried after a failure in transit. */
  idempotent?: string[]
  /**
   * Topics that the service subscribes to, such as `orders.created` or `orders.*`. If a topic has the prefix `all:`, every instance receives
   * each event; otherwise only one instance does.
   */
  events?: string[]
  /** Set for a service of a project that has `events`. */
  scope?: ServiceScope
  /** Set for a TypeScript service of a project. See `ProjectScope.id`. */
  projectId?: string
}

/** Lists the public methods of a service, without their former names. */
export function currentMethodsOf({ methods, formerNames }: Pick<ServiceRecord, 'methods' | 'formerNames'>): string[] {
  return formerNames ? methods.filter((name) => !Object.hasOwn(formerNames, name)) : methods
}

/** Maximum number of named ports per service, and of instances per port, in a node's gossip record. */
export const SERVICE_PORTS_MAX = 64

/** Maximum number of addresses, and maximum number of services, in a node's gossip record. Nodes drop any record that exceeds either limit. */
export const ADDRESSES_MAX = 64
export const SERVICES_MAX = 256

/** Maximum number of revoked certificate serials that fit into a gossip record (32 KiB) alongside its other fields. */
export const REVOKED_SERIALS_MAX = 300

/** Maximum number of service accounts in a coordinator's gossip record. This many accounts take up 7 KiB of the record's 32 KiB. */
export const LISTED_ACCOUNTS_MAX = 50

/** The features that 3.20 lacks, with their descriptions for messages. */
export const NODE_FEATURES = {
  closedPorts: 'the key "publish"',
  secretVariables: 'rolling back to a version from before a variable became a secret',
  separateBackups: 'backups of a service with separate files on several nodes',
  stopFirstOnVolume: 'stopping a web service with a volume before its replacement starts',
  taskRuns: 'tasks with IDs, keys and steps',
} as const
export type NodeFeature = keyof typeof NODE_FEATURES

/** Only 3.20 reads these. It takes services off a node whose record lacks one that they need. */
const FEATURES_FOR_3_20 = [
  'appProbes',
  'backupResume',
  'bucketHistory',
  'buckets',
  'buildKit',
  'builds',
  'containerOptions',
  'containers',
  'databaseCopies',
  'databases',
  'env',
  'hostname',
  'imageBuilds',
  'imageVariables',
  'interimBackups',
  'keptPaths',
  'largePlans',
  'logTimelines',
  'mergedFiles',
  'name',
  'pageChecks',
  'physicalBackups',
  'portVariables',
  'previews',
  'programCalls',
  'programFolders',
  'projectLimits',
  'projectVariables',
  'proxyProtocol',
  'pythonServices',
  'rateLimits',
  'release',
  'scopes',
  'servedVolumes',
  'sharedCaches',
  'singleton',
  'stagedRestore',
  'stopFirstOnWrite',
  'twoPasswords',
  'updates',
  'urlSecrets',
  'uses',
  'volumes',
  'writableFolder',
  'writableMounts',
  'zstdLayers',
]

/** What a node lists in its record. */
export const PUBLISHED_FEATURES = [...Object.keys(NODE_FEATURES), ...FEATURES_FOR_3_20]

/** The label of a node with a container engine. Its value is the engine's platform, such as `linux/amd64`. */
export const ENGINE_LABEL = 'engine'

/** Published by a node while its container engine does not respond. */
export interface EngineOutage {
  /** The cause and the fix. */
  reason: string
  /** Set if the node has seen the processes of all its containers exit. Containers can outlive their engine, as with Docker's live restore. */
  haveContainersExited?: true
}

/** A service account, as distributed to every node. */
export interface ServiceAccountRecord {
  name: string
  /** One of `SERVICE_ACCOUNT_RIGHTS`, or a value from a newer release. */
  rights: string
  /** SHA-256 of the account's token, encoded as base64url. */
  hash: string
  /** Set for a deploy token that is limited to projects or services. Only the leader knows to which. */
  isLimited?: true | undefined
}

/** Maximum number of seeds in a node's gossip record. */
export const SEEDS_MAX = 8

/** One of a node's `coordinator_addresses`, and the node that responded at that address. */
export interface Seed {
  address: string
  nodeId: NodeId
}

/**
 * A node's description of itself. It is signed with the key of the node's certificate, and other nodes relay it unchanged. `recordVersion`
 * increases with every change and determines which of two records is newer.
 */
export interface NodeRecord {
  nodeId: NodeId
  role: NodeRole
  cluster: string
  recordVersion: number
  /** The node's P2P Core version. */
  softwareVersion: string
  /** The {@link PUBLISHED_FEATURES} of the node's release. */
  features?: string[]
  /** Every `host:port` (IPv6 in brackets) at which the node can be dialled, best first. */
  addresses: string[]
  /** The `addresses` that are not on the machine's interfaces, such as a cloud's public address. They are listed last in `addresses`. */
  publicAddresses?: string[] | undefined
  /** The `publicAddresses` that the node knows only from other nodes' reports. They are never published in a DNS zone. */
  reportedAddresses?: string[] | undefined
  /** The key `public_address`, if `addresses` lacks it, as when `bind_address` excludes its interface. Only a gateway answers there. */
  gatewayAddress?: string | undefined
  /** Configured addresses at which this node has reached a coordinator, if they are not on that coordinator's interfaces. */
  seeds?: Seed[] | undefined
  /** The live peers that the node cannot dial, and how it reaches them instead. */
  paths?: PeerPath[]
  services: ServiceRecord[]
  /** Services that the node has stopped for a while, as for a backup. Requests wait longer for them. */
  paused?: string[] | undefined
  /** Those of the paused services that are being updated. Absent on 3.20. */
  updating?: string[] | undefined
  /** Services that other nodes have paused, and whose clients on this node have finished their requests. */
  acknowledgedPauses?: string[] | undefined
  /** Set by a node that leaves only to restart its process. Its programs and containers keep running. */
  isRestarting?: true
  engineOutage?: EngineOutage | undefined
  /** Set if `services` was truncated because the record was full. */
  hasMoreServices?: true
  labels: Record<string, string>
  capacity: { cpus: number; memoryBytes: number }
  /** Such as `linux-x64`. */
  platform?: string | undefined
  /** The version of Node.js that the node and its gateway run on. */
  nodejs?: string | undefined
  /** The version of the machine's own Node.js, if `nodejs` is another one that an upgrade delivered. */
  installedNodejs?: string | undefined
  /** The versions of `node`, `python`, `php`, `ruby` and `go` that the node had when it started, or `unknown`. */
  runtimes?: Record<string, string> | undefined
  /** Set if its Python had no pip when the node started. A node of 3.20 does not say. */
  lacksPip?: true | undefined
  /** Set if the node runs programs and builds without a sandbox. A node of 3.20 does not say. */
  lacksSandbox?: true | undefined
  /** The database servers that were installed when the node started, such as `postgres:17.2`. */
  servers?: string[] | undefined
  certificateSerial: string
  /** SHA-256 fingerprints of the root keys that the node trusts. */
  trustedRoots?: string[]
  /** Coordinator only: hex key identifier of the issuing CA. */
  issuerId?: string
  /** Unix milliseconds. */
  startedAtMs: number
  /**
   * Coordinator only: the term in which this node was elected leader, or 0 on a standby. Absent on a single coordinator, which leads without
   * an election. See `leaderOf`.
   */
  term?: number | undefined
  /** Coordinator only: the public keys (JWKs) that verify users' access tokens, as a JSON string. */
  tokenKeys?: string
  /** Coordinator only: the service accounts, as far as they fit. */
  programs?: ServiceAccountRecord[]
  /** Coordinator only: a hash of the other service accounts, which nodes fetch. Absent if there are none. */
  unlistedAccounts?: string | undefined
  /**
   * Coordinator only: serial numbers of revoked certificates that have not expired yet. The most recent certificate of each node is listed
   * first. At most {@link REVOKED_SERIALS_MAX}.
   */
  revokedSerials?: string[]
  /** Coordinator only: total number of revoked certificates. Serials that are not in the record must be fetched. */
  revokedCount?: number
}

/** SWIM state of a member. `left` means that it announced its departure; `dead` means that it stopped responding. */
export type MemberStatus = 'alive' | 'suspect' | 'dead' | 'left'

/** Whether a node is known and neither `dead` nor `left`. A suspect node counts, because it is usually just slow. */
export function isOnline(node: { readonly status?: string | undefined } | undefined): boolean {
  return node?.status === 'alive' || node?.status === 'suspect'
}

export interface Member {
  record: NodeRecord
  status: MemberStatus
  /** Incremented by the member itself to refute a suspicion (SWIM section 4.2). */
  incarnation: number
  /** Wall time in milliseconds at which this node first observed the current status. */
  sinceMs: number
}

export interface MemberEvent {
  member: Member
  /** Undefined for a member seen for the first time. */
  previous: MemberStatus | undefined
  /** Set if the member has been removed from `members`. `member` is then its last known state. */
  isRemoved?: true
}

/** Read-only access to the cluster's membership. All results come from this node's own in-memory view. */
export interface Membership {
  self(): Member
  /** All known members, this node included, ordered by node id. */
  members(): Member[]
  get(nodeId: NodeId): Member | undefined
  /** Subscribes to status and record changes, including this node's own. @returns a function that removes the listener */
  onChange(listener: (event: MemberEvent) => void): () => void
  /** Returns how many times as long as usual a member may take to respond. It exceeds 1 only under overload. */
  timeoutFactor?(nodeId: NodeId): number
}
